//! Delivery reports and producer status, shared between a sink and the relay.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::failure::{DeliveryFailure, FailureRank};
use crate::model::{ClientStatistics, Sequence, UnsentReason};

/// The delivery result of one record.
#[derive(Debug)]
pub struct DeliveryReport {
    /// The sequence number that the record was enqueued with.
    pub sequence: Sequence,
    /// `Ok` if all in-sync replicas acknowledged the record, otherwise the permanent failure.
    pub outcome: Result<(), DeliveryFailure>,
}

impl DeliveryReport {
    /// Creates a report for an acknowledged record.
    pub fn delivered(sequence: Sequence) -> Self {
        Self {
            sequence,
            outcome: Ok(()),
        }
    }
}

/// The reason why a producer holds the records of one exchange and routing key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RouteRefusal {
    /// No queue receives them.
    Unroutable,
    /// One of their queues is full or down, or the routing key is forbidden.
    Unavailable,
}

/// The channel from a broker client to the relay for delivery reports, terminal failures and
/// connection errors.
///
/// Each producer has its own instance, so reports from an abandoned producer are never read. It
/// holds at most one report per in-flight record.
#[derive(Debug, Default)]
pub struct Reports {
    /// Whether the producer has failed. Atomic because it is checked before every record.
    has_failed: AtomicBool,
    /// Whether the client reported an error that may be fatal.
    needs_fatal_error_check: AtomicBool,
    /// Whether a record was delivered since the last check.
    has_delivered: AtomicBool,
    state: Mutex<ReportState>,
    notify: Notify,
    /// Whether new statistics are available. Atomic because it is checked frequently.
    has_statistics: AtomicBool,
    statistics: Mutex<Option<ClientStatistics>>,
}

#[derive(Debug, Default)]
struct ReportState {
    /// The reports that the relay has not taken yet.
    pending: Vec<DeliveryReport>,
    /// The records that are reported as delivered, although their destination does not have them.
    unsent: Vec<(Sequence, UnsentReason)>,
    /// The records that the producer keeps back, because the broker refuses their route.
    held: BTreeMap<Sequence, RouteRefusal>,
    /// Whether the relay is about to close the producer, in order to take the held records back.
    is_withdrawing: bool,
    /// The record that an operator has skipped, until it is reported.
    to_drop: Option<Sequence>,
    failure: Option<TerminalFailure>,
    connection_error: Option<String>,
    cluster_id: Option<String>,
}

/// The most specific cause of the producer's failure reported so far.
#[derive(Debug)]
struct TerminalFailure {
    failure: DeliveryFailure,
    /// The time until which to wait for a report of the root cause.
    root_cause_deadline: Instant,
}

/// The time to wait for the root cause of a failure. A record's own report arrives within
/// milliseconds of the errors it causes, because the client generates them together.
const ROOT_CAUSE_TIMEOUT: Duration = Duration::from_millis(500);

impl Reports {
    /// Adds a report. A failure also marks the producer as [finished](Self::is_finished).
    ///
    /// This does not [wake](Self::wake) the relay, which collects the reports periodically.
    pub fn put(&self, report: DeliveryReport) {
        let mut state = self.state();
        match &report.outcome {
            Ok(()) => {
                state.connection_error = None;
                self.has_delivered.store(true, Ordering::Relaxed);
            }
            Err(failure) => self.record_failure(&mut state, failure.clone()),
        }

        state.held.remove(&report.sequence);
        state
            .to_drop
            .take_if(|sequence| *sequence == report.sequence);
        state.pending.push(report);
    }

    /// Adds the report of a record that the sink has dropped or diverted, as its options demand.
    pub(crate) fn put_unsent(&self, sequence: Sequence, reason: UnsentReason) {
        self.state().unsent.push((sequence, reason));
        self.put(DeliveryReport::delivered(sequence));
    }

