//! Starts each relay loop under the supervisor, with its background tasks.

use std::sync::Arc;

use super::changes::{ChangeConfig, ChangeRelay};
use super::cleanup::{self, CleanupProgress};
use super::error::RunFailure;
use super::gaps::{self, ChangeLogGaps, WalGaps};
use super::poll::PollRelay;
use super::skip_records::store_skips_during;
use super::supervisor::{ProcessMode, RunContext, supervise};
use super::wal::WalRelay;
use super::wal::gaps::Gaps;
use crate::config::{PollConfig, PostgresSettings};
use crate::source::postgres::NetworkServer;

pub(crate) async fn run_wal(
    config: &PostgresSettings,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let gaps = Gaps::new(config, Arc::new(NetworkServer), context.status);
    let audited = WalGaps {
        config: config.clone(),
        gaps: gaps.clone(),
    };
    let _resolver = gaps::start(audited, context.status);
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
    let connector = WalRelay::new(config, context, gaps.clone(), &cleanup, None);
    let store = async |skipped| Ok(gaps.store_skip(&skipped).await?);
    let relay = Box::pin(supervise(connector, process_mode));
    store_skips_during(relay, status, store).await.map(drop)
}

pub(crate) async fn run_changes(
    config: &dyn ChangeConfig,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let reader = ChangeRelay::new(config.change_source(), context);
    let _resolver = gaps::start(ChangeLogGaps::new(config, reader.ledger()), context.status);
    read_changes(reader, context, process_mode).await
}

/// Runs the change loop without the automatic audit, which needs a real server.
#[cfg(test)]
pub(crate) async fn run_changes_unaudited(
    config: &dyn ChangeConfig,
    context: RunContext<'_>,
) -> Result<(), RunFailure> {
    let reader = ChangeRelay::new(config.change_source(), context);
    read_changes(reader, context, ProcessMode::Alone).await
}

async fn read_changes(
    reader: ChangeRelay<'_>,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let ledger = reader.ledger();
    let store = async |skipped| ledger.store_skip(&skipped).await;
    let relay = Box::pin(supervise(reader, process_mode));
    store_skips_during(relay, context.status, store)
        .await
        .map(drop)
}

pub(crate) async fn run_polling(
    config: PollConfig<'_>,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    supervise(PollRelay::new(config, context), process_mode)
        .await
        .map(drop)
}
