//! Events are looked up through the table's indexes, whatever the spelling of a UUID.

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

const ROWS: u64 = 20_000;

/// Returns a counter of the outbox table from `pg_stat_user_tables`.
async fn read_counter(database: &TestDatabase, name: &str) -> u64 {
    let sql = format!("SELECT {name}::text FROM pg_stat_user_tables WHERE relname = 'outbox'");
    let text = database.query_text(&sql).await.expect("a counter");
    text.parse().expect("a number")
}

async fn create_large_outbox() -> TestDatabase {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    // The index is built on the empty table, so that no rows are scanned.
    database
        .execute(&format!(
            "CREATE INDEX ON outbox (aggregate_id);
             INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', n, 't', '{{}}' FROM generate_series(1, {ROWS}) n;
             ANALYZE outbox"
        ))
        .await;
    database
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_looks_up_ids_and_aggregates_by_index() {
    let database = create_large_outbox().await;
    let id = database.insert_event("CLM-1", "{}").await.to_string();
    let (upper_case, braced) = (id.to_uppercase(), format!("{{{}}}", id.replace('-', "")));
    let setup = Setup::new(&database);
    for arguments in [
        ["--id", &upper_case, "--id", "not a UUID"].as_slice(),
        &["--id", &braced],
        &["--aggregate", "CLM-1"],
    ] {
        let before = read_counter(&database, "idx_scan").await;
        let output = setup.run_command("replay", arguments);
        output.assert_exit(0, &["1 event would be sent again", &id]);
        // One scan counts the rows and one reads them. A session reports a table's counters
        // together, at the latest when it ends.
        eventually("both index scans are reported", async || {
            (read_counter(&database, "idx_scan").await >= before + 2).then_some(())
        })
        .await;
        let scanned = read_counter(&database, "seq_tup_read").await;
        assert!(scanned < ROWS, "{arguments:?} read {scanned} rows");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn find_does_not_read_the_whole_table() {
    let database = create_large_outbox().await;
    let publish = format!("CREATE PUBLICATION {} FOR TABLE outbox", database.name);
    database.execute(&publish).await;
    let known = database.insert_event("CLM-1", "{}").await.to_string();
    let unknown = uuid::Uuid::nil().to_string();
    let setup = Setup::new(&database);
    for (id, expected) in [(known, "is not in any topic"), (unknown, "--aggregate KEY")] {
        let before = read_counter(&database, "idx_scan").await;
        let output = setup.run_command("find", &[&id]);
        assert!(
            output.code == 1 && output.to_string().contains(expected),
            "{output}"
        );
        let others = "SELECT count(*)::text FROM pg_stat_activity
                      WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()";
        eventually("the sessions have reported their scans", async || {
            let have_ended = database.query_text(others).await? == "0";
            (have_ended && read_counter(&database, "idx_scan").await > before).then_some(())
        })
        .await;
        let scanned = read_counter(&database, "seq_tup_read").await;
        assert!(scanned < ROWS, "find {id} read {scanned} rows");
    }
}
