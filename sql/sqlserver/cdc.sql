-- Enables change data capture (CDC) for an outbox table on SQL Server, so that outboxd can read its change table.
-- The script is idempotent.
--
-- Run it with sqlcmd in the outbox database, as a member of db_owner (on SQL Server, sp_cdc_enable_db requires
-- sysadmin). SQL Server Agent must be running; Azure SQL Database uses its own scheduler.

IF NOT EXISTS (SELECT * FROM sys.databases WHERE name = DB_NAME() AND is_cdc_enabled = 1)
EXEC sys.sp_cdc_enable_db;

-- Allows the service to insert payloads larger than 65,536 bytes into a captured table. Azure SQL Database does
-- not have this setting, so there such an insert fails once the table is captured.
IF CAST(SERVERPROPERTY('EngineEdition') AS int) <> 5
EXEC (N'EXEC sp_configure ''max text repl size'', -1 RECONFIGURE');

-- A captured table cannot be truncated, and its columns cannot be renamed.
IF NOT EXISTS (SELECT * FROM sys.tables WHERE object_id = OBJECT_ID(N'dbo.OutboxMessages') AND is_tracked_by_cdc = 1)
EXEC sys.sp_cdc_enable_table @source_schema = N'dbo', @source_name = N'OutboxMessages', @role_name = NULL, @supports_net_changes = 0;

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

-- Azure SQL Database keeps the CDC retention period in cdc.cdc_jobs.
GRANT SELECT ON cdc.change_tables TO outboxd;
GRANT SELECT ON cdc.lsn_time_mapping TO outboxd;
IF OBJECT_ID(N'cdc.cdc_jobs') IS NOT NULL EXEC (N'GRANT SELECT ON cdc.cdc_jobs TO outboxd');
GRANT SELECT, INSERT, UPDATE ON dbo.outboxd_position TO outboxd;
DECLARE @grants nvarchar(max) = N'';

-- The user can read the change tables of this outbox, but no others. Run the script again after adding a capture
-- instance. Only outboxd audit, find and replay read the outbox table itself.
SELECT @grants += N'GRANT SELECT ON cdc.' + QUOTENAME(capture_instance + N'_CT') + N' TO outboxd ' FROM cdc.change_tables WHERE source_object_id = OBJECT_ID(N'dbo.OutboxMessages');
GRANT SELECT ON dbo.OutboxMessages TO outboxd;

EXEC (@grants);

-- Shows the definitions of objects, but no data. Without it, outboxd cannot see row-level security policies.
GRANT VIEW DEFINITION TO outboxd;

-- On SQL Server, run this to let outboxd report the CDC retention period:
--   USE msdb; CREATE USER outboxd FOR LOGIN outboxd; GRANT SELECT ON dbo.cdc_jobs TO outboxd;
