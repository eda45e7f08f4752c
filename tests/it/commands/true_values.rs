//! The values that outboxd's own mapping sends from PostgreSQL, in a database that is not in UTC.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

const TABLE: &str =
    "CREATE TABLE outbox (id int PRIMARY KEY, aggregate_id uuid DEFAULT gen_random_uuid(),
    payload jsonb DEFAULT '{}', tenant text DEFAULT 'acme', created_at timestamp DEFAULT now(),
    configured timestamp, other timestamp, processed_at timestamptz)";

/// Times in New York in summer and just after it, each in UTC and in milliseconds.
const TIMES: [(&str, &str, i64); 2] = [
    (
        "2026-07-01T19:33:00",
        "2026-07-01T23:33:00Z",
        1_782_948_780_000,
    ),
    (
        "2026-11-01T02:00:00",
        "2026-11-01T07:00:00Z",
        1_793_516_400_000,
    ),
];

async fn create() -> (TestDatabase, Setup) {
    let database = TestDatabase::empty(Services::shared()).await;
    let name = &database.name;
    let sql = format!("ALTER DATABASE {name} SET TimeZone = 'America/New_York'; {TABLE}");
    database.execute(&sql).await;
    // The records' timestamps are older than the default retention.
    let retention = [("retention.ms", "-1")];
    topic::create_with_config(&database.services.kafka, name, 1, &retention).await;

    let mut setup = Setup::minimal(&database);
    for (option, value) in [
        ("table.include.list", "public.outbox"),
        ("outboxd.message.topic", name),
        ("outboxd.message.key", "aggregate_id"),
        ("outboxd.message.value", "payload"),
        ("outboxd.message.id", "id"),
        ("outboxd.message.header.at", "created_at"),
        ("outboxd.message.header.local", "created_at|iso|local"),
        ("outboxd.message.header.row", "*"),
        ("outboxd.poll.time.zone", "configured=Asia/Tokyo"),
        ("transforms", "outbox"),
        (
            "transforms.outbox.type",
            "io.debezium.transforms.outbox.EventRouter",
        ),
        (
            "transforms.outbox.table.field.event.timestamp",
            "created_at",
        ),
        (
            "transforms.outbox.table.fields.additional.placement",
            "tenant:header",
        ),
    ] {
        setup.set(option, value);
    }
    (database, setup)
}

async fn wait_for(database: &TestDatabase, count: usize) -> Vec<Record> {
    eventually(&format!("the topic has {count} records"), async || {
        let records = topic::read_all(&database.services.kafka, &database.name);
        (records.len() >= count).then_some(records)
    })
    .await
}

async fn insert(database: &TestDatabase, id: usize) {
    let (local, ..) = TIMES[id];
    let others = "'2026-01-01 09:00:00.5', '2026-01-01 09:00:00'";
    let sql = format!("INSERT INTO outbox VALUES ({id}, NULL, NULL, NULL, '{local}', {others})");
    database.execute(&sql).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_streamed_and_replayed_rows_have_nulls_and_times_in_utc() {
    for is_polled in [false, true] {
        let (database, mut setup) = create().await;
        if is_polled {
            setup.use_polling();
        }

        insert(&database, 0).await;
        let _outboxd = setup.start().await;
        wait_for(&database, 1).await;
        insert(&database, 1).await;
        wait_for(&database, 2).await;
        let replay = setup.run_command("replay", &["--id", "0", "--apply"]);
        replay.assert_exit(0, &[]);

        let records = wait_for(&database, 3).await;
        for (record, (local, utc, millis)) in records.iter().zip(TIMES.into_iter().cycle()) {
            assert_eq!((&record.key, &record.value), (&None, &None));
            assert_eq!(record.header("tenant"), None);
            assert_eq!(record.header("at").as_deref(), Some(utc));
            assert_eq!(record.header("local").as_deref(), Some(local));
            assert_eq!(record.timestamp, Some(millis));

            let row = record.header("row").unwrap();
            let times = format!(
                r#""created_at":"{utc}","configured":"2026-01-01T00:00:00.5Z","other":"2026-01-01T09:00:00Z""#
            );
            assert!(row.contains(&times), "{row}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn time_is_unchanged_if_a_writer_has_its_own_zone() {
    let (database, setup) = create().await;
    let role = format!("w_{}", database.name);
    let sql = format!(
        "CREATE ROLE {role}; ALTER ROLE {role} SET TimeZone = 'UTC'; GRANT INSERT ON outbox TO {role}"
    );
    database.execute(&sql).await;
    insert(&database, 0).await;

    let replay = setup.run_command("replay", &["--id", "0"]);
    replay.assert_exit(0, &["2026-07-01T19:33:00Z"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_key_with_a_large_payload_waits_for_skip_and_replay() {
    let (database, mut setup) = create().await;
    setup.set("outboxd.message.header.row", "none");
    let mut outboxd = setup.start().await;
    database
        .execute("ALTER TABLE outbox ALTER payload SET STORAGE EXTERNAL")
        .await;
    let insert = "INSERT INTO outbox (id, payload, created_at) VALUES (1, to_jsonb(repeat('a', 9000)), NULL)";
    database.execute(insert).await;
    database.execute("UPDATE outbox SET id = 2").await;

    wait_for(&database, 1).await;
    eventually("the event is rejected", async || {
        let (_, overview) = outboxd.get("/overview").await;
        overview
            .contains("the WAL lacks a large value")
            .then_some(())
    })
    .await;
    outboxd.stop().await;

    let skip = setup.run_command("skip", &["--id", "2", "--reason", "new key"]);
    skip.assert_exit(0, &[]);
    let replay = setup.run_command("replay", &["--id", "2", "--apply"]);
    replay.assert_exit(0, &[]);
    let records = wait_for(&database, 2).await;
    assert_eq!(records.last().unwrap().id(), "2");
    assert!(
        records
            .iter()
            .all(|record| record.value_text().len() == 9002)
    );
}
