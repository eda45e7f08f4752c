//! The loop that relays events from one replication connection to the broker.
//!
//! One task decodes, routes, converts and sends, so commit order needs no locks (rule R3). While
//! the ack window is full, it stops reading but still sends status updates (rule R5).

use std::time::Duration;

use tokio::time::{sleep, sleep_until, timeout};

use super::backfill::Backfiller;
use super::disconnect::DisconnectSignal;
use super::events;
use super::gaps::Gaps;
use super::monitor::{MonitorCatalog, ServerMonitor};
use super::relations::apply_relation;
use super::skip_state::SkipState;
use super::stream_wait::{StreamWait, wait_for_reports};
use super::upstream::Upstream;
use crate::clock;
use crate::config::PoisonPolicy;
use crate::model::{
    Cause, Lsn, Problem, RateLimit, Relation, RelationId, TableSelection, UnsentReason,
};
use crate::ops;
use crate::relay::delivery::ack::ProtocolViolation;
use crate::relay::delivery::exactly_once::WalJournal;
use crate::relay::delivery::{Checkpoint, Delivery, DeliveryHealth};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::EventSender;
use crate::relay::event::ids::IdHash;
use crate::relay::failpoint::{self, CrashPoint};
use crate::relay::stop::Stop;
use crate::router::OnUpdate;
use crate::source::postgres::pgoutput::{self, Begin, LogicalMessage, Message, Timestamp};
use crate::source::postgres::walmsg::{self, WalMessage, XLogData};
use crate::source::postgres::{Inbound, KnownOutboxes, Server, SourceError, StreamEvent};
use crate::translate::{Event, EventTranslator, Position};

/// The relay loop for one connection, which repeatedly reads a batch and handles all of it.
///
/// A single task does everything in order (rule R3), so no data passes between tasks and only the
/// delivery reports need a lock.
pub(crate) struct WalLoop<'c> {
    /// The server that the stream is connected to.
    pub(crate) server: &'c Server,
    pub(crate) on_update: OnUpdate,
    pub(crate) upstream: Upstream,
    pub(crate) delivery: &'c mut Delivery,
    pub(crate) translator: EventTranslator,
    pub(crate) selection: &'c TableSelection,
    pub(crate) outboxes: &'c mut KnownOutboxes,
    pub(crate) stop: &'c Stop,
    /// The position of the next event in the open transaction.
    pub(crate) transaction: Option<Position>,
    pub(crate) update_log_limit: RateLimit,
    /// The time without a response after which the server is considered unreachable: the session's
    /// `wal_sender_timeout`. A reply is requested every few seconds.
    pub(crate) response_timeout: Duration,
    /// The slot's confirmed position at the start. Nothing before it is sent.
    pub(crate) start_lsn: Lsn,
    pub(crate) disconnect: DisconnectSignal,
    pub(crate) monitor: &'c ServerMonitor,
    /// The gap detector, which records the events received.
    pub(crate) gaps: &'c Gaps,
    pub(crate) status: &'c ops::ConnectorStatus,
    pub(crate) health: DeliveryHealth<'c>,
    pub(crate) poison: &'c PoisonPolicy,
    /// The event to skip, when the connector runs only for `outboxd skip`.
    pub(crate) skip_state: Option<&'c mut SkipState>,
    pub(crate) backfiller: Backfiller<'c>,
}

/// The time for which an error that blocks the stream waits for the acknowledgement of earlier
/// events. The first record of a producer or a topic can take many seconds.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for confirming those events and closing the stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

