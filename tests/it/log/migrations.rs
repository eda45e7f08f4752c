//! An outbox event is delivered or blocks the stream, even if its table was renamed (rule R12).

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// Runs each transaction, replacing `$N` with the publication name. `WRITE table` inserts an event
/// and deletes its row, so that the event exists only in the stream.
async fn migrate(database: &TestDatabase, transactions: &[&str]) {
    for sql in transactions {
        let sql = match sql.strip_prefix("WRITE ") {
            Some(table) => format!(
                "INSERT INTO {table} VALUES (gen_random_uuid(), 'claim', '{table}', 'T', '{{}}'); DELETE FROM {table}"
            ),
            None => sql.replace("$N", &database.name),
        };
        database.execute(&sql).await;
    }
}

/// Returns the sorted names of the tables that the delivered events were written to.
fn delivered_tables(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    let mut keys: Vec<String> = records.iter().map(|record| record.key_text()).collect();
    keys.sort();
    keys
}

/// Sets up a connector, delivers one event from `outbox` and stops the connector.
async fn set_up_stopped_connector(before: &[&str]) -> (TestDatabase, Setup) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    migrate(&database, before).await;
    let mut outboxd = setup.start().await;
    migrate(&database, &["WRITE outbox"]).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0);
    (database, setup)
}

const INTO_PARTITION: &str = "ALTER TABLE outbox RENAME TO outbox_old;
    CREATE TABLE outbox (LIKE outbox_old) PARTITION BY HASH (id);
    ALTER TABLE outbox ATTACH PARTITION outbox_old FOR VALUES WITH (MODULUS 1, REMAINDER 0);
    ALTER PUBLICATION $N ADD TABLE outbox";
const VIA_ROOT: &str = "ALTER PUBLICATION $N SET (publish_via_partition_root = true)";
const RENAME: &str = "ALTER TABLE outbox RENAME TO outbox_old";
/// Also renames the primary key, which leaves no trace of the old name.
const RENAME_WITH_KEY: &str =
    "ALTER TABLE outbox RENAME TO outbox_old; ALTER INDEX outbox_pkey RENAME TO old_key";
const REPLACE: &str =
    "CREATE TABLE outbox (LIKE outbox_old INCLUDING ALL); ALTER PUBLICATION $N ADD TABLE outbox";

