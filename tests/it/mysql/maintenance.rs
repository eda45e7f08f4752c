//! The incidents that raise no alert, the ones that must, and the cost of an idle connector.

use serde_json::Value;

use super::gaps::{find_gap, list_gaps, send_missing};
use super::resume::insert;
use crate::support::eventually;
use crate::support::mysql::{OUTBOX_DDL, Outbox, READER, Server, insert_sql};
use crate::support::topic::isolation;

/// A table in another database than the outboxes, and the one of pt-table-checksum.
const OTHER_TABLES: &str = "CREATE DATABASE other; CREATE TABLE other.orders (id int); \
    CREATE DATABASE percona; CREATE TABLE percona.checksums (this_cnt int)";

async fn execute_as_statements(outbox: &Outbox, sql: &str) {
    let sql = format!("SET binlog_format = STATEMENT; {sql}; SET binlog_format = ROW");
    outbox.execute(&sql).await;
}

/// Runs SQL on the outbox from a trigger in another database, so that the binlog lacks its rows.
async fn hide(outbox: &Outbox, sql: &str) {
    let sql = sql.replace("outbox", &format!("{}.outbox", outbox.name));
    let trigger = "CREATE TRIGGER other.hide AFTER INSERT ON other.orders FOR EACH ROW";
    outbox.execute(&format!("{trigger} BEGIN {sql}; END")).await;
    execute_as_statements(outbox, "INSERT INTO other.orders VALUES (1)").await;
}

fn insert_and_delete_sql(id: u64) -> String {
    format!("{}; DELETE FROM outbox", insert_sql(id, "A", "{}"))
}

/// Delivers an event from each outbox, and waits until both positions are at the end of the binlog.
async fn deliver(kept: &Outbox, emptied: &Outbox, id: u64) {
    let keep = insert_sql(id, "A", "{}").replace("outbox", &format!("{}.outbox", kept.name));
    let delete = insert_and_delete_sql(id);
    emptied
        .execute(&format!("BEGIN; {keep}; {delete}; COMMIT"))
        .await;

    kept.wait_until_stored().await;
    emptied.wait_until_stored().await;
}

