//! Follows the position in the stream, and recognises rows that were already delivered (rule R4).

use crate::model::{Begin, Lsn, UnsentReason};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::ack::ProtocolViolation;
use crate::relay::delivery::exactly_once::WalJournal;
use crate::relay::delivery::{Checkpoint, Delivery};
use crate::relay::error::Failure;
use crate::relay::event::ids::IdHash;
use crate::relay::gaps::ledger::RowTrace;
use crate::relay::gaps::wal::Gaps;
use crate::relay::wal::cursor::StreamCursor;
use crate::relay::wal::skip_state::SkipState;
use crate::source::postgres::pgoutput::Message;
use crate::translate::{ChangePart, Event, EventTranslator, Position};

/// The position in the stream, and the bookkeeping that follows it: the journal of exactly-once
/// delivery, the gap detector, and the request of `outboxd skip`.
pub(crate) struct TransactionTracker<'c> {
    pub(super) cursor: StreamCursor,
    /// The number of row messages that were handled in the open transaction.
    pub(super) rows_handled: u64,
    gaps: &'c Gaps,
    /// The event to skip, when the connector runs only for `outboxd skip`.
    pub(super) skip_state: Option<&'c mut SkipState>,
    status: &'c ConnectorStatus,
}

/// The evidence that a row need not be sent again (rule R18).
pub(super) struct DeliveryProof {
    reason: UnsentReason,
    /// Whether another producer sent the row. The gap detector does not know such a row: it either
    /// never saw it, or forgot it along with the other unconfirmed events of that producer.
    is_inherited: bool,
}

/// Returns the proof that a previous connection or another process has handled this row. Must be
/// called once for each row message, because it also advances the journal.
pub(super) fn proof_of_delivery(
    message: &Message<'_>,
    lsn: Lsn,
    delivery: &mut Delivery,
) -> Result<Option<DeliveryProof>, Failure> {
    let is_logical_message = matches!(message, Message::Logical(_));
    find_proof(delivery, |journal| journal.on_row(lsn, is_logical_message))
}

/// Takes the place of [`proof_of_delivery`] for each part of a change. They are numbered from 1.
pub(super) fn proof_for_part(
    lsn: Lsn,
    part: u8,
    delivery: &mut Delivery,
) -> Result<Option<DeliveryProof>, Failure> {
    find_proof(delivery, |journal| journal.on_part(lsn, part))
}

fn find_proof(
    delivery: &mut Delivery,
    advance: impl FnOnce(&mut WalJournal) -> Result<bool, Failure>,
) -> Result<Option<DeliveryProof>, Failure> {
    if let Some(journal) = delivery.journal::<WalJournal>()
        && advance(journal)?
    {
        return Ok(Some(DeliveryProof {
            reason: journal.proof,
            is_inherited: true,
        }));
    }

    Ok(delivery.is_handled().then(|| DeliveryProof {
        reason: UnsentReason::AlreadySent,
        is_inherited: delivery.is_inherited(),
    }))
}

impl<'c> TransactionTracker<'c> {
    pub(crate) fn new(
        gaps: &'c Gaps,
        skip_state: Option<&'c mut SkipState>,
        status: &'c ConnectorStatus,
    ) -> Self {
        Self {
            cursor: StreamCursor::default(),
            rows_handled: 0,
            gaps,
            skip_state,
            status,
        }
    }

    /// Returns the open transaction, if there is one.
    pub(super) fn current(&self) -> Option<Begin> {
        self.cursor.transaction()
    }

    /// Returns the position of the current event.
    pub(super) fn position(&self) -> Result<Position, ProtocolViolation> {
        self.cursor
            .position()
            .ok_or(ProtocolViolation::EventOutsideTransaction)
    }

    /// Returns whether the connector runs for `outboxd skip`, and has passed what it had to skip.
    pub(super) fn is_skip_done(&self) -> bool {
        self.skip_state.as_deref().is_some_and(SkipState::is_done)
    }

    /// Starts a transaction, or a non-transactional message with this content.
    pub(super) fn begin(
        &mut self,
        begin: Begin,
        content: &[u8],
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        self.cursor.begin(begin);
        self.rows_handled = 0;

        if let Some(journal) = delivery.journal::<WalJournal>() {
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

    /// Returns whether `outboxd skip` skips the current event unsent. One that it would skip only after a
    /// rejection is isolated, so that the broker's answer comes before the next.
    pub(super) fn skips_unsent(
        &mut self,
        event: &Event<'_>,
        translator: &EventTranslator,
        delivery: &mut Delivery,
    ) -> Result<bool, Failure> {
        let Some(state) = &self.skip_state else {
            return Ok(false);
        };
        if !state.needs_rejection(self.rows_handled) {
            return self.skips(event, translator);
        }

        if state.is_candidate(event, self.position()?.commit_lsn(), translator) {
            delivery.isolate_next(0);
        }
        Ok(false)
    }

    /// Returns whether `outboxd skip` names the current event, and if so records the skip.
    pub(super) fn skips(
        &mut self,
        event: &Event<'_>,
        translator: &EventTranslator,
    ) -> Result<bool, Failure> {
        let position = self.position()?;
        match &mut self.skip_state {
            Some(state) => {
                state.skip_if_requested(event, position, self.rows_handled, translator, self.status)
            }
            None => Ok(false),
        }
    }

    /// Tells the gap detector that the stream contained this event.
    pub(super) fn record_event(
        &self,
        event: &Event<'_>,
        translator: &EventTranslator,
    ) -> Result<(), Failure> {
        if let Event::Row(row) = event
            && row.part == ChangePart::NewRow
            && let Some(hash) = IdHash::of_row(translator, event)
            && let Some(id) = translator.row_id(event)
            && let Ok(Some(table)) = translator.outbox_name(row.relation)
        {
            let trace = RowTrace::new(table, &id);
            self.gaps.on_event(self.position()?.begin, hash, trace);
        }
        Ok(())
    }

    /// Accounts for a row that is not sent again.
    pub(super) fn skip_delivered_row(
        &self,
        event: Option<&Event<'_>>,
        proof: DeliveryProof,
        translator: &EventTranslator,
    ) -> Result<(), Failure> {
        self.status.record_unsent(proof.reason, 1);

        if proof.is_inherited
            && let Some(event) = event
        {
            self.record_event(event, translator)?;
        }
        Ok(())
    }

    /// Ends the transaction. `end` can be confirmed once all events before it are acknowledged.
    pub(super) fn commit(&mut self, end: Lsn, delivery: &mut Delivery) -> Result<(), Failure> {
        let position = self.cursor.position();
        self.cursor.commit(end);

        if let Some(journal) = delivery.journal::<WalJournal>() {
            journal.commit(end);
        }
        delivery.commit(Checkpoint::Wal(end))?;

        if let (Some(skip_state), Some(position)) = (&mut self.skip_state, position) {
            skip_state.ensure_rejected(position.commit_lsn())?;
            skip_state.on_commit(position.commit_lsn())?;
        }
        Ok(())
    }

    /// Records that the server has sent every transaction that commits before `wal_end`.
    pub(super) fn on_keepalive(
        &mut self,
        wal_end: Lsn,
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        if let Some(journal) = delivery.journal::<WalJournal>() {
            journal.on_keepalive(wal_end)?;
        }
        delivery.on_keepalive(wal_end);

        if let Some(skip_state) = &mut self.skip_state {
            skip_state.on_position(wal_end)?;
        }
        Ok(())
    }
}
