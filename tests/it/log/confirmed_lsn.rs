//! Advancement of the confirmed LSN (rules R1 and R2).

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::workload::{Anomalies, Workload};

/// Status updates and the stream share a connection without blocking each other.
#[tokio::test(flavor = "multi_thread")]
async fn frequent_status_updates_do_not_disrupt_streaming() {
    const EVENTS: usize = 20_000;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("status.update.interval.ms", "10");
    let mut outboxd = setup.start().await;
    let load = Workload::start(&database, 4).await;
    eventually("the workload commits enough events", async || {
        (load.committed_events() > EVENTS).then_some(())
    })
    .await;
    let (events, verdict) = load.finish_and_verify(&database).await;
    println!("status updates every 10 ms: {events} events, {verdict:?}");
    assert_eq!(verdict, Anomalies::default());
    assert_eq!(outboxd.reconnects().await, 0);
    assert!(
        outboxd.warnings_except_timeouts().is_empty(),
        "{:?}",
        outboxd.warnings_except_timeouts()
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn confirmed_lsn_never_decreases() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let _outboxd = Setup::new(&database).start().await;
    let mut last = "0/0".to_owned();
    for round in 0..50 {
        database.insert_event(&format!("CLM-{round}"), "{}").await;
        let advanced = format!(
            "SELECT CASE WHEN confirmed_flush_lsn >= '{last}'::pg_lsn THEN confirmed_flush_lsn::text END
             FROM pg_replication_slots WHERE slot_name = '{}'",
            database.name
        );
        last = database
            .query_text(&advanced)
            .await
            .expect("the confirmed LSN should not decrease");
    }
    eventually("the remaining events are confirmed", async || {
        let end = database.wal_end().await;
        database.is_confirmed(&end).await.then_some(())
    })
    .await;
}
