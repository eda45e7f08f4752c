//! Stores the skips that a running relay has carried out in a log, so that no repair sends those events.

use std::time::Duration;

use tokio::time::timeout;

use super::error::Failure;
use super::gaps::ledger::Skipped;
use crate::model::Blocker;
use crate::ops::ConnectorStatus;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs a relay, and meanwhile passes each of its skips to `store`.
pub(super) async fn store_skips_during<T>(
    relay: impl Future<Output = T>,
    status: &ConnectorStatus,
    store: impl AsyncFn(Skipped) -> Result<(), Failure>,
) -> T {
    let store_all = async {
        loop {
            for order in status.skips().wait_for_unstored().await {
                let Blocker { id, table, .. } = &order.event;
                let skipped = Skipped::event(id, table, &order.reason, order.checksum);

                let result = timeout(STORE_TIMEOUT, store(skipped)).await;
                let timed_out = |_| Err(Failure::NotYet("the store has not responded".to_owned()));
                if let Err(error) = result.unwrap_or_else(timed_out) {
                    tracing::warn!(
                        "Could not record the skip, so an audit may report the event as missing: {error}"
                    );
                }
                order.answer(Ok(()));
            }
        }
    };

    tokio::select! {
        biased;
        outcome = relay => outcome,
        never = Box::pin(store_all) => never,
    }
}
