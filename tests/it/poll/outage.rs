//! Polling during a broker outage.

use super::{Publishers, queue_setup};
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::polled::{PolledOutbox, assert_sequences_eq, delivered_sequences};
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{DedicatedPostgres, Services};

/// Number of failed attempts before the broker recovers.
const FAILURES: u64 = 2;
const LAG: &str = r#"outbox_lag_seconds,table="public.outbox_messages""#;
const PENDING: &str = r#"outboxd_pending_rows,table="public.outbox_messages""#;
const READ_COUNT: &str = r#"outboxd_table_read_seconds_count,table="public.outbox_messages""#;
const DEAD: &str = r#"outboxd_dead_rows,table="public.outbox_messages""#;
/// SQL condition that matches rows with a recorded failure.
const HAS_FAILURE: &str = "attempts > 0 OR last_error IS NOT NULL";

/// Starts a broker that refuses connections until it is restored.
async fn start_unavailable_bus() -> MockServiceBus {
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    bus.make_unavailable().await;
    bus
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_raises_lag_without_counting_attempts() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = MockServiceBus::start(&["--queue", "claims"]);
    let mut publishers = Publishers::start(1, || {
        let mut setup = queue_setup(&polled, "single", &bus);
        // An outage must not count as an attempt.
        setup.set("outboxd.poll.max.attempts", "1");
        setup
    })
    .await;
    let outboxd = &publishers.running[0];
    let mut claims = 0;
    for fault in ["refuse-connection", "server-busy"] {
        let write = async {
            for _ in 0..20 {
                let claim = format!("CLM-{claims}");
                polled.write_claim(&claim, "submitted").await;
                polled.write_claim(&claim, "approved").await;
                claims += 1;
            }
        };
        tokio::join!(bus.inject_persistent_fault(fault, FAILURES), write);
        eventually("the lag metric rises", async || {
            let lag = outboxd.metric(LAG).await?;
            (lag > 0.0).then_some(())
        })
        .await;
        assert_eq!(polled.count(HAS_FAILURE).await, 0);
        bus.clear_faults().await;
        polled.wait_until_processed().await;
    }
    eventually("the lag metric returns to zero", async || {
        let lag = outboxd.metric(LAG).await?;
        (lag == 0.0).then_some(())
    })
    .await;
    assert_eq!(outboxd.metric(DEAD).await, Some(0.0));
    assert_eq!(polled.count(HAS_FAILURE).await, 0);
    assert_sequences_eq(
        &delivered_sequences(&bus.accepted()),
        &polled.written_sequences().await,
    );
    publishers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn table_is_still_monitored_when_queue_is_full() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = start_unavailable_bus().await;
    let mut setup = queue_setup(&polled, "single", &bus);
    setup.set("max.queue.size.in.bytes", "1000");
    for _ in 0..30 {
        polled.write_claim("CLM-1", "submitted").await;
    }
    let mut outboxd = setup.spawn();
    outboxd.wait_for_log("Sent ").await;
    polled.write_claim("CLM-1", "approved").await;
    eventually("the new row is counted", async || {
        (outboxd.metric(PENDING).await? == 31.0).then_some(())
    })
    .await;
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE datname = current_database() AND pid <> pg_backend_pid()";
    polled.database.execute(terminate).await;
    outboxd.wait_for_log("Interrupted").await;
    bus.clear_faults().await;
    polled.wait_until_processed().await;
    assert_sequences_eq(
        &delivered_sequences(&bus.accepted()),
        &polled.written_sequences().await,
    );
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_that_reuses_in_flight_id_is_sent() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let bus = start_unavailable_bus().await;
    let mut outboxd = queue_setup(&polled, "single", &bus).spawn();
    polled.write_claim("CLM-1", "submitted").await;
    outboxd.wait_for_log("Sent ").await;
    polled
        .database
        .execute("TRUNCATE outbox_messages RESTART IDENTITY")
        .await;
    let new = polled.write_claim("CLM-2", "submitted").await;
    bus.clear_faults().await;
    polled.wait_until_processed().await;
    assert!(bus.accepted().iter().any(|message| message.id == new));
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