    /// Takes the records of [`Self::put_unsent`]. Each is stored before its report, so a caller that
    /// takes the reports first finds every unsent record among them here.
    pub(crate) fn take_unsent(&self) -> Vec<(Sequence, UnsentReason)> {
        std::mem::take(&mut self.state().unsent)
    }

    /// Records that the sink holds the record until its route accepts it.
    pub(crate) fn mark_held(&self, sequence: Sequence, refusal: RouteRefusal) {
        self.state().held.insert(sequence, refusal);
    }

    /// Returns why the record was held, unless it has been reported since.
    pub(crate) fn held(&self, sequence: Sequence) -> Option<RouteRefusal> {
        self.state().held.get(&sequence).copied()
    }

    /// Asks the sink to report its oldest record as unsent, instead of trying it again.
    pub(crate) fn request_drop(&self, sequence: Sequence) {
        self.state().to_drop = Some(sequence);
    }

    /// Returns the record of [`Self::request_drop`], unless it has been reported since.
    pub(super) fn record_to_drop(&self) -> Option<Sequence> {
        self.state().to_drop
    }

    /// Ends the probes of held routes, so that none is in flight when the producer is closed.
    pub(crate) fn start_withdrawal(&self) {
        self.state().is_withdrawing = true;
    }

    pub(super) fn is_withdrawing(&self) -> bool {
        self.state().is_withdrawing
    }

    /// Flags that the client reported an error that may be fatal, and wakes the relay.
    pub fn request_fatal_error_check(&self) {
        self.needs_fatal_error_check.store(true, Ordering::Release);
        self.notify.notify_one();
    }

    /// Returns and clears the flag set by [`Self::request_fatal_error_check`].
    pub fn take_fatal_error_check(&self) -> bool {
        self.needs_fatal_error_check.swap(false, Ordering::AcqRel)
    }

    /// Returns `true` if a record was delivered since the previous call.
    pub fn take_delivered(&self) -> bool {
        self.has_delivered.swap(false, Ordering::Relaxed)
    }

    /// Stores the statistics that the client emits every few seconds.
    pub fn set_statistics(&self, mut statistics: ClientStatistics) {
        statistics.cluster_id = self.state().cluster_id.clone();
        let mut slot = self.statistics.lock();
        *slot = Some(statistics);
        self.has_statistics.store(true, Ordering::Release);
    }

    /// Returns the latest statistics if they were updated since the previous call.
    pub fn take_statistics(&self) -> Option<ClientStatistics> {
        if !self.has_statistics.swap(false, Ordering::AcqRel) {
            return None;
        }
        self.statistics.lock().take()
    }

    /// Records a fatal producer error, whether or not any records are pending.
    pub fn fail_producer(&self, failure: DeliveryFailure) {
        self.record_failure(&mut self.state(), failure);
    }

    /// Returns `true` if a record failed permanently or the client had a fatal error. No further
    /// records may be enqueued (rule R3).
    pub fn is_finished(&self) -> bool {
        self.has_failed.load(Ordering::Acquire)
    }

    /// Returns the failure that terminated the producer. A failure that may be a side effect is
    /// withheld until the root cause has had time to arrive.
    pub fn terminal_failure(&self) -> Option<DeliveryFailure> {
        if !self.is_finished() {
            return None;
        }

        let state = self.state();
        let terminal = state.failure.as_ref()?;
        (terminal.root_cause_deadline <= Instant::now()).then(|| terminal.failure.clone())
    }

    /// Records a connection or authentication error that the client is retrying.
    pub fn set_connection_error(&self, message: String) {
        self.state().connection_error = Some(message);
    }

    /// Clears the connection error after a broker has responded.
    pub fn clear_connection_error(&self) {
        self.state().connection_error = None;
    }

    /// Stores the cluster ID.
    pub fn set_cluster(&self, id: String) {
        self.state().cluster_id = Some(id);
    }

    /// Returns `true` if the cluster ID is known.
    pub fn has_cluster_id(&self) -> bool {
        self.state().cluster_id.is_some()
    }

