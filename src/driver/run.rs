//! Runs one connector, or several in one process.

mod all;
mod idle_slot;
mod thread;

use std::time::Duration;

pub(crate) use all::{run_all, run_among_others};
pub(crate) use idle_slot::watch_idle_slot;
pub(crate) use thread::{CLOSING_GRACE, ThreadFailure, run_alone};

use super::select;
use super::unlisted::watch_unlisted_tables;
use crate::config::Connector;
use crate::ops;
use crate::relay::{ProcessMode, RunContext, RunFailure, Stop};

/// Runs one connector until a stop is requested, retrying transient errors and reporting its state
/// to `status`.
///
/// # Errors
/// Fails on an error that requires manual intervention if `outboxd.on.fatal=exit` is set, or if the
/// connector runs alone and has never streamed. Always fails if a snapshot row cannot be sent. The
/// slot keeps its position.
pub(crate) async fn run(
    config: &Connector,
    stop: &Stop,
    status: &ops::ConnectorStatus,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    if let Some(warning) = config.sink.capabilities().consumption_warning() {
        tracing::warn!("{warning}.");
    }

    let context = RunContext {
        config,
        stop,
        status,
    };
    let driver = select(config);
    tokio::select! {
        result = driver.run(context, process_mode) => result,
        never = Box::pin(watch_unlisted_tables(config, status)) => never,
        never = report_token_expiries(config, status) => never,
    }
}

/// Keeps the token expiry metric up to date, regardless of the relay's state.
async fn report_token_expiries<T>(config: &Connector, status: &ops::ConnectorStatus) -> T {
    const INTERVAL: Duration = Duration::from_secs(1);
    loop {
        for (purpose, expiry) in config.token_expiries() {
            status.record_token_expiry(purpose, expiry);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
