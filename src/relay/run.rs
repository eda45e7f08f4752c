//! Starts each relay loop under the supervisor, with its background tasks.

use std::sync::Arc;

use super::changes::{ChangeConfig, ChangeRelay};
use super::cleanup::{self, CleanupProgress};
use super::error::RunFailure;
use super::gaps::resolve::{self, ChangeLogGaps, WalGaps};
use super::gaps::wal::Gaps;
use super::pause::follow_log_pause;
use super::poll::PollRelay;
use super::skip_records::store_skips_during;
use super::supervisor::{ProcessMode, RunContext, supervise};
use super::wal::{OlderRowsJudge, WalRelay};
use crate::config::{PollConfig, PostgresSettings};
use crate::source::postgres::NetworkServer;

/// Runs a connector that streams PostgreSQL's WAL, and audits its gaps in the background.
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
    let _resolver = resolve::start(audited, context.status);

    let judge: OlderRowsJudge = resolve::judge_older_rows;
    stream_wal(config, context, gaps, Some(judge), process_mode).await
}

/// Runs the WAL loop without the automatic audit, which needs a real server.
#[cfg(test)]
pub(crate) async fn run_wal_on(
    servers: Arc<dyn crate::source::postgres::SlotServer>,
    config: &PostgresSettings,
    context: RunContext<'_>,
) -> Result<(), RunFailure> {
    let gaps = Gaps::new(config, servers, context.status);
    stream_wal(config, context, gaps, None, ProcessMode::Alone).await
}

async fn stream_wal(
    config: &PostgresSettings,
    context: RunContext<'_>,
    gaps: Gaps,
    judge: Option<OlderRowsJudge>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let status = context.status;
    let cleanup_progress = CleanupProgress::default();
    let cleanup = || cleanup::start(config, status, &cleanup_progress, &gaps);
    let relay = WalRelay::new(config, context, gaps.clone(), &cleanup, judge, None);

    let store = async |skipped| Ok(gaps.store_skip(&skipped).await?);
    let run = Box::pin(supervise(relay, process_mode));
    store_skips_during(run, status, store).await.map(drop)
}

/// Runs a connector that reads a change log, and audits its gaps in the background.
pub(crate) async fn run_changes(
    config: &dyn ChangeConfig,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let relay = ChangeRelay::new(config.change_source(), context);
    let _resolver = resolve::start(ChangeLogGaps::new(config, relay.ledger()), context.status);

    tokio::select! {
        biased;
        outcome = read_changes(relay, context, process_mode) => outcome,
        never = Box::pin(follow_log_pause(config, context.status)) => match never {},
    }
}

/// Runs the change loop without the automatic audit, which needs a real server.
#[cfg(test)]
pub(crate) async fn run_changes_unaudited(
    config: &dyn ChangeConfig,
    context: RunContext<'_>,
) -> Result<(), RunFailure> {
    let relay = ChangeRelay::new(config.change_source(), context);
    read_changes(relay, context, ProcessMode::Alone).await
}

async fn read_changes(
    relay: ChangeRelay<'_>,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    let ledger = relay.ledger();
    let store = async |skipped| {
        ledger.store_skip(&skipped).await;
        Ok(())
    };
    let run = Box::pin(supervise(relay, process_mode));
    store_skips_during(run, context.status, store)
        .await
        .map(drop)
}

/// Runs a connector that polls tables.
pub(crate) async fn run_polling(
    config: PollConfig<'_>,
    context: RunContext<'_>,
    process_mode: ProcessMode,
) -> Result<(), RunFailure> {
    Box::pin(supervise(PollRelay::new(config, context), process_mode))
        .await
        .map(drop)
}
