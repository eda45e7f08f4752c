//! Passes an operator's request to skip a blocker to the running relay.
//!
//! The relay's loop takes the order when it is at that event. A log then stores the decision beside
//! its gaps, and the operator gets an answer. An order that nobody waits for is void, so none can apply
//! to a later event.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use super::ConnectorStatus;
use crate::clock;
use crate::model::{Blocker, RowChecksum, UnsentReason};

/// The time for which a request waits for the relay.
pub(crate) const SKIP_TIMEOUT: Duration = Duration::from_secs(60);

/// The reason that a running relay has not confirmed a skip.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SkipRefusal {
    #[error(
        "nothing was skipped, because that event does not block delivery now; `outboxd status FILE` lists those that do"
    )]
    NoBlocker,
    #[error("nothing was skipped, because another skip is under way; try again")]
    Busy,
    #[error(
        "the relay has not confirmed the skip; if `outboxd status FILE` still lists the event, try again"
    )]
    Unconfirmed,
    #[error(
        "nothing was skipped, because several undelivered rows have this id; name the table with --table, or \
         correct or delete the row with SQL"
    )]
    SharedId,
    #[error("nothing was skipped, because no undelivered row has this id")]
    NoRow,
    #[error("the event's row was not discarded: {0}")]
    Database(String),
}

/// An accepted request. Dropping it tells the operator that the skip is unconfirmed.
#[derive(Debug)]
pub(crate) struct SkipOrder {
    pub(crate) event: Blocker,
    pub(crate) reason: String,
    /// Set by the loop that carries the order out in a log.
    pub(crate) checksum: Option<RowChecksum>,
    answer: oneshot::Sender<Result<(), SkipRefusal>>,
}

impl SkipOrder {
    pub(crate) fn answer(self, result: Result<(), SkipRefusal>) {
        // The operator may have stopped waiting.
        let _ = self.answer.send(result);
    }
}

#[derive(Default)]
pub(crate) struct Skips {
    requested: Mutex<Option<SkipOrder>>,
    on_request: Notify,
    /// The orders that a log's loop has carried out, and that have yet to be stored.
    unstored: Mutex<Vec<SkipOrder>>,
    on_unstored: Notify,
    /// The rows that a snapshot leaves out, also if it begins again.
    rows: Mutex<HashSet<SkippedRow>>,
}

/// A skipped event's row. The checksum tells it from a corrected row, and from another with its ID.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct SkippedRow {
    pub(crate) id: String,
    pub(crate) table: String,
    pub(crate) checksum: RowChecksum,
}

impl Skips {
    /// Waits for the next request. Cancel-safe.
    pub(crate) async fn wait_for_request(&self) {
        self.on_request.notified().await;
    }

    /// Takes the waiting order if it is for such an event.
    pub(crate) fn take(&self, is_wanted: impl FnOnce(&Blocker) -> bool) -> Option<SkipOrder> {
        let mut requested = self.requested.lock();
        requested.take_if(|order| !order.answer.is_closed() && is_wanted(&order.event))
    }

    pub(crate) fn add_row(&self, row: SkippedRow) {
        self.rows.lock().insert(row);
    }

    /// Returns whether a row has been skipped. It is identified only if any has.
    pub(crate) fn has_row(&self, identify: impl FnOnce() -> Option<SkippedRow>) -> bool {
        let rows = self.rows.lock();
        !rows.is_empty() && identify().is_some_and(|row| rows.contains(&row))
    }

    fn store_later(&self, order: SkipOrder) {
        self.unstored.lock().push(order);
        self.on_unstored.notify_one();
    }

    pub(crate) async fn wait_for_unstored(&self) -> Vec<SkipOrder> {
        self.on_unstored.notified().await;
        std::mem::take(&mut self.unstored.lock())
    }
}

impl ConnectorStatus {
    pub(crate) fn blockers(&self) -> Vec<Blocker> {
        let views = self.verdict(clock::now()).blockers.into_iter();
        views.map(|view| view.event).collect()
    }

    /// Has the relay skip one of its current blockers, and waits until it has.
    pub(crate) async fn skip_blocker(
        &self,
        id: &str,
        table: &str,
        reason: &str,
    ) -> Result<(), SkipRefusal> {
        let mut blockers = self.blockers().into_iter();
        let blocker = blockers.find(|blocker| blocker.is_event(id, table));
        let (answer, result) = oneshot::channel();
        let order = SkipOrder {
            event: blocker.ok_or(SkipRefusal::NoBlocker)?,
            reason: reason.to_owned(),
            checksum: None,
            answer,
        };

        match &mut *self.skips().requested.lock() {
            Some(other) if !other.answer.is_closed() => return Err(SkipRefusal::Busy),
            requested => *requested = Some(order),
        }
        self.skips().on_request.notify_one();

        let result = timeout(SKIP_TIMEOUT, result)
            .await
            .ok()
            .and_then(Result::ok);
        result.unwrap_or(Err(SkipRefusal::Unconfirmed))
    }

    /// Completes an order that has been carried out in a log or its snapshot, and has it stored.
    pub(crate) fn finish_skip(&self, order: SkipOrder) {
        self.record_skip(&order);
        if let Some(checksum) = order.checksum {
            self.skips().add_row(SkippedRow {
                id: order.event.id.clone(),
                table: order.event.table.clone(),
                checksum,
            });
        }
        self.skips().store_later(order);
    }

    /// Counts and logs an order that has been carried out (rule R18).
    pub(crate) fn record_skip(&self, order: &SkipOrder) {
        let Blocker { id, table, .. } = &order.event;
        self.record_unsent(UnsentReason::Operator, 1);
        tracing::warn!(
            "Event {id} from {table} was skipped and will not be sent: {:?}",
            order.reason
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Cause, Outbox, Problem};
    use crate::ops::{ConnectorInfo, Monitor};

    #[tokio::test(start_paused = true)]
    async fn only_a_current_blocker_is_skipped_and_no_order_outlasts_its_request() {
        let status = Monitor::new("test").connector(ConnectorInfo::named("claims"));
        let outbox = Outbox::Messages {
            prefix: "outbox".to_owned(),
        };
        let blocker = Blocker::new("7", &outbox, None, "too large");
        status.report_failed(Problem::new(Cause::EventRejected, "").with_blocker(blocker));
        let skip = |id, table| status.skip_blocker(id, table, "a test");

        assert_eq!(skip("8", "outbox").await, Err(SkipRefusal::NoBlocker));
        assert_eq!(skip("7", "other").await, Err(SkipRefusal::NoBlocker));

        let results = tokio::join!(biased; skip("7", "outbox"), skip("7", "outbox"));
        assert_eq!(
            results,
            (Err(SkipRefusal::Unconfirmed), Err(SkipRefusal::Busy))
        );
        assert!(status.skips().take(|_| true).is_none());
    }
}
