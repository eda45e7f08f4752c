pub(super) mod backoff;
pub(super) mod run_all;

use std::time::{Duration, Instant};

use super::changes::ChangeReader;
use super::connector::Connector;
use super::error::{RelayError, RunError};
use super::poll::{PolledConfig, Publisher};
use super::stop::Stop;
use crate::config::{AnyConfig, Common, OnFatal};
use crate::model::{ErrorClass, Repeats, hurried};
use crate::ops::{self, Wanted};
use crate::sink::Pause;
use backoff::Backoff;

/// While failed, the cause is looked at again this often.
const LOOK_AGAIN: Duration = Duration::from_secs(30);

/// Who else lives in the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Company {
    /// Nobody: a connector that cannot start ends, and the process with it.
    Alone,
    /// Other connectors, which are not to end with it.
    Others,
}

/// What a connector is run with.
#[derive(Clone, Copy)]
pub(super) struct RunContext<'c> {
    pub(super) config: &'c Common,
    pub(super) stop: &'c Stop,
    pub(super) status: &'c ops::ConnectorStatus,
}

/// A way from a source to the sink, which is attempted again and again.
pub(super) trait Relay<'c> {
    /// Where the next attempt begins, for messages.
    const GOES_ON: &'static str;

    fn context(&self) -> RunContext<'c>;

    /// What a pause does at the source.
    fn while_paused(&self) -> &'static str;

    /// Relays until a stop is asked for, and only then ends well.
    async fn attempt(&mut self, stop: &Stop) -> Result<(), RelayError>;

    /// Whether any attempt came to relaying.
    fn has_started(&self) -> bool;

    /// Whether the attempt that has just ended got further than those before it.
    fn has_progressed(&mut self) -> bool;

    /// Whether there is nothing more to do.
    fn is_done(&self) -> bool {
        false
    }

    /// An attempt ended with this error: keeps what is still good of the producer.
    async fn failed(&mut self, error: &RelayError);

    /// Ends what there is in good order: the next attempt has nothing of it.
    async fn begin_anew(&mut self);

    /// The last words.
    async fn end(&mut self);
}

/// Runs one connector until it is asked to stop, trying again whatever can fix itself. What
/// happens is told to `status`.
///
/// # Errors
/// When only a person can fix what is wrong, and `outboxd.on.fatal=exit`, or it never streamed
/// and is alone. Also, in any company, when a row that was there before the slot cannot be sent.
/// The slot keeps its position.
pub async fn run(
    config: &AnyConfig,
    stop: &Stop,
    status: &ops::ConnectorStatus,
    company: Company,
) -> Result<(), RunError> {
    let context = RunContext {
        config,
        stop,
        status,
    };
    if let Some(polled) = PolledConfig::of(config) {
        supervise(Publisher::new(polled, context), company).await?;
        return Ok(());
    }
    match config {
        AnyConfig::Postgres(config) => {
            supervise(Connector::new(config, context, None), company).await?;
        }
        AnyConfig::SqlServer(config) => {
            supervise(ChangeReader::new(config, context), company).await?;
        }
        // It has no log.
        AnyConfig::Cosmos(_) => {}
    }
    Ok(())
}

/// An attempt that also ends when something else is wanted than `wanted`.
async fn attempt_while<'c>(relay: &mut impl Relay<'c>, wanted: Wanted) -> Result<(), RelayError> {
    let RunContext { status, stop, .. } = relay.context();
    let stop = stop.of_a_part();
    // On the heap, since it is all that a relay ever does.
    let mut attempt = Box::pin(relay.attempt(&stop));
    tokio::select! {
        outcome = &mut attempt => outcome,
        () = status.no_longer(wanted) => {
            stop.request();
            attempt.as_mut().await
        }
    }
}

/// Reads nothing until something else is wanted.
async fn rest<'c>(relay: &mut impl Relay<'c>, wanted: Wanted) {
    relay.begin_anew().await;
    let RunContext {
        config,
        stop,
        status,
    } = relay.context();
    status.paused();
    tracing::warn!(
        "Paused. {}, until PUT /connectors/{}/resume or a restart of the process.",
        relay.while_paused(),
        config.name
    );
    tokio::select! {
        () = stop.requested() => return,
        () = status.alive_during(status.no_longer(wanted)) => {}
    }
    if !status.wanted().paused {
        tracing::info!("Resumed.");
        status.starting();
    }
}

pub(super) async fn supervise<'c, R: Relay<'c>>(
    mut relay: R,
    company: Company,
) -> Result<R, RunError> {
    let RunContext {
        config,
        stop,
        status,
    } = relay.context();
    let ends_unstarted = company == Company::Alone || config.on_fatal == OnFatal::Exit;
    let mut backoff = Backoff::new();
    let mut failed_with = None;
    let mut interruptions = Repeats::default();
    loop {
        let wanted = status.wanted();
        if wanted.paused && !stop.is_requested() {
            rest(&mut relay, wanted).await;
            continue;
        }
        let outcome = attempt_while(&mut relay, wanted).await;
        if relay.has_progressed() {
            backoff.reset();
            failed_with = None;
            interruptions.forget();
        }
        let error = match outcome {
            // Something else was wanted, perhaps only for a moment.
            Ok(()) | Err(RelayError::Overdue) if !stop.is_requested() && !relay.is_done() => {
                relay.begin_anew().await;
                failed_with = None;
                continue;
            }
            Ok(()) | Err(RelayError::Overdue) => {
                relay.end().await;
                return Ok(relay);
            }
            Err(error) => error,
        };
        relay.failed(&error).await;
        let said = error.with_runbook();
        status.error(error.class(), &said);
        if error.class() == ErrorClass::Poison {
            status.poisoned();
        }
        let wait = match error.class() {
            // A login that worked before: a password or a certificate is being changed.
            ErrorClass::Fatal if relay.has_started() && error.is_login() => {
                status.waiting(&said);
                tracing::warn!(error = said, "The login is refused; trying again.");
                backoff.next(Pause::Long)
            }
            ErrorClass::Retry | ErrorClass::Rewind => {
                let wait = backoff.next(error.pause());
                status.waiting(&said);
                if interruptions.is_due(&said, Instant::now()) {
                    tracing::warn!(
                        error = said,
                        "Interrupted; trying again in {} ms, and then again and again, {}.",
                        wait.as_millis(),
                        R::GOES_ON
                    );
                }
                wait
            }
            ErrorClass::Fatal | ErrorClass::Poison
                if error.ends_the_snapshot() || (ends_unstarted && !relay.has_started()) =>
            {
                return Err(RunError::Preflight(error));
            }
            ErrorClass::Fatal | ErrorClass::Poison if config.on_fatal == OnFatal::Exit => {
                return Err(RunError::Stopped(error));
            }
            ErrorClass::Fatal | ErrorClass::Poison => {
                status.failed(&said);
                if failed_with.as_ref() != Some(&said) {
                    tracing::error!(
                        error = said,
                        "Failed. The cause is looked at again every {} s; outboxd goes on by itself once it is fixed.",
                        LOOK_AGAIN.as_secs()
                    );
                    failed_with = Some(said);
                }
                hurried(LOOK_AGAIN)
            }
        };
        tokio::select! {
            () = stop.requested() => {
                relay.end().await;
                return Ok(relay);
            }
            () = status.no_longer(wanted) => backoff.reset(),
            () = status.alive_during(tokio::time::sleep(wait)) => {}
        }
    }
}
