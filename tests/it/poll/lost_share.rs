//! An instance with rows in flight watches for the loss of its claim.

use std::collections::BTreeSet;

use super::queue_setup;
use crate::support::eventually;
use crate::support::polled::PolledOutbox;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn instance_waiting_to_release_keys_keeps_checking_its_claim() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    bus.make_unavailable().await;
    let first = queue_setup(&polled, "keys", &bus).spawn();
    first.wait_until_publishing().await;
    polled.write_claim("CLM-1", "submitted").await;
    first.wait_for_in_flight(1.0).await;
    let second = queue_setup(&polled, "keys", &bus).spawn();
    second.wait_for_cause("standby").await;

    let last_check = "SELECT max(query_start)::text FROM (
        SELECT * FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'outboxd'
        ORDER BY backend_start LIMIT 1) AS first WHERE query LIKE '%pg_locks%'";
    let mut checks = BTreeSet::new();
    eventually(
        "the first instance checks its claim repeatedly",
        async || {
            checks.extend(polled.database.query_text(last_check).await);
            (checks.len() >= 5).then_some(())
        },
    )
    .await;
}
