//! Writes a pause to a log's store, and reads a change log's. The WAL's monitor reads its own.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::changes::{ChangeConfig, LedgerAccess};
use super::error::Failure;
use super::gaps::wal::{Stored, WalStore};
use crate::config::PostgresSettings;
use crate::model::{PauseReach, PauseRequest, scale_interval};
use crate::ops::ConnectorStatus;
use crate::source::postgres::{Database, SourceError};

/// The interval at which a paused replica looks for a resume.
pub(super) const PAUSED_INTERVAL: Duration = Duration::from_secs(2);
const DELIVERING_INTERVAL: Duration = Duration::from_secs(5);
/// A network partition does not produce an error.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn store_wal_pause(
    config: &PostgresSettings,
    is_paused: bool,
) -> Result<PauseReach, Failure> {
    let database = Database::connect(&config.source).await?;
    let store = WalStore::for_command(config);
    let state = store.read(&database).await?;
    let request = PauseRequest::after(state.stored.gaps.pause, is_paused);

    let change = |stored: &mut Stored| stored.gaps.pause = stored.gaps.pause.max(Some(request));
    match store.update(&database, change).await {
        Ok(_) => return Ok(PauseReach::Stored(request)),
        // The role has no store, or the brokers refuse it.
        Err(SourceError::Unusable(_)) => {}
        Err(error) => return Err(error.into()),
    }

    let slot = database.slot_facts(&config.source.slot).await?;
    if slot.is_some_and(|slot| !slot.standbys.is_empty()) {
        return Ok(PauseReach::MissesReplica);
    }
    Ok(PauseReach::OnlyReplica)
}

pub(crate) async fn store_log_pause(
    config: &dyn ChangeConfig,
    is_paused: bool,
) -> Result<PauseReach, Failure> {
    let mut access = Box::pin(LedgerAccess::open(config)).await?;
    let request = access.store_pause(is_paused).await?;
    Ok(PauseReach::Stored(request))
}

/// Applies the requests that other replicas store beside a change log's position. This has a session of its
/// own, because the relay's reads nothing while it waits for a broker or is paused.
pub(super) async fn follow_log_pause(
    config: &dyn ChangeConfig,
    status: &ConnectorStatus,
) -> Infallible {
    let mut kept = None;
    loop {
        let interval = if status.desired_state().paused {
            PAUSED_INTERVAL
        } else {
            DELIVERING_INTERVAL
        };
        sleep(scale_interval(interval)).await;
        if !status.follows_stored_pause() || status.is_on_standby() {
            kept = None;
            continue;
        }

        // The session is kept only if it works. The relay reports an outage.
        let read = async {
            let mut access = match kept.take() {
                Some(access) => access,
                None => Box::pin(LedgerAccess::open(config)).await?,
            };
            status.notice_stored_pause(access.read_pause().await?);
            Ok::<_, Failure>(access)
        };
        kept = timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok);
    }
}
