//! Fuzzes the bytes of MySQL's dump connection: packets, events, and compressed transactions.

use outboxd::internals::binlog::frame_events;

pub fn target(input: &[u8]) {
    let whole = frame_events(input, input.len().max(1));
    assert!(whole.0.iter().all(|(start, end, _)| start <= end));
    assert_eq!(frame_events(input, 13), whole, "fragmentation matters");
}
