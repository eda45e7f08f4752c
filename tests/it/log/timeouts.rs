//! A silent connection is abandoned only if the server is unreachable, not just busy (rule R11).

mod silent_proxy;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Direction, Fault, Proxy};
use crate::support::reconnect_loop::{EVENT_BYTES, assert_only_progress_recovers};
use crate::support::services::{DedicatedPostgres, Services, postgres_version};
use crate::support::{eventually, topic};

/// With `wal_sender_timeout=0`, a dead client would hold the slot until TCP times out.
#[tokio::test(flavor = "multi_thread")]
async fn slot_is_released_after_silent_disconnect_without_sender_timeout() {
    let postgres = DedicatedPostgres::start_with(&["wal_sender_timeout=0"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let (proxy, mut outboxd) = Setup::start_behind_proxy(&database).await;
    // Both ends stay connected, but no traffic is forwarded.
    for link in proxy.links() {
        link.set_fault(Fault::Stalled(Direction::Both));
    }
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 2);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The server sends nothing while it decodes a large unrelated transaction that spilled to disk.
#[tokio::test(flavor = "multi_thread")]
async fn large_unrelated_transaction_does_not_cause_reconnect() {
    let postgres = DedicatedPostgres::start_with(&["logical_decoding_work_mem=64kB"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::new(&database).start().await;
    database
        .execute(
            "CREATE TABLE other (n int, filler text);
             INSERT INTO other SELECT n, repeat('x', 50) FROM generate_series(1, 1500000) AS n",
        )
        .await;
    let started = std::time::Instant::now();
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    println!(
        "PostgreSQL {}: after an unrelated transaction of 1,500,000 rows, an event took {:.1} s",
        postgres_version(),
        started.elapsed().as_secs_f64()
    );
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 1);
    assert_eq!(outboxd.reconnects().await, 0);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// With a fixed timeout, the same delay would recur after each reconnect and block all progress.
#[tokio::test(flavor = "multi_thread")]
async fn timeout_increases_when_server_is_repeatedly_silent() {
    // Use a dedicated server, because WAL from other tests would count as progress.
    let postgres = DedicatedPostgres::start_with(&["wal_sender_timeout=2s"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let (proxy, mut outboxd) = Setup::start_behind_proxy(&database).await;
    let mut streams = 0;
    eventually("the timeout has quadrupled", async || {
        let stream_count = 1 + outboxd.reconnects().await;
        if stream_count > streams {
            streams = stream_count;
            // Feedback from outboxd still arrives, so the server keeps the session open.
            for link in proxy.links() {
                link.set_fault(Fault::Stalled(Direction::ToClient));
            }
        }
        outboxd
            .log()
            .contains("has not responded for 8 s")
            .then_some(())
    })
    .await;
    database.insert_event("CLM-2", "{}").await;
    database.wait_until_confirmed().await;
    let topic = format!("{}.claim.events", database.name);
    assert_eq!(topic::count(&database.services.kafka, &topic), 2);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnect_loop_pages_until_the_event_is_delivered() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let proxy = Proxy::with_postgres_target(database.services.pg_port).await;
    let mut setup = Setup::new(&database);
    setup.use_database_proxy(&proxy);
    let outboxd = setup.start().await;

    let payload = format!(r#"["{}"]"#, "x".repeat(EVENT_BYTES));
    let write = async || {
        database.insert_event("CLM-1", &payload).await;
    };
    assert_only_progress_recovers(&setup, &outboxd, &proxy, write).await;
    database.wait_until_confirmed().await;
}

/// An idle server sends a message only when outboxd requests a reply.
#[tokio::test(flavor = "multi_thread")]
async fn idle_connection_survives_short_wal_sender_timeout() {
    let postgres = DedicatedPostgres::start_with(&["wal_sender_timeout=2s"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut outboxd = Setup::new(&database).start().await;
    eventually(
        "the replication connection has been open for 5 s",
        async || {
            let query =
                "SELECT (max(now() - backend_start) > '5 s')::text FROM pg_stat_replication";
            (database.query_text(query).await.as_deref() == Some("true")).then_some(())
        },
    )
    .await;
    assert_eq!(outboxd.reconnects().await, 0);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
