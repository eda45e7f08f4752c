//! The statements whose refusal stops delivery from PostgreSQL.

use super::Guard;
use crate::guarantee::form::Form;

#[rustfmt::skip]
pub const COMMON: &[Guard] = &[
    Guard::new("SELECT pg_catalog.pg_backend_pid()", "It detects a pooler, which would share settings and locks."),
    Guard::new("AS pinned (name, value)", "The settings fix the values' format, the visible rows and the timeouts."),
    Guard::new("pg_try_advisory_lock_shared(key)", "It shows the connector's identity to its rivals."),
    Guard::new("SELECT c.oid, n.nspname, c.relname", "It finds the outboxes."),
    Guard::new("array_agg(a.attname::text ORDER BY a.attnum)", "The columns tell which tables are outboxes."),
    Guard::new("c.relispartition AS is_partition", "A partition or a child can hide events."),
    Guard::new("a.attgenerated::text", "It reads an outbox's columns."),
    Guard::new("AS in_primary_key", "Keys and defaults decide a record's bytes."),
    Guard::new("c.relrowsecurity AND NOT r.rolsuper", "A policy can hide rows."),
    Guard::new("has_schema_privilege(r.oid, c.relnamespace", "It reads the replica identity, and shows that the table still exists."),
];

#[rustfmt::skip]
pub const WAL: &[Guard] = &[
    Guard::new("SELECT count(*) FROM pg_catalog.pg_replication_slots", "A standby must not be read, and a snapshot needs a spare slot."),
    Guard::new("pg_settings WHERE name = ANY", "The application's commits must not wait for the stream."),
    Guard::new("'catalog_xmin_age'", "It detects a lost slot."),
    Guard::new("SELECT p.puballtables", "It reads the publication and the stored state."),
    Guard::new("AS has_generated", "It detects an unpublished outbox."),
    Guard::new("pg_catalog.strpos(comment", "It finds the connector's former slot or publication."),
    Guard::new("SELECT n.nspname::text FROM pg_catalog.pg_publication p", "A first start must know whether it can hold a position for a future table."),
    Guard::new("SELECT o.slot_name::text", "A copy of another plug-in's slot can lack events."),
    Guard::new("SELECT r.pid,", "The slot may belong to another connector."),
    Guard::new("SELECT oid, xmin, cmin, pubowner", "It detects gaps."),
    Guard::new("AS made_by", "It detects a publication that changed before the first checkpoint."),
    Guard::new("SELECT reads.system::text", "It finds the store of the state."),
    Guard::new("pg_try_advisory_lock(key)", "Only one instance may create the slot."),
    Guard::new("AS wait_marker", "A first start owes the rows that were written while it waited for the table."),
    Guard::new("SET DateStyle", "The settings fix the format of the stream's values."),
    Guard::new("_REPLICATION_SLOT", "The temporary slot gives a snapshot its position."),
    Guard::new("pg_copy_logical_replication_slot", "It secures the position."),
    Guard::new("pg_drop_replication_slot", "A slot that is left behind fills the disk."),
    Guard::new("SET TRANSACTION SNAPSHOT", "The snapshot must match its position."),
    Guard::new("pg_catalog.pg_relation_size(oid) IS DISTINCT FROM 0", "It selects the tables that a snapshot reads, within its transaction."),
    Guard::new("AS claimant", "A snapshot's rows must not follow the events that another replica has sent."),
    Guard::new("NULLIF(c.reltoastrelid", "The tables' size decides whether the server's disk can hold their rows."),
    Guard::new("SAVEPOINT outboxd_unlocked", "It limits the snapshot's locks."),
    Guard::new("current_setting('track_commit_timestamp')", "It decides the order of the snapshot's rows."),
    Guard::new("pg_relation_filenode(rel)", "A rewritten table would look empty."),
    Guard::new("outboxd_rows", "It reads the snapshot's rows."),
    Guard::new("COMMIT", "It ends the snapshot."),
    Guard::new("IDENTIFY_SYSTEM", "It detects another server or timeline."),
    Guard::new("START_REPLICATION", "It reads the events."),
];

#[rustfmt::skip]
const ENVELOPE: &[Guard] = &[
    Guard::new("GROUP BY virtualtransaction", "The catalog must show a table's key as the stream's transaction left it."),
];

/// Returns the statements that the WAL needs only for the requested form.
pub fn of_form() -> &'static [Guard] {
    match Form::requested() {
        Form::Routed => &[],
        Form::Envelope => ENVELOPE,
    }
}

#[rustfmt::skip]
pub const POLLING: &[Guard] = &[
    Guard::new("WITH matched (ids)", "It detects a migration."),
    Guard::new("i.indisunique AND i.indisvalid", "A unique key identifies the row to mark."),
    Guard::new("json_object_agg(attname", "A mark depends on the key's types and on triggers."),
    Guard::new("pg_catalog.pg_relation_filenode(source)", "It detects reused row numbers."),
    Guard::new("PREPARE outboxd_validated", "Its refusal means that rows could be sent but not marked."),
    Guard::new("SELECT array_agg(classid)", "Another connector may be polling the table."),
    Guard::new("pg_advisory_lock_shared(", "It registers the instance."),
    Guard::new("SELECT classid, pg_catalog.pg_backend_pid()", "It finds the other instances' claims."),
    Guard::new("pg_try_advisory_lock(class, key)", "It claims the table."),
    Guard::new("SELECT DISTINCT \"aggregateid\"", "A dead row holds back its key."),
    Guard::new("pg_catalog.pg_current_snapshot() s", "It reads the events."),
    Guard::new("WITH outboxd_marked", "It marks the rows."),
];
