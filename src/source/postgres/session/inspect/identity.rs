//! Decides whether an outbox's updates and deletes can be published without harm.
//!
//! PostgreSQL accepts any such publication, and only then fails the application's own statements on
//! a table whose replica identity does not fit it (rule R16).

use super::{PublicationFacts, PublishedTable};
use crate::model::{Operations, RelationId};
use crate::source::advisory::Advisory;
use crate::source::postgres::{Database, SourceError, SourceOptions};
use crate::source::table::{Generated, OutboxFacts, Partition, Storage};

/// Selects the distinct replica identities of each table's partitions: NULL for FULL, and an empty
/// array for none.
const PARTITION_IDENTITIES_QUERY: &str = "
WITH RECURSIVE tree (outbox, rel) AS (
    SELECT outbox, outbox FROM pg_catalog.unnest($1::oid[]) AS outbox
  UNION ALL
    SELECT outbox, inhrelid FROM tree JOIN pg_catalog.pg_inherits ON inhparent = rel)
SELECT DISTINCT outbox, CASE WHEN c.relreplident <> 'f' THEN ARRAY(
           SELECT a.attname::text
           FROM pg_catalog.pg_index i
           JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
           WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
             AND (c.relreplident = 'd' AND i.indisprimary OR c.relreplident = 'i' AND i.indisreplident)
           ORDER BY 1) END
FROM tree JOIN pg_catalog.pg_class c ON c.oid = rel AND c.relkind = 'r'";

/// Adds the facts that only a partitioned outbox needs, or one with wanted updates or deletes.
pub(super) async fn add_identity_facts(
    database: &Database,
    options: &SourceOptions,
    outboxes: &mut [OutboxFacts],
) -> Result<(), SourceError> {
    const OPERATION: &str = "reading the replica identities of partitions";

    let partitioned = outboxes.iter().filter(|outbox| outbox.table.partitioned);
    let oids = Vec::from_iter(partitioned.map(|outbox| outbox.table.id.0));
    if !oids.is_empty() {
        let rows = database
            .query(OPERATION, PARTITION_IDENTITIES_QUERY, &[&oids])
            .await?;
        for row in rows {
            let id = RelationId(row.get(0));
            if let Some(outbox) = outboxes.iter_mut().find(|outbox| outbox.table.id == id) {
                outbox.facts.partition_identities.push(row.get(1));
            }
        }
    }

    if !options.wanted_operations(outboxes).is_inserts_only() {
        let schemas = database.published_schemas(options).await;
        let schemas = schemas.or_log("the publication's schemas")?;
        let may_have_schema = schemas.is_none_or(|schemas| !schemas.is_empty());
        for outbox in outboxes {
            outbox.facts.has_schema_in_publication = may_have_schema;
        }
    }
    Ok(())
}

impl SourceOptions {
    /// Returns the operations that a publication of these outboxes has to publish.
    pub(crate) fn wanted_operations(&self, outboxes: &[OutboxFacts]) -> Operations {
        let names = outboxes.iter().map(|outbox| &outbox.table.name);
        names
            .map(|name| self.tables.wanted_operations(name))
            .fold(Operations::INSERTS, Operations::union)
    }
}

impl PublicationFacts {
    pub(crate) const fn operations(&self) -> Operations {
        Operations {
            updates: self.updates,
            deletes: self.deletes,
        }
    }
}

/// Returns whether each partition has a replica identity, or `None` if theirs have not been read. A
/// foreign table needs none, because it is never published.
fn have_identities(partitions: &[Partition], identities: &[Option<Vec<String>>]) -> Option<bool> {
    let is_local = |partition: &Partition| !matches!(partition.storage, Storage::Foreign);
    if identities.is_empty() && partitions.iter().any(is_local) {
        return None;
    }
    Some(!identities.iter().flatten().any(Vec::is_empty))
}

impl OutboxFacts {
    /// Returns the columns of the replica identities of the table and its partitions. `None` is FULL.
    fn identities(&self) -> impl Iterator<Item = Option<&Vec<String>>> {
        let of_partitions = self.facts.partition_identities.iter();
        of_partitions.chain([&self.identity]).map(Option::as_ref)
    }

    /// Returns whether the table and each of its partitions are known to have a replica identity.
    pub(crate) fn has_identity(&self) -> bool {
        let of_partitions = have_identities(&self.partitions, &self.facts.partition_identities);
        self.table.usable_identity && of_partitions == Some(true)
    }

    fn is_in_an_identity(&self, column: &String) -> bool {
        self.identities()
            .any(|identity| identity.is_none_or(|names| names.contains(column)))
    }

    /// Returns whether the application can still write to the table once all its rows and columns
    /// are in a publication of updates or deletes.
    ///
    /// From version 18, PostgreSQL refuses an identity that has an unpublished generated column.
    pub(crate) fn can_publish_updates(&self) -> bool {
        let has_generated_identity = self.columns.iter().any(|column| {
            column.generated.is_some() && self.is_in_an_identity(&column.column.name)
        });

        self.has_identity() && self.covers_new_partitions() && !has_generated_identity
    }

    /// Returns whether any future partition has a replica identity. It inherits only a primary key.
    pub(crate) const fn covers_new_partitions(&self) -> bool {
        self.primary_key || !self.table.partitioned
    }

    /// Returns whether the replica identities have the columns of an entry's row filter, and its
    /// column list has theirs.
    pub(crate) fn fits(&self, entry: &PublishedTable) -> bool {
        let listed = entry.columns.as_ref().filter(|_| entry.has_column_list);
        let contains_all =
            |all: &[String], some: &[String]| some.iter().all(|name| all.contains(name));

        self.identities().all(|identity| match identity {
            None => listed.is_none(),
            Some(identity) => {
                contains_all(identity, &entry.filter_columns)
                    && listed.is_none_or(|listed| contains_all(listed, identity))
            }
        })
    }

    /// Returns the generated columns that PostgreSQL 18 and later refuse in a replica identity, because
    /// the publication omits them.
    pub(crate) fn refused_identity_columns(&self) -> impl Iterator<Item = &String> {
        let refused = self.columns.iter().filter(|column| {
            !column.published && !matches!(column.generated, None | Some(Generated::Unpublishable))
        });
        refused.map(|column| &column.column.name)
    }

    /// Returns whether the table's replica identity makes the application's updates or deletes fail
    /// while the table is in this publication.
    pub(crate) fn lacks_identity_for(&self, publication: &PublicationFacts) -> bool {
        let has_refused_column = self
            .refused_identity_columns()
            .any(|name| self.is_in_an_identity(name));

        !publication.operations().is_inserts_only() && (!self.has_identity() || has_refused_column)
    }
}
