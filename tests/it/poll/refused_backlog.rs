//! Many refused rows ahead of good ones. `OUTBOXD_TEST_REFUSED_ROWS` sets their number.

use std::time::Instant;

use super::isolation::{COUNT_ATTEMPTS, count, insert};
use super::mapping::{MappedTable, Shape};
use crate::support::{eventually, size_from_env, topic};

const GOOD_ROWS: usize = 200;
/// A mark that records how many attempts preceded it.
const MARK: (&str, &str) = (
    "on.delivered",
    "status = 'SENT', last_error = (SELECT sum(attempts) FROM outbox)",
);

/// Runs with rows of 3 KB, each with its own key, for a destination that accepts 2,000 bytes.
#[tokio::test(flavor = "multi_thread")]
async fn good_rows_follow_one_attempt_per_refused_row_on_kafka() {
    const SMALL_SIZE: usize = 30;
    let mut table = MappedTable::create(Shape::Sequence, &[COUNT_ATTEMPTS, MARK]).await;
    let (kafka, name) = (&table.database.services.kafka, &table.database.name);
    topic::create_with_max_message_bytes(kafka, name, "2000").await;
    table.setup.set("outboxd.sink.type", "kafka");
    table.setup.set("outboxd.message.topic", name);
    let refused = size_from_env("OUTBOXD_TEST_REFUSED_ROWS", SMALL_SIZE);
    if refused == SMALL_SIZE {
        // The refused rows must fill several batches.
        table.setup.set("max.queue.size", "10");
    }
    let sql = format!(
        "INSERT INTO outbox (aggregate_id, payload)
         SELECT n, (SELECT string_agg(md5(n || ' ' || i), '') FROM generate_series(1, 94) i) FROM generate_series(1, {refused}) n"
    );
    table.database.execute(&sql).await;
    insert(&table, GOOD_ROWS, "order", "'good' || n").await;
    let (started, _outboxd) = (Instant::now(), table.setup.spawn());
    eventually("the good rows are marked", async || {
        (count(&table, "status = 'SENT'").await == GOOD_ROWS).then_some(())
    })
    .await;
    let attempts = "SELECT max(last_error::int)::text FROM outbox";
    let attempts: usize = table
        .database
        .query_text(attempts)
        .await
        .unwrap()
        .parse()
        .unwrap();
    eprintln!(
        "{refused} refused rows: {attempts} attempts in {:.1?}",
        started.elapsed()
    );
    assert!((refused / 2..refused * 2).contains(&attempts), "{attempts}");
}
