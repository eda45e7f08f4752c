//! `outboxd skip`: runs the connector until one event or transaction is skipped.

use std::sync::Arc;
use tokio::task::JoinSet;

use super::lifecycle::WalRelay;
use super::skip_state::{SkipChoice, SkipRequest, SkipState};
use super::unread_slot::OlderRowsJudge;
use crate::config::PostgresSettings;
use crate::model::{ErrorClass, Lsn};
use crate::ops;
use crate::relay::backoff::Backoff;
use crate::relay::error::{Failure, RunFailure, SkipError};
use crate::relay::gaps::wal::{Gaps, WalStore, record_skip};
use crate::relay::stop::Stop;
use crate::relay::supervisor::{ProcessMode, RunContext, supervise};
use crate::sink::RetryDelay;
use crate::source::postgres::{Database, SlotServer, SourceError};

/// The maximum number of attempts to acquire a slot that another process is reading.
const MAX_ATTEMPTS: u32 = 10;

/// Delivers everything before one event or transaction, then skips it.
///
/// For an event, completes when its transaction is confirmed. Returns `false` if a stop was
/// requested before the skip completed.
///
/// # Errors
/// Fails like [`run`](crate::relay::run) with `outboxd.on.fatal=exit`, or if the event is not
/// found.
pub(crate) async fn skip(
    servers: Arc<dyn SlotServer>,
    judge: Option<OlderRowsJudge>,
    config: &PostgresSettings,
    stop: &Stop,
    status: &ops::ConnectorStatus,
    request: SkipRequest,
    choice: SkipChoice,
) -> Result<bool, RunFailure> {
    ensure_pending(&*servers, config, &request)
        .await
        .map_err(RunFailure::Preflight)?;
    let transaction = request.event.is_none().then_some(request.lsn);
    let mut skip_state = SkipState::new(request);
    skip_state.choice = choice;
    let connector = WalRelay::new(
        config,
        RunContext {
            config,
            stop,
            status,
        },
        Gaps::new(config, servers.clone(), status),
        &JoinSet::new,
        judge,
        Some(skip_state),
    );
    let connector = Box::pin(supervise(connector, ProcessMode::Alone)).await?;
    let Some(skipped) = connector.skipped() else {
        return Ok(false);
    };
    let finish = async {
        let database = servers.connect(&config.source, None).await?;
        if let Some(commit) = transaction {
            advance_past(config, commit).await?;
        }
        record_skip(&*database, &WalStore::for_command(config), &skipped).await
    };
    match finish.await {
        Err(error) if transaction.is_some() => return Err(RunFailure::Stopped(error.into())),
        Err(error) => tracing::warn!(
            "Could not record the skip, so the audit of a gap may report the event as missing: {error}"
        ),
        Ok(()) => {}
    }
    Ok(true)
}

/// Advances the slot past the transaction. Retries because another instance that is failing on the
/// same transaction may hold the slot briefly.
async fn advance_past(config: &PostgresSettings, commit: Lsn) -> Result<(), SourceError> {
    let database = Database::connect(&config.source).await?;
    let mut backoff = Backoff::new();
    let mut attempts = 1..MAX_ATTEMPTS;
    loop {
        match database.skip_transaction(&config.source.slot, commit).await {
            Err(error) if error.class() == ErrorClass::Retry && attempts.next().is_some() => {
                tokio::time::sleep(backoff.next(RetryDelay::Short)).await;
            }
            result => return result,
        }
    }
}

/// Checks that the slot has not yet passed the event.
async fn ensure_pending(
    servers: &dyn SlotServer,
    config: &PostgresSettings,
    request: &SkipRequest,
) -> Result<(), Failure> {
    let database = servers.connect(&config.source, None).await?;
    let slot = database.slot_facts(&config.source.slot).await?;
    let Some(slot) = slot else {
        return Err(Failure::Skip(SkipError::NoSlot {
            slot: config.source.slot.to_string(),
        }));
    };
    match slot.confirmed_flush_lsn {
        Some(confirmed) if confirmed > request.lsn => Err(Failure::Skip(SkipError::Confirmed {
            lsn: request.lsn,
            confirmed,
        })),
        _ => Ok(()),
    }
}
