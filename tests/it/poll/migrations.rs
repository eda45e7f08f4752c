//! Migrations of polled tables while outboxd is running.

use super::mapping::{MappedTable, Shape, sent};
use crate::support::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn row_is_never_encoded_with_an_outdated_type() {
    for (shape, instances) in [(Shape::Sequence, "single"), (Shape::Uuid, "any")] {
        let mut table = MappedTable::create(shape, &[("instances", instances)]).await;
        table.setup.set(
            "value.converter",
            "org.apache.kafka.connect.json.JsonConverter",
        );
        table.setup.set("value.converter.schemas.enable", "false");
        // A poll then always precedes the next comparison of the catalog.
        table.setup.use_real_timers();
        table.insert("a1").await;
        let mut outboxd = table.setup.spawn();
        table.wait_until("a1", "status = 'SENT'").await;
        let migration =
            "ALTER TABLE outbox ALTER payload TYPE bytea USING convert_to(payload, 'UTF8');
            INSERT INTO outbox (aggregate_id, payload) VALUES ('a', 'a2')";
        table.database.execute(migration).await;
        wait_until_all_sent(&table, "outbox").await;
        assert_eq!(outboxd.stop().await, 0);
        assert_eq!(sent(&outboxd), r#""a1" "YTI=""#, "{}", outboxd.log());
    }
}

async fn wait_until_all_sent(table: &MappedTable, name: &str) {
    let sql = format!("SELECT max(status) FROM {name} WHERE status = 'NEW'");
    eventually(&format!("the rows of {name} are marked"), async || {
        table
            .database
            .query_text(&sql)
            .await
            .is_none()
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_come_and_go_without_interrupting_the_others() {
    let mut table = MappedTable::create(Shape::Uuid, &[("instances", "keys")]).await;
    table
        .setup
        .set("table.include.list", "(public|t[0-9]+)[.]outbox");
    let role = format!("r_{}", table.database.name);
    let mut outboxd = table.setup.spawn();
    outboxd.wait_until_publishing().await;

    let create = "CREATE SCHEMA t1; CREATE TABLE t1.outbox (LIKE public.outbox INCLUDING ALL);
        INSERT INTO t1.outbox (payload) VALUES ('t1')";
    table.database.execute(create).await;
    let reason = outboxd.wait_for_ready_status(503).await;
    assert!(reason.contains("t1"), "{reason}");
    let verdict = r#""runbook":"poison-event#a-table-is-unusable","cause":"table_unusable""#;
    assert!(reason.contains(verdict), "{reason}");
    table.insert("a1").await;
    table.wait_until("a1", "status = 'SENT'").await;

    let grant =
        format!("GRANT USAGE ON SCHEMA t1 TO {role}; GRANT SELECT, UPDATE ON t1.outbox TO {role}");
    table.database.execute(&grant).await;
    wait_until_all_sent(&table, "t1.outbox").await;
    outboxd.wait_for_ready_status(200).await;

    table.database.execute("DROP SCHEMA t1 CASCADE").await;
    let locked_tables = "SELECT count(DISTINCT classid)::text FROM pg_locks
        WHERE locktype = 'advisory' AND objsubid = 2 AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    eventually("the dropped table's locks are released", async || {
        (table.database.query_text(locked_tables).await? == "1").then_some(())
    })
    .await;
    table.insert("a2").await;
    table.wait_until("a2", "status = 'SENT'").await;
    assert!(
        !outboxd.log().contains("Connector failed"),
        "{}",
        outboxd.log()
    );
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "a1 t1 a2");
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_table_is_polled_in_place_of_the_old_one() {
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let mut outboxd = table.setup.spawn();
    outboxd.wait_until_publishing().await;
    let swap = format!(
        "ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL);
         ALTER TABLE outbox DROP id, ADD id serial PRIMARY KEY; GRANT SELECT, UPDATE ON outbox TO r_{};
         INSERT INTO old (payload) VALUES ('old'); INSERT INTO outbox (payload) VALUES ('new')",
        table.database.name
    );
    table.database.execute(&swap).await;
    table.wait_until("new", "status = 'SENT'").await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(sent(&outboxd), "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_must_allow_the_role_to_read_and_mark_every_row() {
    let table = MappedTable::create(Shape::Uuid, &[]).await;
    let policy = "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY reading ON outbox FOR SELECT USING (true)";
    table.database.execute(policy).await;
    let output = table.setup.run_command("check", &[]);
    output.assert_exit(3, &["CREATE POLICY"]);
    let fixes = output.suggested_sql();
    let fix = fixes.lines().find(|line| line.contains("CREATE POLICY"));
    table.database.execute(fix.unwrap()).await;
    table.insert("a1").await;
    let _outboxd = table.setup.spawn();
    table.wait_until("a1", "status = 'SENT'").await;
}
