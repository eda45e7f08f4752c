//! Inspection of a publication and its tables.

use postgres_protocol::escape::escape_literal;

use super::published_tables::published_tables;
use crate::model::{SlotName, TableName};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError, SourceOptions, quoted};
use crate::source::table::{DeliveredRows, Generated, OutboxFacts, RowCondition};

/// A publication's settings and tables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublicationFacts {
    /// Whether the publication is FOR ALL TABLES.
    pub all_tables: bool,
    /// Whether INSERT is published.
    pub inserts: bool,
    /// Whether UPDATE is published.
    pub updates: bool,
    /// Whether DELETE is published.
    pub deletes: bool,
    /// Whether TRUNCATE is published.
    pub truncates: bool,
    /// Whether stored generated columns are published for tables without a column list
    /// (`publish_generated_columns`, PostgreSQL 18 and later).
    pub generated_columns: bool,
    /// Whether partition rows are published under the root table (`publish_via_partition_root`).
    pub via_root: bool,
    /// Whether the role can alter the publication.
    pub may_alter: bool,
    /// The publication's comment, which may contain a [`slot_mark`].
    pub comment: Option<String>,
    /// Whether the publication, in its current form, predates every position that the slot can
    /// read. `false` means only that it may be newer, because the catalog does not record when it
    /// was created. `None` if there is no slot or the result cannot be determined.
    pub older_than_slot: Option<bool>,
    /// The published tables, listed and sorted by the names that appear in the stream.
    pub tables: Vec<PublishedTable>,
}

/// A table's entry in a publication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishedTable {
    pub name: TableName,
    /// The published columns, or `None` on PostgreSQL 14, which has no column lists.
    pub columns: Option<Vec<String>>,
    /// Whether the entry has an explicit column list.
    pub has_column_list: bool,
    /// The row filter (`WHERE`), if any. For a table that is not an outbox, its text is not read.
    pub row_filter: Option<String>,
    /// The columns that the row filter references.
    pub filter_columns: Vec<String>,
}

/// Returns the marker added to the publication's comment once the slot is in use (rule R8). It
/// distinguishes a lost slot from one that was never created.
pub fn slot_mark(slot: &SlotName) -> String {
    format!("outboxd slot={slot}")
}

impl PublicationFacts {
    /// Returns whether the comment marks this slot as in use.
    pub fn marks(&self, slot: &SlotName) -> bool {
        let marker = slot_mark(slot);
        self.comment.iter().any(|comment| {
            comment
                .split([';', '\n'])
                .any(|part| part.trim() == marker.as_str())
        })
    }

    /// Returns the publication entries that cover an outbox's rows, or `None` if some of its rows
    /// are not published.
    pub fn published_as(&self, outbox: &OutboxFacts) -> Option<Vec<&PublishedTable>> {
        match self.table(&outbox.table.name) {
            Some(table) => Some(vec![table]),
            None if outbox.table.partitioned && !self.via_root => outbox
                .partitions
                .iter()
                .map(|partition| self.table(&partition.name))
                .collect(),
            None => None,
        }
    }

    /// Returns whether an outbox is published with a row filter or a column list.
    pub(crate) fn restricts(&self, outbox: &OutboxFacts) -> bool {
        let mut entries = self.published_as(outbox).into_iter().flatten();
        entries.any(|entry| entry.row_filter.is_some() || entry.has_column_list)
    }

    /// Returns the condition equivalent to an outbox's row filters, or `None` if there are none.
    /// Code that reads the table instead of the stream must apply it.
    pub(crate) fn row_filter(&self, outbox: &OutboxFacts) -> Option<RowCondition> {
        let condition = match self.table(&outbox.table.name) {
            Some(table) => format!("({})", table.row_filter.as_ref()?),
            // Each partition has its own filter.
            None => {
                let cases = outbox.partitions.iter().filter_map(|partition| {
                    let filter = self.table(&partition.name)?.row_filter.as_ref()?;
                    let name = escape_literal(&quoted(&partition.name));
                    Some(format!("WHEN {name}::pg_catalog.regclass THEN ({filter}) "))
                });
                let cases = Some(cases.collect::<String>()).filter(|sql| !sql.is_empty())?;
                format!("CASE tableoid {cases}ELSE true END")
            }
        };
        Some(RowCondition::Delivered(DeliveredRows(condition)))
    }

    /// Returns the logged outbox tables that are not fully published.
    pub fn lacks<'o>(&self, outboxes: &'o [OutboxFacts]) -> Vec<&'o OutboxFacts> {
        let is_missing =
            |outbox: &&OutboxFacts| outbox.table.logged && self.published_as(outbox).is_none();
        outboxes.iter().filter(is_missing).collect()
    }

    /// Returns whether rows are published under this table name.
    pub fn has(&self, name: &TableName) -> bool {
        self.table(name).is_some()
    }

    fn table(&self, name: &TableName) -> Option<&PublishedTable> {
        let index = self.tables.binary_search_by(|table| table.name.cmp(name));
        let table = index.ok().and_then(|index| self.tables.get(index));
        // The field is public, so it is not necessarily sorted.
        table.or_else(|| self.tables.iter().find(|table| table.name == *name))
    }
}

