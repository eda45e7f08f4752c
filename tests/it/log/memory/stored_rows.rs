//! Stored rows are read in batches of bounded size, whatever the order of their sizes.

use std::ops::RangeInclusive;

use crate::support::database::TestDatabase;
use crate::support::memory::{Allowance, CONNECTOR_MIB, is_full_size, peak_of_command};
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

const SMALL_ROWS: u32 = 50;
/// The memory for the records that `audit` and `find` prefetch from Kafka.
const CONSUMER_MIB: u64 = 24;

/// Returns the number and size of the large rows of each case.
fn cases() -> &'static [(u32, u32)] {
    match is_full_size() {
        false => &[(50, 900_000)],
        true => &[(500, 900_000), (30, 10_000_000)],
    }
}

/// Returns the memory allowed in addition to the budget: up to eight copies of rows are in the
/// buffers between the socket and the producer. The rest allows for the code that a development
/// build pages in.
fn overhead_mib(size: u32) -> u64 {
    2 * CONNECTOR_MIB + (8 * u64::from(size)).div_ceil(1 << 20)
}

/// Inserts rows whose type is their number. The server compresses each value about a hundredfold.
async fn insert(database: &TestDatabase, numbers: RangeInclusive<u32>, column: &str, size: u32) {
    let (first, last) = numbers.into_inner();
    database
        .execute(&format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, {column})
             SELECT gen_random_uuid(), 'claim', 'k', lpad(n::text, 4, '0'), to_jsonb(repeat('x', {size}))
             FROM generate_series({first}, {last}) AS n"
        ))
        .await;
}

/// Creates a topic for large records, and allows the connector to send them.
async fn prepare_topic(database: &TestDatabase, setup: &mut Setup) -> String {
    const MAX_BYTES: &str = "11000000";
    let topic = format!("{}.claim.events", database.name);
    topic::create_with_max_message_bytes(&database.services.kafka, &topic, MAX_BYTES).await;
    setup.set("producer.override.max.request.size", MAX_BYTES);
    setup.set("database.sslmode", "disable");
    topic
}

/// Asserts that the topic has the rows from 1 to `rows` in order, `times` times.
#[track_caller]
fn assert_sent_in_order(database: &TestDatabase, topic: &str, rows: u32, times: usize) {
    let records = topic::read_all(&database.services.kafka, topic);
    let number = |record: &topic::Record| record.header("eventType").unwrap().parse().unwrap();
    let numbers: Vec<u32> = records.iter().map(number).collect();
    assert_eq!(numbers, Vec::from_iter(1..=rows).repeat(times));
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_and_commands_read_large_rows_after_small_ones() {
    let mut allowance = Allowance::for_test_size().await;
    for &(large_rows, size) in cases() {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let rows = SMALL_ROWS + large_rows;
        insert(&database, 1..=SMALL_ROWS, "payload", 10).await;
        insert(&database, SMALL_ROWS + 1..=rows, "payload", size).await;
        let mut setup = Setup::new(&database);
        setup.set("snapshot.mode", "initial");
        setup.set("outboxd.snapshot.order.by", "type");
        allowance.apply(&mut setup);
        let topic = prepare_topic(&database, &mut setup).await;
        let mut record = |subject: &str, peak, extra_mib| {
            let subject = format!("{subject}, rows of {size} bytes");
            allowance.record(&subject, peak, overhead_mib(size) + extra_mib);
        };
        let mut outboxd = setup.start().await;
        record("snapshot", outboxd.peak_memory_kib(), 0);
        assert_eq!(outboxd.stop().await, 0);
        for (command, arguments, extra_mib) in [
            ("audit", &["--all"][..], CONSUMER_MIB),
            ("find", &["--aggregate", "k"], CONSUMER_MIB),
            ("replay", &["--all", "--apply"], 0),
        ] {
            record(
                command,
                peak_of_command(&setup, command, arguments).await,
                extra_mib,
            );
        }
        assert_sent_in_order(&database, &topic, rows, 2);
    }
    allowance.assert_respected();
}

/// The snapshot keeps the rows of unacknowledged records, including columns that are not sent.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_stops_reading_while_broker_is_paused() {
    let kafka = DedicatedKafka::borrow();
    let mut allowance = Allowance::for_test_size().await;
    let columns: &[&str] = if is_full_size() {
        &["unsent", "payload"]
    } else {
        &["unsent"]
    };
    for (column, &(large_rows, size)) in columns
        .iter()
        .flat_map(|column| cases().iter().map(move |case| (column, case)))
    {
        let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
        database
            .execute("ALTER TABLE outbox ADD unsent jsonb")
            .await;
        let rows = SMALL_ROWS + large_rows;
        insert(&database, 1..=SMALL_ROWS, column, 10).await;
        insert(&database, SMALL_ROWS + 1..=rows, column, size).await;
        let mut setup = Setup::new(&database);
        setup.set("snapshot.mode", "initial");
        setup.set("outboxd.snapshot.order.by", "type");
        allowance.apply(&mut setup);
        let topic = prepare_topic(&database, &mut setup).await;
        let mut pause_seconds = 2.0;
        if is_full_size() {
            // An unread result must outlast this timeout.
            let name = &database.name;
            database
                .execute(&format!(
                    "ALTER DATABASE {name} SET tcp_user_timeout = '2s'"
                ))
                .await;
            pause_seconds = 8.0;
        }
        let reader = topic::TopicReader::open(&kafka.address(), &topic);
        let outboxd = setup.spawn();
        eventually("the snapshot starts", async || {
            (reader.end_offset_sum() > 1).then_some(())
        })
        .await;
        kafka.suspend();
        eventually(
            "the snapshot waits for the broker or has ended",
            async || {
                let age = outboxd
                    .metric("outboxd_oldest_unacknowledged_age_seconds")
                    .await?;
                (age > pause_seconds || outboxd.is_reading().await).then_some(())
            },
        )
        .await;
        kafka.resume();
        outboxd.wait_until_reading().await;
        assert_eq!(outboxd.log().matches("Snapshot: sending").count(), 1);
        assert!(reader.end_offset_sum() >= rows.into());
        let subject = format!("paused snapshot, {size} bytes in column {column}");
        allowance.record(&subject, outboxd.peak_memory_kib(), overhead_mib(size));
    }
    allowance.assert_respected();
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_reads_large_rows_after_small_ones() {
    let mut allowance = Allowance::for_test_size().await;
    for &(large_rows, size) in cases() {
        let polled = PolledOutbox::with_outbox(Services::shared()).await;
        let database = &polled.database;
        let rows = SMALL_ROWS + large_rows;
        insert(database, 1..=SMALL_ROWS, "payload", 10).await;
        insert(database, SMALL_ROWS + 1..=rows, "payload", size).await;
        // A small row must not overtake the large ones at which a batch ended.
        insert(database, rows + 1..=rows + SMALL_ROWS, "payload", 10).await;
        let mut setup = polled.instance_setup("single");
        allowance.apply(&mut setup);
        let topic = prepare_topic(database, &mut setup).await;
        let outboxd = setup.spawn();
        polled.wait_until_processed().await;
        let subject = format!("polling, rows of {size} bytes");
        allowance.record(&subject, outboxd.peak_memory_kib(), overhead_mib(size));
        assert_sent_in_order(database, &topic, rows + SMALL_ROWS, 1);
    }
    allowance.assert_respected();
}
