//! Recognises a database that was built from a dump, which has the connector's state but no slot.

use crate::config::PostgresSettings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::relay::gaps::ledger::OutboxOrigin;
use crate::relay::gaps::wal::Stored;
use crate::relay::recovery_command::command;
use crate::source::postgres::StreamFacts;

/// Returns whether the stored state describes other tables of the same names. Unlike a restore, a
/// failover or `pg_upgrade` keeps their OIDs.
pub(crate) fn is_copied_database(stream: &StreamFacts, stored: &Stored) -> bool {
    stored.gaps.known_tables().is_some_and(|known| {
        let mut tables = stream.tables.iter().map(|outbox| &outbox.table);
        tables.any(|table| known.origin(table.id, &table.name) == OutboxOrigin::Replaced)
    })
}

/// Reports the missing slot of a copied database. Only a person can tell a new one from a restored one.
pub(super) fn check_copy(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> Option<Finding> {
    let source = &config.source;
    let message = format!(
        "Replication slot {} is missing, although it was in use (according to the comment on publication {}). This \
         database appears to have been built from a dump, which copies that comment but not the slot. If it replaces \
         the original, events may not have been sent.",
        source.slot, source.publication
    );
    let fix = format!(
        "to deliver from now on, run `{}`, with --as postgres://ADMIN@HOST:PORT if role {} lacks its privileges here; \
         outboxd then audits the rows of the outbox, if there are any",
        command(config, "setup", "--apply --resume"),
        source.user
    );
    is_copied_database(stream, stored).then(|| Finding::error(message, advice(fix)))
}
