//! Rows that a role may not see, or that never reach the log, are named instead of lost.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::{Services, postgres_version};
use crate::support::topic;

/// The keys on the topic of claims, in order.
fn keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    let mut keys: Vec<String> = records.iter().map(|record| record.key_text()).collect();
    keys.sort();
    keys
}

async fn failed_with(outboxd: &Outboxd, words: &str) {
    eventually("it fails", async || {
        let (code, said) = outboxd.get("/health/ready").await;
        (code == 503 && said.contains(words)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_a_policy_hides_are_not_taken_for_none() {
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
        database.event(key, "{}").await;
    }
    let mut setup = Setup::of(&database);
    setup.set("database.user", &role);
    setup.set("database.password", "pw");
    setup.set("snapshot.mode", "initial");
    let hides = "row-level security hides rows by policy of_tenants";
    let (code, refusal) = setup.fails();
    assert_eq!(code, 3, "{refusal}");
    assert!(refusal.contains(hides), "{refusal}");
    assert_eq!(database.slot("slot_name").await, None);
    let replay = || setup.tell("replay", &["--since", "yesterday"]);
    let refusal = replay();
    assert_eq!(refusal.code, 1, "{refusal}");
    assert!(refusal.error.contains(hides), "{refusal}");

    // A policy for the role is a way out, though the server refuses to switch policies off then.
    let every_row = format!("CREATE POLICY every_row ON outbox FOR SELECT TO {role} USING (true)");
    database.execute(&every_row).await;
    let mut outboxd = setup.start().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);
    replay().expect(0, &["CLM-1", "CLM-2"]);
    database
        .execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_of_the_outbox_is_an_outbox_of_its_own() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("CREATE SCHEMA old; CREATE TABLE old.outbox_1 () INHERITS (public.outbox)")
        .await;
    let insert = |table: &str, key: &str| {
        format!("INSERT INTO {table} VALUES (gen_random_uuid(), 'claim', '{key}', 't', '{{}}')")
    };
    database.execute(&insert("outbox", "CLM-1")).await;
    database.execute(&insert("old.outbox_1", "CLM-2")).await;
    let mut setup = Setup::of(&database);
    setup.set("snapshot.mode", "initial");
    setup.set("table.include.list", "public.outbox,old.outbox_1");
    let mut outboxd = setup.start().await;
    database.execute(&insert("outbox", "CLM-3")).await;
    database.execute(&insert("old.outbox_1", "CLM-4")).await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(keys(&database), ["CLM-1", "CLM-2", "CLM-3", "CLM-4"]);
}

/// An archive, perhaps: whoever makes one does not stop the relay.
#[tokio::test(flavor = "multi_thread")]
async fn a_child_that_the_list_leaves_out_is_named_and_stops_nothing() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::of(&database);
    let mut outboxd = setup.start().await;
    database
        .execute(
            "CREATE TABLE outbox_old () INHERITS (outbox);
             INSERT INTO outbox_old VALUES (gen_random_uuid(), 'claim', 'OLD', 't', '{}')",
        )
        .await;
    let named = "Table public.outbox_old inherits from table public.outbox";
    outboxd.says(named).await;
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;
    assert_eq!(outboxd.stop().await, 0);
    setup.tell("check", &[]).expect(0, &[named]);
    let mut outboxd = setup.start().await;
    database.event("CLM-2", "{}").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(keys(&database), ["CLM-1", "CLM-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_that_are_not_there_or_not_in_the_log_are_named_also_while_running() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::of(&database);
    setup.set("table.include.list", "public.outbox,public.outbox_2");
    let matches_nothing = "Entry 'public.outbox_2' of table.include.list matches no table";
    setup.tell("check", &[]).expect(0, &[matches_nothing]);
    let mut outboxd = setup.start().await;
    assert!(outboxd.log().contains(matches_nothing), "{}", outboxd.log());
    database.event("CLM-1", "{}").await;
    database.all_confirmed().await;
    outboxd.ready_becomes(200).await;

    database
        .execute("CREATE UNLOGGED TABLE outbox_2 (LIKE outbox INCLUDING ALL)")
        .await;
    failed_with(&outboxd, "Table public.outbox_2 is UNLOGGED").await;
    assert_eq!(outboxd.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_generated_column_is_read_from_the_table_as_from_the_log() {
    // They are published from 18 on.
    if postgres_version() < 18 {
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
    let mut setup = Setup::of(&database);
    setup.set("snapshot.mode", "initial");
    insert("CLM-1").await;
    let mut outboxd = setup.start().await;
    insert("CLM-2").await;
    database.all_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    setup
        .tell("replay", &["--since", "yesterday", "--apply"])
        .expect(0, &[]);
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    assert_eq!(records.len(), 4);
    for record in &records {
        let expected = format!("{{\"of\": \"{}\"}}", record.key_text());
        assert_eq!(record.value_text(), expected);
    }
}
