//! Lists a publication's tables like the view `pg_publication_tables`, but without locking them.
//!
//! The view opens every published table, so a migration of an unrelated table would block it.

use std::collections::{HashMap, HashSet};

use super::{PublicationFacts, PublishedTable};
use crate::model::TableName;
use crate::source::postgres::{Database, SourceError, SourceOptions, quoted};
use crate::source::table::OutboxFacts;

const OPERATION: &str = "listing the publication's tables";

/// The text of a row filter that has not been read.
const UNREAD_FILTER: &str = "...";

/// Follows `pg_get_publication_tables`. Schemas are found through `pg_depend`, and newer columns
/// are read as JSON, so that the statement is valid in every version. The columns that a row filter
/// references appear only in its stored expression.
const TABLES_QUERY: &str = r"
WITH RECURSIVE
  publication AS MATERIALIZED (
    SELECT oid, puballtables, pubviaroot, coalesce(to_jsonb(p) ->> 'pubgencols' = 's', false) AS has_generated
    FROM pg_catalog.pg_publication p WHERE pubname = $1),
  entries AS MATERIALIZED (
    SELECT prrelid, entry ->> 'prattrs' AS attrs, entry ->> 'prqual' AS qual,
           coalesce(entry ->> 'prexcept' = 'true', false) AS is_excluded
    FROM publication p JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid, to_jsonb(r) AS entry),
  schemas AS MATERIALIZED (
    SELECT s.refobjid AS oid
    FROM publication p
    JOIN pg_catalog.pg_depend m ON m.refclassid = 'pg_catalog.pg_publication'::regclass AND m.refobjid = p.oid
    JOIN pg_catalog.pg_depend s ON s.classid = m.classid AND s.objid = m.objid
         AND s.refclassid = 'pg_catalog.pg_namespace'::regclass),
  members (rel, is_excluded) AS (
      SELECT prrelid, is_excluded FROM entries
    UNION
      SELECT c.oid, false FROM publication p, pg_catalog.pg_class c
      WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND c.oid >= 16384
        AND (p.puballtables OR c.relnamespace IN (TABLE schemas))),
  tree (rel, is_excluded, is_below_member) AS (
      SELECT rel, is_excluded, false FROM members
    UNION
      SELECT c.oid, is_excluded, true FROM tree
      JOIN pg_catalog.pg_inherits ON inhparent = rel AND NOT inhdetachpending
      JOIN pg_catalog.pg_class c ON c.oid = inhrelid AND c.relispartition),
  candidates AS (
    SELECT rel, bool_or(is_below_member) AS is_below_member FROM tree GROUP BY rel HAVING NOT bool_or(is_excluded))
SELECT n.nspname::text, c.relname::text,
       CASE WHEN current_setting('server_version_num')::int >= 150000 THEN ARRAY(
           SELECT a.attname::text FROM pg_catalog.pg_attribute a
           WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
             AND CASE WHEN e.attrs IS NULL THEN a.attgenerated = '' OR a.attgenerated = 's' AND p.has_generated
                      ELSE a.attnum::text = ANY (regexp_split_to_array(e.attrs, '\D+')) END
           ORDER BY a.attnum) END,
       e.attrs IS NOT NULL, e.qual IS NOT NULL,
       CASE WHEN e.qual IS NULL THEN '{}' ELSE ARRAY(
           SELECT DISTINCT a.attname::text FROM regexp_matches(e.qual, ':varattno (\d+)', 'g') AS found
           JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum = found[1]::int) END
FROM publication p
CROSS JOIN candidates
JOIN pg_catalog.pg_class c ON c.oid = rel
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN entries e ON e.prrelid = c.oid AND c.relnamespace NOT IN (TABLE schemas)
WHERE CASE WHEN p.pubviaroot THEN NOT is_below_member ELSE c.relkind <> 'p' END
  AND (c.relpersistence = 'p' OR NOT p.puballtables)";

/// `pg_get_expr` needs the table's column names, and waits for an exclusive lock on it.
const FILTERS_QUERY: &str = "
SELECT name, pg_catalog.pg_get_expr(r.prqual, r.prrelid)
FROM pg_catalog.pg_publication p
JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid
JOIN pg_catalog.pg_class c ON c.oid = r.prrelid
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
JOIN unnest($2::text[]) AS name ON ARRAY[n.nspname::text, c.relname::text] = pg_catalog.parse_ident(name)
WHERE p.pubname = $1";

/// Returns the published tables, sorted by name. Their row filters are placeholders until
/// [`load_row_filters`] has run.
pub(super) async fn published_tables(
    database: &Database,
    options: &SourceOptions,
) -> Result<Vec<PublishedTable>, SourceError> {
    let publication = options.publication.as_str();
    let rows = database
        .query(OPERATION, TABLES_QUERY, &[&publication])
        .await?;
    let tables = rows.iter().map(|row| PublishedTable {
        name: TableName {
            schema: row.get(0),
            name: row.get(1),
        },
        columns: row.get(2),
        has_column_list: row.get(3),
        row_filter: row.get::<_, bool>(4).then(|| UNREAD_FILTER.to_owned()),
        filter_columns: row.get(5),
    });
    let mut tables: Vec<PublishedTable> = tables.collect();
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(tables)
}

/// Reads the row filters of the outboxes and their partitions, if they have any.
pub(super) async fn load_row_filters(
    database: &Database,
    options: &SourceOptions,
    publication: &mut PublicationFacts,
    outboxes: &[OutboxFacts],
) -> Result<(), SourceError> {
    let names = outboxes.iter().flat_map(|outbox| {
        let partitions = outbox.partitions.iter().map(|partition| &partition.name);
        partitions.chain([&outbox.table.name])
    });
    let names: HashSet<&TableName> = names.collect();
    let tables = publication.tables.iter_mut();
    let filtered: Vec<&mut PublishedTable> = tables
        .filter(|table| table.row_filter.is_some() && names.contains(&table.name))
        .collect();
    if filtered.is_empty() {
        return Ok(());
    }
    let names: Vec<String> = filtered.iter().map(|table| quoted(&table.name)).collect();
    let rows = database
        .query(
            OPERATION,
            FILTERS_QUERY,
            &[&options.publication.as_str(), &names],
        )
        .await?;
    let mut filters: HashMap<&str, Option<String>> =
        rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    for (table, name) in filtered.into_iter().zip(&names) {
        // Without its filter, a scan of the table would send rows that belong to another shard.
        table.row_filter = filters.remove(name.as_str()).ok_or_else(|| {
            SourceError::NotYet(format!(
                "publication {} was changed while it was being inspected",
                options.publication
            ))
        })?;
    }
    Ok(())
}
