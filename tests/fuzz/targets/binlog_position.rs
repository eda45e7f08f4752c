//! Fuzzes MySQL's GTID sets and stored offsets.

use outboxd::internals::binlog::normalise_position;

pub fn target(input: &[u8]) {
    let Some(written) = str::from_utf8(input).ok().and_then(normalise_position) else {
        return;
    };
    // The first pass may drop one of Debezium's fields.
    let again = normalise_position(&written).expect("outboxd should read what it writes");
    assert_eq!(normalise_position(&again), Some(again));
}
