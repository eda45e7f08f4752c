//! The wait for a slot that another instance is creating or reading, or that this one's previous
//! connection is reading.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::active_replica::report_active_replica;
use super::monitor::ServerMonitor;
use crate::config::PostgresSettings;
use crate::model::{Cause, Problem, SlotName};
use crate::ops;
use crate::relay::delivery::standby_check;
use crate::source::postgres::{SlotHolder, SlotSession, SourceError};

/// The time that a server process is given to release the slot after its client has exited.
const SLOT_RELEASE_GRACE: Duration = Duration::from_millis(500);

/// The interval between checks for a new holder of a slot that was not seen free.
const HOLDER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The interval between checks for the end of another instance's first start.
const CLAIM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the slot is inactive. Earlier check results may be stale afterwards.
pub(super) async fn stand_by(
    database: &dyn SlotSession,
    monitor: &ServerMonitor,
    config: &PostgresSettings,
    holder: &SlotHolder,
    last_backend_pid: Option<i32>,
    status: &ops::ConnectorStatus,
) -> Result<(), SourceError> {
    let options = &config.source;
    let (slot, pid) = (&options.slot, holder.pid);
    report_active_replica(database, pid, status).await;

    let mut slot_release = pin!(database.wait_for_free_slot(slot));
    if let Ok(outcome) = timeout(SLOT_RELEASE_GRACE, &mut slot_release).await {
        return outcome;
    }
    let is_own = last_backend_pid == Some(pid);
    let _broker_check = if is_own {
        // No other instance is delivering.
        let reason = format!(
            "replication slot {slot} is still held by this instance's previous connection (server process \
             {pid}); waiting for the server to detect that the connection is dead (wal_sender_timeout)"
        );
        status.report_waiting(Problem::new(Cause::SourceInUse, &reason));
        tracing::warn!(cause = %Cause::SourceInUse, "Not delivering: {reason}.");
        None
    } else {
        let client = holder.client.as_deref().unwrap_or("the database host");
        let reason = format!(
            "replication slot {slot} is in use by server process {pid} for another outboxd instance at {client}; \
             waiting until the slot is free"
        );
        let broker_check = standby_check::start(&config.sink, status);
        status.report_standby(Problem::new(Cause::Standby, &reason));
        tracing::info!(cause = %Cause::Standby, "Standing by: {reason}.");
        Some(broker_check)
    };
    tokio::select! {
        biased;
        outcome = slot_release => outcome?,
        () = monitor.smart_shutdown() => return Err(shutdown_error(database)),
        // Another instance can take the slot between two checks. This one is then its standby.
        outcome = wait_for_other_holder(database, slot, pid), if is_own => return outcome,
    }
    status.set_starting();
    tracing::info!("Replication slot {slot} is free.");
    Ok(())
}

/// Waits until no other instance has the claim on a slot that does not exist yet, which lasts for its whole
/// snapshot. Earlier check results may be stale afterwards.
pub(super) async fn stand_by_during_first_start(
    database: &dyn SlotSession,
    monitor: &ServerMonitor,
    config: &PostgresSettings,
    reason: &str,
    status: &ops::ConnectorStatus,
) -> Result<(), SourceError> {
    let slot = &config.source.slot;
    sleep(SLOT_RELEASE_GRACE).await;
    let Some(claimant) = database.slot_claimant(slot).await? else {
        return Ok(());
    };

    report_active_replica(database, claimant, status).await;
    let _broker_check = standby_check::start(&config.sink, status);
    status.report_standby(Problem::new(Cause::Standby, reason));
    tracing::info!(cause = %Cause::Standby, "Standing by: {reason}.");

    while database.slot_claimant(slot).await?.is_some() {
        tokio::select! {
            biased;
            () = monitor.smart_shutdown() => return Err(shutdown_error(database)),
            () = sleep(CLAIM_CHECK_INTERVAL) => {}
        }
    }
    status.wait_for_latest_changes().await;
    status.set_starting();
    Ok(())
}

fn shutdown_error(database: &dyn SlotSession) -> SourceError {
    SourceError::Io {
        server: database.server().to_string(),
        doing: "waiting for the replication slot",
        source: io::Error::other("the server is shutting down"),
    }
}

async fn wait_for_other_holder(
    database: &dyn SlotSession,
    slot: &SlotName,
    pid: i32,
) -> Result<(), SourceError> {
    loop {
        sleep(HOLDER_CHECK_INTERVAL).await;
        let holder = database.slot_facts(slot).await?.and_then(|it| it.holder);
        if holder.is_some_and(|holder| holder.pid != pid) {
            return Ok(());
        }
    }
}
