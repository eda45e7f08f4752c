//! The part of the polling loop that sends the rows of a batch and handles their rejection.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tracing::Level;

use super::committed::CommittedRows;
use super::{METRICS_INTERVAL, PollLoop, expired_locks};
use crate::clock;
use crate::config::PoisonPolicy;
use crate::model::{
    Blocker, Cause, ErrorClass, Problem, TopicName, quantity, scale_interval, scale_limit,
};
use crate::relay::delivery::{BrokerWait, CheckedWait, Checkpoint, Delivery, Sent, WaitStrategy};
use crate::relay::error::{EventError, EventLocation, Failure, cause};
use crate::relay::event::{EventSender, event_from_row};
use crate::relay::poll::first_delivery::FirstDelivery;
use crate::relay::poll::held_topics::HeldTopics;
use crate::relay::poll::table::PolledTable;
use crate::sink::{RouteRefusal, SinkError};
use crate::source::poll::PolledRow;
use crate::spelling::spell;
use crate::translate::{Position, TranslationFailure};

/// The log target under which each sent event is logged at debug level.
const SENT_LOG_TARGET: &str = "outboxd::sent";
/// The time that a trial has before it is withdrawn to make room for other rows.
const MIN_TRIAL_TIME: Duration = Duration::from_secs(1);
/// The time after which a record for an unavailable topic is withdrawn in any case, before the Kafka
/// client fails it or its row lock expires.
const MAX_WAIT_TIME: Duration = Duration::from_secs(20);
/// The size from which a batch is gathered and sent as a whole.
const MIN_BACKLOG_ROWS: usize = 100;

