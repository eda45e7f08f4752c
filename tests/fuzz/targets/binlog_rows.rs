//! Fuzzes MySQL's table maps and row images, including binary JSON.

use outboxd::internals::binlog::decode_rows;

/// The input is the length of a table map in one byte, the map, and the rows.
pub fn target(input: &[u8]) {
    let Some((length, rest)) = input.split_first() else {
        return;
    };
    let (map, rows) = rest.split_at(rest.len().min(usize::from(*length)));
    for count in decode_rows(map, rows).into_iter().flatten() {
        assert!(count <= rows.len(), "each row takes a byte");
    }
}
