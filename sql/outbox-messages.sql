-- A transactional outbox for a polling publisher: a business table and a message table.
--
-- A service writes to both in one transaction, so a claim and its message are committed together or
-- not at all. outboxd polls the table for unprocessed rows, sends them, and marks each row with its
-- delivery time. Logical replication is not required.

CREATE TABLE IF NOT EXISTS public.claims (
    id         text PRIMARY KEY,
    amount     numeric(12, 2) NOT NULL,
    currency   text NOT NULL,
    status     text NOT NULL DEFAULT 'submitted',
    created_at timestamptz NOT NULL DEFAULT now()
);

CREATE TABLE IF NOT EXISTS public.outbox_messages (
    id               bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, -- delivery order
    message_id       uuid NOT NULL UNIQUE,  -- message id, used by consumers to detect duplicates
    type             text NOT NULL,         -- event type, sent as the message subject
    payload          text NOT NULL,         -- message body
    partition_key    text,                  -- messages with the same key stay in order
    created_on_utc   timestamptz NOT NULL DEFAULT now(),
    processed_on_utc timestamptz,           -- set by outboxd: delivery time
    attempts         int NOT NULL DEFAULT 0, -- set by outboxd: number of rejections by the broker
    last_error       text                   -- set by outboxd: reason for the last rejection
);

-- Keeps the query for pending rows fast, regardless of table size.
CREATE INDEX IF NOT EXISTS ix_outbox_pending ON public.outbox_messages (id) WHERE processed_on_utc IS NULL;

-- Example: approve a claim and write its message in one transaction.
--
--   BEGIN;
--   UPDATE claims SET status = 'approved' WHERE id = 'CLM-1';
--   INSERT INTO outbox_messages (message_id, type, payload, partition_key)
--   VALUES (gen_random_uuid(), 'ClaimApproved', '{"claimId": "CLM-1", "amount": 1250.50}', 'CLM-1');
--   COMMIT;
