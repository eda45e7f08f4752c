//! The broker is away for a while.

use super::{Publishers, into_queue};
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::polled::{Polled, arrived, assert_same};
use crate::support::service_bus::ServiceBus;
use crate::support::services::{OwnPostgres, Services};

/// So many attempts fail before the broker is back.
const FAILURES: u64 = 2;
const LAG: &str = r#"outbox_lag_seconds,table="public.outbox_messages""#;
const PENDING: &str = r#"outboxd_pending_rows,table="public.outbox_messages""#;
const LOOKS: &str = r#"outboxd_table_read_seconds_count,table="public.outbox_messages""#;
const DEAD: &str = r#"outboxd_dead_rows,table="public.outbox_messages""#;
/// Rows that are held to be at fault.
const BLAMED: &str = "attempts > 0 OR last_error IS NOT NULL";

/// A broker that lets nobody in until it is mended.
async fn away() -> ServiceBus {
    let bus = ServiceBus::start(&["--queue", "claims"]);
    bus.goes_away().await;
    bus
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_is_no_fault_of_a_row_and_shows_as_lag() {
    let polled = Polled::claims(Services::shared()).await;
    let bus = ServiceBus::start(&["--queue", "claims"]);
    let mut publishers = Publishers::start(1, || {
        let mut setup = into_queue(&polled, "single", &bus);
        // An outage costs none.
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
                polled.claim(&claim, "submitted").await;
                polled.claim(&claim, "approved").await;
                claims += 1;
            }
        };
        tokio::join!(bus.suffers(fault, FAILURES), write);
        eventually("the lag is to be seen", async || {
            let lag = outboxd.metric(LAG).await?;
            (lag > 0.0).then_some(())
        })
        .await;
        assert_eq!(polled.count(BLAMED).await, 0);
        bus.mend().await;
        polled.all_marked().await;
    }
    eventually("the lag is over", async || {
        let lag = outboxd.metric(LAG).await?;
        (lag == 0.0).then_some(())
    })
    .await;
    assert_eq!(outboxd.metric(DEAD).await, Some(0.0));
    assert_eq!(polled.count(BLAMED).await, 0);
    assert_same(&arrived(&bus.taken()), &polled.written().await);
    publishers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_table_is_still_looked_at_when_no_row_has_room() {
    let polled = Polled::claims(Services::shared()).await;
    let bus = away().await;
    let mut setup = into_queue(&polled, "single", &bus);
    setup.set("max.queue.size.in.bytes", "1000");
    for _ in 0..30 {
        polled.claim("CLM-1", "submitted").await;
    }
    let mut outboxd = setup.spawn();
    outboxd.says("Sent ").await;
    polled.claim("CLM-1", "approved").await;
    eventually("the new row is counted", async || {
        (outboxd.metric(PENDING).await? == 31.0).then_some(())
    })
    .await;
    let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE datname = current_database() AND pid <> pg_backend_pid()";
    polled.database.execute(end).await;
    outboxd.says("Interrupted").await;
    bus.mend().await;
    polled.all_marked().await;
    assert_same(&arrived(&bus.taken()), &polled.written().await);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_with_the_number_of_one_on_its_way_is_sent_too() {
    let polled = Polled::claims(Services::shared()).await;
    let bus = away().await;
    let mut outboxd = into_queue(&polled, "single", &bus).spawn();
    polled.claim("CLM-1", "submitted").await;
    outboxd.says("Sent ").await;
    polled
        .database
        .execute("TRUNCATE outbox_messages RESTART IDENTITY")
        .await;
    let new = polled.claim("CLM-2", "submitted").await;
    bus.mend().await;
    polled.all_marked().await;
    assert!(bus.taken().iter().any(|message| message.id == new));
}

/// No transaction that began later ends meanwhile, not even a mark, so no snapshot knows the open one.
#[tokio::test(flavor = "multi_thread")]
async fn the_youngest_transaction_of_a_quiet_server_keeps_its_order() {
    let postgres = OwnPostgres::start_with(&["autovacuum=off"]);
    let polled = Polled::claims(Services::shared().with_postgres(&postgres)).await;
    let bus = away().await;
    let mut setup = into_queue(&polled, "single", &bus);
    setup.set("outboxd.poll.interval.ms", "25");
    // Or the whole table would be looked at every second.
    setup.use_real_timers();
    let insert = |key| {
        format!(
            "INSERT INTO outbox_messages (message_id, type, payload, partition_key) VALUES (gen_random_uuid(), 'T', '{{}}', '{key}')"
        )
    };
    let (older, younger) = (
        polled.database.session().await,
        polled.database.session().await,
    );
    execute(&older, "BEGIN; SELECT pg_current_xact_id()").await;
    execute(&younger, &format!("BEGIN; {}", insert("CLM-1"))).await;
    execute(&older, &format!("{}; COMMIT", insert("CLM-2"))).await;
    let outboxd = setup.spawn();
    eventually("the table was read often", async || {
        (outboxd.metric(LOOKS).await? > 100.0).then_some(())
    })
    .await;
    execute(&younger, &format!("{}; COMMIT", insert("CLM-1"))).await;
    bus.mend().await;
    polled.all_marked().await;
    assert_same(&arrived(&bus.taken()), &polled.written().await);
}
