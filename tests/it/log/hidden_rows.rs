//! Rows that are hidden from the role or never reach the WAL are reported, not silently lost.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::missing_events::wait_for_open_gap;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{Services, skip_before_postgres};
use crate::support::topic;

/// Returns the sorted keys in the claim topic.
fn keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    let mut keys: Vec<String> = records.iter().map(|record| record.key_text()).collect();
    keys.sort();
    keys
}

async fn wait_for_failure(outboxd: &Outboxd, expected: &str) {
    eventually("the connector fails", async || {
        let (code, body) = outboxd.get("/health/ready").await;
        (code == 503 && body.contains(expected)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_hidden_by_row_level_security_are_reported() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let role = format!("r_{}", uuid::Uuid::new_v4().simple());
    database
        .execute(&format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'pw';
             GRANT SELECT ON outbox TO {role};
             ALTER TABLE outbox ENABLE ROW LEVEL SECURITY;
             CREATE POLICY of_tenants ON outbox USING (aggregate_id = 'CLM-1');
             CREATE PUBLICATION {} FOR TABLE outbox WITH (publish = 'insert')",
            database.name
        ))
        .await;
    for key in ["CLM-1", "CLM-2"] {
        database.insert_event(key, "{}").await;
    }
    let mut setup = Setup::new(&database);
    setup.set("database.user", &role);
    setup.set("database.password", "pw");
    setup.set("snapshot.mode", "initial");
    let expected = "row-level security policy of_tenants hides rows";
    let (code, output) = setup.run_until_exit();
    assert_eq!(code, 3, "{output}");
    assert!(output.contains(expected), "{output}");
    assert_eq!(database.slot_column("slot_name").await, None);
    let replay = || setup.run_command("replay", &["--all"]);
    let output = replay();
    assert_eq!(output.code, 1, "{output}");
    assert!(output.stderr.contains(expected), "{output}");

    // A permissive policy fixes this, although queries with `row_security = off` still fail.
    let every_row = format!("CREATE POLICY every_row ON outbox FOR SELECT TO {role} USING (true)");
    database.execute(&every_row).await;
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);
    replay().assert_exit(0, &["CLM-1", "CLM-2"]);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn included_child_table_is_a_separate_outbox() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE SCHEMA old; CREATE TABLE old.outbox_1 () INHERITS (public.outbox)")
        .await;
    let insert = |table: &str, key: &str| {
        format!("INSERT INTO {table} VALUES (gen_random_uuid(), 'claim', '{key}', 't', '{{}}')")
    };
    database.execute(&insert("outbox", "CLM-1")).await;
    database.execute(&insert("old.outbox_1", "CLM-2")).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.set("table.include.list", "public.outbox,old.outbox_1");
    let mut outboxd = setup.start().await;
    database.execute(&insert("outbox", "CLM-3")).await;
    database.execute(&insert("old.outbox_1", "CLM-4")).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(keys(&database), ["CLM-1", "CLM-2", "CLM-3", "CLM-4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_and_unlogged_tables_are_reported() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set("table.include.list", "public.outbox,public.outbox_2");
    let no_match_warning = "Entry 'public.outbox_2' in table.include.list does not match any table";
    setup
        .run_command("check", &[])
        .assert_exit(0, &[no_match_warning]);
    let mut outboxd = setup.start().await;
    assert!(
        outboxd.log().contains(no_match_warning),
        "{}",
        outboxd.log()
    );
    database.insert_event("CLM-1", "{}").await;
    database.wait_until_confirmed().await;
    outboxd.wait_for_ready_status(200).await;

    database
        .execute("CREATE UNLOGGED TABLE outbox_2 (LIKE outbox INCLUDING ALL)")
        .await;
    let gap = wait_for_open_gap(&outboxd, "unknown").await;
    let problem = "Table public.outbox_2 is UNLOGGED";
    assert!(gap.description.contains(problem), "{gap:?}");
    // Without another outbox, there is nothing left to deliver.
    database.execute("DROP TABLE outbox").await;
    wait_for_failure(&outboxd, problem).await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_column_is_identical_in_snapshot_stream_and_replay() {
    // Publishing generated columns requires PostgreSQL 18.
    if skip_before_postgres(18) {
        return;
    }
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute(&format!(
            "ALTER TABLE outbox DROP payload,
                 ADD payload text GENERATED ALWAYS AS ('{{\"of\": \"' || aggregate_id || '\"}}') STORED;
             CREATE PUBLICATION {} FOR TABLE outbox WITH (publish_generated_columns = stored)",
            database.name
        ))
        .await;
    let insert = async |key: &str| {
        let sql = format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type) VALUES (gen_random_uuid(), 'claim', '{key}', 't')"
        );
        database.execute(&sql).await;
    };
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    insert("CLM-1").await;
    let mut outboxd = setup.start().await;
    insert("CLM-2").await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    setup
        .run_command("replay", &["--all", "--apply"])
        .assert_exit(0, &[]);
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    assert_eq!(records.len(), 4);
    for record in &records {
        let expected = format!("{{\"of\": \"{}\"}}", record.key_text());
        assert_eq!(record.value_text(), expected);
    }
}
