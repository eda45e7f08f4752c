//! The part of the polling loop that reads a batch of rows and sends them.

use std::collections::HashSet;
use std::sync::Arc;

use tracing::Level;

use super::committed::CommittedRows;
use super::refresh::METRICS_INTERVAL;
use super::withdrawal::{Admission, TopicWait};
use super::{Marking, PollLoop, expired_locks};
use crate::clock;
use crate::model::{TopicName, scale_interval, scale_limit};
use crate::relay::delivery::{BrokerWait, CheckedWait, Checkpoint, Sent};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{EventSender, event_from_row};
use crate::relay::poll::table::{MIN_BACKLOG_ROWS, PolledTable};
use crate::sink::SinkError;
use crate::source::poll::PolledRow;
use crate::translate::{Event, Position, TranslationFailure};

/// The log target under which each sent event is logged at debug level.
const SENT_LOG_TARGET: &str = "outboxd::sent";

impl PollLoop<'_, '_> {
    /// Reads as many pending rows as the producer has capacity for, and sends them.
    pub(super) async fn read_and_send(&mut self, table: &mut PolledTable) -> Result<(), Failure> {
        let max_bytes = self.delivery.limits().max_read_bytes();
        table.fetch_size.set_max_bytes(max_bytes);
        let limit = self.delivery.capacity_for(table.fetch_size.rows());

        // Rows that are being marked count as in flight, since the read may not see their mark.
        let (in_flight, keys) = self.unmarked.exclusions(table.id());
        let read = table.read(self.session, limit, in_flight, keys, self.held_topics);
        let read = self.health.watch_stall(self.session.stall_timeout(), read);
        let rows = self.delivery.commit_during(read).await??;
        if table.share.locks_rows() {
            self.marking = Marking::Locked;
        }

        self.send_batch(table, rows).await
    }

    /// Sends the rows in order. A row that is left out stays pending, and is read again later.
    async fn send_batch(
        &mut self,
        table: &mut PolledTable,
        rows: Vec<PolledRow>,
    ) -> Result<(), Failure> {
        let Some(oldest) = rows.first() else {
            return Ok(());
        };

        // The creation time of the oldest row stands for the whole batch.
        let written = table
            .created_at(oldest)?
            .unwrap_or_else(|| clock::wall_time().into());
        self.delivery.begin_rows(written)?;

        // These keys have a row for a held topic. Later reads exclude them in the query.
        let mut held_keys = HashSet::new();
        let is_exactly_once = self.delivery.is_transactional();
        let mut committed = is_exactly_once.then(|| CommittedRows::new(table));

        // A single row is no backlog, even with the limits of a test.
        let is_backlog = rows.len() >= scale_limit(MIN_BACKLOG_ROWS).max(2);
        self.delivery.gather(is_backlog);

        for row in &rows {
            let key = table.key(row)?;
            if let Some(committed) = &mut committed
                && self
                    .skip_if_committed(committed, table, row, key.as_deref())
                    .await?
            {
                continue;
            }

            // The query leaves out the keys that were blocked before, but an earlier row of this
            // batch may have blocked another.
            let is_key_held = key.as_ref().is_some_and(|key| held_keys.contains(key));
            if is_key_held || table.blocked.is_blocked(row.id(), key.as_deref()) {
                continue;
            }

            if let Some(refusal) = self.unmarked.take_withdrawn(table.id(), row.id()) {
                let reason = self.describe_refusal(table, row, refusal)?;
                let key = key.map(String::from);
                table.blocked.on_withdrawn(row.id(), key, refusal, reason);
                continue;
            }

            let admission = self.admit(table, row)?;
            if admission != Admission::Held {
                self.send_row(table, row, key.as_deref()).await?;
            }

            // A rejected row whose key is unknown holds back all later ones.
            if table.is_held() {
                break;
            }
            if admission != Admission::Free {
                table.on_rows_held();
                if table.blocked.blocks_keys() && !self.held_topics.are_bypassed() {
                    held_keys.extend(key);
                }
            }
        }

        self.delivery.send_gathered();
        if let Some(committed) = committed {
            self.on_batch_sent(&committed, table);
        }
        // The marks record the progress, so a batch needs no checkpoint.
        self.delivery.commit(Checkpoint::None)
    }

