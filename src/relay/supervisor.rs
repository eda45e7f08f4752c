//! Runs a relay's attempts and retries them according to the error class (rule R9).
//!
//! An unknown producer error rewinds indefinitely, with backoff. After startup, a fatal error
//! leaves the process running, and the attempt is repeated every 30 s. Only progress, as
//! `ops::progress` defines it, resets a backoff.

use std::time::Duration;

use super::backoff::Backoff;
use super::error::{Failure, RunFailure};
use super::failpoint::{self, Stall};
use super::stop::Stop;

use crate::clock;
use crate::config::{OnFatal, Settings};
use crate::model::{Cause, ErrorClass, Problem, scale_interval};
use crate::ops::{self, AttemptStage, DesiredState, Runbook};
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
///
/// The supervisor calls [`Self::on_progress`] after an attempt that made any, and then exactly one of
/// [`Self::on_error`], [`Self::reset`] and [`Self::shutdown`]. A pause adds a reset, even before the
/// first attempt, and a stop during the delay after an error adds the shutdown. An error that ends
/// the run is not followed by a shutdown.
///
/// Whatever the sequence, an implementer must let the source forget an event only after the broker
/// has acknowledged it (rule R1), and the next attempt must send every event whose producer was
/// closed before that.
pub(super) trait Relay<'c> {
    /// A description of the position from which the next attempt resumes, for messages.
    const RESUME_POINT: &'static str;

    /// Returns the same context on every call.
    fn context(&self) -> RunContext<'c>;

    /// Describes the effect of a pause on the source, in a sentence without its full stop.
    fn describe_pause(&self) -> &'static str;

    /// Relays events until `stop` is requested, the work [is done](Self::is_done), or an error occurs.
    ///
    /// The supervisor awaits the result, so the attempt must end soon after `stop` is requested. It
    /// must watch this signal rather than the context's, because a pause triggers only this one. While
    /// it waits, it must keep reporting the connector as alive. It must report its progress, and that
    /// it is idle, to [`ops::ConnectorStatus::progress`], or the last error is reported for ever.
    ///
    /// # Errors
    /// [`Failure::Overdue`] means that work was abandoned because of the stop, and is treated like
    /// `Ok`. The class of any other error must be accurate, because it decides whether and when the
    /// attempt is repeated (rule R9).
    async fn attempt(&mut self, stop: &Stop) -> Result<(), Failure>;

    /// Returns whether any attempt has started relaying. Until then, a fatal error can end the run.
    /// Once true, it must stay true.
    fn has_started(&self) -> bool;

    /// Resets whatever the relay increases with each failed attempt.
    fn on_progress(&mut self) {}

    /// Returns whether the relay has finished its work, as it does for `outboxd skip`. Otherwise an
    /// attempt that succeeds without a stop is followed by another.
    fn is_done(&self) -> bool {
        false
    }

    /// Prepares for the next attempt after an error. The producer may be kept only if its records in
    /// flight can still be delivered in order (rules R3 and R4).
    async fn on_error(&mut self, error: &Failure);

    /// Closes the producer, so that the next attempt starts from what the source has stored. Another
    /// instance may take over in between.
    async fn reset(&mut self);

    /// Shuts down the relay and logs its final state. No attempt follows.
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
    failpoint::stall_before(Stall::Pause);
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

