//! Memory use is bounded regardless of a transaction's size (rule R5).

use super::insert_with_text;
use crate::support::mysql::{Outbox, Server};
use crate::support::outboxd::release_binary;
use crate::support::{eventually, memory, topic};

/// Returns the rows of the first transaction. Even the smaller one has twice the bytes of the allowance.
fn row_count() -> u64 {
    match memory::is_full_size() || release_binary().is_some() {
        true => 1_000_000,
        false => 200_000,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_transactions_fit_in_64_mib_whether_compressed_or_not() {
    let rows = row_count();
    let outbox = Outbox::on(&Server::dedicated().start()).await;
    let outboxd = outbox.start().await;
    let idle = outboxd.peak_memory_kib();
    let reader = topic::TopicReader::open(&outbox.kafka, &outbox.topic);
    let mut written = 0;
    let mut arrived = 0;
    // Small rows show what is kept per row. Decompression depends only on the bytes.
    for (compression, count, text_bytes) in [("OFF", rows, 300), ("ON", rows / 10, 4000)] {
        let insert = insert_with_text(1 + written, count, text_bytes);
        written += count;
        let sql = format!("SET binlog_transaction_compression = {compression}; {insert}");
        outbox.execute(&sql).await;
        // Only a lack of progress times out, because machine speeds vary.
        while arrived < written {
            let count = async || Some(reader.end_offset_sum() as u64).filter(|it| *it > arrived);
            arrived = eventually("more records arrive", count).await;
        }
        memory::assert_bounded(idle, outboxd.peak_memory_kib());
    }
    outbox.wait_until_stored().await;
    assert_eq!(topic::count(&outbox.kafka, &outbox.topic) as u64, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_row_is_kept_only_if_its_table_is_an_outbox() {
    let mut outbox = Outbox::on(&Server::dedicated().start()).await;
    // Only the catalog then shows which tables are outboxes.
    outbox.setup.connector.remove("table.include.list");
    let tables =
        "CREATE TABLE files (title int, data longblob); ALTER TABLE outbox ADD data longblob";
    outbox.execute(tables).await;
    let outboxd = outbox.start().await;
    outbox.wait_for_id(outbox.insert("k", "{}").await).await;
    let idle = outboxd.peak_memory_kib();

    let sql = "INSERT INTO files VALUES (1, REPEAT('x', 20000000)); FLUSH TABLES files; \
        SET binlog_transaction_compression = ON; UPDATE files SET title = 2";
    outbox.execute(sql).await;
    outbox.wait_for_id(outbox.insert("k", "{}").await).await;
    let added_kib = outboxd.peak_memory_kib().saturating_sub(idle);
    assert!(added_kib < 10_000, "{added_kib}");

    for compression in ["ON", "OFF"] {
        let sql = format!(
            "FLUSH TABLES outbox; SET binlog_transaction_compression = {compression}; \
             INSERT INTO outbox VALUES (NULL, 'order', 'k', NULL, '{{}}', REPEAT('x', 5000000))"
        );
        outbox.execute(&sql).await;
    }
    assert_eq!(outbox.wait_for_id(4).await, [1, 2, 3, 4]);
}
