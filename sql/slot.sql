-- Creates the replication slot, which tracks the WAL position up to which events have been delivered.
--
--   psql -d claims -f sql/slot.sql
--
-- outboxd creates the slot on its first start; run this script to retain events before then. Create
-- the publication first. The server retains all WAL from the slot's position, so drop unused slots and
-- set max_slot_wal_keep_size according to the available disk space.
--
-- outboxd cannot always tell that nobody has read an existing slot. If the outbox has rows that must be
-- sent, skip this file and let `outboxd run` create the slot.

SELECT pg_create_logical_replication_slot('claims_outbox_slot', 'pgoutput')
WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'claims_outbox_slot');

-- Lets outboxd distinguish a lost slot from one that was never created. An existing comment is kept,
-- because outboxd stores gaps in it.
SELECT format('COMMENT ON PUBLICATION %I IS %L', pubname, concat_ws('; ', comment, 'outboxd slot=claims_outbox_slot'))
FROM pg_publication, obj_description(oid, 'pg_publication') AS comment
WHERE pubname = 'claims_outbox_pub' AND coalesce(comment, '') !~ 'outboxd slot=claims_outbox_slot\M' \gexec
