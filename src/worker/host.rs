//! The worker's access to files, databases and threads.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::config::{ConfigErrors, Connector, LoadedConnector, WorkerConfig};
use crate::driver;
use crate::model::finding::Finding;
use crate::model::{SlotView, SubmittedConfig};
use crate::ops::ConnectorStatus;
use crate::panics::describe_task_error;
use crate::relay::RunFailure;

/// All of a worker's I/O apart from its config topic.
///
/// No method may block the calling thread, which also serves HTTP.
#[async_trait]
pub(super) trait WorkerHost: Send + Sync {
    /// Loads a registered connector. Must change nothing, because the call can be cancelled.
    async fn load(
        &self,
        name: &str,
        submitted: &SubmittedConfig,
    ) -> Result<LoadedConnector, CallError<ConfigErrors>>;

    /// Logs in to the database, and returns the connector's replication slot, if it has one. Must change
    /// nothing, because the call can be cancelled.
    async fn log_in(&self, config: &Connector) -> Result<Option<SlotView>, CallError<Finding>>;

    /// Runs a connector until `stop` is cancelled, or until it fails in a way that ends the process.
    ///
    /// The connector must follow the desired state in `status`, and report its failures and
    /// confirmed positions there. It must have released its source and its memory on return,
    /// unless the process is shutting down.
    async fn run(
        &self,
        config: Connector,
        status: ConnectorStatus,
        stop: CancellationToken,
    ) -> Result<(), RunFailure>;
}

/// The reason that a call to the host has no result.
pub(super) enum CallError<E> {
    /// The call was made, and returned this error.
    Returned(E),
    /// The call's thread could not start, or has panicked.
    Thread(String),
}

/// The host that makes each call on its own thread.
pub(super) struct ThreadHost {
    pub(super) config: Arc<WorkerConfig>,
    pub(super) shutdown: CancellationToken,
}

#[async_trait]
impl WorkerHost for ThreadHost {
    async fn load(
        &self,
        name: &str,
        submitted: &SubmittedConfig,
    ) -> Result<LoadedConnector, CallError<ConfigErrors>> {
        let worker = Arc::clone(&self.config);
        let name = name.to_owned();
        let submitted = submitted.clone();
        off_thread(async move || worker.load_connector(&name, &submitted)).await
    }

    async fn log_in(&self, config: &Connector) -> Result<Option<SlotView>, CallError<Finding>> {
        let config = config.clone();
        off_thread(async move || driver::select(&config).log_in().await).await
    }

    async fn run(
        &self,
        config: Connector,
        status: ConnectorStatus,
        stop: CancellationToken,
    ) -> Result<(), RunFailure> {
        driver::run_among_others(config, status, stop, self.shutdown.clone()).await
    }
}

/// Runs a call that may block, on a thread with its own runtime.
async fn off_thread<T: Send + 'static, E: Send + 'static>(
    call: impl AsyncFnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, CallError<E>> {
    let task = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.map(|runtime| runtime.block_on(call()))
    });

    let panicked = |error| Err(std::io::Error::other(describe_task_error(error)));
    match task.await.unwrap_or_else(panicked) {
        Ok(result) => result.map_err(CallError::Returned),
        Err(error) => Err(CallError::Thread(format!(
            "a background thread has failed: {error}"
        ))),
    }
}
