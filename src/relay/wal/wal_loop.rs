//! The loop that relays events from one replication connection to the broker.
//!
//! It reads a batch of messages, decodes each one, sends its event, and confirms what the broker has
//! acknowledged. Every wait is in [`LiveStream`], and the bookkeeping is in the submodules:
//!
//! - `transactions` follows the position in the stream, and recognises rows that were delivered.
//! - `schemas` applies each table's description to the translator.
//! - `updates` reports updates that the router does not send.

mod schemas;
mod transactions;
mod updates;

use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::timeout;

use super::backfill::Backfiller;
use super::catch_up::CatchUp;
use super::completion::complete_row;
use super::events;
use super::hold::MessageHold;
use super::live_stream::LiveStream;
use super::upstream::stalled_round;
use crate::config::PoisonPolicy;
use crate::model::{Lsn, Relation, UnsentReason};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::{BrokerWait, Delivery, WaitStrategy};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{EventSender, Release};
use crate::relay::failpoint::{self, CrashPoint};
use crate::source::postgres::pgoutput::{self, LogicalMessage, Message, Timestamp};
use crate::source::postgres::walmsg::{self, Keepalive, WalMessage, XLogData};
use crate::source::postgres::{Inbound, SourceError, StreamEvent};
use crate::translate::{Event, EventTranslator, Position};
pub(super) use schemas::SchemaTracker;
pub(super) use transactions::TransactionTracker;
pub(super) use updates::UpdatePolicy;

/// The time for which an error that blocks the stream waits for the acknowledgement of earlier
/// events. The first record of a producer or a topic can take many seconds.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for confirming those events and closing the stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The relay loop for one connection.
///
/// A single task decodes, translates and sends, so commit order needs no locks (rule R3). While the
/// ack window is full, the loop stops reading but still sends status updates (rule R5).
pub(super) struct WalLoop<'c> {
    pub(super) stream: LiveStream<'c>,
    pub(super) catch_up: CatchUp<'c>,
    pub(super) hold: MessageHold,
    pub(super) translator: EventTranslator,
    pub(super) delivery: &'c mut Delivery,
    pub(super) transactions: TransactionTracker<'c>,
    pub(super) schemas: SchemaTracker<'c>,
    pub(super) updates: UpdatePolicy<'c>,
    pub(super) backfiller: Backfiller<'c>,
    pub(super) poison: &'c PoisonPolicy,
    pub(super) status: &'c ConnectorStatus,
}

