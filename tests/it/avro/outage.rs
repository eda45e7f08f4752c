//! An unavailable registry stalls delivery like an unavailable broker.

use std::time::{Duration, Instant};

use super::{claim_records, use_avro_behind_proxy};
use crate::sqlserver::cdc::CdcFixture;
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::proxy::{Direction, Fault};
use crate::support::second_slot::SecondSlot;
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::topic::Record;
use crate::support::workload::{Anomalies, Workload, verify_delivery};
use crate::support::{eventually, size_from_env};

async fn wait_for_metric(outboxd: &Outboxd, name: &str, minimum: f64) {
    let is_reached = async || (outboxd.metric(name).await? >= minimum).then_some(());
    eventually(&format!("{name} reaches {minimum}"), is_reached).await;
}

async fn wait_for_retries(outboxd: &Outboxd) {
    wait_for_metric(outboxd, "outboxd_schema_registry_errors_total", 3.0).await;
    let reason = outboxd.wait_for_ready_status(503).await;
    assert!(reason.contains("the schema registry at"), "{reason}");
}

/// Replaces the workload's Avro key and `{"n": …}` payload with their text.
fn to_text(mut record: Record) -> Record {
    let value = record.value.unwrap();
    assert_eq!(value[5..7], [2, 2], "the record and its field are not null");
    let zigzag = (value[7..].iter().rev()).fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f));
    record.value = Some(format!(r#"{{"n":{}}}"#, zigzag / 2).into_bytes());
    record.key = record.key.map(|key| key[6..].to_vec());
    record
}

/// `OUTBOXD_TEST_REGISTRY_OUTAGE_SECONDS=60` extends the outage to ten times `wal_sender_timeout`.
#[tokio::test(flavor = "multi_thread")]
async fn outage_under_load_loses_nothing_and_keeps_order() {
    let duration = size_from_env("OUTBOXD_TEST_REGISTRY_OUTAGE_SECONDS", 0) as u64;
    let database = TestDatabase::with_outbox(Services::shared()).await;
    if duration > 0 {
        let name = &database.name;
        let sql = format!("ALTER DATABASE {name} SET wal_sender_timeout = '6 s'");
        database.execute(&sql).await;
    }
    let mut setup = Setup::new(&database);
    setup.set("status.update.interval.ms", "50");
    let proxy = use_avro_behind_proxy(&mut setup).await;
    let mut outboxd = setup.start().await;
    let second = SecondSlot::create(&database).await;
    let workload = Workload::start_throttled(&database, 2).await;
    wait_for_metric(&outboxd, "outboxd_schema_requests_total", 2.0).await;
    database.wait_until_confirmed().await;
    let walsender = database.slot_column("active_pid").await.unwrap();

    proxy.set_fault(Fault::Cut);
    // Known schemas need no registry, but this event has a topic of its own.
    database.wait_until_confirmed().await;
    let blocked = database.insert_event("CLM-1", r#"{"a":1}"#).await;
    let written = workload.committed_events();
    let commit = second.commit_lsn(&database, &blocked.to_string()).await;
    wait_for_retries(&outboxd).await;
    let started = Instant::now();
    let reply = format!("SELECT reply_time::text FROM pg_stat_replication WHERE pid = {walsender}");
    let first_reply = database.query_text(&reply).await;
    // The duration of the outage is what is being tested.
    while started.elapsed() < Duration::from_secs(duration) {
        assert!(!database.is_confirmed(&commit).await);
    }
    eventually("status updates and writes continue", async || {
        let has_replied = database.query_text(&reply).await != first_reply;
        (has_replied && workload.committed_events() > written + 100).then_some(())
    })
    .await;
    assert!(!database.is_confirmed(&commit).await);
    assert!(
        outboxd
            .log()
            .contains("outboxd runbook broker-away#the-schema-registry-fails")
    );
    let backlog = workload.committed_events() - written;

    proxy.set_fault(Fault::None);
    let (committed, records) = workload.finish_and_read(&database).await;
    let records: Vec<Record> = records.into_iter().map(to_text).collect();
    println!(
        "outage of {duration} s: {} events, {backlog} of them during the outage",
        committed.len()
    );
    assert_eq!(verify_delivery(&committed, &records), Anomalies::default());
    assert_eq!(claim_records(&database).len(), 1);
    assert_eq!(database.slot_column("active_pid").await, Some(walsender));
    outboxd.wait_for_ready_status(200).await;
    assert_eq!(
        outboxd.metric("outboxd_poison_events_total").await,
        Some(0.0)
    );
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_blocks_neither_postgres_nor_outboxd_from_stopping() {
    let postgres = DedicatedPostgres::start();
    let mut database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let mut setup = Setup::new(&database);
    setup.set("status.update.interval.ms", "50");
    setup.set("outboxd.server.shutdown.grace.ms", "200");
    setup.set("outboxd.shutdown.timeout.ms", "3600000");
    setup.set("outboxd.poison.policy", "dead-letter");
    let proxy = use_avro_behind_proxy(&mut setup).await;
    proxy.set_fault(Fault::Cut);
    let mut outboxd = setup.start().await;
    let id = database.insert_event("CLM-1", r#"{"a":1}"#).await;
    wait_for_retries(&outboxd).await;

    // Blocks until the server has exited, and fails after a minute.
    postgres.stop("fast");
    proxy.set_fault(Fault::Stalled(Direction::ToServer));
    let connections = proxy.accepted_count();
    postgres.restart(&[]);
    database.reconnect().await;
    let is_waiting = async || (proxy.accepted_count() > connections).then_some(());
    eventually("a request gets no response", is_waiting).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    proxy.set_fault(Fault::None);
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    let ids: Vec<String> = claim_records(&database).iter().map(Record::id).collect();
    assert_eq!(ids, [id.to_string()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn known_schemas_need_no_registry_after_a_reconnect() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    let proxy = use_avro_behind_proxy(&mut setup).await;
    let outboxd = setup.start().await;
    database.insert_event("CLM-1", r#"{"a":1}"#).await;
    database.wait_until_confirmed().await;

    proxy.set_fault(Fault::Cut);
    let walsender = database.slot_column("active_pid").await.unwrap();
    let terminate = format!("SELECT pg_terminate_backend({walsender})");
    database.execute(&terminate).await;
    wait_for_metric(&outboxd, "outboxd_reconnects_total", 1.0).await;
    database.insert_event("CLM-1", r#"{"a":2}"#).await;
    database.wait_until_confirmed().await;
    assert_eq!(claim_records(&database).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_marks_no_polled_row_and_counts_no_attempt() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let mut setup = polled.instance_setup("single");
    setup.set("outboxd.poll.max.attempts", "1");
    let proxy = use_avro_behind_proxy(&mut setup).await;
    proxy.set_fault(Fault::Cut);
    let mut outboxd = setup.spawn();
    let mut ids = Vec::new();
    for payload in [r#"{"a":1}"#, r#"{"b":1}"#, r#"{"a":2}"#] {
        ids.push(
            polled
                .database
                .insert_event("CLM-1", payload)
                .await
                .to_string(),
        );
    }
    wait_for_retries(&outboxd).await;
    assert_eq!(
        polled
            .count("processed_on_utc IS NULL AND attempts = 0")
            .await,
        3
    );

    proxy.set_fault(Fault::None);
    polled.wait_until_processed().await;
    let records = claim_records(&polled.database);
    assert_eq!(records.iter().map(Record::id).collect::<Vec<_>>(), ids);
    assert_eq!(polled.count("attempts > 0").await, 0);
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn change_tables_resume_at_the_waiting_event_after_a_restart() {
    let mut fixture = CdcFixture::with_changes();
    let proxy = use_avro_behind_proxy(&mut fixture.setup).await;
    proxy.set_fault(Fault::Cut);
    let mut outboxd = fixture.setup.spawn();
    fixture.submit(0..3);
    wait_for_retries(&outboxd).await;
    assert_eq!(outboxd.stop().await, 0);

    proxy.set_fault(Fault::None);
    let _outboxd = fixture.setup.spawn();
    assert_eq!(fixture.wait_for_ids(), fixture.written);
}
