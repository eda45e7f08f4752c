//! Fuzzes the parser of the statements in MySQL's binlog.

use outboxd::internals::binlog::classify_statement;

const ANSI_QUOTES: u64 = 1 << 2;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;

pub fn target(input: &[u8]) {
    for sql_mode in [0, ANSI_QUOTES | NO_BACKSLASH_ESCAPES] {
        let commented = [b"/* DROP TABLE outbox */ ", input].concat();
        assert_eq!(
            classify_statement(&commented, sql_mode),
            classify_statement(input, sql_mode)
        );
    }
}
