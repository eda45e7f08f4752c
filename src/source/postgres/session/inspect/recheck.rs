//! Repeats the inspection of the tables only if their part of the catalog has changed.
//!
//! An inspection lists every table of the database. Two cheaper signs come first. Both are read
//! from committed data, so neither can miss a change because of statistics or timing (rule R8):
//!
//! 1. The server's snapshot names the transactions that have ended. While it stays the same,
//!    nothing has been committed.
//! 2. The checksums cover every catalog row that decides which tables are outboxes, and whether
//!    their rows are published. DDL inserts, deletes or rewrites such a row, and a new row version
//!    has a new `xmin`. The facts are read in the same snapshot as their checksums, so no change
//!    can fall between the two.
//!
//! The slot and the publication's own row are read every time. So is the observation for gaps,
//! which reveals a change that was made and reverted between two checks.

use futures_util::FutureExt;

use super::{PublicationFacts, SlotFacts, StreamFacts};
use crate::model::TableKind;
use crate::source::advisory::QueryError;
use crate::source::postgres::database::{array_text, only_row};
use crate::source::postgres::settings::SILENCE_LIMITS;
use crate::source::postgres::{Database, SourceError, SourceOptions};

const OPERATION: &str = "checking the catalog for changes";

/// The checksum of the tables that have one of these names. The table lists ignore case and
/// the index does not, so this follows the spellings that exist, one letter at a time.
const LISTED_NAMES: &str = r#"
WITH RECURSIVE spellings (prefix, rest) AS (
    SELECT DISTINCT ''::text COLLATE "C", name COLLATE "C" FROM pg_catalog.unnest({names}::text[]) AS name
  UNION ALL
    SELECT prefix || letter, substr(rest, 2)
    FROM spellings, left(rest, 1) AS initial,
         LATERAL (VALUES (lower(initial)), (nullif(upper(initial), lower(initial)))) AS letters (letter)
    WHERE letter <> '' AND pg_catalog.starts_with((
        SELECT relname FROM pg_catalog.pg_class WHERE relname >= (prefix || letter)::name
        ORDER BY relname LIMIT 1), prefix || letter))
SELECT sum((SELECT sum(pg_catalog.hashtextextended(
                (SELECT nspname FROM pg_catalog.pg_namespace WHERE oid = relnamespace) || '.' || relname, oid::bigint))
            FROM pg_catalog.pg_class WHERE relname = prefix::name AND relpersistence <> 't'))
FROM spellings WHERE rest = ''"#;

/// The checksum of the names of all tables, any of which a pattern may match.
const ALL_NAMES: &str = "
SELECT sum(pg_catalog.hashnameextended(relname, oid::bigint << 32 | relnamespace::bigint))
       + (SELECT sum(pg_catalog.hashnameextended(nspname, oid::bigint))
          FROM pg_catalog.pg_namespace WHERE NOT pg_catalog.starts_with(nspname, 'pg_'))
FROM pg_catalog.pg_class WHERE relkind IN ('r', 'p') AND relpersistence <> 't'";

/// Returns the query for a checksum of the tables that can be listed. `names` is an SQL expression for
/// their [possible names](crate::model::TableSelection::possible_names), unless those take a pattern.
pub(in crate::source::postgres) fn names_checksum_sql(names: Option<&str>) -> String {
    names.map_or_else(
        || ALL_NAMES.to_owned(),
        |names| LISTED_NAMES.replace("{names}", names),
    )
}

/// Selects these tables with their partitions, children and ancestors.
const FAMILY: &str = "
WITH RECURSIVE
  descendants (rel) AS (
    SELECT pg_catalog.unnest($1::oid[])
    UNION SELECT inhrelid FROM descendants JOIN pg_catalog.pg_inherits ON inhparent = rel),
  ancestors (rel) AS (
    SELECT pg_catalog.unnest($1::oid[])
    UNION SELECT inhparent FROM ancestors JOIN pg_catalog.pg_inherits ON inhrelid = rel)
TABLE descendants UNION TABLE ancestors ORDER BY 1";

/// Adds the checksum of publication `$1` and of the tables `$2`. Each entry of a publication has a
/// row in `pg_depend`, and is replaced if its row filter or column list changes. Privileges also
/// depend on other roles, so their effect is included.
const CHECKSUMS: &str = "
SELECT ROW(({names}), sum(pg_catalog.hashtextextended(version, 0)))::text FROM (
    SELECT ROW(oid, xmin, (SELECT xmin FROM pg_catalog.pg_namespace WHERE oid = relnamespace),
               pg_catalog.has_schema_privilege(relnamespace, 'USAGE'), pg_catalog.has_table_privilege(oid, 'SELECT'),
               pg_catalog.pg_has_role(relowner, 'USAGE'), pg_catalog.row_security_active(oid))::text
    FROM pg_catalog.pg_class WHERE oid = ANY ($2)
  UNION ALL
    SELECT ROW(inhrelid, inhparent, xmin)::text FROM pg_catalog.pg_inherits WHERE inhparent = ANY ($2) OR inhrelid = ANY ($2)
  UNION ALL
    SELECT ROW(attrelid, attnum, xmin)::text FROM pg_catalog.pg_attribute WHERE attrelid = ANY ($2) AND attnum > 0
  UNION ALL
    SELECT ROW(indexrelid, xmin)::text FROM pg_catalog.pg_index WHERE indrelid = ANY ($2)
  UNION ALL
    SELECT ROW(oid, xmin, ARRAY(SELECT pg_catalog.pg_has_role(role, 'USAGE') FROM pg_catalog.unnest(polroles) AS role))::text
    FROM pg_catalog.pg_policy WHERE polrelid = ANY ($2)
  UNION ALL
    SELECT ROW(oid, xmin, (SELECT sum(pg_catalog.hashoidextended(objid, 0)) FROM pg_catalog.pg_depend
                           WHERE refclassid = 'pg_catalog.pg_publication'::regclass AND refobjid = p.oid))::text
    FROM pg_catalog.pg_publication p WHERE pubname = $1) AS versions (version)";

