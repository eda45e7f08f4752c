//! Tests of resuming a stream from a stored position.

use serde_json::{Value, json};

use super::*;
use crate::model::Timestamp;

/// A transaction that commits at `commit`, with the positions of its rows.
#[derive(Clone)]
struct Tx {
    commit: u64,
    time: i64,
    rows: Vec<u64>,
}

/// Returns a single row, a COPY of two WAL records, and a transaction that began before both.
fn wal() -> Vec<Tx> {
    let tx = |commit: u64, rows: &[u64]| Tx {
        commit,
        time: commit.cast_signed(),
        rows: rows.to_vec(),
    };
    vec![
        tx(200, &[110]),
        tx(300, &[210, 210, 210, 250, 250]),
        tx(400, &[105, 310]),
    ]
}

fn origin(timeline: u32, wal_end: u64) -> WalOrigin {
    WalOrigin {
        system: SystemIdentity {
            system_id: "7".to_owned(),
            timeline,
            wal_end: Lsn::new(wal_end),
        },
        database: "claims".to_owned(),
        slot: "outbox".to_owned(),
        former_slots: Vec::new(),
        start: Lsn::new(100),
    }
}

fn begin(tx: &Tx) -> Begin {
    Begin {
        final_lsn: Lsn::new(tx.commit),
        commit_time: Timestamp::from_unix_micros(tx.time),
        xid: Xid(u32::try_from(tx.commit).unwrap()),
    }
}

/// Streams until `limit` rows are sent, and returns their indexes in the stream.
fn stream(journal: &mut WalJournal, wal: &[Tx], limit: usize) -> Result<Vec<usize>, Failure> {
    let (mut sent, mut index) = (Vec::new(), 0);
    for tx in wal {
        journal.begin(begin(tx), &[]);
        for lsn in &tx.rows {
            if !journal.on_row(Lsn::new(*lsn), false)? {
                if sent.len() == limit {
                    return Ok(sent);
                }
                journal.on_sent("orders");
                sent.push(index);
            }
            index += 1;
        }
        journal.commit(Lsn::new(tx.commit + 8));
    }
    journal.on_keepalive(journal.origin.system.wal_end)?;
    Ok(sent)
}

fn position_after(rows: usize) -> Vec<u8> {
    let mut journal = WalJournal::resume(origin(1, 500), None, &mut None).unwrap();
    stream(&mut journal, &wal(), rows).unwrap();
    journal.capture_position().unwrap()
}

/// Reconnects like the connector until a stream ends without an error, and returns what was sent.
fn resume(position: &[u8], origin: &WalOrigin, wal: &[Tx]) -> Vec<usize> {
    let mut divergence: Option<Divergence> = None;
    for _ in 0..3 {
        let Ok(mut journal) = WalJournal::resume(origin.clone(), Some(position), &mut divergence)
        else {
            continue;
        };
        match stream(&mut journal, wal, usize::MAX) {
            Ok(sent) if !journal.is_tentative() => return sent,
            Ok(_) => panic!("the stream has ended with unconfirmed rows"),
            Err(_) => divergence = journal.divergence(),
        }
    }
    panic!("the stream restarts indefinitely");
}

fn without_own_fields(position: &[u8]) -> Vec<u8> {
    let mut offset: Value = serde_json::from_slice(position).unwrap();
    offset
        .as_object_mut()
        .unwrap()
        .retain(|name, _| !name.starts_with("outboxd_"));
    offset.to_string().into_bytes()
}

#[test]
fn stream_resumes_after_any_row() {
    for rows in 1..=8 {
        let sent = resume(&position_after(rows), &origin(1, 500), &wal());
        assert_eq!(sent, Vec::from_iter(rows..8));
    }
}

#[test]
fn stored_format_is_stable() {
    let position: Value = serde_json::from_slice(&position_after(5)).unwrap();
    let expected = json!({
        "lsn": 210, "lsn_proc": 210, "lsn_commit": 208, "messageType": "INSERT", "txId": 300, "ts_usec": 300,
        "outboxd_format": 1, "outboxd_system": "7", "outboxd_timeline": 1,
        "outboxd_database": "claims", "outboxd_slot": "outbox",
        "outboxd_commit_lsn": 300, "outboxd_xid": 300, "outboxd_commit_time": 300, "outboxd_checksum": 0,
        "outboxd_row_lsn": 250, "outboxd_rows": 1, "outboxd_start_lsn": 100,
    });
    assert_eq!(position, expected);
}

#[test]
fn debezium_fields_never_name_a_partly_sent_wal_record() {
    let lsn =
        |rows| serde_json::from_slice::<Value>(&position_after(rows)).unwrap()["lsn_proc"].as_u64();
    let positions: Vec<_> = (1..=8).filter_map(lsn).collect();
    assert_eq!(positions, [110, 110, 110, 210, 210, 250, 105, 310]);
}