    /// Passes a row's event to the producer, or handles its rejection.
    async fn send_row(
        &mut self,
        table: &mut PolledTable,
        row: &PolledRow,
        key: Option<&str>,
    ) -> Result<(), Failure> {
        // A row that the broker may reject is sent alone, so that a rejection identifies it.
        if self.unmarked.take_suspect(table.id(), row.id()) || table.blocked.was_rejected(row.id())
        {
            self.delivery.isolate_next(1);
        } else {
            self.delivery.end_isolation();
        }

        let event = event_from_row(table.id(), &row.values)?;
        let position = self.position_of(table, row)?;

        // A wait for the broker can be long. Counting the backlog meanwhile keeps the metrics
        // current, and fails if the session and its claims are lost.
        let wait = CheckedWait {
            wait: BrokerWait {
                health: self.health,
                stop: self.stop,
                status: self.status,
            },
            next_check: &mut self.timers.metrics,
            interval: scale_interval(METRICS_INTERVAL),
            check: async |oldest| {
                for table in self.tables.iter().chain([&*table]) {
                    let count = self.session.backlog(&table.mapping);
                    let count = self.status.alive_during(count).await;
                    // The next refresh of the metrics deals with a row that makes the count fail.
                    table.record_backlog(self.session, count).await?;
                }
                if self.marking.has_expired_locks(oldest, clock::now()) {
                    return Err(expired_locks());
                }
                Ok(())
            },
        };
        let mut sender = EventSender {
            delivery: &mut *self.delivery,
            translator: &mut *self.translator,
            poison: self.poison,
            status: self.status,
            waiter: TopicWait {
                wait,
                held_topics: self.held_topics,
            },
        };

        let outcome = match table.mapping.failing_rows().get(row.id()) {
            None => sender.send(&event, position, EventLocation::Table).await,
            // The database cannot evaluate an expression for this row, so it has no valid record.
            Some(failing) => {
                let substitute = table.substitute_value(row, failing);
                Box::pin(sender.reject(&event, position, failing.describe(), substitute)).await
            }
        };

        // A record is in flight even if the wait after it was interrupted, so it must be tracked.
        match &outcome {
            Ok(Sent::Enqueued | Sent::Interrupted(_)) => self.on_sent(table, row, key, &event),
            Ok(Sent::Omitted) => {
                let row = table.sent_row(row, key);
                self.unmarked.on_skipped(table.id(), row);
            }
            Err(_) => {}
        }
        if let Ok(Sent::Interrupted(Failure::Sink(SinkError::Full))) = outcome {
            self.block_if_dead_letter_is_stuck(table, row, key);
        }
        self.delivery.mark_handled();

        match outcome.and_then(Sent::check) {
            Err(Failure::Event(error)) => self.handle_rejection(table, row, key, &error).await,
            outcome => outcome,
        }
    }

    /// Returns the position with which a row is translated.
    fn position_of(&self, table: &PolledTable, row: &PolledRow) -> Result<Position, Failure> {
        // A span starts at the commit, and the row's creation time is the closest that is known.
        if self.translator.is_tracing()
            && let Some(created_at) = table.created_at(row)?
        {
            return Ok(Position::outside_wal_at(created_at));
        }
        Ok(Position::outside_wal())
    }

    /// Records that a row is in flight, so that it is marked once the broker has acknowledged it.
    fn on_sent(
        &mut self,
        table: &PolledTable,
        row: &PolledRow,
        key: Option<&str>,
        event: &Event<'_>,
    ) {
        self.unmarked.on_sent(table.id(), table.sent_row(row, key));

        if tracing::enabled!(target: SENT_LOG_TARGET, Level::DEBUG) {
            let id = self.translator.identify(event).map(|(id, _)| id);
            tracing::debug!(target: SENT_LOG_TARGET, "Sent {}", id.unwrap_or_default());
        }
    }

    /// Returns the row's topic, unless the row is dropped or cannot be translated.
    pub(super) fn topic_of(
        &mut self,
        table: &PolledTable,
        row: &PolledRow,
    ) -> Result<Option<Arc<TopicName>>, Failure> {
        let event = event_from_row(table.id(), &row.values)?;
        let position = Position::outside_wal();
        Ok(match self.translator.translate(&event, position) {
            Ok(Some(translated)) => Some(translated.topic),
            Err(TranslationFailure::Unresolved(schema)) => Some(schema.topic),
            Ok(None) | Err(_) => None,
        })
    }
}
