-- Enables change data capture (CDC) for an outbox table on SQL Server, so that outboxd can read its change table.
-- The script is idempotent.
--
-- Run it with sqlcmd in the outbox database, as a member of db_owner (on SQL Server, sp_cdc_enable_db requires
-- sysadmin). SQL Server Agent must be running; Azure SQL Database uses its own scheduler.

IF NOT EXISTS (SELECT * FROM sys.databases WHERE database_id = DB_ID() AND is_cdc_enabled = 1)
EXEC sys.sp_cdc_enable_db;

IF NOT EXISTS (SELECT * FROM sys.tables WHERE object_id = OBJECT_ID(N'dbo.OutboxMessages') AND is_tracked_by_cdc = 1)
EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'OutboxMessages', @role_name = NULL, @supports_net_changes = 0;

-- Allows the service to insert payloads larger than 65,536 bytes into a captured table. Azure SQL Database does
-- not have this setting.
IF CAST(SERVERPROPERTY('EngineEdition') AS int) <> 5
EXEC (N'EXEC sp_configure ''max text repl size'', -1 RECONFIGURE');

-- Stores the position up to which events have been delivered.
IF OBJECT_ID(N'dbo.outboxd_position') IS NULL
CREATE TABLE dbo.outboxd_position (
    connector    nvarchar(200) NOT NULL,
    table_id     int NOT NULL,
    commit_lsn   binary(10) NOT NULL,
    stored_at    datetime2 NOT NULL DEFAULT SYSUTCDATETIME(),
    committed_at datetime2 NULL,
    PRIMARY KEY (connector, table_id)
);

-- The user needs no write access to the outbox table, and reads it only for outboxd replay.
GRANT SELECT ON SCHEMA::cdc TO outboxd;
GRANT SELECT, INSERT, UPDATE ON dbo.outboxd_position TO outboxd;

GRANT SELECT, VIEW DEFINITION ON dbo.OutboxMessages TO outboxd;

-- On SQL Server, run this to let outboxd report the CDC retention period:
--   USE msdb; CREATE USER outboxd FOR LOGIN outboxd; GRANT SELECT ON dbo.cdc_jobs TO outboxd;