/// Waits until the stored ledger has no suspicion left. No command shows those.
async fn wait_for_audits(outbox: &Outbox) {
    eventually("the audits have ended", async || {
        let records = isolation::read_committed(&outbox.kafka, &outbox.offsets_topic);
        let open = records.iter().rev().find_map(|record| {
            let ledger: Value = serde_json::from_slice(record.value.as_ref()?).ok()?;
            ledger["open"].as_array().map(Vec::len)
        });
        (open == Some(0)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_raises_no_alert_but_a_trigger_does() {
    let server = Server::dedicated().gtids().start();
    let mut kept = Outbox::on(&server).await;
    let mut emptied = Outbox::on(&server).await;
    kept.execute(OTHER_TABLES).await;

    // Files without unread transactions expire while the connectors are stopped.
    let relays = [kept.start().await, emptied.start().await];
    deliver(&kept, &emptied, 1).await;
    for mut relay in relays {
        assert_eq!(relay.stop().await, 0);
    }
    kept.purge_binlogs().await;

    server.kill();
    server.restart(&[]);
    let checksum = "REPLACE INTO percona.checksums SELECT COUNT(*) FROM outbox";
    let swap = "CREATE TABLE fresh LIKE outbox; RENAME TABLE outbox TO old, fresh TO outbox; DROP TABLE old";
    for outbox in [&mut kept, &mut emptied] {
        outbox.reconnect().await;
        execute_as_statements(outbox, checksum).await;
        execute_as_statements(outbox, "INSERT INTO other.orders VALUES (1)").await;
        outbox.execute(swap).await;
    }

    let relays = [kept.start().await, emptied.start().await];
    deliver(&kept, &emptied, 2).await;
    for (outbox, relay) in [&kept, &emptied].into_iter().zip(&relays) {
        wait_for_audits(outbox).await;
        assert_eq!(relay.find_problem("gap_unverified").await, None);
        list_gaps(outbox).assert_exit(0, &["unverified"]);
        assert_eq!(outbox.delivered_ids(), [1, 2]);
    }

    hide(&emptied, &insert_and_delete_sql(3)).await;
    relays[1].wait_for_cause("gap_unverified").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suspicion_pages_for_and_sends_only_the_rows_of_its_period() {
    let server = Server::dedicated().start();
    let mut outbox = Outbox::on(&server).await;
    outbox.execute(OTHER_TABLES).await;
    insert(&outbox, [1, 2]).await;
    let relay = outbox.start().await;
    insert(&outbox, [3]).await;
    outbox.wait_until_stored().await;

    // Nothing shows the age of the rows that the first start has left out.
    server.kill();
    server.restart(&[]);
    outbox.reconnect().await;
    let warning = relay.wait_for_cause("gap_unverified").await;
    assert_eq!(relay.find_problem("gap_open").await, None);
    let is_listed = async || {
        list_gaps(&outbox)
            .stdout
            .contains("are unverified")
            .then_some(())
    };
    eventually("the period is stored", is_listed).await;
    send_missing(&outbox, &find_gap(&warning)).assert_exit(1, &["--send-unknown"]);
    assert_eq!(outbox.delivered_ids(), [3]);

    let add_time = "ALTER TABLE outbox ADD created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP; \
        UPDATE outbox SET created_at = created_at - INTERVAL 1 HOUR";
    outbox.execute(add_time).await;
    hide(&outbox, &insert_sql(4, "A", "{}")).await;
    let gap = find_gap(&relay.wait_for_cause("gap_open").await);
    let is_stored = async || (list_gaps(&outbox).code == 1).then_some(());
    eventually("the gap is stored", is_stored).await;

    send_missing(&outbox, &gap);
    assert_eq!(outbox.delivered_ids(), [3, 4]);

    let arguments = ["--gap", &gap, "--send", "--send-unknown"];
    outbox.setup.run_command("audit", &arguments);
    assert_eq!(outbox.delivered_ids(), [3, 4, 1, 2]);
}

/// Returns the rows, and the type and size of each binlog event after a position in its file.
async fn evidence(outbox: &Outbox, (file, start): &(String, u64)) -> String {
    let sql = format!("SHOW BINLOG EVENTS IN '{file}' FROM {start}");
    let offset = |text: &Option<String>| text.as_ref().unwrap().parse::<u64>().unwrap();
    let events = outbox.query(&sql).await.into_iter();
    let events = events.map(|event| (event[2].clone(), offset(&event[4]) - offset(&event[1])));
    let events = Vec::from_iter(events);

    let rows = outbox.query("SELECT * FROM outbox").await;
    format!("{events:?} {rows:?}")
}

/// Starts the connector, which must list a period without an alert, and deliver only a new event.
async fn assert_only_listed(outbox: &Outbox, id: u64) {
    let mut relay = outbox.start().await;
    insert(outbox, [id]).await;
    outbox.wait_until_stored().await;
    wait_for_audits(outbox).await;

    assert_eq!(relay.stop().await, 0);
    list_gaps(outbox).assert_exit(0, &["no action is needed"]);
    assert_eq!(outbox.delivered_ids(), Vec::from_iter(1..=id));
}

#[tokio::test(flavor = "multi_thread")]
async fn losses_without_an_alert_leave_the_evidence_of_maintenance() {
    let ddl = format!(
        "{OUTBOX_DDL}; ALTER TABLE outbox ADD created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP; \
         CREATE TABLE orders (id int); {OTHER_TABLES}"
    );
    // GTIDs would be further evidence of a truncated file.
    let server = Server::dedicated().without_gtids().start();
    let mut outbox = Outbox::with_table(&server, &ddl).await;

    // A row from before the first start is left out on purpose.
    let old_row = "INSERT INTO outbox VALUES (90, 'order', 'A', 'T', '{}', '2020-01-01')";
    outbox.execute(old_row).await;
    let harmless = evidence(&outbox, &outbox.binlog_end().await).await;
    outbox.execute("TRUNCATE outbox").await;

    let mut relay = outbox.start().await;
    outbox.execute(&insert_and_delete_sql(1)).await;
    outbox.wait_for_id(1).await;
    assert_eq!(relay.stop().await, 0);

    // The file loses an event without a row and a backdated one, and ends as after a kill.
    let end = outbox.binlog_end().await;
    outbox.execute(&insert_and_delete_sql(89)).await;
    outbox.execute(old_row).await;
    server.stop();
    let path = server.data_dir().join(&end.0);
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_len(end.1).unwrap();
    server.restart(&[]);
    outbox.reconnect().await;
    assert_eq!(evidence(&outbox, &end).await, harmless);
    assert_only_listed(&outbox, 2).await;

    // The account cannot see the trigger, which may be older than the binlog.
    let hidden = insert_and_delete_sql(91).replace("outbox", &format!("{}.outbox", outbox.name));
    let losses = format!(
        "SET sql_log_bin = 0; {}; \
         CREATE TRIGGER percona.hide AFTER INSERT ON percona.checksums FOR EACH ROW BEGIN {hidden}; END; \
         SET sql_log_bin = 1",
        insert_sql(92, "A", "{}").replace("outbox", "fresh")
    );
    let maintain = async |unlogged: &str| {
        let start = outbox.binlog_end().await;
        let swap = format!(
            "CREATE TABLE fresh LIKE outbox; {unlogged}; RENAME TABLE outbox TO old, fresh TO outbox; \
             DROP TABLE old; TRUNCATE outbox"
        );
        outbox.execute(&swap).await;
        let checksum = "REPLACE INTO percona.checksums SELECT COUNT(*) FROM orders";
        execute_as_statements(&outbox, checksum).await;
        evidence(&outbox, &start).await
    };
    assert_eq!(maintain("DO 0").await, maintain(&losses).await);
    assert_only_listed(&outbox, 3).await;
}

/// A connector without an outbox looks for one at every check.
#[tokio::test(flavor = "multi_thread")]
async fn idle_connector_lists_the_tables_only_after_a_change() {
    let outbox = Outbox::on(&Server::dedicated().start()).await;
    let prepare = "SET sql_log_bin = 0; RENAME TABLE outbox TO later; \
        SET GLOBAL log_output = 'TABLE', GLOBAL general_log = ON";
    outbox.execute(prepare).await;
    let relay = outbox.setup.spawn();
    relay.wait_for_cause("table_awaited").await;

    let statements =
        format!("FROM mysql.general_log WHERE user_host LIKE '{READER}%' AND argument LIKE");
    let is_settled = format!(
        "SELECT COUNT(*) {statements} 'SHOW REPLICA STATUS' AND event_time > \
         (SELECT MAX(event_time) {statements} '%information_schema.tables%') HAVING COUNT(*) > 2"
    );
    eventually("checks list no tables", async || {
        outbox.query_text(&is_settled).await
    })
    .await;

    outbox.execute("RENAME TABLE later TO outbox").await;
    eventually("the outbox is found", async || {
        relay
            .find_problem("table_awaited")
            .await
            .is_none()
            .then_some(())
    })
    .await;
}
