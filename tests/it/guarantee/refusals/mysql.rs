//! The statements whose refusal stops delivery from MySQL.

use super::Guard;

#[rustfmt::skip]
pub const COMMON: &[Guard] = &[
    Guard::new("SET NAMES utf8mb4", "The settings fix the encoding and the isolation level."),
    Guard::new("information_schema.tables WHERE table_type", "It finds the outboxes."),
    Guard::new("@@show_gipk", "A generated key would be hidden."),
    Guard::new("column_key FROM information_schema.columns", "It reads an outbox's columns."),
    Guard::new("SHOW CREATE TABLE", "It detects a migration."),
    Guard::new("SHOW INDEX FROM", "A unique key identifies the rows."),
    Guard::new("GET_LOCK(", "It claims the source, and shows the connector's identity."),
    Guard::new("IS_USED_LOCK(", "It finds the holder of a claim."),
];

#[rustfmt::skip]
pub const BINLOG: &[Guard] = &[
    Guard::new("SHOW GLOBAL VARIABLES", "Some settings keep events out of the binlog."),
    Guard::new("SHOW BINARY LOG STATUS | SHOW MASTER STATUS", "It finds the binlog's end and filters."),
    Guard::new("SHOW BINARY LOGS", "It detects purged files."),
    Guard::new("SHOW GLOBAL STATUS LIKE 'Uptime'", "A crash can remove the binlog's end."),
    Guard::new("@@GLOBAL.server_uuid", "It detects another server, and purged transactions."),
    Guard::new("@@lower_case_table_names", "It decides which changes belong to an outbox."),
    Guard::new("SELECT * FROM", "The catalog hides columns that the account cannot read."),
    Guard::new("SELECT stored_at, outboxd_offset", "It reads the position and the gaps."),
    Guard::new("column_name = 'outboxd_offset'", "It finds a position in a former table."),
    Guard::new("stored_at) VALUES", "It stores the first position."),
    Guard::new("SET outboxd_offset = _utf8mb4", "It stores the position."),
    Guard::new("SET @source_binlog_checksum", "It prepares the stream."),
    Guard::new("SET SESSION time_zone", "The settings fix a snapshot's values."),
    Guard::new("SELECT `id`", "It reads the snapshot's rows."),
    Guard::new("LOCK IN SHARE MODE", "A snapshot must wait for open transactions."),
];

#[rustfmt::skip]
pub const POLLING: &[Guard] = &[
    Guard::new("innodb_lock_wait_timeout", "A mark must not hold its locks while it waits."),
    Guard::new("SET SESSION wait_timeout", "A frozen instance must lose its claim."),
    Guard::new("SHOW SESSION VARIABLES", "A read-only server's rows could be sent but not marked."),
    Guard::new("DO 0", "It shows that the claim is still held."),
    Guard::new(") LIMIT 0", "Its refusal means that a configured condition is invalid."),
    Guard::new("EXPLAIN UPDATE", "Its refusal means that rows could be sent but not marked."),
    Guard::new("SELECT DISTINCT CAST(CONVERT(`aggregateid`", "A dead row holds back its key."),
    Guard::new("SELECT `id` FROM", "It lists the pending rows."),
    Guard::new("CONV(LEFT(SHA", "It reads the events, and locks the version that was sent."),
    Guard::new("(`PRIMARY`) SET `processed_at`", "It marks the rows."),
    Guard::new("COMMIT", "It commits the marks."),
];