impl WalLoop<'_> {
    /// Relays until a stop is requested, then drains in-flight events and closes the stream.
    ///
    /// # Errors
    /// Fails if the stream or the producer fails. Unconfirmed events are sent again.
    pub(crate) async fn run(mut self, mut inbound: Inbound) -> Result<(), Failure> {
        let outcome = self.relay(&mut inbound).await;
        self.delivery.send_gathered();
        match outcome {
            Ok(()) => self.finish(inbound).await,
            // An unsent event was abandoned. If the timeout has expired too, this fails at once.
            Err(Failure::Overdue) if self.can_stop() => self.finish(inbound).await,
            Err(error) if error.recurs_at_position() => {
                // The earlier events are valid. Confirming them lets the server release their WAL.
                // It also keeps the next run from rereading them with a configuration that may
                // match only the later events.
                let outcome = match timeout(DRAIN_TIMEOUT, self.drain()).await {
                    Ok(Ok(())) => timeout(CLOSE_TIMEOUT, self.finish(inbound)).await,
                    outcome => outcome,
                };
                if let Ok(Err(drain_error)) = outcome {
                    tracing::debug!(
                        "Could not confirm all events before the failing position: {drain_error}."
                    );
                }
                Err(error)
            }
            Err(error) => self.handle_error(error).await,
        }
    }

    /// Relays until the pipeline can stop.
    async fn relay(&mut self, inbound: &mut Inbound) -> Result<(), Failure> {
        loop {
            self.delivery.tick();
            loop {
                if self.transaction.is_none() && self.gaps.take_backfill_request() {
                    Box::pin(self.backfill()).await?;
                    if self.stop.is_requested() {
                        return Ok(());
                    }
                }
                let Some(data) = self.upstream.data(inbound)? else {
                    break;
                };
                self.handle(data).await?;
                inbound
                    .consume_copy_data()
                    .map_err(|source| SourceError::Protocol {
                        doing: "reading the replication stream",
                        what: source.to_string(),
                    })?;
                if self.can_stop() {
                    return Ok(());
                }
            }
            match self.upstream.event(inbound)? {
                StreamEvent::NeedsMore => {}
                StreamEvent::Passed => continue,
                StreamEvent::Ended => return Err(Failure::StreamEnded),
            }
            self.delivery.gather(self.upstream.is_backlog());
            self.upstream.pause_if_busy().await;
            self.delivery.collect()?;
            self.upstream
                .report_if_due(self.delivery.confirmed())
                .await?;
            if self.can_stop() {
                return Ok(());
            }
            self.check_health()?;
            let is_stopping = self.stop.is_requested();
            let report_due = self.upstream.due_at(self.delivery.confirmed());
            // Every branch is cancel-safe; the results are handled above, in the next iteration.
            tokio::select! {
                biased;
                () = self.stop.requested(), if !is_stopping => {}
                () = self.stop.overdue(), if is_stopping => return Err(Failure::Overdue),
                error = self.disconnect.wait(self.delivery.oldest()) => return Err(error),
                error = self.monitor.preflight_error() => return Err(error.into()),
                () = self.delivery.wait_for_report() => {}
                // Polled before the timer, so that data that arrived while the process was
                // suspended counts as a response.
                result = self.upstream.receive(inbound) => result?,
                () = sleep_until(report_due) => {}
            }
        }
    }

    /// Publishes new outboxes and sends their rows. The stream is not read meanwhile, so their
    /// streamed events follow, and no other instance can take the slot.
    async fn backfill(&mut self) -> Result<(), Failure> {
        self.delivery.send_gathered();
        if self.delivery.is_transactional() {
            // An open Kafka transaction would block consumers for the whole time.
            self.drain().await?;
        }
        let backfill = self.backfiller.run(&mut self.health);
        let backfill = self
            .upstream
            .report_while(self.delivery.confirmed(), backfill);
        let outcome = tokio::select! {
            biased;
            outcome = self.status.alive_during(backfill) => outcome,
            error = self.disconnect.wait(Some(clock::now())) => Err(error),
            () = self.stop.requested() => Ok(()),
        };
        self.upstream.reset_idle_timer();
        match outcome {
            // The stored gap makes the next stream start with the same rows.
            Err(Failure::Overdue) => Ok(()),
            outcome => outcome,
        }
    }

    /// Reports any delivery problem, and fails if the server has been unresponsive for too long.
    fn check_health(&mut self) -> Result<(), Failure> {
        let idle_time = self.upstream.idle_time();
        let seconds = idle_time.as_secs();
        if idle_time >= self.response_timeout {
            return Err(Failure::Silent { seconds });
        }
        let is_silent = self.upstream.is_response_overdue();
        let silence = || Problem::new(Cause::DatabaseUnavailable, "PostgreSQL is not responding");
        self.health.report(Problem::most_urgent([
            is_silent.then(silence),
            self.delivery.stall_reason(),
            self.monitor.stall_reason(),
        ]));
        Ok(())
    }

    /// Returns whether the pipeline can stop here: a stop was requested or the skip is complete,
    /// and no transaction is partly sent.
    fn can_stop(&self) -> bool {
        let skip_state = self.skip_state.as_ref();
        let is_done = skip_state.is_some_and(|skip_state| skip_state.is_done());
        !self.delivery.is_inside_sent_transaction() && (self.stop.is_requested() || is_done)
    }

    async fn handle(&mut self, data: &[u8]) -> Result<(), Failure> {
        match walmsg::parse(data).map_err(SourceError::from)? {
            WalMessage::XLogData(message) => self.handle_change(message).await,
            WalMessage::Keepalive(keepalive) => {
                // Acknowledgements received in the meantime may cover everything in flight.
                self.delivery.collect()?;
                // The server starts decoding at an earlier position and reports its progress.
                // Before PostgreSQL 14.19, 15.14, 16.10 and 17.6, confirming that would move the
                // slot back.
                if keepalive.wal_end >= self.start_lsn {
                    if let Some(journal) = self.delivery.journal::<WalJournal>() {
                        journal.on_keepalive(keepalive.wal_end)?;
                    }
                    self.delivery.on_keepalive(keepalive.wal_end);
                    if let Some(skip_state) = &mut self.skip_state {
                        skip_state.on_position(keepalive.wal_end)?;
                    }
                    self.upstream.on_position(keepalive.wal_end);
                }
                if keepalive.reply_requested {
                    self.upstream.on_reply_requested();
                }
                Ok(())
            }
        }
    }

    async fn handle_change(&mut self, change: XLogData<'_>) -> Result<(), Failure> {
        if let Some(Position { begin, .. }) = self.transaction {
            self.upstream
                .on_message(change.send_time, begin.commit_time);
        }
        match pgoutput::decode(change.data).map_err(SourceError::from)? {
            Message::Begin(begin) => {
                self.begin(begin, &[])?;
                self.delivery.begin(begin.into())
            }
            Message::Commit(commit) => self.commit(commit.end_lsn),
            // Boxed because few messages need this future.
            Message::Relation { relation, .. } => Box::pin(self.handle_relation(&relation)).await,
            Message::Type { oid, schema, name } => {
                self.translator.register_type(oid, schema, name);
                Ok(())
            }
            // The origin is irrelevant to an outbox.
            Message::Origin { .. } => Ok(()),
            Message::Logical(message) if !message.transactional => {
                Box::pin(self.handle_non_transactional_message(message, change.send_time)).await
            }
            message => self.handle_row_message(message, change.start).await,
        }
    }

    /// Starts a transaction, or a non-transactional message with this content.
    fn begin(&mut self, begin: Begin, content: &[u8]) -> Result<(), Failure> {
        self.transaction = Some(Position { begin, sequence: 0 });
        if let Some(journal) = self.delivery.journal::<WalJournal>() {
            journal.begin(begin, content);
            if let Some(range) = journal.proven_range() {
                self.gaps.on_proven(range);
            }
        }
        if let Some(skip_state) = &mut self.skip_state {
            skip_state.on_position(begin.final_lsn)?;
        }
        Ok(())
    }

    fn commit(&mut self, end: Lsn) -> Result<(), Failure> {
        let transaction = self.transaction.take();
        self.upstream.on_position(end);
        if let Some(journal) = self.delivery.journal::<WalJournal>() {
            journal.commit(end);
        }
        self.delivery.commit(Checkpoint::Wal(end))?;
        if let (Some(skip_state), Some(position)) = (&mut self.skip_state, transaction) {
            skip_state.on_commit(position.commit_lsn())?;
        }
        Ok(())
    }

    /// Delivers a non-transactional message as if it were a transaction of its own.
    async fn handle_non_transactional_message(
        &mut self,
        message: LogicalMessage<'_>,
        send_time: Timestamp,
    ) -> Result<(), Failure> {
        if !self.translator.accepts_prefix(message.prefix)? {
            self.status.record_unsent(UnsentReason::OtherMessage, 1);
            return Ok(());
        }
        let Position { begin, .. } =
            Position::from_non_transactional_message(message.end_lsn, send_time);
        self.begin(begin, message.content)?;
        self.delivery.begin_message(begin)?;
        self.handle_row_message(Message::Logical(message), message.end_lsn)
            .await?;
        self.commit(message.end_lsn)
    }

    /// Handles a row message, or an equivalent message, within a transaction.
    async fn handle_row_message(&mut self, message: Message<'_>, lsn: Lsn) -> Result<(), Failure> {
        failpoint::maybe_crash(CrashPoint::AfterDecode);
        let is_counted = events::is_counted(&self.translator, &message)?;
        let is_message = matches!(message, Message::Logical(_));
        let proof = match self.delivery.journal::<WalJournal>() {
            Some(journal) => journal.on_row(lsn, is_message)?.then_some(journal.proof),
            None => None,
        };
        if proof.is_some() || self.delivery.is_handled() {
            // Already handled on the previous connection, or by another process (rule R4).
            let reason = proof.unwrap_or(UnsentReason::AlreadySent);
            self.status.record_unsent(reason, 1);
            // The gap detector forgot the unconfirmed events when their producer was closed.
            if (proof.is_some() || self.delivery.is_inherited())
                && let Some(event) = events::event_from_message(message)
                && let Some(hash) = IdHash::of_row(&self.translator, &event)
            {
                self.gaps.on_event(self.position()?.begin, hash);
            }
        } else if let Some(event) = self.extract_event(message)? {
            if let Some(relation) = self.translator.request_defaults(&event) {
                Box::pin(self.handle_relation(&relation)).await?;
            }
            self.enqueue_event(&event).await?;
        }
        // Marked last, so that a row that failed above is processed again.
        self.delivery.mark_handled();
        if is_counted && let Some(position) = &mut self.transaction {
            position.sequence += 1;
        }
        Ok(())
    }

    /// Returns the position of the current event.
    pub(crate) fn position(&self) -> Result<Position, Failure> {
        Ok(self
            .transaction
            .ok_or(ProtocolViolation::EventOutsideTransaction)?)
    }

    /// Returns the event that a message contains, if any.
    fn extract_event<'m>(&mut self, message: Message<'m>) -> Result<Option<Event<'m>>, Failure> {
        let updated_relation = match &message {
            Message::Update { relation, .. } => Some(*relation),
            _ => None,
        };
        let event = events::event_from_message(message);
        match (&event, updated_relation) {
            (Some(Event::Message(message)), _)
                if !self.translator.accepts_prefix(message.prefix)? =>
            {
                self.status.record_unsent(UnsentReason::OtherMessage, 1);
                return Ok(None);
            }
            (None, Some(relation)) => self.handle_update(relation)?,
            _ => {}
        }
        Ok(event)
    }

    /// Applies a table's new schema, querying the catalog if necessary.
    async fn handle_relation(&mut self, relation: &Relation) -> Result<(), Failure> {
        self.delivery.send_gathered();
        let catalog = MonitorCatalog {
            monitor: self.monitor,
            server: self.server,
            transaction: self.transaction.map(|position| position.begin),
        };
        let (translator, outboxes) = (&mut self.translator, &mut *self.outboxes);
        let apply_schema = apply_relation(relation, translator, outboxes, self.selection, &catalog);
        let confirmed = self.delivery.confirmed();
        self.upstream.report_while(confirmed, apply_schema).await
    }

    /// Handles an update of an outbox row, which is an application error
    /// (`EventRouterDelegate`, `table.op.invalid.behavior`).
    fn handle_update(&mut self, relation: RelationId) -> Result<(), Failure> {
        let Some(table) = self.translator.outbox_name(relation)? else {
            return Ok(());
        };
        if self.on_update == OnUpdate::Fatal {
            let error = Failure::Updated {
                table: table.clone(),
                lsn: self.position()?.commit_lsn(),
            };
            self.delivery.on_rejected(error.to_problem());
            return Err(error);
        }
        self.status.record_unsent(UnsentReason::Update, 1);
        if let Some(count) = self.update_log_limit.check(clock::now()) {
            let message = format!(
                "Rows in outbox table {table} were updated ({count} since the last report). Outbox tables \
                 must be insert-only; the updates will not be sent."
            );
            match self.on_update {
                OnUpdate::Error => tracing::error!("{message}"),
                OnUpdate::Warn | OnUpdate::Fatal => tracing::warn!("{message}"),
            }
        }
        Ok(())
    }

    /// Waits until no events are in flight.
    async fn drain(&mut self) -> Result<(), Failure> {
        while self.delivery.in_flight() > 0 && !self.delivery.is_finished() {
            wait_for_reports(
                &mut self.upstream,
                self.delivery,
                self.stop,
                &self.disconnect,
            )
            .await?;
        }
        Ok(())
    }

    /// Drains in-flight events, reports the final position and closes the stream.
    async fn finish(mut self, inbound: Inbound) -> Result<(), Failure> {
        self.drain().await?;
        let confirmed = self.delivery.confirmed();
        let close_stream = self.upstream.finish(inbound, confirmed);
        tokio::select! {
            biased;
            outcome = close_stream => Ok(outcome?),
            () = self.stop.overdue() => Err(Failure::Overdue),
            () = sleep(self.response_timeout) => Err(Failure::Silent {
                seconds: self.response_timeout.as_secs(),
            }),
        }
    }
}