/// Sets the `published` flag of each outbox column. For a table that is not in the publication yet,
/// the flag shows whether the column would be published.
pub(super) fn mark_published(outbox: &mut OutboxFacts, publication: Option<&PublicationFacts>) {
    let tables = publication.and_then(|publication| publication.published_as(outbox));
    // PostgreSQL 14 lists no columns; it publishes all columns that are not generated.
    let lists: Option<Vec<&Vec<String>>> =
        tables.map(|tables| tables.iter().filter_map(|t| t.columns.as_ref()).collect());
    let publishes_generated = publication.is_some_and(|publication| publication.generated_columns);
    for column in &mut outbox.columns {
        let name = &column.column.name;
        let is_listed = lists
            .as_ref()
            .map(|lists| lists.iter().all(|list| list.contains(name)));
        column.published = match &column.generated {
            None => is_listed.unwrap_or(true),
            Some(Generated::Publishable) => is_listed.unwrap_or(publishes_generated),
            Some(Generated::Unpublishable | Generated::Virtual { .. }) => false,
        };
    }
}

impl PublicationFacts {
    /// Inspects the configured publication. Returns `None` if it does not exist.
    pub(super) async fn read(
        database: &Database,
        options: &SourceOptions,
        role: Option<&str>,
    ) -> Result<Option<Self>, SourceError> {
        let Some(settings) = Self::read_settings(database, options, role).await? else {
            return Ok(None);
        };
        let tables = published_tables(database, options).await?;
        Ok(Some(Self { tables, ..settings }))
    }

    /// Like [`Self::read`], but leaves the list of tables empty.
    pub(super) async fn read_settings(
        database: &Database,
        options: &SourceOptions,
        role: Option<&str>,
    ) -> Result<Option<Self>, SourceError> {
        const OPERATION: &str = "looking up the publication";
        let follower_prefix = SlotName::FOLLOWER_PREFIX;
        let publication_age = age_sql("p.xmin");
        let slot_age = age_sql("s.catalog_xmin");
        // A transaction older than the slot's catalog_xmin is visible to every snapshot
        // that the slot can need. If other slots exist, a new slot inherits the oldest
        // catalog_xmin (`GetOldestSafeDecodingTransactionId`), so a newer transaction is
        // inconclusive.
        let sql = format!(
            "SELECT p.puballtables, p.pubinsert, p.pubupdate, p.pubdelete, p.pubviaroot,
                    coalesce(pg_catalog.pg_has_role(r.oid, p.pubowner, 'USAGE'), false),
                    (SELECT description FROM pg_catalog.pg_description WHERE objoid = p.oid AND classoid = p.tableoid),
                    (SELECT CASE
                         WHEN {publication_age} > {slot_age} THEN true
                         WHEN NOT EXISTS (SELECT FROM pg_catalog.pg_replication_slots other
                                          WHERE other.slot_name <> s.slot_name AND other.catalog_xmin IS NOT NULL
                                            AND other.slot_name !~ '^{follower_prefix}') THEN false
                     END
                     FROM pg_catalog.pg_replication_slots s WHERE s.slot_name = $2),
                    p.pubtruncate, coalesce(to_jsonb(p) ->> 'pubgencols' = 's', false)
             FROM pg_catalog.pg_publication p
             LEFT JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($3::text, current_user::text)
             WHERE p.pubname = $1"
        );

        let publication = &options.publication;
        let rows = database
            .query_repeated(
                OPERATION,
                &sql,
                &[
                    Some(publication.as_str()),
                    Some(options.slot.as_str()),
                    role,
                ],
            )
            .await?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };
        Ok(Some(Self {
            all_tables: row.get(0),
            inserts: row.get(1),
            updates: row.get(2),
            deletes: row.get(3),
            via_root: row.get(4),
            may_alter: row.get(5),
            comment: row.get(6),
            older_than_slot: row.get(7),
            truncates: row.get(8),
            generated_columns: row.get(9),
            tables: Vec::new(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_marker_matches_exactly_within_a_longer_comment() {
        let slot = SlotName::new("claims").unwrap();
        let marks = |comment: &str| {
            PublicationFacts {
                comment: Some(comment.to_owned()),
                ..PublicationFacts::default()
            }
            .marks(&slot)
        };
        assert!(marks(&slot_mark(&slot)));
        assert!(marks("for the claims team; outboxd slot=claims"));
        assert!(!marks("outboxd slot=claims_2"));
        assert!(!marks(""));
    }
}
