//! Detection of migrations that affect polled tables.

use postgres_protocol::escape::escape_literal;

use super::dialect::array_literal;
use crate::model::TableSelection;
use crate::source::poll::TableMapping;
use crate::source::postgres::session::inspect::names_checksum_sql;
use crate::source::postgres::{Database, SourceError};

const OPERATION: &str = "checking the outbox tables for schema changes";

/// The version of the database's default settings, which include its time zone.
const DATABASE_SETTINGS: &str = "SELECT d.oid, s.xmin FROM pg_catalog.pg_db_role_setting s
    JOIN pg_catalog.pg_database d ON d.oid = s.setdatabase WHERE s.setrole = 0 AND d.datname = current_database()";
/// The catalogs that describe a table, each with the column that refers to it. DDL and GRANT write
/// new row versions there, whereas VACUUM and ANALYZE update in place.
const CATALOGS: [(&str, &str); 6] = [
    ("pg_class", "oid"),
    ("pg_attribute", "attrelid"),
    ("pg_index", "indrelid"),
    ("pg_trigger", "tgrelid"),
    ("pg_policy", "polrelid"),
    ("pg_inherits", "inhparent"),
];

/// The tables that the selection matched when the names had a certain checksum.
#[derive(Debug, Clone, Default)]
pub(in crate::source::postgres) struct MatchedTables {
    names_checksum: Option<String>,
    /// An array constant of their OIDs.
    ids: Option<String>,
    names: String,
    /// The checksum of their definitions.
    definitions: Option<String>,
    /// The snapshot of the last check. While it is current, no transaction has committed.
    snapshot: Option<String>,
}

impl MatchedTables {
    /// Returns a value that changes with the set of matching tables and with their definitions.
    /// While no such table is created, dropped or renamed, this takes one statement. While nothing is
    /// committed, that reads no catalog.
    pub(in crate::source::postgres) async fn catalog_version(
        &mut self,
        database: &Database,
        selection: &TableSelection,
    ) -> Result<String, SourceError> {
        let names = selection.possible_names().map(array_literal);
        let names_query = names_checksum_sql(names.as_deref());
        let [snapshot, names_checksum, mut definitions] =
            self.query_checksums(database, &names_query).await?;
        if self.snapshot.is_some() && snapshot == self.snapshot {
            return Ok(self.version());
        }

        if self.ids.is_none() || names_checksum != self.names_checksum {
            let mut tables = database.tables().await?;
            tables.retain(|table| selection.includes(&table.name).unwrap_or(true));
            let ids = tables.iter().map(|table| table.id.0.to_string());
            *self = Self {
                names_checksum,
                ids: Some(array_literal(ids)),
                names: tables.iter().map(|table| table.quoted()).collect(),
                ..Self::default()
            };
            [_, _, definitions] = self.query_checksums(database, &names_query).await?;
        }

        self.definitions = definitions;
        self.snapshot = snapshot;
        Ok(self.version())
    }

    fn version(&self) -> String {
        self.definitions.clone().unwrap_or_default() + &self.names
    }

    /// Returns the snapshot and, if it is new, the checksums of the names and of the definitions.
    async fn query_checksums(
        &self,
        database: &Database,
        names_query: &str,
    ) -> Result<[Option<String>; 3], SourceError> {
        let versions = CATALOGS.map(|(catalog, column)| {
            format!(
                "SELECT {column}, xmin FROM pg_catalog.{catalog} WHERE {column} = ANY ((SELECT ids FROM matched)::oid[])"
            )
        });
        let sql = format!(
            "WITH matched (ids) AS (SELECT {}::oid[])
             SELECT snapshot, CASE WHEN is_new THEN ({names_query}) END,
                 CASE WHEN is_new THEN (SELECT sum(pg_catalog.hashtextextended(id || ':' || version, 0))
                     FROM ({} UNION ALL {DATABASE_SETTINGS}) AS versions (id, version)) END
             FROM (SELECT s::text, s::text <> {} FROM pg_catalog.pg_current_snapshot() s) AS latest (snapshot, is_new)",
            self.ids.as_deref().unwrap_or("'{}'"),
            versions.join(" UNION ALL "),
escape_literal(self.snapshot.as_deref().unwrap_or_default())
        );
        let rows = database.query_text_rows(OPERATION, &sql).await?;
        let text = |index: usize| Some(rows.first()?.get(index)?.to_owned());
        Ok([0, 1, 2].map(text))
    }
}

impl TableMapping {
    /// Returns the condition that the table's name and the columns that are read are those of the
    /// mapping. As part of a read, it is evaluated under the table's lock, so a migration cannot
    /// slip in between and no row is encoded with an outdated type.
    pub(super) fn is_current_condition(&self) -> String {
        let columns = self.relation().columns.iter().enumerate();
        let columns = columns.filter(|(index, _)| !self.unused_columns.contains(index));
        let signatures: Vec<String> = columns
            .map(|(_, it)| format!("{} {} {}", it.name, it.type_oid.0, it.type_modifier))
            .collect();
        format!(
            "(SELECT count(*) = {} AND pg_catalog.to_regclass({}) = {id} FROM pg_catalog.pg_attribute
              WHERE attrelid = {id} AND attnum > 0 AND pg_catalog.concat_ws(' ', attname, atttypid, atttypmod) = ANY ({}))",
            signatures.len(),
            escape_literal(&self.table.quoted()),
            array_literal(&signatures),
            id = format!("'{}'::oid", self.relation().id.0),
        )
    }
}
