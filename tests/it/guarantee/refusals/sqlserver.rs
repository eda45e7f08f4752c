//! The statements whose refusal stops delivery from SQL Server.

use super::Guard;

#[rustfmt::skip]
pub const COMMON: &[Guard] = &[
    Guard::new("SET ANSI_NULLS", "The settings fix the isolation level, and roll back after an error."),
    Guard::new("SELECT DB_NAME()", "The name's spelling decides topics, and the key of Debezium's offset."),
    Guard::new("TYPE_NAME(c.system_type_id)", "It reads an outbox's columns."),
    Guard::new("c.encryption_type", "Masks, encryption and policies alter or hide rows."),
    Guard::new("sp_getapplock | sp_releaseapplock", "It claims the source, and shows the connector's identity."),
];

#[rustfmt::skip]
pub const POLLING: &[Guard] = &[
    Guard::new("t.modify_date", "It detects a migration."),
    Guard::new("SELECT t.object_id, s.name, t.name", "It finds the outboxes."),
    Guard::new("i.filter_definition", "A unique key identifies the rows."),
    Guard::new("IF 1 = 0", "Invalid SQL in the mapping must stop a table before a row is sent."),
    Guard::new("WHERE LEN( | WHERE DATALENGTH(", "A mark must fit its column."),
    Guard::new("SELECT @@SPID", "It names the locks that show the connector's identity."),
    Guard::new("APPLOCK_TEST", "It finds the other instances, and rival connectors."),
    Guard::new("AND [aggregateid] IS NOT NULL", "A dead row holds back its key."),
    Guard::new("WITH (NOLOCK)", "A locked row holds back its key."),
    Guard::new("SELECT TOP (@P1) [id] FROM", "It finds the pending rows."),
    Guard::new("FOR JSON PATH", "It reads or marks a version of a row."),
];

#[rustfmt::skip]
pub const CHANGE_TABLES: &[Guard] = &[
    Guard::new("FROM cdc.change_tables ORDER BY", "It finds the outboxes, and detects removed changes."),
    Guard::new("SELECT OBJECT_ID(@P1)", "A hidden change table would seem to have no columns."),
    Guard::new("SELECT TOP (1) start_lsn", "It finds the end of what has been captured."),
    Guard::new("tran_id <> 0x00", "It detects a restored database."),
    Guard::new("SYSDATETIMEOFFSET()) FROM cdc.lsn_time_mapping WHERE start_lsn >=", "A position's time is the start of any later gap."),
    Guard::new("WITH TIES", "It reads the changes."),
    Guard::new("SELECT table_id, commit_lsn", "It tells whether the position is in the table or in the topic."),
    Guard::new("SELECT connector, table_id", "It reads the position and the gaps."),
    Guard::new("c.name IN ('connector'", "It finds a position in a former table."),
    Guard::new("commit_lsn) VALUES", "It stores the position and the gaps."),
];
