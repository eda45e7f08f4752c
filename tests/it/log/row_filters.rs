//! Commands that read the table instead of the stream apply the publication's row filter.

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{Services, postgres_version};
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
    if postgres_version() < 15 {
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
