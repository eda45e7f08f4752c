//! Tests of the order and the stored form of positions.

use serde_json::json;

use super::*;
use crate::source::mysql::binlog::columns::tests::{define, table};

const SERVER: &str = "aaaaaaaa-0000-0000-0000-000000000000";

fn at(file: &str, offset: u64) -> BinlogPosition {
    BinlogPosition {
        server: Some(SERVER.into()),
        ..BinlogPosition::new(BinlogFile::parse(file).unwrap(), offset)
    }
}

fn gtid(number: u64) -> Gtid {
    let set: GtidSet = format!("{SERVER}:{number}").parse().unwrap();
    let run = set.runs().next().unwrap();
    Gtid::new(run.origin, number).unwrap()
}

fn commit(position: &mut BinlogPosition, gtid: Option<Gtid>) {
    let mark = TransactionMark {
        start: position.offset,
        checksum: 77,
        server_id: 5,
    };
    position.commit(mark, gtid.as_ref(), 1_700_000_000, mark.start + 100);
}

fn assert_ascending(positions: &[BinlogPosition]) {
    for (i, a) in positions.iter().enumerate() {
        for (j, b) in positions.iter().enumerate() {
            assert_eq!(a.covers(b), i >= j, "{i}: {a}, {j}: {b}");
        }
    }
}

#[test]
fn order_holds_across_files_gtid_modes_and_servers() {
    let mut position = at("binlog.999999", u64::from(u32::MAX) - 150);
    position.is_snapshot_due = true;
    let mut positions = vec![position.clone()];
    position = position.after_snapshot().unwrap();
    assert!(position.after_snapshot().is_none());
    positions.push(position.clone());
    for gtid in [None, Some(gtid(1)), None] {
        positions.push(position.transaction_at(position.offset));
        commit(&mut position, gtid);
        positions.push(position.clone());
    }
    assert!(position.rotate("binlog.1000000"));
    positions.push(position.clone());
    assert!(position.rotate("renamed.000001"));
    positions.push(position);
    positions.push(BinlogPosition {
        epoch: 2,
        server: Some("other".into()),
        ..at("binlog.000001", 4)
    });
    assert_ascending(&positions);
}

#[test]
fn offsets_of_different_servers_are_not_compared() {
    let (mut first, second) = (at("binlog.000001", 4), at("binlog.000002", 4));
    first.server = Some("other".into());
    assert!(!first.covers(&second) && !second.covers(&first));
}

#[test]
fn rotation_never_moves_back() {
    let mut position = at("binlog.000003", 500);
    assert!(position.rotate("binlog.000003"));
    for name in ["binlog.000002", "binlog", "binlog.+4"] {
        assert!(!position.rotate(name), "{name}");
    }
    assert_eq!(position.to_string(), "binlog.000003:500");
}

#[test]
fn new_file_is_stored_soon_and_fills_holes() {
    let mut stored = at("binlog.000003", 500);
    commit(&mut stored, Some(gtid(1)));
    let mut position = stored.clone();
    commit(&mut position, Some(gtid(3)));
    assert!(!position.supersedes(&stored) && !position.has_read(&gtid(2)));
    assert!(position.rotate("binlog.000004"));
    position.on_previous_gtids(&format!("{SERVER}:1-3").parse().unwrap(), 197);
    assert!(position.supersedes(&stored) && position.has_read(&gtid(2)));
}

#[test]
fn new_columns_or_gtid_mode_are_stored_soon() {
    let stored = at("binlog.000003", 500);

    let mut position = stored.clone();
    commit(&mut position, Some(gtid(1)));
    assert!(position.supersedes(&stored));

    let mut position = stored.clone();
    Arc::make_mut(&mut position.tables).define(&table("outbox"), &define("id"));
    assert!(position.supersedes(&stored));
}

#[test]
fn stored_form_is_stable() {
    let mut position = at("binlog.000003", 500);
    position.epoch = 2;
    position.on_format_description(1_600_000_000);
    commit(&mut position, Some(gtid(7)));
    let offset = json!({
        "file": "binlog.000003", "pos": 600, "gtids": format!("{SERVER}:7"),
        "ts_sec": 1_700_000_000, "server_id": 5,
        "outboxd_version": 1, "outboxd_epoch": 2, "outboxd_server_uuid": SERVER,
        "outboxd_file_created": 1_600_000_000, "outboxd_last_start": 500,
        "outboxd_last_checksum": 77, "outboxd_gtids_complete": true,
    });
    assert_eq!(position.to_offset(), offset);
    let read = BinlogPosition::from_offset(&offset).unwrap();
    assert_eq!(read.to_offset(), offset);
    position.is_snapshot_due = true;
    let due = position.to_offset();
    assert_eq!(
        (&due["snapshot"], &due["snapshot_completed"]),
        (&json!(true), &json!(false))
    );
    assert!(BinlogPosition::from_offset(&due).unwrap().is_snapshot_due);
}

#[test]
fn debezium_transaction_is_read_again_from_its_start() {
    let position = BinlogPosition::from_offset(&json!({
        "transaction_id": null, "ts_sec": 1_700_000_000, "file": "binlog.000001", "pos": 3109,
        "gtids": format!("{SERVER}:1-12"), "row": 1, "server_id": 1, "event": 2,
    }));
    let position = position.unwrap();
    assert_eq!(position.to_string(), "binlog.000001:3109");
    assert!(position.has_complete_gtids && !position.has_read(&gtid(13)));
    assert_eq!(position.interrupted, Some(1));
    let offset = position.to_offset();
    assert!(offset.get("event").is_none() && offset.get("row").is_none());
}

#[test]
fn only_an_unfinished_initial_snapshot_is_due() {
    for (snapshot, completed, expected) in [
        (json!(true), json!(null), true),
        (json!("true"), json!(null), true),
        (json!("INITIAL"), json!(false), true),
        (json!("INITIAL"), json!(true), false),
        (json!("BLOCKING"), json!(false), false),
        (json!(false), json!(null), false),
        (json!(null), json!(null), false),
    ] {
        let offset =
            json!({"file": "b.1", "pos": 4, "snapshot": snapshot, "snapshot_completed": completed});
        let position = BinlogPosition::from_offset(&offset).unwrap();
        assert_eq!(position.is_snapshot_due, expected, "{offset}");
    }
}

#[test]
fn foreign_or_later_offset_is_refused() {
    for offset in [
        json!({"lsn": 1}),
        json!({"file": "b.1"}),
        json!({"file": "", "pos": 0}),
        json!({"file": "b.1", "pos": -1}),
        json!({"file": "b.1", "pos": 4, "gtids": "0-1-5"}),
        json!({"file": "b.1", "pos": 4, "outboxd_tables": "{"}),
        json!({"file": "b.1", "pos": 4, "outboxd_version": 2}),
    ] {
        assert!(BinlogPosition::from_offset(&offset).is_none(), "{offset}");
    }
}
