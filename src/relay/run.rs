//! Starts each relay loop under the supervisor, with its background tasks.

use std::sync::Arc;

use super::changes::{ChangeConfig, ChangeReader};
use super::cleanup::{self, CleanupProgress};
use super::error::RunFailure;
use super::gaps;
use super::log::WalConnector;
use super::log::gaps::Gaps;
use super::poll::Publisher;
use super::supervisor::{ProcessMode, RunContext, supervise};
use crate::config::{PollConfig, PostgresSettings};
use crate::source::postgres::NetworkServer;

pub(crate) async fn run_wal(
    config: &PostgresSettings,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let gaps = Gaps::new(config, Arc::new(NetworkServer), context.status);
    let _resolver = gaps::start(config, context.status, &gaps);
    stream_wal(config, context, gaps, process_mode).await
}

/// Runs the WAL loop without the automatic audit, which needs a real server.
#[cfg(test)]
pub(crate) async fn run_wal_on(
    servers: Arc<dyn crate::source::postgres::SlotServer>,
    config: &PostgresSettings,
    context: RunContext<'_>,
) -> Result<(), RunFailure> {
    let gaps = Gaps::new(config, servers, context.status);
    stream_wal(config, context, gaps, ProcessMode::Alone).await
}

async fn stream_wal(
    config: &PostgresSettings,
    context: RunContext<'_>,
    gaps: Gaps,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let status = context.status;
    let cleanup_progress = CleanupProgress::default();
    let cleanup = || cleanup::start(config, status, &cleanup_progress, &gaps);
    let connector = WalConnector::new(config, context, gaps.clone(), &cleanup, None);
    supervise(connector, process_mode).await.map(drop)
}

pub(crate) async fn run_changes(
    config: &dyn ChangeConfig,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    supervise(
        ChangeReader::new(config.change_source(), context),
        process_mode,
    )
    .await
    .map(drop)
}

pub(crate) async fn run_polling(
    config: PollConfig<'_>,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    supervise(Publisher::new(config, context), process_mode)
        .await
        .map(drop)
}
