//! Starts a connector's relay loop and background tasks.

mod all;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use all::run_all;

use super::changes::ChangeReader;
use super::cleanup::{self, CleanupProgress};
use super::error::RunFailure;
use super::gaps;
use super::log::WalConnector;
use super::log::gaps::Gaps;
use super::poll::Publisher;
use super::stop::Stop;
use super::supervisor::{ProcessMode, RunContext, supervise};
use crate::config::{Connector, RelayMode};
use crate::ops;
use crate::relay::changes::ChangeConfig;
use crate::source::postgres::NetworkServer;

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
    let context = RunContext {
        config,
        stop,
        status,
    };
    let relay = async {
        match config.mode() {
            RelayMode::Log(config) => {
                let cleanup_progress = CleanupProgress::default();
                let gaps = Gaps::new(config, Arc::new(NetworkServer), status);
                let cleanup = || cleanup::start(config, status, &cleanup_progress, &gaps);
                let _resolver = gaps::start(config, status, &gaps);
                let connector = WalConnector::new(config, context, gaps.clone(), &cleanup, None);
                supervise(connector, process_mode).await.map(drop)
            }
            RelayMode::Cdc(config) => supervise(
                ChangeReader::new(config.change_source(), context),
                process_mode,
            )
            .await
            .map(drop),
            RelayMode::Poll(config) => supervise(Publisher::new(config, context), process_mode)
                .await
                .map(drop),
        }
    };
    tokio::select! {
        result = Box::pin(relay) => result,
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
