//! The progress of an `outboxd skip` request, and the skip itself.

use crate::model::{Lsn, RowChecksum, UnsentReason, Xid, quantity};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::{BrokerWait, Delivery, WaitStrategy};
use crate::relay::error::{EventLocation, Failure, SkipError};
use crate::relay::gaps::ledger::Skipped;
use crate::translate::{Event, EventTranslator, Position};

/// A request to permanently skip an event or transaction, using the values from its error message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipRequest {
    /// The commit position of its transaction.
    pub lsn: Lsn,
    /// The event id as text, or `None` to skip a whole transaction that the server cannot send.
    pub event: Option<String>,
    /// The reason to log.
    pub reason: String,
}

/// Which of the transaction's events with the requested id is skipped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum SkipChoice {
    /// There must be only one.
    #[default]
    Only,
    /// They are changes to one row. Each is sent, apart from the one that is rejected.
    Rejected,
}

/// The progress of a skip request. It survives the loss of connections and producers, because the
/// event is streamed again until its transaction is confirmed.
#[derive(Debug)]
pub(crate) struct SkipState {
    request: SkipRequest,
    pub(super) choice: SkipChoice,
    /// The event, once the stream has had it.
    found: Option<Skipped>,
    /// Its number among the transaction's row messages.
    row: Option<u64>,
    is_done: bool,
    /// The transaction that is skipped as a whole.
    transaction: Option<Xid>,
}

impl SkipState {
    pub(crate) fn new(request: SkipRequest) -> Self {
        Self {
            request,
            choice: SkipChoice::Only,
            found: None,
            row: None,
            is_done: false,
            transaction: None,
        }
    }

    /// Returns whether the event was skipped and its transaction is complete.
    pub(crate) fn is_done(&self) -> bool {
        self.is_done
    }

    /// Returns what was skipped, once that is done.
    pub(in crate::relay) fn skipped(&self) -> Option<Skipped> {
        self.is_done.then(|| Skipped {
            transaction: self.transaction.map(|xid| xid.0),
            ..self.found.clone().unwrap_or_default()
        })
    }

    /// Returns whether this row must be rejected before it can be skipped.
    pub(super) fn needs_rejection(&self, row: u64) -> bool {
        self.choice == SkipChoice::Rejected && self.row != Some(row)
    }

    /// Returns whether the event has the requested position and id.
    pub(super) fn is_candidate(
        &self,
        event: &Event<'_>,
        lsn: Lsn,
        translator: &EventTranslator,
    ) -> bool {
        lsn == self.request.lsn
            && translator.identify(event).map(|(id, _)| id) == self.request.event
    }

    /// Returns whether this is the requested event, and if so reports it as skipped.
    ///
    /// # Errors
    /// Fails at a second event with the id, so that the transaction is not confirmed.
    pub(super) fn skip_if_requested(
        &mut self,
        event: &Event<'_>,
        position: Position,
        row: u64,
        translator: &EventTranslator,
        status: &ConnectorStatus,
    ) -> Result<bool, Failure> {
        let Some((id, outbox)) = translator.identify(event) else {
            return Ok(false);
        };
        let checksum = translator.row_checksum(event);
        if !self.match_event(position.commit_lsn(), &id, &outbox.name(), checksum) {
            return Ok(false);
        }
        self.ensure_only_match(&id, row)?;

        status.record_unsent(UnsentReason::Operator, 1);
        tracing::warn!(
            "Event {id} from {outbox}, {}, was skipped and will not be sent: {}",
            EventLocation::from_position(position),
            self.request.reason
        );
        Ok(true)
    }

    fn ensure_only_match(&mut self, id: &str, row: u64) -> Result<(), Failure> {
        if *self.row.get_or_insert(row) == row {
            return Ok(());
        }
        Err(Failure::Unusable(format!(
            "the skip was cancelled, because several events of the transaction have the id {id}; start \
             outboxd and repeat the command without --lsn, which then skips only the one that blocks it"
        )))
    }

    /// Waits until the events that were sent are acknowledged, and reports the rest of the requested
    /// transaction as skipped. The stream has failed by now, so the command moves the slot itself.
    pub(super) async fn skip_transaction(
        &mut self,
        transaction: Option<Xid>,
        rows_handled: u64,
        delivery: &mut Delivery,
        mut waiter: BrokerWait<'_, '_>,
    ) -> Result<(), Failure> {
        while delivery.in_flight() > 0 {
            waiter.wait(delivery).await?;
        }

        let lsn = self.request.lsn;
        let reason = self.mark_reached(transaction);
        waiter.status.record_unsent(UnsentReason::Operator, 1);
        tracing::warn!(
            "The transaction that commits at {lsn} was skipped, except for the {} the one that \
             PostgreSQL cannot send: {reason}",
            quantity(rows_handled, "row that precedes", "rows that precede")
        );
        Ok(())
    }

