//! Passes a pause on to a connector's other replicas, and reads a change log's. The WAL's monitor reads its own.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::changes::{ChangeConfig, LedgerAccess};
use super::error::Failure;
use super::gaps::wal::{Stored, WalStore};
use super::poll::PolledOutboxes;
use super::wal::{belongs_to_another, find_slot_owner};
use crate::config::{PollConfig, PostgresSettings};
use crate::model::{ConnectorIdentity, PauseOrder, PauseReach, PauseRequest, scale_interval};
use crate::ops::ConnectorStatus;
use crate::source::postgres::{Database, SourceError};

/// The interval at which a replica that reads a change log looks for a pause.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A network partition does not produce an error.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which the active replica is expected to notice a pause and stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until the source is free, if another replica may have it.
async fn wait_until_obeyed(
    order: PauseOrder,
    request: PauseRequest,
    release: impl Future<Output = Result<(), Failure>>,
) -> PauseReach {
    if order != PauseOrder::PauseInactive {
        return PauseReach::Stored(request);
    }
    match timeout(STOP_TIMEOUT, release).await {
        Ok(Ok(())) => PauseReach::Stored(request),
        Ok(Err(_)) | Err(_) => PauseReach::NotObeyed(request),
    }
}

pub(crate) async fn store_wal_pause(
    config: &PostgresSettings,
    order: PauseOrder,
) -> Result<PauseReach, Failure> {
    let slot = &config.source.slot;
    let database = Database::connect(&config.source).await?;
    let store = WalStore::for_command(config);

    // The state of a copied file's slot is that of the original connector, which must go on.
    let owner = find_slot_owner(&database, &store).await?;
    if belongs_to_another(&owner, config) {
        return Ok(PauseReach::OnlyReplica);
    }

    let state = store.read(&database).await?;
    let request = PauseRequest::after(state.stored.gaps.pause, order.is_pause());
    let change = |stored: &mut Stored| stored.gaps.pause = stored.gaps.pause.max(Some(request));
    let has_other_reader = order == PauseOrder::PauseInactive && owner.reader_pid.is_some();
    match store.update(&database, change).await {
        Ok(_) => {}
        // The role has no store, or the brokers refuse it.
        Err(SourceError::Unusable(_)) => {
            let facts = database.slot_facts(slot).await?;
            let has_standby = facts.is_some_and(|facts| !facts.standbys.is_empty());
            return Ok(if order.is_pause() && has_standby || has_other_reader {
                PauseReach::MissesReplica
            } else {
                PauseReach::OnlyReplica
            });
        }
        Err(error) => return Err(error.into()),
    }

    let release = async {
        // A snapshot or a repair has the claim instead of the slot.
        while database.slot_claimant(slot).await?.is_some() {
            sleep(STOP_CHECK_INTERVAL).await;
        }
        if has_other_reader {
            database.wait_for_free_slot(slot).await?;
        }
        Ok(())
    };
    Ok(wait_until_obeyed(order, request, release).await)
}

pub(crate) async fn store_log_pause(
    config: &dyn ChangeConfig,
    order: PauseOrder,
) -> Result<PauseReach, Failure> {
    let mut access = Box::pin(LedgerAccess::open(config)).await?;
    let request = access.store_pause(order.is_pause()).await?;

    let release = async {
        while access.is_claimed().await? {
            sleep(STOP_CHECK_INTERVAL).await;
        }
        Ok(())
    };
    Ok(wait_until_obeyed(order, request, release).await)
}

/// Finds out whether a pause would miss a replica. A polled table has no store.
pub(crate) async fn judge_polled_pause(
    config: PollConfig<'_>,
    order: PauseOrder,
) -> Result<PauseReach, Failure> {
    if order == PauseOrder::Resume {
        return Ok(PauseReach::OnlyReplica);
    }
    let outboxes = match Box::pin(PolledOutboxes::open(config)).await {
        // No instance can poll a table that is missing or unusable.
        Err(Failure::Unfit(_)) => return Ok(PauseReach::OnlyReplica),
        outboxes => outboxes?,
    };
    let ids = Vec::from_iter(outboxes.tables.iter().map(|table| table.relation().id));

    // A source may leave out the replicas of the identity that it is given.
    let nobody = ConnectorIdentity::new("", "", "", "");
    let own = config.identity();
    let mut replicas = outboxes.session.peers(&nobody, &ids).await?;
    replicas.retain(|peer| {
        let mut connector = peer.connector.iter();
        peer.tables.iter().any(|id| ids.contains(id))
            && connector.all(|connector| !own.compare(connector).is_another_connector())
    });

    let own_sessions = usize::from(order == PauseOrder::PauseActive);
    if replicas.len() > own_sessions {
        return Ok(PauseReach::MissesReplica);
    }
    Ok(PauseReach::OnlyReplica)
}

/// Applies the requests that other replicas store beside a change log's position. This has a session of its
/// own, because the relay's reads nothing while it waits for a broker or is paused. A standby reads the
/// record before it delivers.
pub(super) async fn follow_log_pause(
    config: &dyn ChangeConfig,
    status: &ConnectorStatus,
) -> Infallible {
    let mut kept = None;
    loop {
        let interval = if status.desired_state().paused {
            PauseRequest::RESUME_CHECK_INTERVAL
        } else {
            PAUSE_CHECK_INTERVAL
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
            status.apply_stored_pause(access.read_pause().await?);
            Ok::<_, Failure>(access)
        };
        kept = timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok);
    }
}