impl PollLoop<'_, '_> {
    /// Sends the rows in order.
    pub(super) async fn send_all(
        &mut self,
        table: &mut PolledTable,
        rows: Vec<PolledRow>,
    ) -> Result<(), Failure> {
        let Some(first) = rows.first() else {
            return Ok(());
        };
        // Use the creation time of the first (oldest) row for the whole batch.
        let written = table
            .created_at(first)?
            .unwrap_or_else(|| clock::wall_time().into());
        self.delivery.begin_rows(written)?;
        // The keys with a row for a held topic. Later reads exclude them in the query.
        let mut held_keys = HashSet::new();
        let mut committed = self
            .delivery
            .is_transactional()
            .then(|| CommittedRows::new(table));
        // A single row is no backlog, even with the limits of a test.
        let is_backlog = rows.len() >= scale_limit(MIN_BACKLOG_ROWS).max(2);
        self.delivery.gather(is_backlog);
        for row in &rows {
            let key = table.key(row)?;
            if let Some(committed) = &mut committed {
                if let Some(key) = key.as_deref().filter(|_| table.blocked.blocks_keys()) {
                    self.unmarked.remember_key(table.id(), row.id(), key);
                }
                if self.skip_if_committed(committed, table, row).await? {
                    continue;
                }
            }
            let is_key_held = key.as_ref().is_some_and(|key| held_keys.contains(key));
            if is_key_held || table.blocked.is_blocked(row.id(), key.as_deref()) {
                continue;
            }
            if let Some(refusal) = self.unmarked.take_withdrawn(table.id(), row.id()) {
                let reason = self.describe_refusal(table, row, refusal)?;
                table
                    .blocked
                    .on_withdrawn(row.id(), key.map(String::from), refusal, reason);
                continue;
            }
            let admission = self.admit(table, row)?;
            if admission != Some(false) {
                self.send(table, row, key.as_deref()).await?;
            }
            if table.is_held() {
                break;
            }
            if admission.is_some() {
                table.on_rows_held();
                let blocks_keys = table.blocked.blocks_keys() && !self.held_topics.are_bypassed();
                held_keys.extend(key.filter(|_| blocks_keys));
            }
        }
        self.delivery.send_gathered();
        if let Some(committed) = committed {
            self.on_batch_sent(&committed, table);
        }
        self.delivery.commit(Checkpoint::None)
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

    /// Names a withdrawn row and its route.
    fn describe_refusal(
        &mut self,
        table: &PolledTable,
        row: &PolledRow,
        refusal: RouteRefusal,
    ) -> Result<Problem, Failure> {
        let event = event_from_row(table.id(), &row.values)?;
        let (id, outbox) = self.translator.try_identify(&event)?;
        let mut address = String::new();
        let mut topic = None;
        if let Ok(Some(record)) = self.translator.translate(&event, Position::outside_wal()) {
            address = format!(" on exchange {:?}", record.topic.as_str());
            topic = Some(record.topic.to_string());
            // A record key must not be shown.
            let key = record.properties.routing_key();
            if Some(key) != record.key {
                address += &format!(" with routing key {:?}", String::from_utf8_lossy(key));
            }
        }

        let to_problem = |cause, detail: String| {
            let blocker = Blocker::new(&id, &outbox, topic.as_deref(), &detail);
            Problem::new(cause, detail).with_blocker(blocker)
        };
        if refusal == RouteRefusal::Unavailable {
            let detail = format!(
                "the broker refuses event {id} from {outbox}{address}; check whether a queue is full or has \
                 lost its leader, and whether the user's topic permissions allow the routing key"
            );
            return Ok(to_problem(Cause::DestinationUnavailable, detail));
        }

        if let PoisonPolicy::DeadLetter(topic) = self.poison {
            address += &format!(", or its dead letter on exchange {:?}", topic.as_str());
        }
        let detail = format!(
            "no queue receives event {id} from {outbox}{address}; bind a queue, or change \
             outboxd.rabbitmq.unroutable, which must be drop for a delayed-message exchange"
        );
        Ok(to_problem(Cause::Unroutable, detail))
    }

    /// Returns `None` unless the row's topic is held, and then whether the row is sent as a trial.
    fn admit(&mut self, table: &PolledTable, row: &PolledRow) -> Result<Option<bool>, Failure> {
        if self.held_topics.is_empty() {
            return Ok(None);
        }
        // A row that cannot be translated is rejected when it is sent.
        let Some(topic) = self.topic_of(table, row)? else {
            return Ok(None);
        };
        let (topic, route) = (topic.as_str(), table.route(row)?);
        let is_held = self.held_topics.contains(topic);
        Ok(is_held.then(|| self.held_topics.admit(topic, route, table.id(), row.id())))
    }

    async fn send(
        &mut self,
        table: &mut PolledTable,
        row: &PolledRow,
        key: Option<&str>,
    ) -> Result<(), Failure> {
        match self.unmarked.take_suspect(table.id(), row.id())
            || table.blocked.was_rejected(row.id())
        {
            true => self.delivery.isolate_next(1),
            false => self.delivery.end_isolation(),
        }
        let event = event_from_row(table.id(), &row.values)?;
        let mut position = Position::outside_wal();
        // A span starts at the commit, and the row's creation time is the closest that is known.
        if self.translator.is_tracing()
            && let Some(created_at) = table.created_at(row)?
        {
            position = Position::outside_wal_at(created_at);
        }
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
                    let count = self
                        .status
                        .alive_during(table.measure_backlog(self.session));
                    // The next refresh of the metrics deals with a row that makes the count fail.
                    table.outlast_refusal(self.session, count.await).await?;
                }
                match self.marking.has_expired_locks(oldest, clock::now()) {
                    true => Err(expired_locks()),
                    false => Ok(()),
                }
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
            Some(failing) => {
                let substitute = table.substitute_value(row, failing);
                Box::pin(sender.reject(&event, position, failing.describe(), substitute)).await
            }
            None => sender.send(&event, position, EventLocation::Table).await,
        };
        match &outcome {
            Ok(Sent::Enqueued | Sent::Interrupted(_)) => {
                if self.first_delivery.needs_row(self.unmarked)
                    && let Some((topic, _)) = self.delivery.oldest_record()
                {
                    let (row, topic) = (row.id().clone(), topic.to_owned());
                    *self.first_delivery = FirstDelivery::Sent(table.id(), row, topic);
                }
                self.unmarked.on_sent(table.id(), table.sent_row(row, key));
                if tracing::enabled!(target: SENT_LOG_TARGET, Level::DEBUG) {
                    let id = self.translator.identify(&event).map(|(id, _)| id);
                    tracing::debug!(target: SENT_LOG_TARGET, "Sent {}", id.unwrap_or_default());
                }
            }
            Ok(Sent::Omitted) => self
                .unmarked
                .on_skipped(table.id(), table.sent_row(row, key)),
            Err(_) => {}
        }
        if matches!(
            outcome,
            Ok(Sent::Interrupted(Failure::Sink(SinkError::Full)))
        ) {
            self.block_if_letter_is_stuck(table, row, key);
        }
        self.delivery.mark_handled();
        match outcome.and_then(Sent::check) {
            Err(Failure::Event(error)) => self.handle_rejection(table, row, key, &error).await,
            outcome => outcome,
        }
    }

    /// Blocks a row whose dead letter is about to be withdrawn. Holding that topic does not keep the
    /// row from being read, and it would end the next producer too.
    fn block_if_letter_is_stuck(
        &self,
        table: &mut PolledTable,
        row: &PolledRow,
        key: Option<&str>,
    ) {
        if let PoisonPolicy::DeadLetter(topic) = self.poison
            && (self.delivery.oldest_record()).is_some_and(|(it, _)| it == topic.as_str())
        {
            let detail = format!(
                "dead-letter topic {topic} (outboxd.poison.topic) does not accept events; check that \
                 it exists and that outboxd may write to it"
            );
            let reason = Problem::new(Cause::DestinationUnavailable, detail);
            (table.blocked).on_letter_stuck(row.id(), key.map(str::to_owned), reason);
        }
    }

    /// Handles a rejected row by blocking it, so that other rows can proceed.
    async fn handle_rejection(
        &mut self,
        table: &mut PolledTable,
        row: &PolledRow,
        key: Option<&str>,
        error: &EventError,
    ) -> Result<(), Failure> {
        if table.blocked.blocks_keys() && table.has_unknown_key(row, error) {
            table.hold_for_unknown_key(&error.event, &error.why);
            return Ok(());
        }

        // A dead row hides the rows with its key. A committed one that is hidden before its mark
        // would drop out of the position, and be sent again.
        let is_too_early = key.is_some_and(|key| self.unmarked.has_key(table.id(), key));
        let (key, reason) = (key.map(str::to_owned), error.why.to_string());
        let max_attempts = self.polling.queue.max_attempts;
        let problem = Problem::new(cause::of_event(error), error.to_string());
        self.status.record_problem(ErrorClass::Poison, &problem);
        // A failure that is not caused by the row does not count as an attempt.
        let attempts = if error.is_caused_by_event() && !is_too_early {
            let stored = spell(reason.clone());
            table.record_rejection(self.session, row, &stored).await?
        } else {
            None
        };
        let (event, outbox) = (&error.event, &error.outbox);
        match attempts {
            Some(attempts) if attempts >= max_attempts => {
                let seen = table.blocked.mark_dead(row.id(), key);
                let attempts = if table.mapping.has_sql_states() {
                    seen
                } else {
                    attempts
                };
                self.status.record_poison_event();
                tracing::error!(
                    "Event {event} from {outbox} was marked as dead after {}: {reason}. To inspect it, run `outboxd dead list FILE`, and to \
                     send dead rows again, `outboxd dead retry FILE --all`. First {}.",
                    quantity(attempts, "attempt", "attempts"),
                    error.at.suggested_fix(event)
                );
            }
            attempts => {
                table.blocked.on_rejected(row.id(), key, clock::now());
                let problem = Problem {
                    cause: Cause::RowsRejected,
                    ..problem
                };
                table
                    .blocked
                    .describe(row.id(), problem.with_blocker(error.to_blocker()));

                let attempt_note = attempts.map_or(String::new(), |attempts| {
                    format!(" (attempt {attempts} of {max_attempts})")
                });
                tracing::warn!(
                    "Event {event} from {outbox} was rejected{attempt_note}: {reason}. It will be retried; {}.",
                    error.at.suggested_fix(event)
                );
            }
        }
        Ok(())
    }
}

