//! Tests of one index on librdkafka's mock cluster. Each use has a new cluster, whose records can differ.

use std::sync::atomic::AtomicBool;

use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::*;
use crate::sink::kafka::admin::AdminConnection;
use crate::sink::kafka::read::tests::{TEST_TIMEOUT, cluster_with};

const KEY: &str = r#"["claims",{"server":"a"}]"#;
const OTHER: &str = r#"["orders",{"server":"b"}]"#;
const OWN_OFFSET: &str = r#"{"lsn":2,"outboxd_slot":"claims"}"#;

/// A key, a value and a timestamp.
type Record = (&'static str, Option<&'static str>, i64);

/// Returns these records between others, which are more than the first searched range.
fn buried(records: &[Record]) -> Vec<Record> {
    let filler = [(OTHER, Some("filler"), 1); 40];
    [&filler, records, &filler].concat()
}

/// Uses the index on a partition with these records.
fn update(index: &mut PartitionIndex, records: &[Record], wanted: Option<&str>) {
    update_until(index, records, records.len(), wanted);
}

/// The same, if the records from `end` on are written after the partition's range was queried.
fn update_until(index: &mut PartitionIndex, records: &[Record], end: usize, wanted: Option<&str>) {
    let (_cluster, settings) = cluster_with(&[("offsets", 0)]);
    let producer: BaseProducer = settings.config.create().unwrap();
    for &(key, value, timestamp) in records {
        let mut record = BaseRecord::to("offsets").key(key).timestamp(timestamp);
        record.payload = value;
        producer.send(record).unwrap();
    }
    producer.flush(TEST_TIMEOUT).unwrap();

    let operation = Operation {
        connection: &AdminConnection::open(&settings).unwrap(),
        timeout: TEST_TIMEOUT,
        transaction_timeout: TEST_TIMEOUT,
        is_cancelled: &AtomicBool::new(false),
    };
    let partition = ("offsets".to_owned(), 0);
    let ranges = Ranges::from([(partition.clone(), 0..i64::try_from(end).unwrap())]);
    let mut indexes = Indexes(BTreeMap::from([(partition, index)]));
    let outcome = indexes.update(&operation, &ranges, wanted.map(str::as_bytes));
    outcome.unwrap();
}

fn look_up(index: &mut PartitionIndex, records: &[Record]) -> Option<String> {
    update(index, records, Some(KEY));
    let value = index.records.get(KEY.as_bytes())?.value.clone()?;
    Some(String::from_utf8(value).unwrap())
}

#[test]
fn only_new_records_are_read_again() {
    let mut index = PartitionIndex::default();
    let original = buried(&[(KEY, Some("first"), 1)]);
    assert_eq!(look_up(&mut index, &original).unwrap(), "first");

    // No broker would change a record, so this shows whether it is fetched.
    let mut records = buried(&[(KEY, Some("changed"), 1)]);
    assert_eq!(look_up(&mut index, &records).unwrap(), "first");

    records.extend(buried(&[(KEY, Some("second"), 2)]));
    assert_eq!(look_up(&mut index, &records).unwrap(), "second");
    records.push((KEY, None, 3));
    assert_eq!(look_up(&mut index, &records), None);
}

#[test]
fn recreated_topic_is_searched_again_whatever_its_length() {
    let original = buried(&[(KEY, Some("old"), 1)]);
    for length in [0, 5, original.len() - 1, original.len(), 200] {
        let mut index = PartitionIndex::default();
        assert_eq!(look_up(&mut index, &original).unwrap(), "old");

        let mut records = vec![(OTHER, Some("filler"), 2); length];
        let first = records.first_mut();
        let expected = first.map(|first| *first = (KEY, Some("new"), 2));
        let found = look_up(&mut index, &records);
        assert_eq!(found.as_deref(), expected.map(|()| "new"), "{length}");
    }
}

#[test]
fn debeziums_offset_is_found_behind_ours_unless_it_was_deleted() {
    for is_deleted in [false, true] {
        let mut records = buried(&[(KEY, Some("older"), 1), (KEY, Some("latest"), 1)]);
        records.extend(is_deleted.then_some((KEY, None, 1)));
        records.extend([(KEY, Some(OWN_OFFSET), 1); 40]);
        records.push((r#"["files",{"filename":"a"}]"#, Some("{}"), 1));

        // The search for one key ends early, and the search for all continues it.
        let mut index = PartitionIndex::default();
        assert_eq!(look_up(&mut index, &records).unwrap(), OWN_OFFSET);
        assert!(index.records.get(OTHER.as_bytes()).is_none());
        update(&mut index, &records, None);

        assert_eq!(index.records.iter().count(), 2);
        let found = index.records.into_foreign_values().remove(KEY.as_bytes());
        assert_eq!(found, (!is_deleted).then(|| b"latest".to_vec()));
    }
}

#[test]
fn recreated_topic_that_has_grown_since_its_query_has_no_unread_hole() {
    let mut index = PartitionIndex::default();
    update(&mut index, &[(OTHER, Some("old"), 1); 21], None);

    let mut records = vec![(OTHER, Some("new"), 2); 21];
    records[19].0 = KEY;
    update_until(&mut index, &records, 18, None);
    assert_eq!(look_up(&mut index, &records).unwrap(), "new");
}
