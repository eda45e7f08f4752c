//! Lets a standby name the replica that has the slot.

use crate::ops::ConnectorStatus;
use crate::source::postgres::SlotSession;

/// Reports the address that this server process shows. Nothing depends on it, so an error means none.
pub(super) async fn report_active_replica(
    database: &dyn SlotSession,
    pid: i32,
    status: &ConnectorStatus,
) {
    let address = database.announced_address(pid).await;
    status.set_active_replica(address.unwrap_or_default());
}