    /// Returns whether the event has the requested position and id.
    fn match_event(
        &mut self,
        lsn: Lsn,
        event: &str,
        table: &str,
        checksum: Option<RowChecksum>,
    ) -> bool {
        let is_match = lsn == self.request.lsn && self.request.event.as_deref() == Some(event);
        if is_match {
            self.found = Some(Skipped::event(event, table, &self.request.reason, checksum));
        }
        is_match
    }

    /// Returns whether the request is for the whole transaction that commits at `lsn`.
    pub(crate) fn targets_transaction(&self, lsn: Lsn) -> bool {
        lsn == self.request.lsn && self.request.event.is_none()
    }

    /// Records that everything before the transaction is delivered. Returns the reason for
    /// skipping.
    fn mark_reached(&mut self, transaction: Option<Xid>) -> &str {
        self.is_done = true;
        self.transaction = transaction;
        &self.request.reason
    }

    /// Fails at the end of the requested transaction if the skip has waited for a rejection in vain.
    pub(super) fn ensure_rejected(&self, lsn: Lsn) -> Result<(), Failure> {
        if self.choice == SkipChoice::Only || lsn != self.request.lsn || self.found.is_some() {
            return Ok(());
        }
        Err(Failure::Unusable(
            "nothing was skipped: the transaction has several changes with that id, and the broker has accepted all of them".to_owned(),
        ))
    }

    /// Records that the transaction that commits at `lsn` is complete.
    pub(crate) fn on_commit(&mut self, lsn: Lsn) -> Result<(), SkipError> {
        if lsn == self.request.lsn && self.found.is_none() {
            return Err(match self.request.event.clone() {
                Some(event) => SkipError::NoEvent { lsn, event },
                None => SkipError::Readable { lsn },
            });
        }
        self.is_done |= lsn == self.request.lsn;
        Ok(())
    }

    /// Records that all transactions that commit before `position` have been streamed.
    pub(crate) fn on_position(&mut self, position: Lsn) -> Result<(), SkipError> {
        if position <= self.request.lsn {
            return Ok(());
        }
        // The event was found and confirmed just before the previous connection failed.
        self.is_done |= self.found.is_some();
        if self.is_done {
            return Ok(());
        }
        Err(SkipError::NoTransaction {
            lsn: self.request.lsn,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state() -> SkipState {
        SkipState::new(SkipRequest {
            lsn: Lsn::new(100),
            event: Some("e".to_owned()),
            reason: "why".to_owned(),
        })
    }

    #[test]
    fn only_requested_event_is_skipped_and_commit_completes_request() {
        let mut state = state();
        assert_eq!(state.on_position(Lsn::new(90)), Ok(()));
        assert!(!state.match_event(Lsn::new(90), "e", "outbox", None));
        assert_eq!(state.on_commit(Lsn::new(90)), Ok(()));
        assert_eq!(state.on_position(Lsn::new(100)), Ok(()));
        assert!(!state.match_event(Lsn::new(100), "d", "outbox", None));
        assert!(state.match_event(Lsn::new(100), "e", "outbox", None));
        assert!(!state.is_done(), "the rest of the transaction is pending");
        // The producer was discarded, so the transaction is streamed again.
        assert!(state.match_event(Lsn::new(100), "e", "outbox", None));
        assert_eq!(state.on_commit(Lsn::new(100)), Ok(()));
        assert!(state.is_done());
    }

    #[test]
    fn event_may_be_streamed_again_but_no_other_may_have_its_id() {
        let mut state = state();
        let results = [3, 3, 4].map(|row| state.ensure_only_match("e", row));
        assert!(matches!(
            results,
            [Ok(()), Ok(()), Err(Failure::Unusable(_))]
        ));
    }

    #[test]
    fn missing_transaction_or_event_is_an_error() {
        let no_transaction = Err(SkipError::NoTransaction { lsn: Lsn::new(100) });
        assert_eq!(state().on_position(Lsn::new(101)), no_transaction);
        let no_event = Err(SkipError::NoEvent {
            lsn: Lsn::new(100),
            event: "e".to_owned(),
        });
        let mut state = state();
        assert!(!state.match_event(Lsn::new(100), "d", "outbox", None));
        assert_eq!(state.on_commit(Lsn::new(100)), no_event);
    }

    #[test]
    fn whole_transaction_is_skipped_only_if_unreadable() {
        let mut state = SkipState::new(SkipRequest {
            lsn: Lsn::new(100),
            event: None,
            reason: "why".to_owned(),
        });
        assert!(!state.match_event(Lsn::new(100), "e", "outbox", None));
        assert!(!state.targets_transaction(Lsn::new(90)));
        assert!(state.targets_transaction(Lsn::new(100)) && !state.is_done());
        let readable = Err(SkipError::Readable { lsn: Lsn::new(100) });
        assert_eq!(state.on_commit(Lsn::new(100)), readable);
        assert_eq!(state.mark_reached(None), "why");
        assert!(state.is_done());
    }

    #[test]
    fn skip_confirmed_before_disconnect_is_complete() {
        let mut state = state();
        assert!(state.match_event(Lsn::new(100), "e", "outbox", None));
        assert_eq!(state.on_position(Lsn::new(150)), Ok(()));
        assert!(state.is_done());
    }
}