impl WalLoop<'_> {
    /// Enqueues an event, or its dead letter.
    ///
    /// # Errors
    /// Returns [`Failure::Event`] if the event cannot be sent. All earlier events are enqueued.
    pub(crate) async fn enqueue_event(&mut self, event: &Event<'_>) -> Result<(), Failure> {
        let position = self.position()?;
        if self.should_skip(event, position) {
            return Ok(());
        }
        if let Some(hash) = IdHash::of_row(&self.translator, event) {
            self.gaps.on_event(position.begin, hash);
        }
        let mut sender = EventSender {
            delivery: self.delivery,
            translator: &mut self.translator,
            poison: self.poison,
            status: self.status,
            waiter: StreamWait {
                upstream: &mut self.upstream,
                health: &mut self.health,
                stop: self.stop,
                disconnect: &self.disconnect,
            },
        };
        let location = EventLocation::from_position(position);
        sender.send(event, position, location).await?.check()
    }

    /// Returns whether this is the event that `outboxd skip` targets.
    fn should_skip(&mut self, event: &Event<'_>, position: Position) -> bool {
        let Some(skip_state) = &mut self.skip_state else {
            return false;
        };
        let Some((id, outbox)) = self.translator.identify(event) else {
            return false;
        };
        let checksum = self.translator.row_checksum(event);
        let Some(reason) =
            skip_state.match_event(position.commit_lsn(), &id, &outbox.name(), checksum)
        else {
            return false;
        };

        self.status.record_unsent(UnsentReason::Operator, 1);
        tracing::warn!(
            "Event {id} from {outbox}, {}, was skipped and will not be sent: {reason}",
            EventLocation::from_position(position)
        );
        true
    }
}
