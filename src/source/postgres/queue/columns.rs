//! Catalog queries for a table's mapping.

use std::collections::BTreeMap;

use postgres_protocol::escape::escape_identifier;

use crate::model::MappingOptions;
use crate::source::poll::{ColumnProperties, MappingProblem, QueueOptions, TableMapping};
use crate::source::postgres::write_order::IS_SEQUENCE;
use crate::source::postgres::{Database, SourceError};
use crate::source::sql::ColumnDefault;
use crate::source::table::OutboxFacts;

const OPERATION: &str = "inspecting the outbox table's keys and defaults";

/// Returns the key columns of each unique index that covers all rows and has no expression, as
/// JSON; the columns that are identities, or whose default looks like a mark; and those that a sequence
/// numbers.
fn properties_query() -> String {
    format!(
        "SELECT
    ARRAY(SELECT (SELECT pg_catalog.json_agg(a.attname ORDER BY k.position)
                  FROM pg_catalog.unnest(i.indkey) WITH ORDINALITY AS k (attnum, position)
                  JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
                  WHERE k.position <= i.indnkeyatts)::text
          FROM pg_catalog.pg_index i
          WHERE i.indrelid = $1 AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
          ORDER BY i.indisprimary DESC, i.indnkeyatts, i.indexrelid),
    ARRAY(SELECT a.attname::text FROM pg_catalog.pg_attribute a
          LEFT JOIN pg_catalog.pg_attrdef d ON a.attrelid = d.adrelid AND a.attnum = d.adnum
          WHERE a.attrelid = $1 AND NOT a.attisdropped
            AND (a.attidentity <> '' OR pg_catalog.pg_get_expr(d.adbin, d.adrelid) !~ '^(NULL|false)')),
    ARRAY(SELECT a.attname::text FROM pg_catalog.pg_attribute a
          WHERE a.attrelid = $1 AND a.attnum > 0 AND {IS_SEQUENCE} ORDER BY a.attnum)"
    )
}

/// Returns the SQL type of each column as JSON; whether the table or a partition has an UPDATE or
/// DELETE trigger, a rule or a generated column; and whether the server has `pg_input_is_valid`.
const WRITE_FACTS_QUERY: &str = "SELECT
    (SELECT pg_catalog.json_object_agg(attname, pg_catalog.format_type(atttypid, atttypmod))::text
     FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped),
    EXISTS (WITH RECURSIVE tree (id) AS (
                SELECT $1::oid UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tree ON inhparent = id)
            SELECT FROM pg_catalog.pg_trigger JOIN tree ON tgrelid = id WHERE NOT tgisinternal AND tgtype & 24 <> 0)
    OR EXISTS (SELECT FROM pg_catalog.pg_rewrite WHERE ev_class = $1)
    OR EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attgenerated <> ''),
    pg_catalog.current_setting('server_version_num')::int >= 160000";

/// Returns each column with its own default, or else that of its domain.
const DEFAULTS_QUERY: &str = "SELECT a.attname::text, CASE a.attgenerated WHEN '' THEN
        coalesce(pg_catalog.pg_get_expr(d.adbin, 0), pg_catalog.pg_get_expr(t.typdefaultbin, 0)) END
    FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
    WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

/// Resolves the mapping of any polled table.
pub(in crate::source::postgres) async fn map_table(
    database: &Database,
    outbox: &OutboxFacts,
    key: &str,
    options: &QueueOptions,
    configured: &MappingOptions,
) -> Result<Result<TableMapping, Vec<MappingProblem>>, SourceError> {
    let table = outbox.to_table();
    let properties = column_properties(database, outbox).await?;
    let mut mapping = TableMapping::resolve(&table, &properties, key, options, configured);
    if let Ok(mapping) = &mut mapping {
        mapping.load_write_facts(database).await?;
    }
    Ok(mapping)
}

/// See [`Inspector::column_defaults`](crate::source::sql::Inspector::column_defaults).
pub(in crate::source::postgres) async fn read_defaults(
    database: &Database,
    table: &TableMapping,
) -> Result<Vec<(String, ColumnDefault)>, SourceError> {
    let id = table.relation().id.0;
    let rows = database.query(OPERATION, DEFAULTS_QUERY, &[&id]).await?;
    let defaults = rows.iter().map(|row| {
        let name: String = row.get(0);
        let null = format!(
            "(NULL::{}).{}",
            table.table.quoted(),
            escape_identifier(&name)
        );
        let default = match row.get::<_, Option<&str>>(1) {
            // A sequence must not advance, and its numbers are no state.
            Some(value) if !value.contains("nextval(") => {
                ColumnDefault::Declared(format!("CASE WHEN false THEN {null} ELSE {value} END"))
            }
            _ => ColumnDefault::Absent(null),
        };
        (name, default)
    });
    Ok(defaults.collect())
}

pub(crate) async fn column_properties(
    database: &Database,
    outbox: &OutboxFacts,
) -> Result<ColumnProperties, SourceError> {
    let row = database
        .query_one(OPERATION, &properties_query(), &[&outbox.table.id.0])
        .await?;
    let keys = row.get::<_, Vec<&str>>(0).into_iter();
    Ok(ColumnProperties {
        unique_keys: keys.map(parse_json).collect::<Result<_, _>>()?,
        with_default: row.get(1),
        has_write_order: true,
        sequences: row.get(2),
    })
}

impl TableMapping {
    /// Loads what the statements that change rows need to know.
    pub(crate) async fn load_write_facts(
        &mut self,
        database: &Database,
    ) -> Result<(), SourceError> {
        let row = database
            .query_one(OPERATION, WRITE_FACTS_QUERY, &[&self.relation().id.0])
            .await?;
        let mut types: BTreeMap<String, String> =
            parse_json(row.get::<_, Option<&str>>(0).unwrap_or("{}"))?;
        let identity = self.identity_columns().into_iter();
        let identity_types: Option<_> = identity.map(|name| types.remove(name)).collect();
        self.identity_types = identity_types.ok_or_else(|| {
            SourceError::NotYet(format!("table {} is being altered", self.name()))
        })?;
        (self.has_write_hooks, self.can_validate_json) = (row.get(1), row.get(2));
        self.load_sequence_guard(database).await
    }
}

pub(super) fn parse_json<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, SourceError> {
    serde_json::from_str(text).map_err(|error| SourceError::Protocol {
        doing: OPERATION,
        what: error.to_string(),
    })
}
