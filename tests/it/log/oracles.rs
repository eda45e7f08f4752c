//! The oracles of the load and chaos tests detect each kind of anomaly.

use tokio_postgres::types::PgLsn;

use crate::support::second_slot::CommitLog;
use crate::support::topic::Record;
use crate::support::workload::{self, Anomalies};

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
