//! Monitors the replication slot of a connector that does not run, which goes on retaining WAL.

use std::time::Duration;

use crate::config::Connector;
use crate::model::{SlotView, scale_interval};
use crate::ops::ConnectorStatus;
use crate::{clock, driver};

const INTERVAL: Duration = Duration::from_secs(30);

/// Reports the slot that `query` returns, as the connector's relay would. Runs until dropped.
pub(crate) async fn watch_idle_slot<E, F>(
    config: &Connector,
    status: &ConnectorStatus,
    query: impl Fn() -> F,
) where
    F: Future<Output = Result<Option<SlotView>, E>>,
{
    while driver::select(config).slot().is_some() {
        let started_at = clock::now();
        match query().await {
            Ok(view) => status.record_slot(view.as_ref()),
            Err(_) => status.record_slot_query_failure(started_at),
        }
        tokio::time::sleep(scale_interval(INTERVAL)).await;
    }
    std::future::pending().await
}
