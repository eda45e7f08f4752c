//! `check` holds back a first start that would change what an old Debezium sent for a delete.

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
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
    assert_asks_once(&setup, 1);
    setup.run_command("adopt", &[]).assert_exit(1, &[VERSION]);

    setup.set(VERSION, "3.1");
    setup.run_command("check", &[]).assert_exit(0, &[]);
    setup.run_command("adopt", &[]).assert_exit(0, &[]);

    let _outboxd = setup.start().await;
    let row = |is_deleted| json!({"id": 1, "__deleted": is_deleted});
    assert_eq!(read_values(&database), [row("false"), row("true")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_only_warns_once_the_slot_has_been_read() {
    let (database, setup) = prepare().await;
    setup.run_command("setup", &["--apply"]).assert_exit(0, &[]);
    assert_asks_once(&setup, 1);

    let mut outboxd = setup.start().await;
    assert_eq!(read_values(&database), [json!({"id": 1}), Value::Null]);
    assert_asks_once(&setup, 0);

    assert_eq!(outboxd.stop().await, 0);
    database.wait_until_slot_is_free().await;
    assert_asks_once(&setup, 0);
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
}
