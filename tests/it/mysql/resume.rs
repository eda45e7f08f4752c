//! Resuming on one server: after kills, lost connections, purges, resets and crashes (rule R8).

use rdkafka::producer::BaseRecord;
use serde_json::{Value, json};

use super::gaps::skip_as_printed;
use crate::support::mysql::{OUTBOX_DDL, Outbox, READER, Server, insert_sql};
use crate::support::outboxd::Outboxd;
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::reconnect_loop::{EVENT_BYTES, assert_only_progress_recovers};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{deduplicate, eventually, topic};

/// Logs more than the buffers between the server and a stalled reader can hold.
const FILL_BUFFERS: &str =
    "CREATE TABLE other (t longtext); INSERT INTO other VALUES (REPEAT('x', 3e7))";

/// Waits until the readiness probe gives this cause, and returns its description of the connector.
pub(super) async fn wait_for_cause(outboxd: &Outboxd, cause: &str) -> String {
    outboxd.wait_for_http_address().await;
    eventually(&format!("the cause is {cause}"), async || {
        let probe: Value = serde_json::from_str(&outboxd.get("/health/ready").await.1).ok()?;
        let connector = &probe["connectors"][0];
        (connector["cause"] == cause).then(|| connector.to_string())
    })
    .await
}

pub(super) async fn insert(outbox: &Outbox, ids: impl IntoIterator<Item = u64>) {
    for id in ids {
        outbox.execute(&insert_sql(id, "A", "{}")).await;
    }
}

/// Runs the connector while these events are inserted, and stops it once they are delivered.
pub(super) async fn deliver(outbox: &Outbox, ids: &[u64]) -> Vec<u64> {
    let mut outboxd = outbox.start().await;
    insert(outbox, ids.iter().copied()).await;
    let delivered = outbox.wait_for_id(*ids.last().unwrap()).await;
    assert_eq!(outboxd.stop().await, 0);
    delivered
}

/// Requires that the running connector stops at a gap of this kind, and skips it.
async fn accept_gap(outbox: &Outbox, mut outboxd: Outboxd, kind: &str) {
    let problem = wait_for_cause(&outboxd, "binlog_gap").await;
    outboxd.kill();
    skip_gap(outbox, &problem, kind);
}

/// Requires that the connector does not start because of a gap of this kind, and skips it.
pub(super) fn accept_gap_at_start(outbox: &Outbox, kind: &str) {
    let (code, problem) = outbox.setup.run_until_exit();
    assert_ne!(code, 0, "{problem}");
    skip_gap(outbox, &problem, kind);
}

/// Runs the `skip` that a message suggests.
fn skip_gap(outbox: &Outbox, problem: &str, kind: &str) {
    assert!(problem.contains(kind), "{problem}");
    skip_as_printed(outbox, problem);
}

/// Stores an offset as Debezium does.
pub(super) async fn write_offset(outbox: &Outbox, offset: Value) {
    let (kafka, name) = (&outbox.kafka, &outbox.offsets_topic);
    if !topic::exists(kafka, name) {
        topic::create_with_config(kafka, name, 1, &[("cleanup.policy", "compact")]).await;
    }
    let key = json!(["test", {"server": outbox.name}]).to_string();
    let value = offset.to_string();
    topic::write_record(kafka, BaseRecord::to(name).key(&key).payload(&*value));
}

/// Makes the connector reach its server through a proxy.
pub(super) async fn use_proxy(outbox: &mut Outbox) -> Proxy {
    let proxy = Proxy::with_target(&address(&outbox.server), Framing::Kafka).await;
    outbox.setup.set("database.port", &proxy.port().to_string());
    proxy
}

pub(super) fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port())
}

/// Inserts the events `1..=count` in one transaction, each with this many bytes.
async fn insert_transaction(outbox: &Outbox, count: u64, bytes: usize) {
    let sql = format!(
        "INSERT INTO outbox (id, aggregatetype, aggregateid, payload) \
         WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count}) \
         SELECT i, 'order', 'A', JSON_ARRAY(REPEAT('x', {bytes})) FROM n"
    );
    outbox.execute(&sql).await;
}

