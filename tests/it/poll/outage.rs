//! Polling during a broker outage.

use super::queue_setup;
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::polled::{PolledOutbox, assert_sequences_eq, delivered_sequences};
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{DedicatedPostgres, Services};

const READ_COUNT: &str = r#"outboxd_table_read_seconds_count,table="public.outbox_messages""#;

/// Starts a broker that refuses connections until it is restored.
async fn start_unavailable_bus() -> MockServiceBus {
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    bus.make_unavailable().await;
    bus
}

/// No later transaction completes in the meantime, not even a mark, so the open transaction is not
/// listed in any snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn newest_open_transaction_on_idle_server_keeps_key_order() {
    let postgres = DedicatedPostgres::start_with(&["autovacuum=off"]);
    let polled = PolledOutbox::with_claims(Services::shared().with_postgres(&postgres)).await;
    let bus = start_unavailable_bus().await;
    let mut setup = queue_setup(&polled, "single", &bus);
    setup.set("outboxd.poll.interval.ms", "25");
    // With shortened timers, the whole table would be rescanned every second.
    setup.use_real_timers();
    let insert = |key| {
        format!(
            "INSERT INTO outbox_messages (message_id, type, payload, partition_key) VALUES (gen_random_uuid(), 'T', '{{}}', '{key}')"
        )
    };
    let (older, newer) = (
        polled.database.open_session().await,
        polled.database.open_session().await,
    );
    execute(&older, "BEGIN; SELECT pg_current_xact_id()").await;
    execute(&newer, &format!("BEGIN; {}", insert("CLM-1"))).await;
    execute(&older, &format!("{}; COMMIT", insert("CLM-2"))).await;
    let outboxd = setup.spawn();
    eventually("the table has been read many times", async || {
        (outboxd.metric(READ_COUNT).await? > 100.0).then_some(())
    })
    .await;
    execute(&newer, &format!("{}; COMMIT", insert("CLM-1"))).await;
    bus.clear_faults().await;
    polled.wait_until_processed().await;
    assert_sequences_eq(
        &delivered_sequences(&bus.accepted()),
        &polled.written_sequences().await,
    );
}