#[tokio::test(flavor = "multi_thread")]
async fn events_from_partition_or_former_name_are_delivered_after_restart() {
    for migration in [
        &[INTO_PARTITION, "WRITE outbox_old", VIA_ROOT][..],
        &[
            RENAME,
            "WRITE outbox_old",
            "ALTER TABLE outbox_old RENAME TO outbox",
        ],
    ] {
        let (database, setup) = set_up_stopped_connector(&[]).await;
        migrate(&database, migration).await;
        let output = setup.run_command("status", &[]);
        assert!(output.stdout.contains("1 event"), "{output}");
        setup
            .run_command("peek", &[])
            .assert_exit(0, &["outbox_old"]);
        let _outboxd = setup.start().await;
        database.wait_until_confirmed().await;
        assert_eq!(
            delivered_tables(&database),
            ["outbox", "outbox_old"],
            "{migration:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_connector_tracks_renamed_table_across_reconnect() {
    let replace = format!("{RENAME_WITH_KEY}; {REPLACE}");
    for migration in [INTO_PARTITION, &replace] {
        let (database, setup) = set_up_stopped_connector(&[]).await;
        let mut outboxd = setup.start().await;
        let reconnect = "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '$N'";
        migrate(&database, &[migration, "WRITE outbox_old"]).await;
        database.wait_until_confirmed().await;
        migrate(&database, &[reconnect, "WRITE outbox_old"]).await;
        database.wait_until_confirmed().await;
        assert_eq!(outboxd.stop().await, 0);
        assert_eq!(
            delivered_tables(&database),
            ["outbox", "outbox_old", "outbox_old"],
            "{migration}"
        );
    }
}

/// Migrates while the connector is stopped, then asserts that it blocks at the event from `table`.
async fn assert_blocks(migration: &[&str], table: &str) -> (TestDatabase, Setup) {
    let (database, setup) = set_up_stopped_connector(&[]).await;
    migrate(&database, migration).await;
    let end = database.wal_end().await;
    let outboxd = setup.spawn();
    let reason = eventually("the connector blocks or confirms the event", async || {
        assert!(
            !database.is_confirmed(&end).await,
            "the event was skipped: {migration:?}"
        );
        let (_, output) = outboxd.get("/health/ready").await;
        output.contains(r#""state":"failed""#).then_some(output)
    })
    .await;
    for expected in [table, "table.include.list", "outboxd.tables.ignored"] {
        assert!(
            reason.contains(expected),
            "{expected} is missing from {reason}"
        );
    }
    (database, setup)
}

#[tokio::test(flavor = "multi_thread")]
async fn possible_former_outbox_blocks_until_included_or_ignored() {
    for (key, value, expected) in [
        (
            "table.include.list",
            "public.outbox,public.outbox_old",
            &["outbox", "outbox_old"][..],
        ),
        ("outboxd.tables.ignored", "public.outbox_old", &["outbox"]),
    ] {
        let (database, mut setup) =
            assert_blocks(&[RENAME, "WRITE outbox_old", REPLACE], "public.outbox_old").await;
        // No gap opens, but nothing reads the slot, which may have events.
        setup
            .run_command("status", &[])
            .assert_exit(1, &["may be public.outbox under another name"]);
        setup.set(key, value);
        let _outboxd = setup.start().await;
        database.wait_until_confirmed().await;
        assert_eq!(delivered_tables(&database), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn former_outbox_blocks_regardless_of_primary_key_name() {
    let swap = format!("{RENAME_WITH_KEY}; {REPLACE}");
    let detach = "ALTER TABLE outbox DETACH PARTITION outbox_old; ALTER PUBLICATION $N DROP TABLE outbox_old";
    let create = "CREATE TABLE outbox (LIKE archive.outbox INCLUDING ALL); ALTER PUBLICATION $N ADD TABLE outbox";
    for (migration, table) in [
        (&[&swap, "WRITE outbox_old"][..], "public.outbox_old"),
        (
            &[RENAME, "WRITE outbox_old", REPLACE, "DROP TABLE outbox_old"],
            "public.outbox_old",
        ),
        (
            &[
                "ALTER INDEX outbox_pkey RENAME TO old_key",
                INTO_PARTITION,
                "WRITE outbox_old",
                VIA_ROOT,
                detach,
            ],
            "public.outbox_old",
        ),
        (
            &[
                "CREATE SCHEMA archive; ALTER TABLE outbox SET SCHEMA archive",
                "WRITE archive.outbox",
                create,
            ],
            "archive.outbox",
        ),
        (
            &[
                "ALTER SCHEMA public RENAME TO archive",
                "WRITE archive.outbox",
                "CREATE SCHEMA public",
                create,
            ],
            "archive.outbox",
        ),
    ] {
        assert_blocks(migration, table).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_tables_are_ignored_without_blocking() {
    let (database, mut setup) = set_up_stopped_connector(&[
        "CREATE SCHEMA billing; CREATE TABLE billing.outbox (LIKE outbox INCLUDING ALL);
         CREATE TABLE outbox_copy (LIKE outbox INCLUDING ALL); CREATE TABLE orders (id int PRIMARY KEY);
         CREATE PUBLICATION $N FOR ALL TABLES",
        // Change the owner, as restoring a dump does.
        "CREATE ROLE $N; ALTER TABLE billing.outbox OWNER TO $N",
    ])
    .await;
    setup.set("publication.autocreate.mode", "disabled");
    migrate(
        &database,
        &[
            "WRITE billing.outbox",
            "WRITE outbox_copy",
            "ALTER TABLE orders RENAME TO purchases; INSERT INTO purchases VALUES (1)",
            "ALTER TABLE outbox RENAME TO outbox_old; CREATE TABLE outbox (LIKE outbox_old INCLUDING ALL)",
            "WRITE outbox",
        ],
    )
    .await;
    let _outboxd = setup.start().await;
    database.wait_until_confirmed().await;
    assert_eq!(delivered_tables(&database), ["outbox", "outbox"]);
    migrate(&database, &["DROP OWNED BY $N; DROP ROLE $N"]).await;
}