async fn restart(outbox: &mut Outbox) {
    outbox.server.restart(&[]);
    outbox.reconnect().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_is_a_gap_only_if_the_connector_has_not_followed() {
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    let mut outboxd = outbox.start().await;
    insert(&outbox, [1]).await;
    outbox.wait_for_id(1).await;
    for _ in 0..2 {
        outbox.purge_binlogs().await;
        outbox.wait_until_stored().await;
    }
    outboxd.kill();
    outbox.server.stop();
    restart(&mut outbox).await;
    assert_eq!(deliver(&outbox, &[2]).await, [1, 2]);

    insert(&outbox, [3]).await;
    outbox.purge_binlogs().await;
    (outbox.setup.run_command("check", &[])).assert_exit(3, &["has purged that file"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnect_loop_pages_until_the_event_is_delivered() {
    // On the shared server, other tests would move the position.
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    let proxy = use_proxy(&mut outbox).await;
    let outboxd = outbox.start().await;

    let write = async || insert_transaction(&outbox, 1, EVENT_BYTES).await;
    assert_only_progress_recovers(&outbox.setup, &outboxd, &proxy, write).await;
    assert_eq!(outbox.wait_for_id(1).await, [1]);
}

/// After a reset, events of the same size give the stored file, offset and GTID a new meaning.
#[tokio::test(flavor = "multi_thread")]
async fn reset_binlog_is_a_gap_although_the_position_exists() {
    let outbox = Outbox::on(&Server::dedicated().gtids().start()).await;
    outbox.reset_binlog().await;
    deliver(&outbox, &[1, 2]).await;
    outbox.reset_binlog().await;
    insert(&outbox, [3, 4]).await;
    let mut offset = outbox.stored_offset().unwrap();
    assert_eq!(offset["pos"], outbox.binlog_end().await.1);
    insert(&outbox, [5]).await;
    // As if both files had been created in the same second.
    offset["outboxd_file_created"] = Value::Null;
    write_offset(&outbox, offset).await;
    accept_gap_at_start(&outbox, "was reset");

    let outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(5).await, [1, 2, 3, 4, 5]);
    outbox.wait_until_stored().await;
    let events = (6..=11).map(|id| insert_sql(id, "A", "{}"));
    let events = Vec::from_iter(events).join(";");
    outbox.reset_binlog().await;
    outbox.execute(&events).await;
    accept_gap(&outbox, outboxd, "was reset").await;

    // The server tells a reader nothing until the new log has outgrown the old one.
    let outboxd = outbox.start().await;
    outbox.wait_until_stored().await;
    outbox.reset_binlog().await;
    accept_gap(&outbox, outboxd, "was reset").await;
    assert_eq!(deliver(&outbox, &[12]).await, Vec::from_iter(1..=12));
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_that_removes_the_end_of_the_binlog_is_a_gap() {
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    let outboxd = outbox.start().await;
    insert(&outbox, [1]).await;
    let (file, size) = outbox.binlog_end().await;
    insert(&outbox, [2]).await;
    outbox.wait_until_stored().await;

    outbox.server.stop();
    let path = outbox.server.data_dir().join(file);
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_len(size).unwrap();
    restart(&mut outbox).await;
    insert(&outbox, [3]).await;
    accept_gap(&outbox, outboxd, "lost its end").await;
    assert_eq!(deduplicate(deliver(&outbox, &[4]).await), [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn debezium_offset_without_gtids_repeats_its_transaction() {
    let outbox = Outbox::new().await;
    insert(&outbox, [100]).await;
    let (file, start) = outbox.binlog_end().await;
    insert_transaction(&outbox, 3, 1).await;
    let events = format!("SHOW BINLOG EVENTS IN '{file}' FROM {start}");
    let events = outbox.query(&events).await;
    let table = format!("({}.outbox)", outbox.name);
    let is_map = |row: &Vec<Option<String>>| row[5].as_ref().is_some_and(|it| it.ends_with(&table));
    let begin = &events[events.iter().position(is_map).unwrap() - 1];
    let number = |text: &Option<String>| text.as_ref().unwrap().parse::<u64>().unwrap();
    let now = number(&outbox.query_text("SELECT UNIX_TIMESTAMP()").await);
    let offset = json!({
        "ts_sec": now, "file": begin[0], "pos": number(&begin[1]),
        "server_id": number(&begin[3]), "event": 2, "row": 2,
    });

    // The server cannot read from the middle of an event.
    let mut foreign = offset.clone();
    foreign["pos"] = (number(&begin[1]) + 3).into();
    write_offset(&outbox, foreign).await;
    (outbox.setup.run_command("check", &[])).assert_exit(3, &["not contain what was read"]);

    write_offset(&outbox, offset).await;
    assert_eq!(deliver(&outbox, &[4]).await, [1, 2, 3, 4]);
}

/// A semi-synchronous source without a replica logs a transaction, and then waits to commit it.
#[tokio::test(flavor = "multi_thread")]
async fn first_start_sends_a_row_that_is_logged_but_not_yet_visible() {
    let server = Server::dedicated().option("--plugin-load-add=semisync_source.so");
    let mut outbox = Outbox::on(&server.start()).await;
    outbox.setup.set("snapshot.mode", "initial");
    let (writer, before) = (outbox.open_session().await, outbox.binlog_end().await);
    let wait = "SET GLOBAL rpl_semi_sync_source_timeout = 600000, rpl_semi_sync_source_enabled = 1";
    outbox.execute(wait).await;
    let commit = tokio::spawn(async move { writer.execute(&insert_sql(1, "A", "{}")).await });
    let is_logged = async || (outbox.binlog_end().await > before).then_some(());
    eventually("the row is logged", is_logged).await;
    assert_eq!(outbox.query_text("SELECT id FROM outbox").await, None);

    let _outboxd = outbox.setup.spawn();
    eventually("the scan has met the row, or has passed it", async || {
        let waits =
            "SHOW GLOBAL STATUS WHERE Variable_name = 'Innodb_row_lock_waits' AND Value > 0";
        let is_done = outbox
            .stored_offset()
            .is_some_and(|it| it["snapshot"].is_null());
        (is_done || outbox.query_text(waits).await.is_some()).then_some(())
    })
    .await;
    (outbox.execute("SET GLOBAL rpl_semi_sync_source_enabled = 0")).await;
    commit.await.unwrap();
    insert(&outbox, [2]).await;
    assert_eq!(deduplicate(outbox.wait_for_id(2).await), [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_lost_inside_a_transaction_loses_and_repeats_no_row() {
    let mut outbox = Outbox::new().await;
    let proxy = use_proxy(&mut outbox).await;
    let outboxd = outbox.start().await;
    for link in proxy.links() {
        link.set_fault(Fault::CutMidMessage(150_000));
    }
    insert_transaction(&outbox, 300, 1000).await;
    assert_eq!(outbox.wait_for_id(300).await, Vec::from_iter(1..=300));
    assert!(outboxd.metric("outboxd_reconnects_total").await >= Some(1.0));
}

async fn with_stalling_broker(server: &Server) -> (DedicatedKafka, Outbox) {
    let kafka = DedicatedKafka::borrow();
    let services = Services::without_postgres().with_kafka(&kafka);
    let mut outbox = Outbox::with_services(server, OUTBOX_DDL, services).await;
    outbox.setup.set("max.queue.size", "20");
    (kafka, outbox)
}

#[tokio::test(flavor = "multi_thread")]
async fn stall_inside_a_transaction_holds_up_no_shutdown_and_survives_a_kill() {
    let (kafka, mut outbox) = with_stalling_broker(&Server::dedicated().gtids().start()).await;
    let mut outboxd = outbox.start().await;
    kafka.suspend();
    insert_transaction(&outbox, 100, 10).await;
    outboxd.wait_for_in_flight(20.0).await;
    outbox.execute(FILL_BUFFERS).await;
    outbox.server.stop();
    // The server names the user of each connection that it had to close by force.
    let log = outbox.server.log();
    assert!(!log.contains(READER), "{log}");

    outboxd.kill();
    kafka.resume();
    restart(&mut outbox).await;
    let delivered = deliver(&outbox, &[101]).await;
    assert_eq!(deduplicate(delivered), Vec::from_iter(1..=101));
}

/// The server would send the rest of the removed first file, and then the new second one.
#[tokio::test(flavor = "multi_thread")]
async fn reset_during_a_stall_is_a_gap() {
    let (kafka, outbox) = with_stalling_broker(&Server::dedicated().start()).await;
    let outboxd = outbox.start().await;
    kafka.suspend();
    insert_transaction(&outbox, 50, 10).await;
    outboxd.wait_for_in_flight(20.0).await;
    outbox.execute(FILL_BUFFERS).await;
    outbox.rotate_binlog().await;
    outbox.reset_binlog().await;
    insert(&outbox, [51]).await;
    outbox.rotate_binlog().await;
    outboxd.wait_for_ready_status(503).await;
    kafka.resume();
    wait_for_cause(&outboxd, "binlog_gap").await;
}

/// Up to MySQL 8.0.30, a stream that nobody reads can block the application's commits (rule R11).
#[tokio::test(flavor = "multi_thread")]
async fn stream_is_closed_during_a_stall_and_then_reopened() {
    let (kafka, outbox) = with_stalling_broker(&Server::dedicated().start()).await;
    let outboxd = outbox.start().await;
    kafka.suspend();
    insert_transaction(&outbox, 50, 10).await;
    outboxd.wait_for_in_flight(20.0).await;
    insert(&outbox, [51]).await;

    let streams = "SELECT 1 FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'";
    eventually("the server has no stream", async || {
        outbox.query(streams).await.is_empty().then_some(())
    })
    .await;

    kafka.resume();
    assert_eq!(outbox.wait_for_id(51).await, Vec::from_iter(1..=51));
    outboxd.wait_for_ready_status(200).await;
}
