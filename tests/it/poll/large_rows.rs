//! Large rows are read once, however the size of the rows changes.
//!
//! `OUTBOXD_TEST_LARGE_ROWS` sets the number of large rows in each run of them.

use super::conventional::{ConventionalTable, USUAL_COLUMNS};
use super::mapping::sent;
use crate::support::chaos::setting;
use crate::support::eventually;
use crate::support::services::Services;

const RANDOM_KEY_COLUMNS: &str = "id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    created_at timestamptz NOT NULL DEFAULT clock_timestamp(), processed_at timestamptz";

/// Returns how often the server has fetched a value that is stored out of line.
async fn count_fetches(table: &ConventionalTable) -> u64 {
    // A session reports its statistics when it ends.
    let sql = "SELECT max(idx_scan)::text FROM pg_stat_all_tables JOIN pg_class ON relid = reltoastrelid
         WHERE oid = 'outbox'::regclass AND NOT EXISTS (SELECT FROM pg_stat_activity
             WHERE datname = current_database() AND pid <> pg_backend_pid() AND usename IS NOT NULL)";
    let count = eventually("the other sessions end", async || {
        table.database.query_text(sql).await
    });
    count.await.parse().unwrap()
}

/// Delivers two runs each of small and of large, compressible rows.
async fn verify(columns: &str, instances: &str, payload_type: &str) {
    let large: u64 = setting("OUTBOXD_TEST_LARGE_ROWS").unwrap_or(24);
    let mut table = ConventionalTable::create(Services::shared(), columns).await;
    table.setup.set("outboxd.poll.instances", instances);
    table.setup.set("outboxd.sink.type", "null");
    table.setup.set("outboxd.memory.budget.bytes", "8388608");
    let (period, writer) = (100 + large, table.database.open_session().await);
    let insert = format!(
        "ALTER TABLE outbox ALTER payload DROP DEFAULT, ALTER payload TYPE {payload_type} USING payload::{payload_type};
         INSERT INTO outbox (payload) SELECT to_json(repeat('1', CASE WHEN n % {period} < 100 THEN 1 ELSE 400000 END))::{payload_type}
         FROM generate_series(0, 2 * {period} - 1) n"
    );
    writer.batch_execute(&insert).await.unwrap();
    drop(writer);
    let before = count_fetches(&table).await;
    let mut outboxd = table.setup.spawn();
    table.wait_until_none("processed_at IS NULL").await;
    assert_eq!(outboxd.stop().await, 0);
    let fetches = count_fetches(&table).await - before;
    // The size of JSON is found by converting it, which happens to one row beyond each limit.
    let tolerance = if payload_type == "jsonb" { 4 } else { 0 };
    assert!(
        (2 * large..=2 * large + tolerance).contains(&fetches),
        "{fetches} reads of {} rows",
        2 * large
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn numbered_rows_are_read_once() {
    verify(USUAL_COLUMNS, "single", "text").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_with_a_random_key_are_read_once() {
    verify(RANDOM_KEY_COLUMNS, "single", "text").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_json_rows_are_read_once() {
    verify(USUAL_COLUMNS, "any", "jsonb").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_row_among_small_ones_keeps_its_place_and_value() {
    for (columns, payload_type) in [(USUAL_COLUMNS, "jsonb"), (RANDOM_KEY_COLUMNS, "text")] {
        let table = ConventionalTable::create(Services::shared(), columns).await;
        let alter = format!(
            "ALTER TABLE outbox ALTER payload DROP DEFAULT, ALTER payload TYPE {payload_type} USING payload::{payload_type}"
        );
        table.database.execute(&alter).await;
        let outboxd = table.setup.spawn();
        // After a series of small rows, a read expects only those.
        let mut sizes = vec![&[1_usize][..]; 10];
        sizes.push(&[2, 5000, 3, 90_000, 4]);
        for sizes in &sizes {
            let insert = format!(
                "INSERT INTO outbox (payload) SELECT repeat('7', size)::{payload_type} FROM unnest(ARRAY{sizes:?}) size"
            );
            table.database.execute(&insert).await;
            table.wait_until_none("processed_at IS NULL").await;
        }
        let sent = sent(&outboxd);
        let sent: Vec<usize> = sent.split(' ').map(str::len).collect();
        assert_eq!(sent, sizes.concat(), "{payload_type}");
    }
}