impl WalLoop<'_> {
    /// Relays until a stop is requested or a round of batches is over, then drains in-flight events and closes the stream.
    ///
    /// # Errors
    /// Fails if the stream or the producer fails. Unconfirmed events are sent again.
    pub(super) async fn run(mut self, mut inbound: Inbound) -> Result<(), Failure> {
        let outcome = self.relay(&mut inbound).await;
        self.delivery.send_gathered();

        match outcome {
            Ok(()) if self.stream.upstream.is_in_round() && !self.stream.stop.is_requested() => {
                // Only the next stream would report a broker that is away, and free the round's WAL.
                self.catch_up.on_round_end(self.stream.upstream.round_end());
                let limit = self.catch_up.times().stall;
                let finish = timeout(limit, self.stream.finish(inbound, self.delivery));
                finish.await.unwrap_or_else(|_| Err(stalled_round().into()))
            }
            Ok(()) => self.stream.finish(inbound, self.delivery).await,
            // An unsent event was abandoned. If the timeout has expired too, this fails at once.
            Err(Failure::Overdue) if self.can_stop() => {
                self.stream.finish(inbound, self.delivery).await
            }
            Err(error) if error.recurs_at_position() => {
                self.confirm_earlier_events(inbound).await;
                Err(error)
            }
            Err(error) => self.handle_error(error).await,
        }
    }

    /// Relays until the loop can stop.
    async fn relay(&mut self, inbound: &mut Inbound) -> Result<(), Failure> {
        loop {
            self.delivery.tick();
            if self.handle_received(inbound).await?.is_break() {
                return Ok(());
            }

            let upstream = &mut self.stream.upstream;
            match upstream.stream().event(inbound)? {
                StreamEvent::NeedsMore => {}
                StreamEvent::Passed => continue,
                StreamEvent::Ended => return Err(Failure::StreamEnded),
            }
            self.catch_up.observe(upstream);
            self.delivery.gather(upstream.is_backlog());
            upstream.pause_if_busy().await;

            self.stream.confirm_acknowledged(self.delivery).await?;
            if self.can_stop() {
                return Ok(());
            }

            while !self.delivery.can_hold(self.hold.size()) {
                let mut waiter = &mut self.stream;
                waiter.wait(self.delivery).await?;
            }

            self.stream.check_health(self.delivery)?;
            self.stream.read_or_wake(inbound, self.delivery).await?;
        }
    }

    /// Handles each complete message in the receive buffer. Breaks as soon as the loop can stop.
    async fn handle_received(&mut self, inbound: &mut Inbound) -> Result<ControlFlow<()>, Failure> {
        let mut has_handled = false;
        loop {
            let is_between_transactions = self.transactions.current().is_none();
            let delivered = || self.stream.delivered(self.delivery);
            if is_between_transactions && self.backfiller.gaps.take_backfill_request(delivered) {
                // A backfill can take longer than a round. The next preflight requests it again.
                if self.stream.upstream.is_in_round() {
                    return Ok(ControlFlow::Break(()));
                }
                Box::pin(self.backfiller.run_during(&mut self.stream, self.delivery)).await?;
                if self.stream.stop.is_requested() {
                    return Ok(ControlFlow::Break(()));
                }
            }

            if is_between_transactions && self.catch_up.is_due() {
                self.delivery.send_gathered();
                let upstream = &mut self.stream.upstream;
                let begin = self
                    .catch_up
                    .begin(upstream, inbound, self.delivery.confirmed());
                Box::pin(begin).await?;
            }

            let Some(data) = self.stream.upstream.stream().data(inbound)? else {
                if has_handled {
                    // The socket was not read meanwhile, so that time is not the server's silence.
                    self.stream.upstream.reset_idle_timer();
                }
                return Ok(ControlFlow::Continue(()));
            };
            has_handled = true;
            match walmsg::parse(data).map_err(SourceError::from)? {
                WalMessage::XLogData(change) => self.handle_change(change).await?,
                WalMessage::Keepalive(keepalive) => self.handle_keepalive(keepalive)?,
            }

            // The message borrows from the buffer, so it is consumed only after it was handled.
            inbound
                .consume_copy_data()
                .map_err(|source| SourceError::Protocol {
                    doing: "reading the replication stream",
                    what: source.to_string(),
                })?;
            if self.can_stop() {
                return Ok(ControlFlow::Break(()));
            }
        }
    }

    /// Returns whether the loop can stop here: a stop was requested, or the skip or the round is complete,
    /// and no transaction is partly sent.
    fn can_stop(&self) -> bool {
        let is_round_over = self.stream.upstream.round_end().is_some();
        !self.delivery.is_inside_sent_transaction()
            && (self.stream.stop.is_requested()
                || self.transactions.is_skip_done()
                || is_round_over)
    }

    fn handle_keepalive(&mut self, keepalive: Keepalive) -> Result<(), Failure> {
        // Acknowledgements received in the meantime may cover everything in flight.
        self.delivery.collect()?;

        // The server starts decoding at an earlier position and reports its progress. Before
        // PostgreSQL 14.19, 15.14, 16.10 and 17.6, confirming that would move the slot back.
        let position = keepalive.wal_end;
        if position >= self.stream.start_lsn {
            self.transactions.on_keepalive(position, self.delivery)?;
            self.stream.upstream.on_position(position);
        }

        if keepalive.reply_requested {
            self.stream.upstream.on_reply_requested();
        }
        Ok(())
    }

    /// Decodes and handles one message of the output plugin.
    async fn handle_change(&mut self, change: XLogData<'_>) -> Result<(), Failure> {
        if let Some(begin) = self.transactions.current() {
            let upstream = &mut self.stream.upstream;
            upstream.on_message(change.send_time, begin.commit_time);
        }

        // The futures of rare messages are boxed, because they would enlarge that of every row.
        match pgoutput::decode(change.data).map_err(SourceError::from)? {
            Message::Begin(begin) => {
                self.transactions.begin(begin, &[], self.delivery)?;
                self.delivery.begin(begin.into())
            }
            Message::Commit(commit) => {
                if self.hold.is_enabled() {
                    self.handle_held(Release::Commit).await?;
                }
                self.handle_commit(commit.end_lsn)
            }
            Message::Relation { relation, .. } => {
                self.schemas.unapplied.insert(relation);
                Ok(())
            }
            Message::Type { oid, schema, name } => {
                self.translator.register_type(oid, schema, name);
                Ok(())
            }
            Message::Origin { name, commit_lsn } => {
                self.transactions.cursor.set_origin(name, commit_lsn);
                Ok(())
            }
            Message::Logical(message) if !message.transactional => {
                Box::pin(self.handle_non_transactional_message(message, change.send_time)).await
            }
            message => {
                while let Some(relation) = self.schemas.unapplied.take_for(&message) {
                    Box::pin(self.handle_description(&relation)).await?;
                }

                if self.hold.add(&message, &change, &self.translator)? {
                    self.handle_held(Release::Excess(self.delivery.limits()))
                        .await
                } else if self
                    .hold
                    .needs_completion(&message, &self.translator)
                    .is_some()
                {
                    Box::pin(self.handle_incomplete_insert(message, change.start)).await
                } else {
                    self.handle_row_message(message, change.start, false).await
                }
            }
        }
    }

    /// Handles the messages that leave the hold.
    async fn handle_held(&mut self, release: Release) -> Result<(), Failure> {
        while let Some(held) = self.hold.pop(release, &self.translator)? {
            let message = held.decode()?;
            if self
                .hold
                .needs_completion(&message, &self.translator)
                .is_some()
            {
                Box::pin(self.handle_incomplete_insert(message, held.lsn)).await?;
            } else {
                self.handle_row_message(message, held.lsn, held.is_applied)
                    .await?;
            }
            self.hold.recycle(held);
        }
        Ok(())
    }

    /// Handles an insert with the values that its table shows. The stream is kept alive meanwhile.
    async fn handle_incomplete_insert(
        &mut self,
        message: Message<'_>,
        lsn: Lsn,
    ) -> Result<(), Failure> {
        if !self.delivery.is_handled()
            && let Some((relation, row)) = self.hold.needs_completion(&message, &self.translator)
        {
            self.delivery.send_gathered();

            let begin = self.transactions.position()?.begin;
            let catalog = self.schemas.catalog(Some(begin));
            let publication = self.hold.recent_publication();
            let search = complete_row(
                relation,
                row,
                begin.xid,
                publication,
                &self.translator,
                &catalog,
            );
            let confirmed = self.delivery.confirmed();
            if let Some(completed) = self.stream.upstream.report_while(confirmed, search).await? {
                let message = Message::Insert {
                    relation: relation.id,
                    row: completed.to_row()?,
                };
                return self.handle_row_message(message, lsn, false).await;
            }
        }
        self.handle_row_message(message, lsn, false).await
    }

    /// Applies a description from the stream, after any held rows that need the former one (rule R6).
    async fn handle_description(&mut self, relation: &Relation) -> Result<(), Failure> {
        if self.hold.is_redefined_by(relation) {
            self.handle_held(Release::Early).await?;
        }
        self.handle_relation(relation).await
    }

    fn handle_commit(&mut self, end: Lsn) -> Result<(), Failure> {
        self.stream.upstream.on_position(end);
        self.transactions.commit(end, self.delivery)
    }

    /// Applies a table's new schema. The stream is kept alive if that needs a catalog query.
    async fn handle_relation(&mut self, relation: &Relation) -> Result<(), Failure> {
        self.delivery.send_gathered();

        let transaction = self.transactions.current();
        let apply = self
            .schemas
            .apply(relation, transaction, &mut self.translator);
        let confirmed = self.delivery.confirmed();
        self.stream.upstream.report_while(confirmed, apply).await
    }

    /// Delivers a non-transactional message as if it were a transaction of its own.
    async fn handle_non_transactional_message(
        &mut self,
        message: LogicalMessage<'_>,
        send_time: Timestamp,
    ) -> Result<(), Failure> {
        if self.skip_if_other_prefix(&message)? {
            return Ok(());
        }

        let end = message.end_lsn;
        let begin = Position::from_non_transactional_message(end, send_time).begin;
        self.transactions
            .begin(begin, message.content, self.delivery)?;
        self.delivery.begin_message(begin, message.content)?;

        self.handle_row_message(Message::Logical(message), end, false)
            .await?;
        self.handle_commit(end)
    }

    /// Handles a change to a row, or a logical decoding message, within a transaction. An update that
    /// `is_applied` to an earlier event is only counted.
    async fn handle_row_message(
        &mut self,
        message: Message<'_>,
        lsn: Lsn,
        is_applied: bool,
    ) -> Result<(), Failure> {
        failpoint::maybe_crash(CrashPoint::AfterDecode);
        self.transactions.cursor.move_to_row(lsn);
        if events::is_unrouted(&self.translator, &message) {
            return self.handle_unrouted_change(message, lsn).await;
        }

        if let Some(relation) = events::request_key(&mut self.translator, &message) {
            Box::pin(self.handle_relation(&relation)).await?;
        }

        let parts = events::parts(&message);
        let is_counted = events::is_counted(&self.translator, &message)?;
        if let Some(proof) = transactions::proof_of_delivery(&message, lsn, self.delivery)? {
            let cursor = &self.transactions.cursor;
            let event = events::event_from_message(message, cursor, &self.translator);
            self.transactions
                .skip_delivered_row(event.as_ref(), proof, &self.translator)?;
        } else if !is_applied && let Some(event) = self.extract_event(message)? {
            self.send_event(&event).await?;
        }

        // Marked last, so that a row that failed above is processed again.
        for _ in parts {
            self.delivery.mark_handled();
        }
        self.transactions.rows_handled += 1;
        if is_counted {
            self.transactions.cursor.count_event();
        }
        Ok(())
    }

    /// Sends the records of a change. To the delivery, each part is a row of its own, so that it can
    /// resume, isolate or skip at any of them.
    async fn handle_unrouted_change(
        &mut self,
        message: Message<'_>,
        lsn: Lsn,
    ) -> Result<(), Failure> {
        let parts = events::parts(&message);
        let Some(mut event) = events::change_from_message(message, &self.transactions.cursor)
        else {
            return Ok(());
        };

        let mut has_records = false;
        for (number, part) in (1..).zip(parts) {
            let proof = transactions::proof_for_part(lsn, number, self.delivery)?;
            if events::select_part(&mut event, *part, &self.translator) {
                if let Some(proof) = proof {
                    self.transactions
                        .skip_delivered_row(Some(&event), proof, &self.translator)?;
                } else {
                    self.send_event(&event).await?;
                }
                has_records = true;
            }

            // Every part counts, so that no other setting gives a record the number of a sent one.
            self.transactions.cursor.count_event();
            self.delivery.mark_handled();
        }

        if !has_records {
            self.status.record_unsent(UnsentReason::SkippedOperation, 1);
        }
        self.transactions.rows_handled += 1;
        Ok(())
    }

    /// Returns the event that a message contains, if any.
    fn extract_event<'m>(&mut self, message: Message<'m>) -> Result<Option<Event<'m>>, Failure> {
        let updated_relation = match &message {
            Message::Logical(message) if self.skip_if_other_prefix(message)? => return Ok(None),
            Message::Update { relation, .. } => Some(*relation),
            _ => None,
        };

        let event =
            events::event_from_message(message, &self.transactions.cursor, &self.translator);
        if event.is_none()
            && let Some(relation) = updated_relation
            && let Some(outbox) = self.translator.outbox_name(relation)?
        {
            self.updates
                .handle(outbox, &self.transactions, self.delivery)?;
        }
        Ok(event)
    }

    /// Returns whether the message's prefix is not the connector's, and if so counts it as unsent.
    fn skip_if_other_prefix(&self, message: &LogicalMessage<'_>) -> Result<bool, Failure> {
        let is_other = !self.translator.accepts_prefix(message.prefix)?;
        if is_other {
            self.status.record_unsent(UnsentReason::OtherMessage, 1);
        }
        Ok(is_other)
    }

    /// Translates an event and enqueues its record, or its dead letter.
    ///
    /// # Errors
    /// Returns [`Failure::Event`] if the event cannot be sent. All earlier events are enqueued.
    async fn send_event(&mut self, event: &Event<'_>) -> Result<(), Failure> {
        // Column defaults are read from the catalog only once an event needs them.
        if let Some(relation) = self.translator.request_defaults(event) {
            Box::pin(self.handle_relation(&relation)).await?;
        }

        let position = self.transactions.position()?;
        if self
            .transactions
            .skips_unsent(event, &self.translator, self.delivery)?
        {
            return Ok(());
        }
        self.transactions.record_event(event, &self.translator)?;

        let mut sender = EventSender {
            delivery: self.delivery,
            translator: &mut self.translator,
            poison: self.poison,
            status: self.status,
            waiter: &mut self.stream,
        };
        let location = EventLocation::from_position(position);
        match sender.send(event, position, location).await {
            Err(Failure::Event(_)) if self.transactions.skips(event, &self.translator)? => Ok(()),
            result => result?.check(),
        }
    }

    /// Confirms the events before one that blocks the stream, and closes the stream.
    ///
    /// This lets the server release their WAL. It also keeps the next run from rereading them with a
    /// configuration that may match only the later events.
    async fn confirm_earlier_events(mut self, inbound: Inbound) {
        let outcome = match timeout(DRAIN_TIMEOUT, self.stream.drain(self.delivery)).await {
            Ok(Ok(())) => timeout(CLOSE_TIMEOUT, self.stream.finish(inbound, self.delivery)).await,
            outcome => outcome,
        };

        if let Ok(Err(error)) = outcome {
            tracing::debug!("Could not confirm all events before the failing position: {error}.");
        }
    }

    /// Adds the current transaction, if any, to a server error. Succeeds instead if the server cannot
    /// send that transaction and `outboxd skip` targets it.
    async fn handle_error(mut self, error: Failure) -> Result<(), Failure> {
        let transaction = self.transactions.current();
        let commit_lsn = transaction.map(|begin| begin.final_lsn);
        let error = match error.into_postgres() {
            Ok(error) => {
                Failure::from_stream_error(error, commit_lsn, self.stream.upstream.stream())
            }
            Err(other) => other,
        };

        let skip_state = self.transactions.skip_state.as_deref();
        let is_target = |lsn| skip_state.is_some_and(|state| state.targets_transaction(lsn));
        if !matches!(error, Failure::Unreadable { lsn, .. } if is_target(lsn)) {
            return Err(error);
        }

        // The rows before the unreadable one are sent, up to any that still lacks its payload.
        match Box::pin(self.handle_held(Release::Early)).await {
            Ok(()) | Err(Failure::Uncommitted(_)) => self.delivery.send_gathered(),
            Err(error) => return Err(error),
        }

        if let Some(skip_state) = self.transactions.skip_state {
            let waiter = BrokerWait {
                health: &mut self.stream.health,
                stop: self.stream.stop,
                status: self.status,
            };
            let xid = transaction.map(|begin| begin.xid);
            return skip_state
                .skip_transaction(xid, self.transactions.rows_handled, self.delivery, waiter)
                .await;
        }
        Err(error)
    }
}
