//! Backlogs that differ from the table's earlier rows in distribution or size.

use crate::support::outboxd::Outboxd;
use crate::support::polled::PolledOutbox;
use crate::support::services::Services;

fn start_publisher(polled: &PolledOutbox) -> Outboxd {
    let mut setup = polled.instance_setup("single");
    setup.set("outboxd.sink.type", "null");
    setup.environment.clear();
    setup.spawn()
}

fn insert_sql(rows: u32, payload: &str, processed: &str) -> String {
    format!(
        "INSERT INTO outbox_messages (message_id, type, payload, processed_on_utc)
         SELECT gen_random_uuid(), 'T', {payload}, {processed} FROM generate_series(1, {rows})"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_with_id_gaps_drains_despite_stale_statistics() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    for sql in [
        "ALTER TABLE outbox_messages SET (autovacuum_enabled = false), ALTER id SET INCREMENT 2",
        &insert_sql(50_000, "'{}'", "now()"),
        "ANALYZE outbox_messages",
        &insert_sql(50_000, "'{}'", "NULL"),
    ] {
        polled.database.execute(sql).await;
    }
    let outboxd = start_publisher(&polled);
    polled.wait_until_processed().await;

    let mut warnings = outboxd.warnings_except_timeouts();
    warnings.retain(|warning| !warning.contains("consumes events"));
    assert_eq!(warnings, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_stays_bounded_when_large_rows_follow_small_ones() {
    let polled = PolledOutbox::with_claims(Services::shared()).await;
    let outboxd = start_publisher(&polled);
    polled.write_claim("CLM-1", "submitted").await;
    polled.wait_until_processed().await;
    let before = outboxd.peak_memory_kib();
    polled
        .database
        .execute(&insert_sql(600, "repeat('1', 200000)", "NULL"))
        .await;
    polled.wait_until_processed().await;
    let growth_kib = outboxd.peak_memory_kib() - before;
    assert!(
        growth_kib < 48 * 1024,
        "{growth_kib} KiB more for 120 MB of rows"
    );
}
