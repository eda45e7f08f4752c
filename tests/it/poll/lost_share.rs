//! Loss of an instance's database session while its rows are in flight.

use std::collections::BTreeSet;

use super::queue_setup;
use crate::support::eventually;
use crate::support::polled::PolledOutbox;
use crate::support::proxy::{Fault, Proxy};
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn in_flight_rows_are_not_sent_after_takeover() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let buses = [(), ()].map(|()| MockServiceBus::start(&["--queue", "claims"]));
    let setups = buses
        .each_ref()
        .map(|bus| queue_setup(&polled, "single", bus));
    let ([unreachable_bus, reachable_bus], [mut first, second]) = (buses, setups);
    let proxy = Proxy::with_postgres_target(polled.database.services.pg_port).await;
    first.use_database_proxy(&proxy);
    let mut first = first.spawn();
    first.wait_for_ready_status(200).await;
    unreachable_bus.make_unavailable().await;
    for claim in 0..10 {
        polled
            .write_claim(&format!("CLM-{claim}"), "submitted")
            .await;
    }
    eventually("all rows are in flight", async || {
        (first.metric("outboxd_in_flight_events").await? == 10.0).then_some(())
    })
    .await;

    let mut second = second.spawn();
    second
        .wait_for_log("this instance will take over when that one stops")
        .await;
    proxy.set_fault_for_new_connections(Fault::Cut);
    proxy.cut();
    polled.wait_until_processed().await;
    assert_eq!(reachable_bus.accepted_count(), 10);
    eventually("the producer is discarded", async || {
        (first.metric("outboxd_in_flight_events").await? == 0.0).then_some(())
    })
    .await;
    unreachable_bus.clear_faults().await;
    proxy.set_fault_for_new_connections(Fault::None);

    first
        .wait_for_log("this instance will take over when that one stops")
        .await;
    assert_eq!(second.stop().await, 0, "{}", second.log());
    let last = polled.write_claim("CLM-10", "submitted").await;
    polled.wait_until_processed().await;
    let received = unreachable_bus
        .accepted()
        .into_iter()
        .map(|message| message.id);
    assert_eq!(received.collect::<Vec<_>>(), [last]);
    assert_eq!(first.stop().await, 0, "{}", first.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn instance_waiting_to_release_keys_keeps_checking_its_claim() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    bus.make_unavailable().await;
    let mut first = queue_setup(&polled, "keys", &bus).spawn();
    first.wait_for_log("Publishing").await;
    polled.write_claim("CLM-1", "submitted").await;
    first.wait_for_in_flight(1.0).await;
    let mut second = queue_setup(&polled, "keys", &bus).spawn();
    second
        .wait_for_log("this instance will take over when that one stops")
        .await;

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
