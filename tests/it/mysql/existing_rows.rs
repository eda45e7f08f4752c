//! The rows that precede a first start: their keys, Debezium's options for them, and an unfinished snapshot.

use super::gaps::{find_gap, list_gaps, send_missing};
use crate::support::eventually;
use crate::support::mysql::{OUTBOX_DDL, Outbox, Server, insert_sql};

#[tokio::test(flavor = "multi_thread")]
async fn options_are_checked_against_the_rows_of_a_snapshot() {
    const OVERRIDES: &str = "snapshot.select.statement.overrides";
    let mut outbox = Outbox::new().await;
    let table = format!("{}.outbox", outbox.name);
    let query = format!("SELECT * FROM {table} WHERE id > 1");
    outbox.setup.set("snapshot.mode", "initial");
    outbox.setup.set(OVERRIDES, &table);
    outbox.setup.set(&format!("{OVERRIDES}.{table}"), &query);
    outbox.setup.run_command("check", &[]).assert_exit(0, &[]);

    outbox.insert("k", r#"{"claimId": "k"}"#).await;
    let equivalent = r#""outboxd.snapshot.filter": "id > 1""#;
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(3, &[equivalent]);
    let (code, output) = outbox.setup.run_until_exit();
    assert!(code == 3 && output.contains(equivalent), "{output}");
    assert_eq!(outbox.stored_offset(), None);

    outbox.setup.connector.remove(OVERRIDES);
    outbox.setup.set("outboxd.message.key", "payload->claimID");
    let check = outbox.setup.run_command("check", &[]);
    check.assert_exit(0, &["correct outboxd.message.key"]);

    let mut outboxd = outbox.start().await;
    outbox.wait_until_stored().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());

    // A position without a snapshot is continued.
    outbox.setup.set(OVERRIDES, &table);
    assert_eq!(outbox.start().await.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn outbox_that_is_left_out_of_an_unfinished_snapshot_returns_with_a_gap_for_all_its_rows() {
    let ddl = OUTBOX_DDL.replace(
        "payload json",
        "payload json, created_at datetime DEFAULT '2020-01-01'",
    );
    let mut outbox = Outbox::with_table(&Server::shared(), &ddl).await;
    outbox.execute("CREATE TABLE other LIKE outbox").await;
    outbox.execute(&insert_sql(1, "k", "{}")).await;
    let name = outbox.name.clone();
    let both = format!("{name}.outbox,{name}.other");
    outbox.setup.set("snapshot.mode", "initial");
    outbox.setup.set("table.include.list", &both);

    // The snapshot waits for this transaction, after its position is stored.
    let gate = outbox.open_session().await;
    gate.execute("BEGIN; SELECT id FROM outbox FOR UPDATE")
        .await;
    let mut outboxd = outbox.setup.spawn();
    let waits = format!(
        "SELECT 1 FROM performance_schema.data_locks WHERE object_schema = '{name}' AND lock_status = 'WAITING'"
    );
    eventually("the snapshot waits", async || {
        outbox.query_text(&waits).await
    })
    .await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    gate.execute("COMMIT").await;

    for tables in [format!("{name}.other"), both] {
        outbox.setup.set("table.include.list", &tables);
        let mut outboxd = outbox.start().await;
        outbox.wait_until_stored().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }
    assert_eq!(outbox.delivered_ids(), [0; 0]);

    send_missing(&outbox, &find_gap(&list_gaps(&outbox).stdout));
    assert_eq!(outbox.delivered_ids(), [1]);
}
