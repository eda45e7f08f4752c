//! The snapshot of the rows that predate a connector.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::support::mysql::{Outbox, Server, insert_sql};
use crate::support::outboxd::Outboxd;
use crate::support::proxy::{Fault, Proxy};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

/// Returns the statement that inserts events with these IDs, and a payload of this size.
fn insert_many(first: u64, last: u64, size: usize) -> String {
    format!(
        "SET cte_max_recursion_depth = 100000; \
         INSERT INTO outbox (id, aggregatetype, aggregateid, payload) \
         WITH RECURSIVE n (i) AS (SELECT {first} UNION ALL SELECT i + 1 FROM n WHERE i < {last}) \
         SELECT i, 'order', 'k', JSON_ARRAY(REPEAT('x', {size})) FROM n"
    )
}

fn first_copies(mut ids: Vec<u64>) -> Vec<u64> {
    let mut seen = BTreeSet::new();
    ids.retain(|id| seen.insert(*id));
    ids
}

/// Starts a snapshot that has read its first rows, and cannot reach the broker.
async fn start_stalled(outbox: &Outbox, proxy: &Proxy) -> Outboxd {
    // This transaction holds up the snapshot until the broker is unavailable.
    let gate = outbox.open_session().await;
    gate.execute("BEGIN; SELECT id FROM outbox FOR UPDATE")
        .await;
    let outboxd = outbox.setup.spawn();
    let waits = format!(
        "SELECT 1 FROM performance_schema.data_locks WHERE object_schema = '{}' AND lock_status = 'WAITING'",
        outbox.name
    );
    eventually("the snapshot waits", async || {
        outbox.query_text(&waits).await
    })
    .await;

    proxy.set_fault(Fault::Cut);
    gate.execute("COMMIT").await;
    let is_sending = async || {
        outboxd.http_address()?;
        let rows = outboxd.metric("outboxd_snapshot_rows_total").await;
        rows.filter(|rows| *rows > 0.0)
    };
    eventually("rows are in flight", is_sending).await;
    outboxd
}