/// Returns the topic of the oldest record if that record must be withdrawn, because its topic does
/// not accept events. `is_in_the_way` tells whether other rows are waiting for it.
pub(super) fn topic_to_hold(
    delivery: &Delivery,
    held_topics: &HeldTopics,
    is_in_the_way: bool,
) -> Option<String> {
    let (topic, since) = delivery
        .oldest_record()
        .filter(|_| held_topics.can_hold())?;
    let age = clock::elapsed(since);
    let is_urgent = match held_topics.contains(topic) {
        true => is_in_the_way,
        false => delivery.stall_reason().is_some(),
    };
    let is_overdue = age >= MAX_WAIT_TIME || is_urgent && age >= MIN_TRIAL_TIME;
    (is_overdue && delivery.is_topic_unavailable(topic)).then(|| topic.to_owned())
}

/// Returns whether the oldest record must be withdrawn because its route is held. Its row is
/// blocked when it is read again, so that it holds back only its own key.
pub(super) fn must_withdraw_held(delivery: &Delivery, is_in_the_way: bool) -> bool {
    let limit = match is_in_the_way {
        true => MIN_TRIAL_TIME,
        false => MAX_WAIT_TIME,
    };
    let oldest = delivery.oldest_record();
    oldest.is_some_and(|(_, since)| clock::elapsed(since) >= limit) && delivery.is_oldest_held()
}

/// A wait strategy that gives up with [`SinkError::Full`] if it waits for a record that can be
/// withdrawn.
struct TopicWait<'w, W> {
    wait: W,
    held_topics: &'w HeldTopics,
}

impl<W: WaitStrategy> WaitStrategy for TopicWait<'_, W> {
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        self.wait.wait(delivery).await?;
        let is_held = topic_to_hold(delivery, self.held_topics, true).is_some();
        match is_held || must_withdraw_held(delivery, true) {
            true => Err(SinkError::Full.into()),
            false => Ok(()),
        }
    }
}
