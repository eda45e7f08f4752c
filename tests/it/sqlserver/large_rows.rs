//! Batches that end at the byte limit lose no row and keep the order.

use super::cdc::CdcFixture;
use super::wait_until_all_marked;
use crate::support::memory::{Allowance, CONNECTOR_MIB, is_full_size, peak_of_command};
use crate::support::topic;

/// Writes small, large and small rows in one transaction.
async fn write_rows(fixture: &mut CdcFixture) -> Allowance {
    let allowance = Allowance::new(1).await;
    allowance.apply(&mut fixture.setup);
    let large_rows = if is_full_size() {
        (40, 900_000)
    } else {
        (20, 50_000)
    };
    let transaction = fixture.mock.begin();
    for (rows, size) in [(50, 10), large_rows, (50, 10)] {
        for _ in 0..rows {
            let message = transaction.write_payload("CLM-1", "Written", &"1".repeat(size));
            fixture.written.push(message.id);
        }
    }
    transaction.commit();
    allowance
}

#[tokio::test(flavor = "multi_thread")]
async fn change_table_is_read_completely_and_in_order() {
    let mut fixture = CdcFixture::with_changes();
    let mut allowance = write_rows(&mut fixture).await;
    fixture.mock.run_capture();
    let outboxd = fixture.setup.spawn();
    assert_eq!(fixture.wait_for_ids(), fixture.written);
    allowance.record("change table", outboxd.peak_memory_kib(), 2 * CONNECTOR_MIB);
    allowance.assert_respected();
    fixture.mock.assert_no_unknown_statements();
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_table_is_delivered_and_replayed_in_order() {
    let mut fixture = CdcFixture::new();
    fixture.setup.set("outboxd.source.mode", "poll");
    let mut allowance = write_rows(&mut fixture).await;
    let outboxd = fixture.setup.spawn();
    wait_until_all_marked(&fixture.mock).await;
    allowance.record("polling", outboxd.peak_memory_kib(), 2 * CONNECTOR_MIB);
    let peak = peak_of_command(&fixture.setup, "replay", &["--all", "--apply"]).await;
    allowance.record("replay", peak, 2 * CONNECTOR_MIB);
    let records = topic::read_all(&fixture.kafka, &fixture.topic);
    let ids: Vec<String> = records.iter().map(topic::Record::id).collect();
    assert_eq!(ids, [&*fixture.written, &fixture.written].concat());
    allowance.assert_respected();
    fixture.mock.assert_no_unknown_statements();
}
