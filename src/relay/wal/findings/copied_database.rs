//! Recognises a database that was built from a dump, which has the connector's state but no slot.

use postgres_protocol::escape::escape_literal;

use crate::model::finding::Finding;
use crate::model::{PublicationName, sql};
use crate::relay::gaps::ledger::OutboxOrigin;
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{
    SourceOptions, StreamFacts, slot_creation_statement, wrap_in_do_block,
};

/// Returns whether the stored state describes other tables of the same names. Unlike a restore, a
/// failover or `pg_upgrade` keeps their OIDs.
pub(crate) fn is_copied_database(stream: &StreamFacts, stored: &Stored) -> bool {
    stored.gaps.known_tables().is_some_and(|known| {
        let mut tables = stream.tables.iter().map(|outbox| &outbox.table);
        tables.any(|table| known.origin(table.id, &table.name) == OutboxOrigin::Replaced)
    })
}

/// Reports the missing slot of a copied database.
pub(super) fn check_copy(
    stream: &StreamFacts,
    stored: &Stored,
    source: &SourceOptions,
) -> Option<Finding> {
    let message = format!(
        "Replication slot {} is missing, although it was in use (according to the comment on publication {}). This \
         database appears to have been built from a dump, which copies that comment but not the slot. If it replaces \
         the original, events may not have been sent. This statement creates the slot; outboxd then audits the \
         rows of the outbox, if there are any.",
        source.slot, source.publication
    );
    is_copied_database(stream, stored).then(|| Finding::error(message, sql(restart_sql(source))))
}

/// Returns the statement that creates the slot. If the tables have never had a row, there is nothing
/// to audit, and it also removes the copied state.
fn restart_sql(source: &SourceOptions) -> String {
    let (slot, publication) = (&source.slot, escape_literal(source.publication.as_str()));
    let state_prefix = PublicationName::STATE_PREFIX;
    let create_slot = slot_creation_statement(source);
    wrap_in_do_block(&format!(
        "BEGIN
  {create_slot}
  IF NOT EXISTS (SELECT FROM pg_publication_tables CROSS JOIN to_regclass(format('%I.%I', schemaname, tablename)) t
                 LEFT JOIN pg_partition_tree(t) ON true
                 WHERE pubname = {publication} AND pg_relation_size(coalesce(relid, t)) > 0) THEN
    EXECUTE (SELECT string_agg(format('COMMENT ON PUBLICATION %I IS %L', pubname, ltrim(regexp_replace(
               obj_description(oid, 'pg_publication'), '(; )?outboxd (gaps of |connector of |origin of |slot=){slot}:? [^;\\n]*', '', 'g'), '; ')), '; ')
             FROM pg_publication WHERE pubname = {publication}
               OR starts_with(pubname, '{state_prefix}') AND pg_has_role(pubowner, 'USAGE'));
  END IF;
END"
    ))
}
