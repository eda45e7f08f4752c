-- A transactional outbox: a business table and an event table.
--
-- A service writes to both in one transaction, so a claim and its event are committed together or not
-- at all. No event is lost when the broker is down, and none is sent for a claim that was rolled back.
-- outboxd streams the inserts from the write-ahead log (WAL) instead of polling. It queries the table
-- only for operations such as the initial snapshot, audit, replay and cleanup.

CREATE TABLE IF NOT EXISTS public.claims (
    id         text PRIMARY KEY,
    amount     numeric(12, 2) NOT NULL,
    currency   text NOT NULL,
    status     text NOT NULL DEFAULT 'submitted',
    created_at timestamptz NOT NULL DEFAULT now()
);

CREATE TABLE IF NOT EXISTS public.outbox (
    id             uuid PRIMARY KEY,      -- event id, used by consumers to detect duplicates
    aggregate_type text NOT NULL,         -- selects the topic: claim -> claims.claim.events
    aggregate_id   text NOT NULL,         -- record key; events of one claim stay in order
    type           text NOT NULL,         -- event type, sent as the eventType header
    payload        jsonb,                 -- record value
    created_at     timestamptz NOT NULL DEFAULT now()
);

-- Example: submit a claim and write its event in one transaction.
--
--   BEGIN;
--   INSERT INTO claims (id, amount, currency) VALUES ('CLM-1', 1250.50, 'USD');
--   INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
--   VALUES (gen_random_uuid(), 'claim', 'CLM-1', 'ClaimSubmitted',
--           '{"claimId": "CLM-1", "amount": 1250.50, "currency": "USD"}');
--   COMMIT;