/// Returns the statement that creates an outbox whose key is in no order, with further columns.
fn create_with_random_key(table: &str, columns: &str) -> String {
    format!(
        "CREATE TABLE {table} (id varchar(9) NOT NULL, aggregatetype varchar(64), aggregateid varchar(64), \
         payload json, uuid binary(16) PRIMARY KEY DEFAULT (UNHEX(LEFT(SHA2(id, 256), 32))){columns})"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_follows_the_creation_time_and_is_taken_once() {
    let ddl = create_with_random_key("outbox", ", created_at timestamp(6) NULL");
    let mut outbox = Outbox::with_table(&Server::shared(), &ddl).await;
    outbox.setup.set("snapshot.mode", "initial");
    outbox.setup.use_small_limits();
    outbox.execute(&insert_many(1, 300, 1)).await;
    let times =
        "UPDATE outbox SET created_at = FROM_UNIXTIME(1700000000 + id / 10) WHERE id <> '1'";
    outbox.execute(times).await;
    let status = outbox.setup.run_command("status", &["--json"]);
    status.assert_exit(0, &["\"snapshot_pending\": true"]);
    let peek = outbox.setup.run_command("peek", &[]);
    peek.assert_exit(0, &["[\"x\"]"]);

    for id in [301, 302] {
        let mut outboxd = outbox.start().await;
        outbox.execute(&insert_sql(id, "k", "{}")).await;
        assert_eq!(outbox.wait_for_id(id).await, Vec::from_iter(1..=id));
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_order_and_filter_hold_while_the_sort_keys_change() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let services = Services::without_postgres().with_kafka(&kafka);
    let ddl = create_with_random_key("outbox", ", version int, created_at datetime");
    let mut outbox = Outbox::with_services(&Server::shared(), &ddl, services).await;
    outbox.setup.set("snapshot.mode", "initial");
    outbox.setup.set("outboxd.snapshot.order.by", "version");
    outbox.setup.set("outboxd.snapshot.filter", "id <> '7'");
    outbox.setup.set("max.queue.size", "10");
    outbox.setup.set("max.batch.size", "5");
    outbox.setup.use_small_limits();
    outbox.setup.use_kafka_proxy(&proxy);
    // These are more rows than one list has.
    outbox.execute(&insert_many(1, 1200, 1)).await;
    let versions =
        "UPDATE outbox SET version = NULLIF(id + 0, 1), created_at = NOW() - INTERVAL id SECOND";
    outbox.execute(versions).await;

    let mut outboxd = start_stalled(&outbox, &proxy).await;
    // No session of the snapshot holds a lock.
    let lock = "SET lock_wait_timeout = 20; LOCK TABLES outbox WRITE; UNLOCK TABLES";
    outbox.execute(lock).await;
    let changes = "UPDATE outbox SET version = ELT(1 + id % 3, NULL, -1, 5000)";
    outbox.execute(changes).await;
    proxy.set_fault(Fault::None);

    outbox.wait_until_stored().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let expected = Vec::from_iter((1..=1200).filter(|id| *id != 7));
    assert_eq!(first_copies(outbox.delivered_ids()), expected);

    let versions = "UPDATE outbox SET version = id";
    outbox.execute(versions).await;
    let replay = outbox
        .setup
        .run_command("replay", &["--id=9", "--id=10", "--id=8", "--apply"]);
    replay.assert_exit(0, &[]);
    assert!(outbox.delivered_ids().ends_with(&[8, 9, 10]));
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_keeps_its_order_while_a_sort_key_changes() {
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let services = Services::without_postgres().with_kafka(&kafka);
    let ddl = create_with_random_key("outbox", ", version int");
    let mut outbox = Outbox::with_services(&Server::shared(), &ddl, services).await;
    outbox.setup.set("outboxd.snapshot.order.by", "version");
    outbox.setup.set("max.queue.size", "10");
    outbox.setup.set("max.batch.size", "5");
    outbox.setup.use_small_limits();
    outbox.setup.use_kafka_proxy(&proxy);
    // These are more rows than one list has.
    outbox.execute(&insert_many(1, 1200, 1)).await;
    outbox.execute("UPDATE outbox SET version = id").await;

    proxy.set_fault(Fault::Delayed(Duration::from_millis(100)));
    let mut replay = outbox.setup.spawn_command("replay", &["--all", "--apply"]);
    let has_begun = async || outbox.delivered_ids().first().copied();
    eventually("the replay has begun", has_begun).await;
    let change = "UPDATE outbox SET version = 0 WHERE id = '1100'";
    outbox.execute(change).await;
    proxy.set_fault(Fault::None);

    assert_eq!(replay.wait_for_exit().await, 0, "{}", replay.log());
    assert_eq!(outbox.delivered_ids(), Vec::from_iter(1..=1200));
}

#[tokio::test(flavor = "multi_thread")]
async fn table_of_any_size_is_sorted() {
    /// More than 4 million, scaled like the small limits.
    const ROWS: u64 = 8100;
    let ddl = create_with_random_key("outbox", ", created_at datetime");
    let mut outbox = Outbox::with_table(&Server::shared(), &ddl).await;
    outbox.setup.set("snapshot.mode", "initial");
    outbox.setup.use_small_limits();
    outbox.execute(&insert_many(1, ROWS, 1)).await;
    let times = "UPDATE outbox SET created_at = '2020-01-01' + INTERVAL id SECOND";
    outbox.execute(times).await;

    let mut outboxd = outbox.start().await;
    outbox.wait_until_stored().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert!(outbox.delivered_ids().into_iter().eq(1..=ROWS));
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_sort_sends_nothing_until_the_servers_limit_is_raised() {
    let server = Server::dedicated()
        .option("--max-prepared-stmt-count=0")
        .start();
    let ddl = create_with_random_key("outbox", ", created_at datetime");
    let mut outbox = Outbox::with_table(&server, &ddl).await;
    outbox.setup.set("snapshot.mode", "initial");
    outbox.execute(&insert_many(1, 20, 1)).await;
    let times = "UPDATE outbox SET created_at = '2020-01-01' + INTERVAL id SECOND";
    outbox.execute(times).await;

    let mut outboxd = outbox.setup.spawn();
    assert_eq!(outboxd.wait_for_exit().await, 3, "{}", outboxd.log());
    for text in ["max_prepared_stmt_count", "raise the limit that it names"] {
        assert!(outboxd.log().contains(text), "{}", outboxd.log());
    }
    assert_eq!(outbox.delivered_ids(), [0; 0]);

    outbox
        .execute("SET GLOBAL max_prepared_stmt_count = 10")
        .await;
    let _outboxd = outbox.start().await;
    assert_eq!(outbox.wait_for_id(20).await, Vec::from_iter(1..=20));
}

#[tokio::test(flavor = "multi_thread")]
async fn debezium_file_warns_of_ties_and_sorts_a_new_tenant_without_the_filter() {
    let mut outbox = Outbox::new().await;
    let name = outbox.name.clone();
    outbox.setup.set("snapshot.mode", "initial");
    outbox.setup.set("outboxd.snapshot.filter", "id < 10");
    outbox
        .setup
        .set("table.include.list", &format!("{name}.outbox_.*"));
    let create = async |table: &str, columns: &str, first: u64, last: u64| {
        let insert = insert_many(first, last, 1).replace("outbox", table);
        outbox
            .execute(&create_with_random_key(table, columns))
            .await;
        outbox.execute(&insert).await;
    };
    create("outbox_a", "", 1, 2).await;
    create("outbox_b", "", 3, 4).await;
    create("outbox_filtered", ", event_date datetime", 10, 11).await;
    create("outbox_single", "", 9, 10).await;
    create("tenant", ", event_date datetime", 21, 40).await;
    let dates = "UPDATE tenant SET event_date = '2020-01-01' + INTERVAL id DAY";
    outbox.execute(dates).await;

    let mut outboxd = outbox.start().await;
    outbox.wait_until_stored().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let mut warnings = outboxd.warnings_and_errors();
    warnings.retain(|warning| warning.contains("outboxd.snapshot.order.by"));
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    for table in ["outbox_a", "outbox_b"] {
        assert!(warnings.concat().contains(table), "{warnings:?}");
    }

    let tables = format!("{name}.outbox_.*,{name}.tenant");
    outbox.setup.set("table.include.list", &tables);
    let mut outboxd = outbox.start().await;
    let mut ids = outbox.wait_for_id(40).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    ids[..5].sort_unstable();
    assert_eq!(
        ids,
        Vec::from_iter([1, 2, 3, 4, 9].into_iter().chain(21..=40))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn table_with_a_hidden_generated_key_is_read_and_audited() {
    let server = Server::dedicated()
        .option("--show-gipk-in-create-table-and-information-schema=OFF")
        .start();
    let ddl = "SET sql_generate_invisible_primary_key = ON; CREATE TABLE outbox (id int NOT NULL, \
               aggregatetype varchar(64), aggregateid varchar(64), payload json)";
    let mut outbox = Outbox::with_table(&server, ddl).await;
    outbox.setup.set("snapshot.mode", "initial");
    outbox.execute(&insert_many(1, 3, 1)).await;

    let mut outboxd = outbox.start().await;
    outbox.execute(&insert_sql(4, "k", "{}")).await;
    assert_eq!(outbox.wait_for_id(4).await, [1, 2, 3, 4]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    let audit = outbox.setup.run_command("audit", &["--all"]);
    audit.assert_exit(0, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_waits_for_a_logged_transaction_without_blocking_others() {
    let mut outbox = Outbox::new().await;
    outbox.setup.set("snapshot.mode", "initial");
    outbox.execute(&insert_many(1, 3, 1)).await;
    // A prepared transaction is in the binlog but invisible, like one that is being committed.
    let (session, name) = (outbox.open_session().await, &outbox.name);
    let insert = insert_sql(4, "k", "{}");
    let prepare = format!("XA START '{name}'; {insert}; XA END '{name}'; XA PREPARE '{name}'");
    session.execute(&prepare).await;
    let mut outboxd = outbox.setup.spawn();
    let waits = format!(
        "SELECT 1 FROM performance_schema.data_locks WHERE object_schema = '{name}' AND lock_status = 'WAITING'"
    );
    eventually("the snapshot waits", async || {
        outbox.query_text(&waits).await
    })
    .await;
    let writes =
        "SELECT id FROM outbox WHERE id = 2 FOR UPDATE NOWAIT; DELETE FROM outbox WHERE id = 2";
    outbox.execute(writes).await;
    outbox.execute(&insert_sql(5, "k", "{}")).await;
    session.execute(&format!("XA COMMIT '{name}'")).await;
    assert_eq!(first_copies(outbox.wait_for_id(5).await), [1, 3, 4, 5]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_snapshot_survives_a_migration_and_concurrent_inserts() {
    const ROWS: u64 = 500;
    let (kafka, proxy) = DedicatedKafka::borrow_behind_proxy().await;
    let services = Services::without_postgres().with_kafka(&kafka);
    let ddl = crate::support::mysql::OUTBOX_DDL;
    let mut outbox = Outbox::with_services(&Server::shared(), ddl, services).await;
    outbox.setup.set("snapshot.mode", "initial");
    outbox.setup.set("max.queue.size", "10");
    outbox.setup.set("max.batch.size", "5");
    outbox.setup.use_kafka_proxy(&proxy);
    outbox.execute(&insert_many(1, ROWS, 100)).await;
    let mut outboxd = start_stalled(&outbox, &proxy).await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(outbox.stored_offset().unwrap()["snapshot_completed"], false);
    proxy.set_fault(Fault::None);
    // Only the binlog has this event.
    let short_lived = format!(
        "{}; DELETE FROM outbox WHERE id = 9000",
        insert_sql(9000, "other", "{}")
    );
    outbox.execute(&short_lived).await;

    let mut outboxd = start_stalled(&outbox, &proxy).await;
    let migration = "SET lock_wait_timeout = 20; ALTER TABLE outbox DROP COLUMN type, ADD COLUMN note text FIRST";
    outbox.execute(migration).await;
    proxy.set_fault(Fault::None);
    for id in ROWS + 1..=ROWS + 20 {
        outbox.execute(&insert_sql(id, "k", "{}")).await;
    }
    outbox.wait_until_stored().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let mut ids = first_copies(outbox.delivered_ids());
    assert!(ids.contains(&9000));
    ids.retain(|id| *id != 9000);
    assert_eq!(ids, Vec::from_iter(1..=ROWS + 20));
    let records = topic::read_all(&outbox.kafka, &outbox.topic);
    assert!(
        records
            .iter()
            .all(|it| ["k", "other"].contains(&&*it.key_text()))
    );
}

/// A batch is cut short by rows that are much larger than those before, and the server cannot sort the largest.
#[tokio::test(flavor = "multi_thread")]
async fn rows_that_exceed_a_batch_or_the_sort_buffer_keep_their_place() {
    let ddl = "CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype varchar(64), aggregateid varchar(64), \
               payload json, unsent json, version int)";
    for (order, unsent_bytes) in [("id", 1), ("version", 1), ("version", 34_000_000)] {
        let mut outbox = Outbox::with_table(&Server::shared(), ddl).await;
        outbox.setup.set("snapshot.mode", "initial");
        outbox.setup.set("outboxd.snapshot.order.by", order);
        outbox.setup.set("max.queue.size.in.bytes", "1000000");
        outbox.execute(&insert_many(1, 60, 1)).await;
        outbox.execute(&insert_many(61, 90, 100_000)).await;
        outbox.execute(&insert_many(91, 120, 1)).await;
        outbox
            .execute(&format!(
                "SET sql_log_bin = 0; UPDATE outbox SET version = id; \
                 UPDATE outbox SET unsent = JSON_ARRAY(REPEAT('x', {unsent_bytes})) WHERE id = 5; SET sql_log_bin = 1"
            ))
            .await;

        let _outboxd = outbox.start().await;
        assert_eq!(outbox.wait_for_id(120).await, Vec::from_iter(1..=120));
    }
}
