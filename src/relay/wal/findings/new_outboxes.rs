//! Selects the outboxes that a running connector adds to its publication.

use std::collections::HashSet;

use super::operations::check_addable;
use super::{published, table};
use crate::config::PostgresSettings;
use crate::model::RelationId;
use crate::model::finding::Severity;
use crate::relay::gaps::ledger::OutboxOrigin;
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{
    OutboxFacts, PublicationAutocreate, PublicationFacts, RowSecurity, StreamFacts,
};

/// The unpublished outboxes that have never been streamed, and that the role can publish and read.
///
/// An outbox that was streamed before is not new: somebody may have removed it on purpose. One that
/// has the name of an earlier outbox may be in the middle of a restore, whose rows must not reach the
/// stream. It is left alone until it has its primary key, which a restore adds after the rows.
#[derive(Debug, Default)]
pub(in crate::relay::wal) struct NewOutboxes(HashSet<RelationId>);

impl NewOutboxes {
    pub(in crate::relay::wal) fn find(
        stream: &StreamFacts,
        stored: &Stored,
        config: &PostgresSettings,
    ) -> Self {
        let source = &config.source;
        let publication = stream.publication.as_ref().filter(|publication| {
            source.autocreate == PublicationAutocreate::Filtered
                && stream.slot.is_some()
                && accepts_tables(publication)
        });
        let (Some(publication), Some(known)) = (publication, stored.gaps.known_tables()) else {
            return Self::default();
        };
        let expects_key = stream.tables.len() == 1 || stream.tables.iter().any(|it| it.primary_key);
        let is_new = |outbox: &&OutboxFacts| {
            let findings = || {
                let findings = table::check_outbox(outbox, stream, config).into_iter();
                findings.chain(published::findings(outbox, stream, config))
            };
            let is_ready = match known.origin(outbox.table.id, &outbox.table.name) {
                OutboxOrigin::Streamed => false,
                OutboxOrigin::New => true,
                OutboxOrigin::Dropped => outbox.primary_key || !expects_key,
                // The replacement of a connector's only outbox is a migration, not a restore.
                OutboxOrigin::Replaced => outbox.primary_key && stream.tables.len() > 1,
            };
            is_ready
                && can_add(outbox, publication)
                && check_addable(outbox, stream, source).is_none()
                && findings().all(|finding| finding.severity < Severity::Wait)
        };
        let outboxes = publication.lacks(&stream.tables).into_iter();
        Self(outboxes.filter(is_new).map(|it| it.table.id).collect())
    }

    pub(in crate::relay::wal) fn contains(&self, outbox: &OutboxFacts) -> bool {
        self.0.contains(&outbox.table.id)
    }
}

/// A publication with row filters may be one of several shards, and the filter of a new table is
/// unknown.
fn accepts_tables(publication: &PublicationFacts) -> bool {
    let mut tables = publication.tables.iter();
    publication.may_alter
        && publication.inserts
        && !publication.all_tables
        && tables.all(|table| table.row_filter.is_none())
}

fn can_add(outbox: &OutboxFacts, publication: &PublicationFacts) -> bool {
    let breaks_application = outbox.lacks_identity_for(publication);
    let partitions = outbox.partitions.iter().map(|partition| &partition.name);
    let is_partly_published = partitions
        .chain(&outbox.roots)
        .any(|it| publication.has(it));
    let is_readable = outbox.may_use_schema
        && outbox.may_select
        && !matches!(outbox.row_security, RowSecurity::Hides(_));
    outbox.owned && is_readable && !breaks_application && !is_partly_published
}