    /// Returns the current connection error. A delivery or a successful probe clears it.
    pub fn connection_error(&self) -> Option<String> {
        self.state().connection_error.clone()
    }

    /// Wakes the relay because a result that it is waiting for is available.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Moves all pending reports into the given empty vector, whose allocation is reused.
    pub fn take(&self, buffer: &mut Vec<DeliveryReport>) {
        std::mem::swap(&mut self.state().pending, buffer);
    }

    /// Returns the number of pending reports.
    pub fn pending_count(&self) -> usize {
        self.state().pending.len()
    }

    /// Waits until a report is available, a terminal failure's cause is known, or the relay
    /// is woken. This method is cancel safe: no wake-up is lost.
    ///
    /// A client that requires polling must be polled concurrently ([`super::SinkProducer::poll`]).
    pub async fn notified(&self) {
        let root_cause_deadline = {
            let state = self.state();
            if !state.pending.is_empty() {
                return;
            }
            state
                .failure
                .as_ref()
                .map(|terminal| terminal.root_cause_deadline)
        };

        match root_cause_deadline {
            None => self.notify.notified().await,
            // The caller must check the state after both a wake-up and a timeout.
            Some(deadline) => drop(timeout_at(deadline, self.notify.notified()).await),
        }
    }

    fn state(&self) -> MutexGuard<'_, ReportState> {
        self.state.lock()
    }

    /// Records a terminal failure. The first failure of the highest rank is kept.
    fn record_failure(&self, state: &mut ReportState, failure: DeliveryFailure) {
        // Set this first: records after a failed record must not be sent (rule R3).
        self.has_failed.store(true, Ordering::Release);

        let current = state.failure.as_ref();
        if current.is_some_and(|current| current.failure.rank() >= failure.rank()) {
            return;
        }

        let mut root_cause_deadline = Instant::now();
        if failure.rank() < FailureRank::Cause {
            root_cause_deadline += ROOT_CAUSE_TIMEOUT;
        }
        state.failure = Some(TerminalFailure {
            failure,
            root_cause_deadline,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn report_added_before_waiting_is_not_missed() {
        let reports = Reports::default();
        reports.put(DeliveryReport::delivered(Sequence(7)));
        reports.notified().await;
        let mut batch = Vec::new();
        reports.take(&mut batch);
        assert_eq!(
            batch.iter().map(|r| r.sequence).collect::<Vec<_>>(),
            [Sequence(7)]
        );
        assert!(!reports.is_finished());
    }

    #[tokio::test]
    async fn every_batch_wakes_the_waiter() {
        let reports = Reports::default();
        let mut batch = Vec::new();
        for number in 0..3 {
            reports.put(DeliveryReport::delivered(Sequence(number)));
            reports.notified().await;
            batch.clear();
            reports.take(&mut batch);
            assert_eq!(batch.len(), 1);
        }
    }

    #[test]
    fn report_ends_the_mark_of_an_unroutable_record() {
        let reports = Reports::default();
        reports.mark_held(Sequence(1), RouteRefusal::Unroutable);
        reports.mark_held(Sequence(2), RouteRefusal::Unroutable);
        reports.put_unsent(Sequence(1), UnsentReason::Unroutable);
        let marks = [1, 2].map(|it| reports.held(Sequence(it)).is_some());
        assert_eq!(marks, [false, true]);
        let unsent = [(Sequence(1), UnsentReason::Unroutable)];
        assert_eq!(reports.take_unsent(), unsent);
        assert_eq!(reports.pending_count(), 1);
        assert!(!reports.is_finished());
    }

    #[test]
    fn delivery_clears_the_connection_error() {
        let reports = Reports::default();
        reports.set_connection_error("1/1 brokers are down".to_owned());
        assert!(reports.connection_error().is_some());
        reports.put(DeliveryReport::delivered(Sequence(1)));
        assert_eq!(reports.connection_error(), None);
    }
}
