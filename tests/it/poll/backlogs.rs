//! Backlogs that are not like the rows before them.

use crate::support::outboxd::Outboxd;
use crate::support::polled::Polled;
use crate::support::services::Services;

fn publish(polled: &Polled) -> Outboxd {
    let mut setup = polled.instance("single");
    setup.set("outboxd.sink.type", "null");
    setup.environment.clear();
    setup.spawn()
}

fn insert(rows: u32, payload: &str, processed: &str) -> String {
    format!(
        "INSERT INTO outbox_messages (message_id, type, payload, processed_on_utc)
         SELECT gen_random_uuid(), 'T', {payload}, {processed} FROM generate_series(1, {rows})"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn one_with_gaps_drains_although_statistics_say_that_nothing_waits() {
    let polled = Polled::claims(Services::shared()).await;
    for sql in [
        "ALTER TABLE outbox_messages SET (autovacuum_enabled = false), ALTER id SET INCREMENT 2",
        &insert(50_000, "'{}'", "now()"),
        "ANALYZE outbox_messages",
        &insert(50_000, "'{}'", "NULL"),
    ] {
        polled.database.execute(sql).await;
    }
    let outboxd = publish(&polled);
    polled.all_marked().await;
    assert_eq!(outboxd.complaints(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_rows_behind_small_ones_are_not_all_kept_in_memory() {
    let polled = Polled::claims(Services::shared()).await;
    let outboxd = publish(&polled);
    polled.claim("CLM-1", "submitted").await;
    polled.all_marked().await;
    let before = outboxd.peak_memory_kib();
    polled
        .database
        .execute(&insert(600, "repeat('1', 200000)", "NULL"))
        .await;
    polled.all_marked().await;
    let grown = outboxd.peak_memory_kib() - before;
    assert!(grown < 48 * 1024, "{grown} KiB more for 120 MB of rows");
}
