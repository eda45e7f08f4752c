-- Creates the publication for the outbox. Run once, as a superuser, after sql/role.sql:
--
--   psql -d claims -f sql/publication.sql
--
-- outboxd can create the publication itself if publication.autocreate.mode allows it, and its role owns
-- the table and has the CREATE privilege on the database. With this script, the role needs neither.
--
-- Only inserts produce events. Updates are published so that outboxd's own mapping can apply them to
-- their transaction's inserts, and to report the others (table.op.invalid.behavior); this requires the
-- primary key. Deletes and truncates are not published, because cleaning up the outbox should not
-- produce events.
--
-- The role owns the publication so that outboxd can store gaps in its comment. If the application's
-- migrations create the publication, or without a superuser, use the SQL that `outboxd setup` prints instead.
--
-- Create the publication before the replication slot. Decoding uses the publication as it was at each
-- WAL position, and fails on a row that was written before the publication existed.

-- One transaction, so that an existing publication is not taken from its owner.
BEGIN;

CREATE PUBLICATION claims_outbox_pub FOR TABLE public.outbox
    WITH (publish = 'insert, update');

ALTER PUBLICATION claims_outbox_pub OWNER TO debezium;

COMMIT;
