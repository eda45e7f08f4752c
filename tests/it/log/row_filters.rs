//! Everything that reads the table instead of the stream applies the publication's row filter.

use crate::support::database::TestDatabase;
use crate::support::missing_events::{delivered_keys, wait_for_open_gap, wait_until_gaps_close};
use crate::support::outboxd::Setup;
use crate::support::services::{Services, skip_before_postgres};
use crate::support::topic;

const COLUMNS: &str =
    "(id uuid, aggregate_type text, aggregate_id text, type text, payload jsonb, day date)";

/// Pairs of table definition and publication table list. Each publishes `a` and `c` but not `b`.
const CASES: [(&str, &str); 3] = [
    (
        "CREATE TABLE outbox $COLUMNS",
        "outbox WHERE (type <> 'Internal')",
    ),
    // The database formats dates with the day first.
    (
        "CREATE TABLE outbox $COLUMNS",
        "outbox WHERE (day <> '2026-12-25' OR type IS NULL)",
    ),
    (
        "CREATE TABLE outbox $COLUMNS PARTITION BY LIST (aggregate_id);
         CREATE TABLE outbox_1 PARTITION OF outbox FOR VALUES IN ('a', 'b');
         CREATE TABLE outbox_2 PARTITION OF outbox DEFAULT",
        "outbox_1 WHERE (aggregate_id = 'a'), outbox_2",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_audit_and_replay_apply_row_filter() {
    if skip_before_postgres(15) {
        return;
    }
    for (table, published) in CASES {
        let database = TestDatabase::empty(Services::shared()).await;
        let name = &database.name;
        database
            .execute(&format!(
                "ALTER DATABASE {name} SET DateStyle = 'SQL, DMY'; {};
                 CREATE PUBLICATION {name} FOR TABLE {published} WITH (publish = 'insert');
                 INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'a', 'T', '{{}}', '2026-01-01'),
                     (gen_random_uuid(), 'claim', 'b', 'Internal', '{{}}', '2026-12-25'),
                     (gen_random_uuid(), 'claim', 'c', 'T', '{{}}', '2026-01-01')",
                table.replace("$COLUMNS", COLUMNS)
            ))
            .await;
        let keys = || {
            let records =
                topic::read_all(&database.services.kafka, &format!("{name}.claim.events"));
            let mut keys: Vec<String> = records.iter().map(|record| record.key_text()).collect();
            keys.sort();
            keys.concat()
        };
        let mut setup = Setup::new(&database);
        setup.set("snapshot.mode", "initial");
        assert_eq!(setup.start().await.stop().await, 0);
        assert_eq!(keys(), "ac", "{published}");
        setup
            .run_command("audit", &["--all", "--send"])
            .assert_exit(0, &["missing        0"]);
        setup
            .run_command("replay", &["--all", "--apply"])
            .assert_exit(0, &[]);
        assert_eq!(keys(), "aacc", "{published}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gap_under_row_filter_contains_only_published_rows() {
    const FILTERED: &str = "TABLE outbox WHERE (aggregate_id <> 'internal')";
    if skip_before_postgres(15) {
        return;
    }
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = &database.name;
    let publish = format!("CREATE PUBLICATION {name} FOR {FILTERED} WITH (publish = 'insert')");
    database.execute(&publish).await;
    let outboxd = Setup::new(&database).start().await;
    database
        .execute(&format!(
            "ALTER PUBLICATION {name} DROP TABLE outbox;
             INSERT INTO outbox SELECT gen_random_uuid(), 'claim', key, 'T', '{{}}'
             FROM unnest(ARRAY['a', 'b', 'internal', 'c', 'd']) AS key;
             ALTER PUBLICATION {name} ADD {FILTERED}"
        ))
        .await;
    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(gap.missing, 4, "{gap:?}");
    gap.run_command().assert_exit(0, &[]);
    assert_eq!(delivered_keys(&database), ["a", "b", "c", "d"]);
    wait_until_gaps_close(&outboxd).await;
}

/// Creates a connector for each of two publications, which publish the keys `a` and `b`.
async fn create_shards(database: &TestDatabase) -> [Setup; 2] {
    let name = &database.name;
    let mut shards = [Setup::new(database), Setup::new(database)];
    for (setup, key) in shards.iter_mut().zip(["a", "b"]) {
        let shard = match key {
            "a" => name.clone(),
            _ => format!("{name}_{key}"),
        };
        database
            .execute(&format!(
                "CREATE PUBLICATION {shard} FOR TABLE outbox WHERE (aggregate_id = '{key}') WITH (publish = 'insert')"
            ))
            .await;
        let create_slot =
            format!("SELECT pg_create_logical_replication_slot('{shard}', 'pgoutput')");
        database.execute(&create_slot).await;
        setup.set("publication.name", &shard);
        setup.set("slot.name", &shard);
    }
    shards
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_of_one_shard_ignores_rows_of_the_other() {
    if skip_before_postgres(15) {
        return;
    }
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let [running, stopped] = create_shards(&database).await;
    let _outboxd = running.start().await;
    for key in ["a", "b", "b"] {
        database.insert_unchecked_event(key, "{}").await;
    }
    database.wait_until_confirmed().await;
    running
        .run_command("audit", &["--all", "--send"])
        .assert_exit(
            0,
            &[
                "delivered      1",
                "pending        0\n",
                "missing        0\n",
            ],
        );
    stopped
        .run_command("audit", &["--all", "--send"])
        .assert_exit(
            0,
            &[
                "delivered      0",
                "pending        2\n",
                "missing        0\n",
            ],
        );
    assert_eq!(delivered_keys(&database), ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_suggested_by_check_keeps_filter_of_shard() {
    if skip_before_postgres(15) {
        return;
    }
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let [shard, _] = create_shards(&database).await;
    let output = shard.run_command("check", &[]);
    output.assert_exit(0, &[]);
    let sql = output.suggested_sql();
    let mut additions = sql
        .split(';')
        .filter(|statement| statement.contains("ADD TABLE") || statement.contains("SET TABLE"));
    assert!(
        additions.all(|statement| statement.contains("WHERE")),
        "{output}"
    );
}