/// Runs attempts until the relay is stopped or done, or an error ends the run. Returns the relay,
/// after its shutdown.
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
    let mut retries = Retries {
        status,
        backoff: Backoff::new(),
        reconnects: Backoff::for_reconnects(),
        last_logged: None,
    };

    loop {
        let desired_state = status.desired_state();
        if desired_state.paused && !stop.is_requested() {
            wait_while_paused(&mut relay, desired_state).await;
            continue;
        }

        let started = clock::now();
        let outcome = run_attempt(&mut relay, desired_state).await;
        let stage = status.progress().end_attempt();
        if stage == AttemptStage::Progressed {
            relay.on_progress();
        }
        retries.on_attempt_end(stage);

        let error = match outcome {
            // The desired state changed, possibly only briefly.
            Ok(()) | Err(Failure::Overdue) if !stop.is_requested() && !relay.is_done() => {
                relay.reset().await;
                retries.last_logged = None;
                continue;
            }
            Ok(()) | Err(Failure::Overdue) => break,
            Err(error) => error,
        };

        relay.on_error(&error).await;
        let problem = Runbook::refer(error.to_problem());
        status.record_problem(error.class(), &problem);
        // The process is about to exit, so it must not look like one that waits for a fix.
        let is_permanent = matches!(error.class(), ErrorClass::Fatal | ErrorClass::Poison);
        let has_started = relay.has_started() || error.is_snapshot_blocker();
        if is_permanent && exits_if_never_started && !has_started {
            return Err(RunFailure::Preflight(error));
        }

        status.progress().on_error(&problem);
        if error.class() == ErrorClass::Poison {
            status.record_poison_event();
        }

        let delay = match error.class() {
            // Authentication succeeded earlier, so a password or certificate is being rotated.
            ErrorClass::Fatal if relay.has_started() && error.is_auth_failure() => {
                retries.after_auth_failure(&problem)
            }
            ErrorClass::Retry | ErrorClass::Rewind => {
                let delay = retries.next_delay(&error, stage, clock::elapsed(started));
                retries.report_interruption(&problem, delay, R::RESUME_POINT);
                delay
            }
            // A retry would only send the same rows, and fail again.
            ErrorClass::Fatal if matches!(error, Failure::Snapshot { .. }) => {
                return Err(RunFailure::Preflight(error));
            }
            ErrorClass::Fatal | ErrorClass::Poison if config.on_fatal == OnFatal::Exit => {
                return Err(RunFailure::Stopped(error));
            }
            ErrorClass::Fatal | ErrorClass::Poison => retries.after_failure(problem),
        };

        tokio::select! {
            biased;
            () = stop.requested() => break,
            () = status.wait_for_change(desired_state) => {}
            () = status.skips().wait_for_request() => {}
            () = status.alive_during(tokio::time::sleep(delay)) => {}
        }
    }

    relay.shutdown().await;
    Ok(relay)
}

/// The reporting of failed attempts. Each `after_` method returns the delay before the next attempt.
struct Retries<'c> {
    status: &'c ops::ConnectorStatus,
    backoff: Backoff,
    /// The shorter delays that apply while the connector only waits for its database.
    reconnects: Backoff,
    /// The problem that was logged last. It is not logged again here, because the process's monitor
    /// repeats a problem that lasts.
    last_logged: Option<Problem>,
}

impl Retries<'_> {
    fn on_attempt_end(&mut self, stage: AttemptStage) {
        if stage == AttemptStage::Progressed {
            self.backoff.reset();
            self.reconnects.reset();
        }

        // The last problem has ended, so its return is news.
        if stage >= AttemptStage::Idle {
            self.last_logged = None;
        }
    }

    /// Returns the delay after a transient error in an attempt that has lasted for `duration`.
    fn next_delay(&mut self, error: &Failure, stage: AttemptStage, duration: Duration) -> Duration {
        // An attempt that has read in vain makes the server repeat that work.
        let is_cheap = stage != AttemptStage::Reading;

        match (error.cause(), error) {
            // The time for which a proxy or a timeout has held the attempt counts towards the delay.
            (Cause::DatabaseUnavailable, _) if is_cheap => {
                let delay = self.reconnects.next(RetryDelay::Short);
                delay.saturating_sub(duration).max(Backoff::INITIAL_DELAY)
            }
            // The server may still be read-only.
            (Cause::Other, Failure::Database(_)) if is_cheap => {
                self.reconnects.next(RetryDelay::Short)
            }
            _ => self.backoff.next(error.retry_delay()),
        }
    }

    fn after_auth_failure(&mut self, problem: &Problem) -> Duration {
        self.status.report_waiting(problem.clone());
        if self.should_log(problem) {
            tracing::warn!(
                error = problem.detail.as_str(),
                cause = %problem.cause,
                "Authentication failed; retrying."
            );
        }
        self.backoff.next(RetryDelay::Long)
    }

    fn report_interruption(&mut self, problem: &Problem, delay: Duration, resume_point: &str) {
        self.status.report_waiting(problem.clone());
        if self.should_log(problem) {
            tracing::warn!(
                error = problem.detail.as_str(),
                cause = %problem.cause,
                "Interrupted; retrying in {} ms, resuming {resume_point}. Retries will continue indefinitely.",
                delay.as_millis()
            );
        }
    }

    fn after_failure(&mut self, problem: Problem) -> Duration {
        if self.should_log(&problem) {
            tracing::error!(
                error = problem.detail.as_str(),
                cause = %problem.cause,
                "Connector failed. Retrying every {} s; delivery will resume automatically once the cause is fixed.",
                FAILED_RETRY_INTERVAL.as_secs()
            );
        }

        // This follows the log line, so that whoever sees the state also finds its reason there.
        self.status.report_failed(problem);
        scale_interval(FAILED_RETRY_INTERVAL)
    }

    /// Returns whether the problem differs from the last one, and remembers it.
    fn should_log(&mut self, problem: &Problem) -> bool {
        self.last_logged.replace(problem.clone()).as_ref() != Some(problem)
    }
}