/// The result of an inspection, with the signs that show whether it is still true. It is valid only
/// for the session that has made it.
pub(crate) struct LastInspection {
    /// A snapshot whose transactions the facts are known to include.
    snapshot: String,
    /// The OIDs of the tables that the lists match and of their [`FAMILY`], as an array.
    tables: String,
    checksums: String,
    facts: StreamFacts,
}

impl Database {
    /// Like [`Self::stream_facts_with_slot`], but reuses and updates the last inspection. Published
    /// tables that are unrelated to the listed ones may be out of date. Not cancel-safe.
    pub(crate) async fn recheck_stream_facts(
        &self,
        options: &SourceOptions,
        slot: Option<SlotFacts>,
        last: &mut Option<LastInspection>,
    ) -> Result<StreamFacts, SourceError> {
        match recheck(self, options, last.take()).boxed().await {
            Ok(current) => Ok(StreamFacts {
                slot,
                ..last.insert(current).facts.clone()
            }),
            // The signs are only a short cut (rule R24). A timeout, however, would just recur.
            Err(error) if error.is_refusal() && error.sqlstate() != Some("57014") => {
                self.stream_facts_with_slot(options, slot).await
            }
            Err(error) => Err(error),
        }
    }
}

async fn recheck(
    database: &Database,
    options: &SourceOptions,
    last: Option<LastInspection>,
) -> Result<LastInspection, SourceError> {
    let settings = PublicationFacts::read_settings(database, options, None).await?;
    let sql = "SELECT pg_catalog.pg_current_snapshot()::text";
    let rows = database.query_repeated(OPERATION, sql, &[]).await?;
    let snapshot: String = only_row(OPERATION, rows)?.get(0);

    if let Some(mut last) = last
        && (last.snapshot == snapshot
            || last.checksums == checksums(database, options, &last.tables).await?)
    {
        let publications = settings.zip(last.facts.publication.take());
        last.facts.publication = publications.map(|(settings, known)| PublicationFacts {
            tables: known.tables,
            ..settings
        });
        last.snapshot = snapshot;
        return Ok(last);
    }

    let mode = format!("ISOLATION LEVEL REPEATABLE READ READ ONLY; {SILENCE_LIMITS}");
    database.begin(OPERATION, Some(&mode)).await?;
    let inspection = inspect(database, options, snapshot).await;

    // This also ends a transaction that has failed. If it stayed open, every later check would see
    // the same catalog, so the error must be one after which the session is closed.
    match database.commit(OPERATION).await {
        Ok(()) => inspection,
        Err(error) => {
            let shutdown = inspection.err().filter(SourceError::is_shutdown);
            Err(shutdown.unwrap_or_else(|| SourceError::NotYet(error.to_string())))
        }
    }
}

async fn inspect(
    database: &Database,
    options: &SourceOptions,
    snapshot: String,
) -> Result<LastInspection, SourceError> {
    let all_tables = database.tables().await?;
    let listed = all_tables
        .iter()
        .filter(|table| options.tables.kind_by_name(&table.name) != Ok(TableKind::Foreign));
    let listed: Vec<u32> = listed.map(|table| table.id.0).collect();
    let family = database.query(OPERATION, FAMILY, &[&listed]).await?;
    let tables = array_text(family.iter().map(|row| row.get::<_, u32>(0)));
    let checksums = checksums(database, options, &tables).await?;

    let publication = PublicationFacts::read(database, options, None).await?;
    let facts = database
        .collect_table_facts(options, all_tables, None, publication, None)
        .await?;
    Ok(LastInspection {
        snapshot,
        tables,
        checksums,
        facts,
    })
}

async fn checksums(
    database: &Database,
    options: &SourceOptions,
    tables: &str,
) -> Result<String, SourceError> {
    let names = options.tables.possible_names().map(array_text);
    let names_query = names_checksum_sql(names.as_ref().map(|_| "$3"));
    let sql = CHECKSUMS.replace("{names}", &names_query);

    let publication = options.publication.as_str();
    let values = [Some(publication), Some(tables), names.as_deref()];
    let rows = database.query_repeated(OPERATION, &sql, &values).await?;
    Ok(only_row(OPERATION, rows)?.get(0))
}
