//! Killing outboxd at any time does not lose or reorder events (rules R1 to R4).

use std::time::{Duration, Instant};

use tokio_postgres::types::PgLsn;

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::second_slot::{CommitLog, SecondSlot};
use crate::support::seed;
use crate::support::services::Services;
use crate::support::topic::Record;
use crate::support::workload::{self, Anomalies, Workload};

const KILLS: usize = 30;
/// The maximum time between starting and killing a process.
const MAX_LIFETIME: Duration = Duration::from_millis(1500);

/// Asserts that the verdict contains no anomalies other than duplicates.
#[track_caller]
fn assert_only_duplicates(verdict: &Anomalies) {
    let Anomalies {
        missing,
        unexpected: invented,
        out_of_order,
        duplicates: _,
    } = verdict;
    assert_eq!(
        (*missing, *invented, *out_of_order),
        (0, 0, 0),
        "{verdict:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn random_kills_under_load_do_not_lose_or_reorder_events() {
    let seed = seed();
    println!("OUTBOXD_TEST_SEED={seed} reproduces the kill times and transactions");
    let mut random = fastrand::Rng::with_seed(seed);
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let setup = Setup::new(&database);
    // Create the slot first: outboxd does not deliver events committed before the slot exists.
    assert_eq!(setup.start().await.stop().await, 0);
    let second_slot = SecondSlot::create(&database).await;
    let load = Workload::start_seeded(&database, 8, random.u64(..)).await;

    let started = Instant::now();
    let mut startup_kills = 0;
    for _ in 0..KILLS {
        let mut outboxd = setup.spawn();
        // The kill time is deliberately random and may fall within startup. Squaring the factor
        // gives short lifetimes as much coverage as long ones.
        tokio::time::sleep(MAX_LIFETIME.mul_f64(random.f64().powi(2))).await;
        outboxd.kill();
        startup_kills += usize::from(!outboxd.log().contains("Streaming "));
    }
    let rate = load.committed_transactions() as f64 / started.elapsed().as_secs_f64();
    let _outboxd = setup.start().await;
    let (written, records) = load.finish_and_read(&database).await;
    let log = second_slot.read(&database).await;

    let sequence_verdict = workload::verify_delivery(&written, &records);
    let wal_verdict = log.verify(&records);
    let (median, largest) = log.median_and_max_size();
    println!(
        "{KILLS} x kill -9 at random times, {startup_kills} of them during startup, \
         at {rate:.0} transactions/s (events per transaction: median {median}, max {largest}): \
         {} events, {sequence_verdict:?}; second slot: {} events, {wal_verdict:?}",
        written.len(),
        log.events().count(),
    );
    assert_only_duplicates(&sequence_verdict);
    assert_only_duplicates(&wal_verdict);
    assert_eq!(
        written.len(),
        log.events().count(),
        "the oracles should agree"
    );
}

#[test]
fn oracles_detect_missing_unexpected_duplicate_and_reordered_events() {
    let record = |id: &str, number: u64| Record {
        topic: String::new(),
        partition: 0,
        offset: 0,
        key: Some(b"k".to_vec()),
        value: Some(format!(r#"{{"n": {number}}}"#).into_bytes()),
        headers: vec![("id".to_owned(), Some(id.as_bytes().to_vec()))],
        timestamp: None,
    };
    let text = "BEGIN 7
table public.outbox: INSERT: id[uuid]:'a' aggregate_type[text]:'load'
table public.counters: UPDATE: key[text]:'k' n[bigint]:2
table public.outbox: INSERT: id[uuid]:'b' aggregate_type[text]:'load'
COMMIT 7
BEGIN 8
COMMIT 8
BEGIN 9
table public.outbox: INSERT: id[uuid]:'c' aggregate_type[text]:'load'
COMMIT 9
BEGIN 10
table public.outbox: INSERT: id[uuid]:'d' aggregate_type[text]:'load'
COMMIT 10";
    let log = CommitLog::from_changes(
        text.lines()
            .zip(1..)
            .map(|(line, lsn)| (PgLsn::from(lsn), line)),
    );
    let events: Vec<&str> = log.events().collect();
    assert_eq!(events, ["a", "b", "c", "d"]);
    let ends: Vec<u64> = log
        .transactions
        .iter()
        .map(|transaction| transaction.end_lsn)
        .collect();
    assert_eq!(ends, [5, 10, 13]);
    let written = events.iter().map(|id| (*id).to_owned()).collect();
    let (a, b, c, d) = (
        record("a", 1),
        record("b", 2),
        record("c", 3),
        record("d", 4),
    );
    for (topic, expected) in [
        (vec![&a, &b, &c, &d], [0, 0, 0, 0]),
        (vec![&a, &c, &d], [1, 0, 0, 0]),
        (vec![&a, &b, &record("x", 3), &c, &d], [0, 1, 0, 0]),
        (vec![&a, &b, &c, &b, &c, &d], [0, 0, 2, 0]),
        (vec![&a, &c, &b, &c, &d], [0, 0, 1, 1]),
    ] {
        let topic: Vec<Record> = topic.into_iter().cloned().collect();
        let [missing, invented, duplicates, out_of_order] = expected;
        let expected = Anomalies {
            missing,
            unexpected: invented,
            duplicates,
            out_of_order,
        };
        assert_eq!(log.verify(&topic), expected);
        assert_eq!(workload::verify_delivery(&written, &topic), expected);
    }
}
