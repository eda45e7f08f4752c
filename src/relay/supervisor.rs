//! Runs a relay's attempts and retries them according to the error class (rule R9).
//!
//! An unknown producer error rewinds indefinitely, with backoff. After startup, a fatal error
//! leaves the process running, and the attempt is repeated every 30 s.

use std::time::Duration;

use super::backoff::Backoff;
use super::error::{Failure, RunFailure};
use super::stop::Stop;

use crate::config::{OnFatal, Settings};
use crate::model::{ErrorClass, scale_interval};
use crate::ops::{self, DesiredState, Runbook};
use crate::sink::RetryDelay;

/// The retry interval while the connector is in the failed state.
const FAILED_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Whether a connector shares its process with other connectors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessMode {
    /// The connector runs alone, so the process exits if it cannot start.
    Alone,
    /// Other connectors share the process and must keep running if this one fails.
    Others,
}

/// The configuration, stop signal and status of a running connector.
#[derive(Clone, Copy)]
pub(crate) struct RunContext<'c> {
    pub(crate) config: &'c Settings,
    pub(crate) stop: &'c Stop,
    pub(crate) status: &'c ops::ConnectorStatus,
}

/// A relay from a source to the sink, which the supervisor runs in repeated attempts.
pub(super) trait Relay<'c> {
    /// A description of the position from which the next attempt resumes, for messages.
    const RESUME_POINT: &'static str;

    fn context(&self) -> RunContext<'c>;

    /// Describes the effect of a pause on the source.
    fn describe_pause(&self) -> &'static str;

    /// Relays events. Returns `Ok` only after a stop is requested.
    async fn attempt(&mut self, stop: &Stop) -> Result<(), Failure>;

    /// Returns whether any attempt has started relaying.
    fn has_started(&self) -> bool;

    /// Returns whether the last attempt got further than earlier attempts.
    fn has_progressed(&mut self) -> bool;

    /// Returns whether the relay has finished its work.
    fn is_done(&self) -> bool {
        false
    }

    /// Handles the error that ended an attempt, keeping the producer if it is still valid.
    async fn on_error(&mut self, error: &Failure);

    /// Releases the current state gracefully, so that the next attempt starts from scratch.
    async fn reset(&mut self);

    /// Shuts down the relay and logs its final state.
    async fn shutdown(&mut self);
}

/// Runs an attempt, and stops it if the desired state changes.
async fn run_attempt<'c>(
    relay: &mut impl Relay<'c>,
    desired_state: DesiredState,
) -> Result<(), Failure> {
    let RunContext { status, stop, .. } = relay.context();
    let stop = stop.child();
    // Boxed because this future contains the relay's entire state.
    let mut attempt = Box::pin(relay.attempt(&stop));
    tokio::select! {
        biased;
        outcome = &mut attempt => outcome,
        () = status.wait_for_change(desired_state) => {
            stop.request();
            attempt.as_mut().await
        }
    }
}

/// Pauses the relay until the desired state changes.
async fn wait_while_paused<'c>(relay: &mut impl Relay<'c>, desired_state: DesiredState) {
    relay.reset().await;
    let RunContext {
        config,
        stop,
        status,
    } = relay.context();
    tracing::warn!(
        cause = %status.pause_cause(),
        "Paused. {}. To resume, send PUT /connectors/{}/resume.",
        relay.describe_pause(),
        config.name
    );
    status.set_paused();
    tokio::select! {
        biased;
        () = stop.requested() => return,
        () = status.alive_during(status.wait_for_change(desired_state)) => {}
    }
    if !status.desired_state().paused {
        tracing::info!("Resumed.");
        status.set_starting();
    }
}

pub(super) async fn supervise<'c, R: Relay<'c>>(
    mut relay: R,
    process_mode: ProcessMode,
) -> Result<R, RunFailure> {
    let RunContext {
        config,
        stop,
        status,
    } = relay.context();
    let exits_if_never_started =
        process_mode == ProcessMode::Alone || config.on_fatal == OnFatal::Exit;
    let mut backoff = Backoff::new();
    // The monitor repeats a problem that lasts.
    let mut last_logged = None;
    loop {
        let desired_state = status.desired_state();
        if desired_state.paused && !stop.is_requested() {
            wait_while_paused(&mut relay, desired_state).await;
            continue;
        }
        let outcome = run_attempt(&mut relay, desired_state).await;
        if relay.has_progressed() {
            backoff.reset();
            last_logged = None;
        }
        let error = match outcome {
            // The desired state changed, possibly only briefly.
            Ok(()) | Err(Failure::Overdue) if !stop.is_requested() && !relay.is_done() => {
                relay.reset().await;
                last_logged = None;
                continue;
            }
            Ok(()) | Err(Failure::Overdue) => {
                relay.shutdown().await;
                return Ok(relay);
            }
            Err(error) => error,
        };
        relay.on_error(&error).await;
        let problem = Runbook::refer(error.to_problem());
        let (cause, message) = (problem.cause, problem.detail.as_str());
        status.record_problem(error.class(), &problem);
        if error.class() == ErrorClass::Poison {
            status.record_poison_event();
        }
        let is_new = last_logged.replace(problem.clone()).as_ref() != Some(&problem);
        let delay = match error.class() {
            // Authentication succeeded earlier, so a password or certificate is being rotated.
            ErrorClass::Fatal if relay.has_started() && error.is_auth_failure() => {
                status.report_waiting(problem.clone());
                if is_new {
                    tracing::warn!(error = message, %cause, "Authentication failed; retrying.");
                }
                backoff.next(RetryDelay::Long)
            }
            ErrorClass::Retry | ErrorClass::Rewind => {
                let delay = backoff.next(error.retry_delay());
                status.report_waiting(problem.clone());
                if is_new {
                    tracing::warn!(
                        error = message,
                        %cause,
                        "Interrupted; retrying in {} ms, resuming {}. Retries will continue indefinitely.",
                        delay.as_millis(),
                        R::RESUME_POINT
                    );
                }
                delay
            }
            ErrorClass::Fatal | ErrorClass::Poison
                if error.aborts_snapshot() || (exits_if_never_started && !relay.has_started()) =>
            {
                return Err(RunFailure::Preflight(error));
            }
            ErrorClass::Fatal | ErrorClass::Poison if config.on_fatal == OnFatal::Exit => {
                return Err(RunFailure::Stopped(error));
            }
            ErrorClass::Fatal | ErrorClass::Poison => {
                if is_new {
                    tracing::error!(
                        error = message,
                        %cause,
                        "Connector failed. Retrying every {} s; delivery will resume automatically once the cause is fixed.",
                        FAILED_RETRY_INTERVAL.as_secs()
                    );
                }
                // After the log line, so that whoever sees the state also finds its reason there.
                status.report_failed(problem);
                scale_interval(FAILED_RETRY_INTERVAL)
            }
        };
        tokio::select! {
            biased;
            () = stop.requested() => {
                relay.shutdown().await;
                return Ok(relay);
            }
            () = status.wait_for_change(desired_state) => backoff.reset(),
            () = status.skips().wait_for_request() => {}
            () = status.alive_during(tokio::time::sleep(delay)) => {}
        }
    }
}
