//! A change without the router has several records, and a crash can come between them.

use serde_json::Value;

use super::fixture::crash_after_commit;
use crate::support::database::TestDatabase;
use crate::support::exactly_once;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record, isolation};

/// Returns a record's number in its transaction, its operation, and its row's ID.
fn summarise(record: &Record) -> String {
    let key: Value = serde_json::from_str(&record.key_text()).unwrap();
    let value: Value = serde_json::from_slice(record.value.as_deref().unwrap_or(b"null")).unwrap();
    let operation = value["op"].as_str().unwrap_or("tombstone");
    let sequence = record.header("__outboxd.position.sequence").unwrap();
    format!("{sequence} {operation} {}", key["id"])
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_within_a_change_neither_loses_nor_repeats_a_record() {
    let database = TestDatabase::empty(Services::shared()).await;
    let kafka = &database.services.kafka;
    let topic = format!("{}.public.outbox", database.name);
    topic::create(kafka, &topic, 1).await;
    database
        .execute("CREATE TABLE outbox (id int PRIMARY KEY, payload text)")
        .await;

    let mut setup = Setup::minimal(&database);
    for (key, value) in [
        ("topic.prefix", database.name.as_str()),
        ("table.include.list", "public.outbox"),
        ("snapshot.mode", "no_data"),
        (
            "key.converter",
            "org.apache.kafka.connect.json.JsonConverter",
        ),
        ("key.converter.schemas.enable", "false"),
        (
            "value.converter",
            "org.apache.kafka.connect.json.JsonConverter",
        ),
        ("value.converter.schemas.enable", "false"),
        ("outboxd.position.headers", "true"),
        // Each record gets a Kafka transaction of its own.
        ("max.queue.size.in.bytes", "1"),
    ] {
        setup.set(key, value);
    }
    database.execute("INSERT INTO outbox VALUES (1, 'a')").await;
    setup.use_role_from_setup(&database, &format!("{}_relay", database.name), "pw");
    exactly_once::enable(&mut setup, &database);
    let read = || {
        Vec::from_iter(
            isolation::read_committed(kafka, &topic)
                .iter()
                .map(summarise),
        )
    };

    database.execute("UPDATE outbox SET id = 2").await;
    database
        .execute("UPDATE outbox SET payload = 'b'; DELETE FROM outbox")
        .await;
    crash_after_commit(&mut setup).await;
    crash_after_commit(&mut setup).await;
    assert_eq!(read(), ["0 d 1", "1 tombstone 1"]);

    // The change now has two records, and two were sent. Its last one must still follow.
    setup.set("tombstones.on.delete", "false");
    let mut outboxd = setup.spawn();
    database.wait_until_confirmed().await;
    assert_eq!(read()[2..], ["2 c 2", "0 u 2", "1 d 2"]);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}