#[test]
fn debezium_offset_duplicates_only_rows_that_share_its_position() {
    let sent = |rows| {
        resume(
            &without_own_fields(&position_after(rows)),
            &origin(1, 500),
            &wal(),
        )
    };
    assert_eq!(sent(1), [1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(sent(4), [2, 3, 4, 5, 6, 7]);
    assert_eq!(sent(7), [7]);
}

#[test]
fn debezium_offset_of_a_snapshot_or_a_begin_skips_no_row_of_its_own() {
    let offset = |extra: Value| {
        let mut offset =
            json!({"lsn": 110, "lsn_proc": 110, "lsn_commit": 100, "txId": 200, "ts_usec": 200});
        offset
            .as_object_mut()
            .unwrap()
            .extend(extra.as_object().unwrap().clone());
        resume(offset.to_string().as_bytes(), &origin(1, 500), &wal()).len()
    };
    assert_eq!(offset(json!({"messageType": "INSERT"})), 7);
    assert_eq!(offset(json!({"messageType": "BEGIN"})), 8);
    assert_eq!(
        offset(json!({"messageType": "INSERT", "snapshot": "INITIAL"})),
        8
    );
}

#[test]
fn position_behind_the_slot_skips_nothing() {
    assert_eq!(
        resume(&position_after(1), &origin(1, 500), &wal()[1..]).len(),
        7
    );
}

#[test]
fn restored_database_loses_no_event() {
    // The same statements ran again, so only the commit times differ.
    let mut replayed = wal();
    replayed[1..].iter_mut().for_each(|tx| tx.time -= 1);
    for position in [position_after(7), without_own_fields(&position_after(7))] {
        assert_eq!(resume(&position, &origin(1, 500), &replayed).len(), 8);
        assert_eq!(resume(&position, &origin(1, 500), &replayed[..2]).len(), 6);
        assert_eq!(resume(&position, &origin(1, 350), &replayed[..2]).len(), 6);
    }
}

#[test]
fn nothing_is_confirmed_until_the_stored_transaction_appears() {
    let position = position_after(7);
    let mut journal = WalJournal::resume(origin(1, 350), Some(&position), &mut None);
    assert!(journal.is_err());
    journal = WalJournal::resume(origin(1, 500), Some(&position), &mut None);
    let mut journal = journal.unwrap();
    journal.begin(begin(&wal()[0]), &[]);
    assert!(journal.on_row(Lsn::new(110), false).unwrap() && journal.is_tentative());
    journal.begin(begin(&wal()[2]), &[]);
    assert!(!journal.is_tentative());
}

#[test]
fn outdated_end_of_the_wal_causes_no_duplicates() {
    let (position, mut divergence) = (position_after(7), None);
    assert!(WalJournal::resume(origin(1, 350), Some(&position), &mut divergence).is_err());
    let mut journal = WalJournal::resume(origin(1, 500), Some(&position), &mut divergence).unwrap();
    assert_eq!(stream(&mut journal, &wal(), usize::MAX).unwrap(), [7]);
}

#[test]
fn failover_skips_only_if_the_stored_transaction_has_survived() {
    let position = position_after(7);
    assert_eq!(resume(&position, &origin(2, 500), &wal()), [7]);

    // A copy whose clock was behind has written other transactions, and was promoted later.
    let mut promoted = wal();
    promoted.iter_mut().for_each(|tx| tx.time -= 1);
    for wal_end in [350, 500] {
        let sent = resume(&position, &origin(2, wal_end), &promoted[..2]);
        assert_eq!(sent, [0, 1, 2, 3, 4, 5]);
    }
}

#[test]
fn position_of_another_system_or_slot_is_ignored() {
    let (mut other_system, mut other_slot) = (origin(1, 500), origin(1, 500));
    other_system.system.system_id.push('0');
    other_slot.slot.push('2');
    for origin in [other_system, other_slot] {
        assert_eq!(resume(&position_after(7), &origin, &wal()).len(), 8);
    }
}

#[test]
fn row_at_the_end_of_a_message_is_not_taken_for_it() {
    let tx = &wal()[0];
    let mut journal = WalJournal::resume(origin(1, 500), None, &mut None).unwrap();
    journal.begin(begin(tx), &[]);
    journal.on_row(Lsn::new(110), true).unwrap();
    journal.on_sent("orders");
    // The next process does not read messages.
    assert_eq!(
        resume(
            &journal.capture_position().unwrap(),
            &origin(1, 500),
            &wal()
        )
        .len(),
        8
    );
}

#[test]
fn non_transactional_message_is_identified_by_its_content() {
    let read = |journal: &mut WalJournal, content: &[u8], sent_at| {
        let begin = Begin {
            final_lsn: Lsn::new(199),
            commit_time: Timestamp(sent_at),
            xid: Xid::NONE,
        };
        journal.begin(begin, content);
        journal.on_row(Lsn::new(200), true).unwrap()
    };
    let open =
        |position: Option<&[u8]>| WalJournal::resume(origin(1, 500), position, &mut None).unwrap();
    let mut journal = open(None);
    read(&mut journal, b"first", 1);
    journal.on_sent("orders");
    let position = journal.capture_position();
    assert!(read(&mut open(position.as_deref()), b"first", 2));
    assert!(!read(&mut open(position.as_deref()), b"other", 2));
}

/// Returns the proven range at the start of each transaction, as offsets.
fn proven_ranges(position: &[u8], start: u64, wal: &[Tx]) -> Vec<Option<(u64, u64)>> {
    let mut origin = origin(1, 500);
    origin.start = Lsn::new(start);
    let mut journal = WalJournal::resume(origin, Some(position), &mut None).unwrap();
    let range_at = |tx: &Tx| {
        journal.begin(begin(tx), &[]);
        let range = journal.proven_range();
        journal.commit(Lsn::new(tx.commit + 8));
        range.map(|range| (range.start().offset(), range.end().offset()))
    };
    wal.iter().map(range_at).collect()
}

#[test]
fn only_the_stored_transaction_proves_a_range() {
    let position = position_after(3);
    let ranges = proven_ranges(&position, 150, &wal());
    assert_eq!(ranges, [None, Some((100, 300)), None]);

    let mut restored = wal();
    restored[1].time += 1;
    assert_eq!(proven_ranges(&position, 150, &restored), [None; 3]);
    let debeziums = without_own_fields(&position);
    assert_eq!(proven_ranges(&debeziums, 150, &wal()), [None; 3]);
}

#[test]
fn position_without_a_start_resumes_but_proves_no_range() {
    let mut position: Value = serde_json::from_slice(&position_after(3)).unwrap();
    let fields = position.as_object_mut().unwrap();
    fields.remove("outboxd_start_lsn").unwrap();
    let position = position.to_string().into_bytes();
    let sent = resume(&position, &origin(1, 500), &wal());
    assert_eq!(sent, Vec::from_iter(3..8));
    assert_eq!(proven_ranges(&position, 150, &wal()), [None; 3]);
}

#[test]
fn proven_range_starts_where_the_slot_was_furthest() {
    for (start, expected) in [(150, 150), (50, 100)] {
        let mut origin = origin(1, 500);
        origin.start = Lsn::new(start);
        let mut journal = WalJournal::resume(origin, Some(&position_after(3)), &mut None).unwrap();
        stream(&mut journal, &wal(), usize::MAX).unwrap();
        let ranges = proven_ranges(&journal.capture_position().unwrap(), start, &wal());
        assert_eq!(ranges, [None, None, Some((expected, 400))]);
    }
}

/// Returns which parts of a key change at 110, and of the delete after it, a position covers.
fn covered_parts(position: &[u8]) -> [bool; 4] {
    let mut journal = WalJournal::resume(origin(1, 500), Some(position), &mut None).unwrap();
    journal.begin(begin(&wal()[0]), &[]);
    [(110, 1), (110, 2), (110, 3), (120, 1)]
        .map(|(lsn, part)| journal.on_part(Lsn::new(lsn), part).unwrap())
}

#[test]
fn position_within_a_change_covers_only_its_earlier_parts() {
    let mut journal = WalJournal::resume(origin(1, 500), None, &mut None).unwrap();
    journal.begin(begin(&wal()[0]), &[]);

    for sent in 1..=3 {
        journal.on_part(Lsn::new(110), sent).unwrap();
        journal.on_sent("orders");
        let position = journal.capture_position().unwrap();
        assert_eq!(
            covered_parts(&position),
            [1, 2, 3, 4].map(|part| part <= sent)
        );

        // Neither the router nor Debezium would skip the row.
        assert_eq!(resume(&position, &origin(1, 500), &wal()).len(), 8);
        assert_eq!(
            serde_json::from_slice::<Value>(&position).unwrap()["lsn"],
            100
        );
    }
}

#[test]
fn debeziums_offset_covers_only_the_first_part_of_its_change() {
    for kind in ["UPDATE", "DELETE"] {
        let offset = json!({"lsn": 110, "lsn_commit": 100, "messageType": kind, "txId": 200, "ts_usec": 200});
        assert_eq!(
            covered_parts(offset.to_string().as_bytes()),
            [true, false, false, false]
        );
    }
}
