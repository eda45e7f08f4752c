//! Reports whether events can be delivered.

use std::time::{Duration, Instant};

use crate::model::RateLimit;
use crate::ops::{ConnectorStatus, Runbook};

/// A source of schema changes that will stop delivery once earlier events are sent (rule R6).
pub(crate) trait SchemaWatch: Sync {
    /// Returns a message that describes the change, if there is one.
    fn problem(&self) -> Option<String>;
}

/// The delivery health of a connector. The status is updated immediately. A problem is logged when
/// it starts and when it ends, and at most once a minute if only its reason changes.
pub(crate) struct DeliveryHealth<'c> {
    status: &'c ConnectorStatus,
    schema: Option<&'c dyn SchemaWatch>,
    current: Option<String>,
    /// Whether the current reason has yet to be logged.
    needs_logging: bool,
    log_limit: RateLimit,
}

impl<'c> DeliveryHealth<'c> {
    /// Creates the state with no known problem.
    pub(crate) fn new(status: &'c ConnectorStatus, schema: Option<&'c dyn SchemaWatch>) -> Self {
        Self {
            status,
            schema,
            current: None,
            needs_logging: false,
            log_limit: RateLimit::default(),
        }
    }

    /// Creates the state for a new stream, with any problem that was already logged on an earlier
    /// stream.
    pub(crate) fn start_stream(
        status: &'c ConnectorStatus,
        schema: Option<&'c dyn SchemaWatch>,
        previous_reason: Option<String>,
    ) -> Self {
        let (is_stalled, problem) = (
            previous_reason.is_some(),
            schema.and_then(SchemaWatch::problem),
        );
        let current = previous_reason.or(problem);
        match &current {
            Some(reason) if !is_stalled => status.set_finishing(reason),
            current => status.set_streaming(current.as_deref()),
        }
        Self {
            current,
            ..Self::new(status, schema)
        }
    }

    /// Awaits a query on a polled database. If it takes longer than `timeout`, a stall is reported
    /// until the next call to [`report`](Self::report).
    pub(crate) async fn watch_stall<T>(
        &mut self,
        timeout: Duration,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = std::pin::pin!(self.status.alive_during(work));
        if let Ok(outcome) = tokio::time::timeout(timeout, &mut work).await {
            return outcome;
        }
        self.report(Some(format!(
            "the database has not responded for {} s; {}",
            timeout.as_secs(),
            Runbook::TABLE_LOCKED
        )));
        work.await
    }

    /// Reports the current reason delivery is stalled. If there is no such reason, a pending schema
    /// change is reported instead, but not logged: the code that detected it has already done so.
    pub(crate) fn report(&mut self, stall_reason: Option<String>) {
        let is_stalled = stall_reason.is_some();
        let current = stall_reason.or_else(|| self.schema?.problem());
        if current != self.current {
            match &current {
                Some(reason) => {
                    if self.current.is_none() {
                        self.log_limit = RateLimit::default();
                    }
                    self.needs_logging = is_stalled;
                    match is_stalled {
                        true => self.status.set_degraded(reason),
                        false => self.status.set_finishing(reason),
                    }
                }
                None => {
                    self.needs_logging = false;
                    tracing::info!("Delivery has resumed.");
                    self.status.clear_degraded();
                }
            }
            self.current = current;
        }
        if self.needs_logging
            && let Some(reason) = &self.current
            && self.log_limit.check(Instant::now()).is_some()
        {
            let message = Runbook::append_reference(reason, Runbook::select_for_reason(reason));
            tracing::warn!("Not delivering: {message}.");
            self.needs_logging = false;
        }
    }
}
