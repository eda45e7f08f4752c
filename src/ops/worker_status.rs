//! The state of a worker itself, which can have a problem without having a connector.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::Runbook;
use super::metrics::Metrics;
use super::reports::ReportBoard;
use crate::model::{Cause, Problem};

#[derive(Clone)]
pub(crate) struct WorkerStatus {
    problem: Arc<Mutex<Option<Problem>>>,
    /// Triggered once the config topic has been read, and the list of connectors is therefore known.
    has_loaded: CancellationToken,
    cluster_id: Arc<Mutex<Option<String>>>,
    reports: Arc<ReportBoard>,
    metrics: Arc<Metrics>,
}

impl WorkerStatus {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        metrics.set_worker_ready(false);
        let problem = Problem::new(Cause::Starting, "the config topic has not been read yet");
        Self {
            problem: Arc::new(Mutex::new(Some(problem))),
            has_loaded: CancellationToken::new(),
            cluster_id: Arc::default(),
            reports: Arc::default(),
            metrics,
        }
    }

    /// Reports why connectors cannot be stored or started, and logs each new cause.
    pub(crate) fn report(&self, problem: Option<Problem>) {
        let mut problem = problem.map(Runbook::refer);
        let mut current = self.problem.lock();
        let cause = |problem: &Option<Problem>| problem.as_ref().map(|it| it.cause);
        match &mut problem {
            same if cause(same) == cause(&current) => {
                same.iter_mut()
                    .for_each(|it| it.continue_from(current.as_ref()));
            }
            Some(problem)
                if matches!(problem.cause, Cause::SourceInUse | Cause::BrokerUnavailable) =>
            {
                tracing::warn!(cause = %problem.cause, "{problem}");
            }
            Some(problem) => tracing::error!(cause = %problem.cause, "{problem}"),
            None => tracing::info!("The worker has read its config topic, and is ready."),
        }
        self.metrics.set_worker_ready(problem.is_none());
        *current = problem;
    }

    /// Reports that the connectors in the config topic have been applied.
    pub(crate) fn set_loaded(&self, cluster_id: Option<String>) {
        *self.cluster_id.lock() = cluster_id;
        self.has_loaded.cancel();
    }

    pub(crate) fn reports(&self) -> &ReportBoard {
        &self.reports
    }

    pub(super) fn cluster_id(&self) -> Option<String> {
        self.cluster_id.lock().clone()
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        self.problem.lock().clone()
    }

    /// Returns whether the worker only waits for Kafka Connect to stop. In a rolling update, Connect
    /// stops once this worker is ready.
    pub(super) fn is_standby(&self) -> bool {
        self.problem()
            .is_some_and(|problem| problem.cause == Cause::SourceInUse)
    }

    /// Waits until the list of connectors is known.
    ///
    /// # Errors
    /// Returns the reason that it is still unknown after the timeout.
    pub(super) async fn wait_until_loaded(&self, timeout: Duration) -> Result<(), Problem> {
        let wait = tokio::time::timeout(timeout, self.has_loaded.cancelled());
        let is_late = wait.await.is_err();
        self.problem().filter(|_| is_late).map_or(Ok(()), Err)
    }
}
