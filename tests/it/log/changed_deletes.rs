//! A first start guesses neither Debezium's converters, nor what it has sent for a delete.

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
use crate::support::mysql::Outbox;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

const VERSION: &str = "outboxd.debezium.version";
const LINE: &str = r#"set "outboxd.debezium.version": "3.1""#;

/// Returns a slot with an insert and a delete, and the connector that Debezium 2 has run on it.
async fn prepare() -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(Services::shared()).await;
    let name = &database.name;
    for sql in [
        "CREATE TABLE events (id int PRIMARY KEY)",
        &format!("CREATE PUBLICATION {name} FOR TABLE events"),
        &format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"),
        "INSERT INTO events VALUES (1); DELETE FROM events",
    ] {
        database.execute(sql).await;
    }

    let mut setup = Setup::minimal(&database);
    for (key, value) in [
        ("topic.prefix", name.as_str()),
        ("table.include.list", "public.events"),
        ("transforms", "flat"),
        (
            "transforms.flat.type",
            "io.debezium.transforms.ExtractNewRecordState",
        ),
        ("transforms.flat.delete.handling.mode", "rewrite"),
        (
            "value.converter",
            "org.apache.kafka.connect.json.JsonConverter",
        ),
        ("value.converter.schemas.enable", "false"),
    ] {
        setup.set(key, value);
    }
    (database, setup)
}

fn read_values(database: &TestDatabase) -> Vec<Value> {
    let name = format!("{}.public.events", database.name);
    let records = topic::read_until(&database.services.kafka, &name, |all| all.len() >= 2);
    let values = records.iter().map(|record| record.value.as_ref().unwrap());
    Vec::from_iter(values.map(|value| serde_json::from_slice(value).unwrap()))
}

#[track_caller]
fn assert_asks_once(setup: &Setup, code: i32) {
    let output = setup.run_command("check", &[]);
    output.assert_exit(code, &[]);
    assert_eq!(output.stdout.matches(LINE).count(), 1, "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn printed_line_keeps_debeziums_deletes() {
    let (database, mut setup) = prepare().await;
    assert_asks_once(&setup, 3);
    setup.run_command("adopt", &[]).assert_exit(1, &[VERSION]);

    setup.set(VERSION, "3.1");
    setup.run_command("check", &[]).assert_exit(0, &[]);
    setup.run_command("adopt", &[]).assert_exit(0, &[]);

    let _outboxd = setup.start().await;
    let row = |is_deleted| json!({"id": 1, "__deleted": is_deleted});
    assert_eq!(read_values(&database), [row("false"), row("true")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn guess_is_refused_until_the_slot_has_been_read() {
    let (database, mut setup) = prepare().await;
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    assert_asks_once(&setup, 3);

    // Nothing in this file shows the version. The first refusal must leave no trace of a start.
    let mode = setup
        .connector
        .remove("transforms.flat.delete.handling.mode");
    setup.assert_refuses_guess("drops deletes by default");
    setup.assert_refuses_guess("drops deletes by default");

    setup.set(
        "transforms.flat.delete.handling.mode",
        mode.unwrap().as_str().unwrap(),
    );
    setup.set(VERSION, "3.6");
    let mut outboxd = setup.start().await;
    setup.connector.remove(VERSION);
    assert_eq!(read_values(&database), [json!({"id": 1}), Value::Null]);
    assert_asks_once(&setup, 0);

    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;
    assert_asks_once(&setup, 0);
    assert_eq!(setup.start().await.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_store_only_a_running_instance_shows_that_the_slot_was_read() {
    let (database, mut setup) = prepare().await;
    let role = format!("{}_relay", database.name);
    let grants = format!(
        "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'postgres'; GRANT SELECT ON events TO {role}"
    );
    database.execute(&grants).await;
    setup.set("database.user", &role);

    let mut outboxd = setup.start().await;
    database.wait_until_slot_is_streamed().await;
    assert_asks_once(&setup, 0);

    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;
    assert_asks_once(&setup, 1);
    assert_eq!(setup.start().await.stop().await, 0);
}

/// Asserts that missing converters prevent the first start, but no later one.
async fn assert_first_start_needs_converters(mut setup: Setup) {
    // The first refusal must leave no trace of a start.
    setup.assert_needs_converters();
    setup.assert_needs_converters();
    assert_eq!(setup.start().await.stop().await, 0);

    setup
        .connector
        .retain(|key, _| !key.ends_with(".converter"));
    setup.omits_converters = true;
    let check = setup.run_command("check", &[]);
    check.assert_exit(0, &["no converter is specified"]);
    assert_eq!(setup.start().await.stop().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn first_start_on_the_wal_needs_converters() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    assert_first_start_needs_converters(Setup::new(&database)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_start_on_the_binlog_needs_converters() {
    let outbox = Outbox::new().await;
    assert_first_start_needs_converters(outbox.setup).await;
}
