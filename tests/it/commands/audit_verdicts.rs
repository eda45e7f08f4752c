//! When `audit` calls a row delivered, missing or unknown. Only missing rows are sent.
//!
//! Most tests lose events by writing them before the slot exists, which opens no gap.

use rdkafka::producer::BaseRecord;

use super::message_options::{connector, read_records};
use crate::support::database::TestDatabase;
use crate::support::missing_events::delivered_keys;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::topic;

const COLUMNS: &str = "aggregate_type text, aggregate_id text, type text, payload jsonb";

fn claims_topic(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

/// Runs outboxd until it has delivered the events that `sql` writes.
async fn deliver(database: &TestDatabase, setup: &Setup, sql: &str) {
    let mut outboxd = setup.start().await;
    database.execute(sql).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
}

/// Returns the statement that writes an event for each of the space-separated keys.
fn insert(keys: &str) -> String {
    format!(
        "INSERT INTO outbox SELECT gen_random_uuid(), 'claim', key, 'T', '{{}}'
         FROM unnest(string_to_array('{keys}', ' ')) AS key"
    )
}

/// Returns the statement that writes the events with the ids 1 to 4.
fn insert_numbered(table: &str) -> String {
    format!(
        "INSERT INTO {table} SELECT n, 'claim', '{table}', 'T', '{{}}' FROM generate_series(1, 4) n"
    )
}

fn audit_and_send(setup: &Setup) -> CommandOutput {
    setup.run_command("audit", &["--all", "--send"])
}

#[tokio::test(flavor = "multi_thread")]
async fn identical_record_of_another_connector_proves_nothing() {
    let first = TestDatabase::empty(Services::shared()).await;
    let second = TestDatabase::empty(Services::shared()).await;
    let [delivering, losing] = [&first, &second].map(|database| {
        let mut setup = Setup::new(database);
        setup.set("topic.prefix", &database.name);
        setup.set("extended.headers.enabled", "true");
        setup.set(
            "transforms.outbox.route.topic.replacement",
            &claims_topic(&first),
        );
        setup
    });
    let create = format!("CREATE TABLE outbox (id bigserial PRIMARY KEY, {COLUMNS})");
    first.execute(&create).await;
    deliver(&first, &delivering, &insert_numbered("outbox")).await;
    second.execute(&create).await;
    second.execute(&insert_numbered("outbox")).await;
    losing
        .run_command("setup", &["--apply"])
        .assert_exit(0, &[]);

    losing
        .run_command("audit", &["--all"])
        .assert_exit(1, &["delivered      0\n", "missing        4\n"]);
    let found = losing.run_command("find", &["1"]);
    found.assert_exit(1, &["is not in any topic"]);
    assert!(!found.stdout.contains("offset"), "{found}");
    delivering
        .run_command("find", &["1"])
        .assert_exit(0, &["offset 0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn record_of_another_table_with_same_id_proves_nothing() {
    let database = TestDatabase::empty(Services::shared()).await;
    for table in ["outbox", "other"] {
        let create = format!("CREATE TABLE {table} (id bigserial PRIMARY KEY, {COLUMNS})");
        database.execute(&create).await;
    }
    database.execute(&insert_numbered("other")).await;
    let mut setup = Setup::new(&database);
    setup.set("table.include.list", "public.outbox,public.other");
    deliver(&database, &setup, &insert_numbered("outbox")).await;

    setup
        .run_command(
            "audit",
            &["--all", "--set", "table.include.list=public.other"],
        )
        .assert_exit(1, &["delivered      0\n"]);
    setup.run_command("find", &["1"]).assert_exit(
        1,
        &["offset 0", "1 in public.other\n   is not in any topic"],
    );
    audit_and_send(&setup).assert_exit(0, &["delivered      4", "missing        4\n"]);
    assert_eq!(delivered_keys(&database).split_off(4), ["other"; 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_event_of_another_table_hides_no_row_with_its_id() {
    let database = TestDatabase::empty(Services::shared()).await;
    for table in ["outbox", "other"] {
        let create = format!("CREATE TABLE {table} (id bigserial PRIMARY KEY, {COLUMNS})");
        database.execute(&create).await;
    }
    database.execute(&insert_numbered("other")).await;
    let mut setup = Setup::new(&database);
    setup.set("table.include.list", "public.outbox,public.other");
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    database.execute(&insert_numbered("outbox")).await;
    database.execute("DELETE FROM outbox WHERE id > 1").await;

    setup
        .run_command("audit", &["--all"])
        .assert_exit(1, &["pending        1\n", "missing        4\n"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_behind_later_record_on_compacted_topic_is_unknown() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (kafka, topic) = (&database.services.kafka, claims_topic(&database));
    topic::create_with_config(kafka, &topic, 1, &[("cleanup.policy", "compact")]).await;
    let setup = Setup::new(&database);
    database.insert_event("superseded", "[1]").await;
    deliver(&database, &setup, &insert("superseded newest")).await;
    let newest = database.insert_event("newest", "[2]").await.to_string();
    database.wait_until_slot_is_free().await;
    let drop_slot = format!("SELECT pg_drop_replication_slot('{}')", database.name);
    database.execute(&drop_slot).await;

    let unknown = "unknown        1: the topic is compacted";
    audit_and_send(&setup).assert_exit(1, &["missing        1\n", &newest, unknown]);
    assert_eq!(delivered_keys(&database).split_off(2), ["newest"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn expiry_column_is_not_taken_for_time_of_writing() {
    let database = TestDatabase::empty(Services::shared()).await;
    database
        .execute(&format!(
            "CREATE TABLE outbox (id uuid PRIMARY KEY, {COLUMNS}, expires_at timestamptz DEFAULT now() + '7 days')"
        ))
        .await;
    let setup = Setup::new(&database);
    deliver(&database, &setup, &insert("a")).await;
    let expected = ["delivered      1", "missing        0\n"];
    audit_and_send(&setup).assert_exit(0, &expected);
    setup
        .run_command("audit", &["--all", "--send", "--time-column", "expires_at"])
        .assert_exit(0, &expected);
    let id = database
        .query_text("SELECT id::text FROM outbox")
        .await
        .unwrap();
    setup
        .run_command("find", &[&id])
        .assert_exit(0, &["offset 0"]);
}

/// The records expired under a shorter retention period than the topic has now.
#[tokio::test(flavor = "multi_thread")]
async fn expired_rows_within_current_retention_are_unknown() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (kafka, topic) = (&database.services.kafka, claims_topic(&database));
    topic::create_with_config(kafka, &topic, 1, &[("retention.ms", "604800000")]).await;
    let setup = Setup::new(&database);
    let backdate = "UPDATE outbox SET created_at = now() - interval '3 days'";
    deliver(&database, &setup, &format!("{}; {backdate}", insert("a b"))).await;
    topic::delete_all_records(kafka, &topic).await;
    topic::write(kafka, &topic, "a later record");

    audit_and_send(&setup).assert_exit(
        1,
        &["missing        0\n", "unknown        2: their records may"],
    );
    assert_eq!(topic::count(kafka, &topic), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn record_from_another_converter_makes_row_unknown() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let mut setup = Setup::new(&database);
    setup.set(
        "value.converter",
        "org.apache.kafka.connect.storage.StringConverter",
    );
    deliver(&database, &setup, &insert("a")).await;
    setup.set(
        "value.converter",
        "org.apache.kafka.connect.json.JsonConverter",
    );

    let unknown = "unknown        1: a record has the same id";
    audit_and_send(&setup).assert_exit(1, &["missing        0\n", unknown]);
    assert_eq!(delivered_keys(&database), ["a"]);
    setup
        .run_command("audit", &["--all", "--send", "--send-unknown"])
        .assert_exit(0, &[unknown]);
    assert_eq!(delivered_keys(&database), ["a", "a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_free_slot_only_undelivered_rows_are_unknown() {
    let postgres = DedicatedPostgres::start_with(&["max_replication_slots=1"]);
    let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
    let setup = Setup::new(&database);
    deliver(&database, &setup, &insert("a")).await;
    let delivered = database
        .query_text("SELECT id::text FROM outbox")
        .await
        .unwrap();
    let pending = database.insert_event("b", "{}").await.to_string();

    let unknown = "unknown        1: the slot may still hold them";
    audit_and_send(&setup).assert_exit(1, &["delivered      1", "missing        0\n", unknown]);
    assert_eq!(delivered_keys(&database), ["a"]);
    setup
        .run_command("find", &[&delivered])
        .assert_exit(0, &["offset 0"]);
    setup
        .run_command("find", &[&pending])
        .assert_exit(1, &["its delivery is unknown"]);
}

/// Returns a stopped polling connector that has delivered key `a`. The row of `b` is marked, but unsent.
async fn polled_with_missing_row(value: &str) -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(Services::shared()).await;
    let sql = "CREATE TABLE outbox (
        id bigserial PRIMARY KEY, aggregate_id text, payload text DEFAULT 'p', processed_at timestamptz)";
    database.execute(sql).await;
    topic::create(&database.services.kafka, &database.name, 1).await;
    let setup = connector(
        &database,
        "poll",
        &[("topic", &database.name), ("value", value)],
    );

    let sql = "INSERT INTO outbox (aggregate_id, processed_at) VALUES ('a', NULL), ('b', now())";
    database.execute(sql).await;
    let mut outboxd = setup.start().await;
    read_records(&database.name, 1);
    assert_eq!(outboxd.stop().await, 0);
    (database, setup)
}

#[tokio::test(flavor = "multi_thread")]
async fn value_that_differs_each_time_is_not_compared() {
    let (database, mut setup) = polled_with_missing_row("'{payload} {now()} {uuid()}'").await;

    audit_and_send(&setup).assert_exit(0, &["delivered      1\n", "missing        1\n"]);
    audit_and_send(&setup).assert_exit(0, &["delivered      2\n", "missing        0\n"]);

    // A record could now be that of another table's row with the same id and key.
    let sql = "CREATE TABLE other (LIKE outbox INCLUDING ALL); GRANT ALL ON other TO PUBLIC";
    database.execute(sql).await;
    setup.set("table.include.list", "public.outbox,public.other");
    audit_and_send(&setup).assert_exit(1, &["delivered      0\n", "unknown        2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_needs_a_matching_row_or_a_confirmation() {
    let (database, mut setup) = polled_with_missing_row("payload").await;
    let only_missing = setup.run_command("audit", &["--aggregate", "b", "--send"]);
    only_missing.assert_exit(0, &["delivered      0\n", "missing        1\n"]);

    let wrong_topic = format!("{}.wrong", database.name);
    topic::create(&database.services.kafka, &wrong_topic, 1).await;
    setup.set("outboxd.message.topic", &wrong_topic);
    audit_and_send(&setup).assert_exit(1, &["missing        2\n"]);

    let confirmed = setup.run_command("audit", &["--all", "--send", "--send-unmatched"]);
    confirmed.assert_exit(0, &["missing        2\n"]);
    assert_eq!(read_records(&wrong_topic, 2).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn record_without_an_id_does_not_prove_a_row_whose_twin_is_not_selected() {
    let (database, setup) = polled_with_missing_row("payload").await;
    let write_record = || {
        let record = BaseRecord::to(&database.name).key("b").payload("p");
        topic::write_record(&database.services.kafka, record);
    };
    let audit = |id: &str| setup.run_command("audit", &["--id", id]);

    write_record();
    audit("2").assert_exit(0, &["delivered      1\n"]);
    let find = setup.run_command("find", &["2"]);
    find.assert_exit(1, &["outboxd audit"]);

    let twin = "INSERT INTO outbox (aggregate_id, processed_at) VALUES ('b', now())";
    database.execute(twin).await;
    audit("3").assert_exit(1, &["delivered      0\n", "unknown        1"]);

    write_record();
    audit("3").assert_exit(0, &["delivered      1\n"]);

    // A twin whose record has an id does not compete for the others.
    database.execute(twin).await;
    let replay = setup.run_command("replay", &["--id", "4", "--apply"]);
    assert_eq!(replay.code, 0, "{replay}");
    audit("3").assert_exit(0, &["delivered      1\n"]);
}
