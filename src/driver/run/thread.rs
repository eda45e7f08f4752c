//! Runs a connector on a thread and a runtime of its own, and contains its panics.
//!
//! A relay sleeps between reads of a busy stream, and converts an event without yielding. On its own
//! thread, neither delays probes, signals or other connectors. The runtime owns the connector's
//! tasks and sockets, so dropping it releases the slot or lock, as the end of the process would.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span};

use super::run;
use crate::config::Connector;
use crate::convert::STACK_BYTES;
use crate::ops::ConnectorStatus;
use crate::panics::{Panic, PanicWatch};
use crate::relay::failpoint::{self, Stall};
use crate::relay::{Failure, ProcessMode, RunFailure, Stop, recovery_command};

/// The time that a connector has to close its connections, after its shutdown timeout.
pub(crate) const CLOSING_GRACE: Duration = Duration::from_secs(10);

/// The reason that a connector's thread has ended without being asked to.
#[derive(Debug)]
pub(crate) enum ThreadFailure {
    Failed(RunFailure),
    Panicked(Panic),
}

/// Runs a process's only connector on its own thread, until `shutdown` is cancelled.
///
/// # Errors
/// Fails like [`run`], or after a panic on any thread of the process.
pub(crate) async fn run_alone(
    config: Connector,
    status: ConnectorStatus,
    shutdown: CancellationToken,
) -> Result<(), ThreadFailure> {
    let thread = ConnectorThread {
        config: Arc::new(config),
        status,
        process_mode: ProcessMode::Alone,
        stop: shutdown.clone(),
        shutdown,
    };
    thread.run().await
}

/// What a connector's thread needs. Each run has a copy.
#[derive(Clone)]
pub(super) struct ConnectorThread {
    pub(super) config: Arc<Connector>,
    pub(super) status: ConnectorStatus,
    pub(super) process_mode: ProcessMode,
    /// The request to stop this connector, which a shutdown must also trigger.
    pub(super) stop: CancellationToken,
    /// The request to end the process.
    pub(super) shutdown: CancellationToken,
}

impl ConnectorThread {
    /// Runs the connector on a new thread, and returns once it has released its source. Only a
    /// shutdown leaves behind a thread that does not respond.
    pub(super) async fn run(&self) -> Result<(), ThreadFailure> {
        let (sender, result) = oneshot::channel();
        let thread = self.clone();
        std::thread::Builder::new()
            .name("relay".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                let _ = sender.send(thread.run_here());
            })
            .map_err(lacks_resources)?;

        let stop_timeout = self.config.delivery.shutdown_timeout + CLOSING_GRACE;
        let overdue = async {
            self.shutdown.cancelled().await;
            tokio::time::sleep(stop_timeout).await;
        };
        tokio::select! {
            biased;
            Ok(result) = result => result,
            () = overdue => {
                tracing::warn!(
                    connector = self.status.name(),
                    "The connector has not stopped within {} s; exiting without it. Its unconfirmed \
                     events will be sent again.",
                    stop_timeout.as_secs()
                );
                Ok(())
            }
        }
    }

    /// Returns the span that names the connector in the log, unless it is the only one.
    pub(super) fn span(&self) -> Span {
        match self.process_mode {
            ProcessMode::Alone => Span::none(),
            // Use the error level so that no log filter disables the span.
            ProcessMode::Others => tracing::error_span!("relay", connector = %self.config.name),
        }
    }

    fn run_here(&self) -> Result<(), ThreadFailure> {
        let panics = PanicWatch::default();
        panics.watch_thread();
        if self.process_mode == ProcessMode::Alone {
            panics.watch_process();
        }

        let result = panics.catch(|| self.run_until_panic(&panics));
        result.map_err(ThreadFailure::Panicked)?
    }

    fn run_until_panic(&self, panics: &PanicWatch) -> Result<(), ThreadFailure> {
        let spelling = recovery_command::spelling(&self.config);
        self.status.set_spelling(spelling.clone());
        let _spelling = spelling.enter();

        let inherited = panics.clone();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_stack_size(STACK_BYTES)
            .on_thread_start(move || {
                spelling.clone().select_for_thread();
                inherited.watch_thread();
            })
            .build()
            .map_err(lacks_resources)?;

        failpoint::stall_before(Stall::Metrics);
        let stop = Stop::new(self.stop.clone(), self.config.delivery.shutdown_timeout);
        let relay = run(&self.config, &stop, &self.status, self.process_mode);
        let relay = Box::pin(relay.instrument(self.span()));
        runtime.block_on(async {
            // After a panic, the relay's state cannot be trusted to confirm anything (rule R1). It is
            // dropped instead of being stopped.
            tokio::select! {
                biased;
                panic = panics.wait() => Err(ThreadFailure::Panicked(panic)),
                result = relay => result.map_err(ThreadFailure::Failed),
            }
        })
    }
}

fn lacks_resources(error: std::io::Error) -> ThreadFailure {
    ThreadFailure::Failed(RunFailure::Preflight(Failure::Runtime(error)))
}
