-- Tables for an idempotent consumer, which processes a duplicated event only once.
--
-- Delivery is at least once: if any component crashes, the last few events can be redelivered with the
-- same ids. The consumer therefore records each event id in its own database, in the same transaction
-- that applies the event. See examples/idempotent_consumer.rs.

CREATE TABLE IF NOT EXISTS processed_events (
    consumer     text NOT NULL,           -- consumer group; each group processes events independently
    event_id     uuid NOT NULL,           -- the record's "id" header (the outbox row's primary key)
    processed_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (consumer, event_id)
);

-- The example's output: totals that would be wrong if an event were counted twice.
CREATE TABLE IF NOT EXISTS claim_totals (
    currency text PRIMARY KEY,
    claims   bigint NOT NULL,
    amount   numeric NOT NULL
);

-- Ids can be deleted once their events can no longer be redelivered. Keep them for longer than the
-- topic's retention period.
--
--   DELETE FROM processed_events WHERE processed_at < now() - interval '30 days';
