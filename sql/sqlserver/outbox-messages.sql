-- A transactional outbox for a polling publisher on SQL Server and Azure SQL: a business table and a message
-- table, as Entity Framework would create them.
--
-- A service writes to both in one transaction. outboxd polls the table for unprocessed rows, sends them, and marks
-- each row with its delivery time. This script does not modify existing objects.

SET ANSI_NULLS, ANSI_PADDING, ANSI_WARNINGS, ARITHABORT, CONCAT_NULL_YIELDS_NULL, QUOTED_IDENTIFIER ON;
SET NUMERIC_ROUNDABORT OFF;

IF OBJECT_ID(N'dbo.Claims') IS NULL
CREATE TABLE dbo.Claims (
    Id        nvarchar(50) NOT NULL PRIMARY KEY,
    Amount    decimal(12, 2) NOT NULL,
    Currency  nchar(3) NOT NULL,
    Status    nvarchar(20) NOT NULL DEFAULT N'submitted'
);

IF OBJECT_ID(N'dbo.OutboxMessages') IS NULL
CREATE TABLE dbo.OutboxMessages (
    Id             bigint IDENTITY NOT NULL PRIMARY KEY, -- delivery order
    MessageId      uniqueidentifier NOT NULL UNIQUE,     -- message id, used by consumers to detect duplicates
    Type           nvarchar(max) NOT NULL,               -- event type, sent as the message subject
    Payload        nvarchar(max) NOT NULL,               -- message body
    PartitionKey   nvarchar(max) NULL,                   -- messages with the same key stay in order
    CreatedOnUtc   datetime2 NOT NULL DEFAULT SYSUTCDATETIME(),
    ProcessedOnUtc datetime2 NULL,                       -- set by outboxd: delivery time
    Attempts       int NOT NULL DEFAULT 0,               -- set by outboxd: number of rejections by the broker
    LastError      nvarchar(max) NULL                    -- set by outboxd: reason for the last rejection
);

-- Keeps the query for pending rows fast, regardless of table size.
IF NOT EXISTS (SELECT * FROM sys.indexes WHERE object_id = OBJECT_ID(N'dbo.OutboxMessages') AND name = N'IX_Outbox_Pending')
CREATE INDEX IX_Outbox_Pending ON dbo.OutboxMessages (Id) INCLUDE (ProcessedOnUtc) WHERE ProcessedOnUtc IS NULL;

-- Example: approve a claim and write its message in one transaction.
--
--   BEGIN TRANSACTION;
--   UPDATE dbo.Claims SET Status = N'approved' WHERE Id = N'CLM-1';
--   INSERT INTO dbo.OutboxMessages (MessageId, Type, Payload, PartitionKey)
--   VALUES (NEWID(), N'ClaimApproved', N'{"claimId": "CLM-1", "amount": 1250.50}', N'CLM-1');
--   COMMIT TRANSACTION;
