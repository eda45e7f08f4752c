//! Catalog queries for column types and defaults.

mod constant;
mod types;

use std::collections::HashMap;

use constant::parse_constant;
use types::user_types;

use super::sent_times::add_zones;
use crate::model::{ColumnFacts, ColumnType, Relation, RelationId, TableFacts, TypeNames, TypeOid};
use crate::source::postgres::{Database, SourceError};

/// Selects the columns of several tables. `pg_get_expr` locks the table that it is given, so it is
/// given one only for a generated column, whose expression refers to other columns.
///
/// The rows are in the order of the table's key. Without a primary key, Debezium takes the first
/// unique index that its JDBC driver lists, unless it has expressions.
const COLUMNS_QUERY: &str = "
SELECT a.attrelid, a.attname, a.atttypid, a.atttypmod, a.attnotnull OR t.typnotnull,
       a.attnum = ANY (coalesce(k.conkey, '{}')) AS in_primary_key,
       CASE a.attgenerated WHEN '' THEN pg_catalog.pg_get_expr(d.adbin, 0)
                           WHEN 's' THEN pg_catalog.pg_get_expr(d.adbin, d.adrelid) END,
       a.attgenerated <> '', t.typtype = 'd',
       pg_catalog.array_position(coalesce(k.conkey, (
           SELECT i.indkey::int2[] FROM pg_catalog.pg_index i
           JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid
           WHERE i.indrelid = a.attrelid AND i.indisunique AND i.indexprs IS NULL
           ORDER BY i.indisclustered DESC, c.relname LIMIT 1)), a.attnum) AS key_position
FROM pg_catalog.pg_attribute a
JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
LEFT JOIN pg_catalog.pg_constraint k ON k.conrelid = a.attrelid AND k.contype = 'p'
WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped
ORDER BY key_position";

impl Database {
    /// Reads the metadata of a table's columns.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn table_facts(&self, id: RelationId) -> Result<TableFacts, SourceError> {
        let mut tables = self.tables_facts(&[id]).await?;
        Ok(tables.remove(&id).unwrap_or_default())
    }

    /// Reads the metadata of any number of tables with at most two statements, apart from those for
    /// the zones of times that are sent. A dropped table has no entry.
    pub(crate) async fn tables_facts(
        &self,
        ids: &[RelationId],
    ) -> Result<HashMap<RelationId, TableFacts>, SourceError> {
        let ids: Vec<u32> = ids.iter().map(|id| id.0).collect();
        let rows = self
            .query("reading the outbox table's columns", COLUMNS_QUERY, &[&ids])
            .await?;
        let oids = rows.iter().map(|row| TypeOid(row.get(2))).collect();
        let types = user_types(self, oids, &TypeNames::new()).await?;
        let mut tables: HashMap<RelationId, TableFacts> = HashMap::new();
        for row in &rows {
            let table = tables.entry(RelationId(row.get(0))).or_default();
            let (name, oid): (String, _) = (row.get(1), TypeOid(row.get(2)));
            let column_type = match types.get(&oid) {
                Some(user_type) => {
                    table.types.insert(oid, user_type.clone());
                    user_type.column_type.clone()
                }
                None => ColumnType::from_oid(oid, row.get(3)),
            };
            let default: Option<&str> = row.get(6);
            let (is_generated, is_domain): (bool, bool) = (row.get(7), row.get(8));
            // Debezium ignores the default of a column whose type is a domain.
            if let Some(default) = default.filter(|_| !is_domain) {
                table.defaults.insert(name.clone(), default.to_owned());
            }
            let column = ColumnFacts {
                column_type,
                not_null: row.get(4),
                in_primary_key: row.get(5),
                constant_default: default.filter(|_| !is_generated).and_then(parse_constant),
            };
            if !column.in_primary_key && row.get::<_, Option<i32>>(9).is_some() {
                table.unique_key.push(name.clone());
            }
            table.insert(name, column);
        }

        Box::pin(add_zones(self, &mut tables)).await?;
        Ok(tables)
    }

    /// Reads the metadata for a table as the stream describes it (rule R6). Its types are resolved
    /// even if no column uses them any longer, or the table has been dropped.
    pub(crate) async fn relation_facts(
        &self,
        relation: &Relation,
        names: &TypeNames,
    ) -> Result<TableFacts, SourceError> {
        let facts = self.table_facts(relation.id).await?;
        self.add_former_types(facts, relation, names).await
    }

    /// Completes a table's metadata with the types that only the stream still uses.
    pub(crate) async fn add_former_types(
        &self,
        mut facts: TableFacts,
        relation: &Relation,
        names: &TypeNames,
    ) -> Result<TableFacts, SourceError> {
        let oids = relation.columns.iter().map(|column| column.type_oid);
        let former_types = oids.filter(|oid| !facts.types.contains_key(oid)).collect();
        let former_types = user_types(self, former_types, names).await?;
        facts.types.extend(former_types);
        Ok(facts)
    }
}
