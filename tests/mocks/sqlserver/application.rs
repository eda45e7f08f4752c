//! Statements issued by clients other than outboxd.
//!
//! The tests that run on any server (`tests/it/sqlserver/any_server`) use these statements to
//! create databases, enable CDC, and write and read messages.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::pattern::match_pattern;
use super::value::{DataType, Value};
use super::wire::ResultSet;
use super::{DatabaseState, StatementResult, single_row};

/// The database to connect to when creating other databases.
pub const MASTER: &str = "master";
pub const CREATE_DATABASE: &str = "CREATE DATABASE {}";
/// Disconnects the remaining sessions. Not every server supports or requires this.
pub const DISCONNECT_SESSIONS: &str = "ALTER DATABASE {} SET SINGLE_USER WITH ROLLBACK IMMEDIATE";
pub const DROP_DATABASE: &str = "DROP DATABASE {}";
/// Counts the existing objects in a database that the tests could damage.
pub const COUNT_USER_OBJECTS: &str = "SELECT (SELECT COUNT(*) FROM sys.tables WHERE is_ms_shipped = 0) + (SELECT COUNT(*) FROM sys.databases WHERE name = DB_NAME() AND is_cdc_enabled = 1)";
/// Removes everything that the tests create.
pub const RESET_DATABASE: &str = "IF EXISTS (SELECT * FROM sys.databases WHERE name = DB_NAME() AND is_cdc_enabled = 1) EXEC sys.sp_cdc_disable_db; DROP SECURITY POLICY IF EXISTS dbo.Tenants; DROP FUNCTION IF EXISTS dbo.IsAccepted; DROP TABLE IF EXISTS dbo.OutboxMessages, dbo.Events, dbo.outboxd_position; DROP TYPE IF EXISTS dbo.Document";

/// The setup script shipped to users.
pub const TABLES_SCRIPT: &str = include_str!("../../../sql/sqlserver/outbox-messages.sql");
pub const SELECT_ENGINE_EDITION: &str = "SELECT CAST(SERVERPROPERTY('EngineEdition') AS int)";

pub const INSERT_MESSAGE: &str = "INSERT INTO dbo.OutboxMessages (MessageId, Type, Payload, PartitionKey) VALUES (@P1, @P2, @P3, @P4); SELECT CAST(SCOPE_IDENTITY() AS bigint)";
/// Selects all messages, including rows locked by a transaction.
pub const SELECT_MESSAGES: &str = "SELECT PartitionKey, MessageId, CAST(CASE WHEN ProcessedOnUtc IS NULL THEN 0 ELSE 1 END AS bit) FROM dbo.OutboxMessages WITH (NOLOCK) ORDER BY Id";
pub const BEGIN: &str = "IF @@TRANCOUNT = 0 BEGIN TRANSACTION";
pub const COMMIT: &str = "IF @@TRANCOUNT > 0 COMMIT TRANSACTION";
/// Adds the column used by workers that lease rows.
pub const ADD_LEASE_COLUMN: &str =
    "ALTER TABLE dbo.OutboxMessages ADD LockedUntilUtc datetime2 NULL";
/// Leases all rows for the given number of minutes, as a third-party worker would.
pub const LEASE_ALL_ROWS: &str =
    "UPDATE dbo.OutboxMessages SET LockedUntilUtc = DATEADD(minute, {}, SYSUTCDATETIME())";
pub const DROP_INDEX: &str = "DROP INDEX IX_Outbox_Pending ON dbo.OutboxMessages";

pub const ADD_SECOND_INSTANCE: &str = "EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'OutboxMessages', @role_name = NULL, @supports_net_changes = 0, @capture_instance = N'dbo_OutboxMessages_2'";
pub const DROP_FIRST_INSTANCE: &str = "EXEC sys.sp_cdc_disable_table @source_schema = N'dbo', @source_name = N'OutboxMessages', @capture_instance = N'dbo_OutboxMessages'";
/// Selects the commit LSN and sequence value of each change in the first capture instance.
pub const SELECT_CHANGE_POSITIONS: &str = "SELECT __$start_lsn, __$seqval FROM cdc.dbo_OutboxMessages_CT ORDER BY __$start_lsn, __$seqval";
/// Counts the changes in the second capture instance.
pub const COUNT_CAPTURED_CHANGES: &str = "SELECT COUNT(*) FROM cdc.dbo_OutboxMessages_2_CT";
pub const CLEAN_UP: &str = "DECLARE @low binary(10) = sys.fn_cdc_get_max_lsn(); EXEC sys.sp_cdc_cleanup_change_table @capture_instance = N'dbo_OutboxMessages_2', @low_water_mark = @low";

pub fn execute(state: &mut DatabaseState, sql: &str) -> StatementResult {
    if let Some(name) = match_pattern(CREATE_DATABASE, sql) {
        let name = name[0].trim_matches(['[', ']']);
        let mut created =
            DatabaseState::new(name, Vec::new(), Arc::clone(&state.unknown_statements));
        created.cdc.captures_on_commit = true;
        state
            .databases
            .insert(name.to_owned(), Arc::new(Mutex::new(created)));
        return Some(Ok(Vec::new()));
    }
    if let Some(name) = match_pattern(DROP_DATABASE, sql) {
        state.databases.remove(name[0].trim_matches(['[', ']']));
        return Some(Ok(Vec::new()));
    }
    if match_pattern(DISCONNECT_SESSIONS, sql).is_some() {
        return Some(Ok(Vec::new()));
    }
    let number = |number: usize| {
        let number = Value::Number(i64::try_from(number).unwrap());
        Some(Ok(single_row(vec![(DataType::Number, number)])))
    };
    match sql {
        COUNT_USER_OBJECTS => return number(state.tables.len()),
        RESET_DATABASE => {
            state.tables.clear();
            state.cdc = super::cdc::CdcState::default();
            state.cdc.captures_on_commit = true;
        }
        ADD_SECOND_INSTANCE => state.cdc.add_instance(
            &state.tables,
            0,
            "dbo_OutboxMessages_2".to_owned(),
            state.utc_offset,
        ),
        DROP_FIRST_INSTANCE => drop(state.cdc.instances.remove(0)),
        SELECT_CHANGE_POSITIONS => {
            let change_positions = state.cdc.instances.first()?.change_positions();
            return Some(Ok(vec![ResultSet {
                columns: vec![DataType::Binary; 2],
                rows: change_positions.map(Vec::from).collect(),
            }]));
        }
        COUNT_CAPTURED_CHANGES => return number(state.cdc.instances.last()?.len()),
        CLEAN_UP => state.cdc.clean_up(state.utc_offset),
        _ if sql.starts_with("DELETE FROM [dbo].[outboxd_position] WHERE")
            && !sql.contains("; ") =>
        {
            state.cdc.positions = Some(BTreeMap::new());
        }
        _ if sql.starts_with("INSERT INTO [dbo].[outboxd_position]") => {
            let row = match_pattern(
                "INSERT INTO [dbo].[outboxd_position] (connector, table_id, commit_lsn) VALUES (N'{}', {}, {})",
                sql.trim_end_matches(';'),
            )?;
            let position =
                super::cdc::Lsn::from_str_radix(row[2].trim_start_matches("0x"), 16).ok()?;
            let positions = state.cdc.positions.as_mut()?;
            positions.insert((row[0].to_owned(), row[1].parse().ok()?), position);
        }
        _ => return None,
    }
    Some(Ok(Vec::new()))
}
