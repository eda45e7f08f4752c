//! Runs several connectors in one process, isolated from each other's failures.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::idle_slot::watch_idle_slot;
use super::thread::{ConnectorThread, ThreadFailure};
use crate::config::{Connector, OnFatal};
use crate::driver;
use crate::model::{Cause, ErrorClass, Problem, SlotView, scale_interval};
use crate::ops::{ConnectorStatus, Runbook};
use crate::relay::{Failure, ProcessMode, RunFailure, recovery_command};

/// The delay before another start, if the system had no thread or descriptor for the connector.
const RESOURCE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Runs connectors concurrently until a stop is requested. Log lines include the connector name.
///
/// # Errors
/// Returns the error of the first connector that fails with `outboxd.on.fatal=exit`, after stopping
/// the others gracefully. Without that setting, a failed connector stays in the failed state and
/// periodically checks whether the cause is fixed, even if it has never streamed.
pub(crate) async fn run_all(
    connectors: Vec<(Connector, ConnectorStatus)>,
    shutdown: CancellationToken,
) -> Result<(), RunFailure> {
    let mut runs = FuturesUnordered::new();
    for (config, status) in connectors {
        let stop = shutdown.clone();
        runs.push(run_among_others(config, status, stop, shutdown.clone()));
    }

    let mut first_result = Ok(());
    while let Some(result) = runs.next().await {
        if result.is_err() {
            shutdown.cancel();
        }
        first_result = first_result.and(result);
    }
    first_result
}

/// Runs one of a process's connectors until `stop` is cancelled, which `shutdown` must imply.
///
/// # Errors
/// Fails only with `outboxd.on.fatal=exit`, for which a panic is a fatal error.
pub(crate) async fn run_among_others(
    config: Connector,
    status: ConnectorStatus,
    stop: CancellationToken,
    shutdown: CancellationToken,
) -> Result<(), RunFailure> {
    let thread = ConnectorThread {
        config: Arc::new(config),
        status,
        process_mode: ProcessMode::Others,
        stop,
        shutdown,
    };

    loop {
        let Err(failure) = thread.run().await else {
            return Ok(());
        };
        if thread.config.on_fatal == OnFatal::Exit {
            return Err(match failure {
                ThreadFailure::Failed(error) => error,
                ThreadFailure::Panicked(panic) => {
                    RunFailure::Stopped(Failure::Unusable(panic.to_string()))
                }
            });
        }

        stay_failed(&thread, failure).await;
        if thread.stop.is_cancelled() {
            return Ok(());
        }
    }
}

/// Keeps the connector in the failed state until a stop or restart is requested. An automatic retry
/// would resend the whole snapshot, or the events before a panic, again and again.
async fn stay_failed(thread: &ConnectorThread, failure: ThreadFailure) {
    let status = &thread.status;
    let desired_state = status.desired_state();
    let is_retried = matches!(
        failure,
        ThreadFailure::Failed(RunFailure::Preflight(Failure::Runtime(_)))
    );
    let has_panicked = matches!(failure, ThreadFailure::Panicked(_));
    report_failure(thread, &failure, is_retried);

    let query = || query_slot(Arc::clone(&thread.config));
    tokio::select! {
        biased;
        () = status.alive_during(thread.stop.cancelled()) => {}
        () = status.wait_for_change(desired_state) => status.set_starting(),
        () = tokio::time::sleep(scale_interval(RESOURCE_RETRY_INTERVAL)), if is_retried => {}
        () = watch_idle_slot(&thread.config, status, query), if has_panicked => {}
    }
}

/// Queries the slot on a new thread, because a login can block and the caller's thread serves HTTP.
/// Any failure drops the sender.
fn query_slot(config: Arc<Connector>) -> oneshot::Receiver<Option<SlotView>> {
    let (sender, result) = oneshot::channel();
    let _ = std::thread::Builder::new().spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let Ok(runtime) = runtime else { return };

        let source = driver::select(&config);
        let outcome = runtime.block_on(source.log_in());
        if let Ok(view) = outcome {
            let _ = sender.send(view);
        }
    });
    result
}

fn report_failure(thread: &ConnectorThread, failure: &ThreadFailure, is_retried: bool) {
    let status = &thread.status;
    let _span = thread.span().entered();
    let _spelling = recovery_command::spelling(&thread.config).enter();

    let problem = match failure {
        ThreadFailure::Failed(error) => Runbook::refer(error.to_problem()),
        ThreadFailure::Panicked(panic) => {
            let detail =
                format!("{panic}; nothing is delivered here until you restart the connector");
            let problem = Runbook::refer(Problem::new(Cause::RelayPanicked, detail));
            status.record_problem(ErrorClass::Fatal, &problem);

            // The relay had no chance to report the end of its attempt.
            status.progress().end_attempt();
            status.set_in_flight(0, 0, None);
            status.set_snapshot_running(false);
            problem
        }
    };

    if is_retried {
        tracing::error!(
            error = problem.detail,
            cause = %problem.cause,
            "Connector failed. Raise the process's limit of open files or threads, or give it fewer \
             connectors. Retrying every {} s.",
            RESOURCE_RETRY_INTERVAL.as_secs()
        );
    } else {
        tracing::error!(
            error = problem.detail,
            cause = %problem.cause,
            "Connector failed permanently; other connectors will keep running. Once the cause is fixed, restart \
             the process, or restart this connector with POST /connectors/{}/restart.",
            status.name()
        );
    }
    status.report_failed(problem);
}
