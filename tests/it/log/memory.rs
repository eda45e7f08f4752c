//! Memory use is bounded regardless of transaction size and broker speed (rule R5).

mod budget;
mod expansion;
mod stored_rows;
mod topics;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Setup, release_binary};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{memory, topic};

/// Returns the size of the transaction. Even the smaller one has twice the bytes of the allowance.
fn row_count() -> i64 {
    match memory::is_full_size() || release_binary().is_some() {
        true => 1_000_000,
        false => 200_000,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_transaction_fits_in_64_mib_with_slow_broker() {
    let rows = row_count();
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let topic = format!("{}.bulk.events", database.name);
    let setup = Setup::new(&database);
    let outboxd = setup.start().await;
    outboxd.wait_for_ready_status(200).await;
    let idle = outboxd.peak_memory_kib();
    database
        .execute(&format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'bulk', 'k' || i % 1000, 'Written',
                    jsonb_build_object('n', i, 'text', repeat('x', 300))
             FROM generate_series(1, {rows}) AS i"
        ))
        .await;
    let address = kafka.address();
    wait_for_records(&address, &topic, rows / 2).await;

    // From here on, the broker runs only 20% of the time.
    let is_throttled = Arc::new(AtomicBool::new(true));
    let throttler = {
        let is_throttled = Arc::clone(&is_throttled);
        let guard = ResumeGuard(kafka);
        std::thread::spawn(move || {
            while is_throttled.load(Ordering::Relaxed) {
                guard.0.suspend();
                std::thread::park_timeout(std::time::Duration::from_millis(200));
                guard.0.resume();
                std::thread::park_timeout(std::time::Duration::from_millis(50));
            }
            guard
        })
    };
    wait_for_records(&address, &topic, rows).await;
    database.wait_until_confirmed().await;
    is_throttled.store(false, Ordering::Relaxed);
    let kafka = throttler
        .join()
        .expect("the throttling thread should not panic");

    let peak = outboxd.peak_memory_kib();
    assert_eq!(topic::count(&kafka.0.address(), &topic), rows);
    memory::assert_bounded(idle, peak);
}

/// Waits for `count` records. Only a lack of progress times out, because machine speeds vary.
async fn wait_for_records(kafka: &str, topic: &str, count: i64) {
    let reader = topic::TopicReader::open(kafka, topic);
    let mut arrived = 0;
    while arrived < count {
        let next = count.min(arrived + row_count() / 20);
        let check_progress = async || Some(reader.end_offset_sum()).filter(|end| *end >= next);
        arrived = eventually("more records arrive", check_progress).await;
    }
}

/// A guard that resumes the broker when dropped.
struct ResumeGuard(DedicatedKafka);

impl Drop for ResumeGuard {
    fn drop(&mut self) {
        self.0.resume();
    }
}
