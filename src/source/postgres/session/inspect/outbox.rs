//! Inspection of the outbox tables' structure and privileges.
//!
//! Each statement covers all outboxes. None of them locks a table, so `pg_partition_tree` is not
//! used, and `pg_get_expr` is given a relation only for the rare expressions that reference columns.

use std::collections::HashMap;

use tokio_postgres::Row;

use crate::model::{Column, RelationId, TableName, TypeOid};
use crate::source::postgres::session::row_security::tables_row_security;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{
    CapturedTable, Generated, OutboxColumn, OutboxFacts, Partition, Storage,
};

const PROPERTIES_QUERY: &str = "
SELECT c.oid,
       EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND i.indisprimary),
       coalesce(pg_catalog.has_schema_privilege(r.oid, c.relnamespace, 'USAGE'), false),
       coalesce(pg_catalog.has_table_privilege(r.oid, c.oid, 'SELECT'), false),
       coalesce(pg_catalog.pg_has_role(r.oid, c.relowner, 'USAGE'), false),
       CASE WHEN c.relreplident <> 'f' THEN ARRAY(
           SELECT a.attname::text
           FROM pg_catalog.pg_index i
           JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
           WHERE i.indrelid = c.oid AND i.indisvalid
             AND (c.relreplident = 'd' AND i.indisprimary OR c.relreplident = 'i' AND i.indisreplident)
           ORDER BY a.attnum) END
FROM pg_catalog.pg_class c
LEFT JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($2::text, current_user::text)
WHERE c.oid = ANY ($1)";

/// Selects each outbox's partitioned ancestors, leaf partitions and inheritance children.
const RELATED_TABLES_QUERY: &str = "
WITH RECURSIVE
  links AS MATERIALIZED (
    SELECT inhparent AS parent, inhrelid AS child, c.relispartition AS is_partition, c.relkind
    FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class c ON c.oid = inhrelid
    WHERE c.relkind IN ('r', 'p', 'f') AND NOT inhdetachpending),
  ancestors (outbox, rel) AS (
      SELECT child, parent FROM links WHERE is_partition AND child = ANY ($1)
    UNION ALL
      SELECT outbox, parent FROM ancestors JOIN links ON is_partition AND child = rel),
  descendants (outbox, rel, is_partition, relkind) AS (
      SELECT parent, child, is_partition, relkind FROM links WHERE parent = ANY ($1)
    UNION ALL
      SELECT outbox, child, l.is_partition, l.relkind
      FROM descendants d JOIN links l ON d.is_partition AND parent = rel),
  related (outbox, rel, relationship) AS (
      SELECT outbox, rel, 'root' FROM ancestors
    UNION ALL
      SELECT outbox, rel, CASE WHEN is_partition THEN 'partition' ELSE 'child' END
      FROM descendants WHERE relkind <> 'p')
SELECT outbox, n.nspname::text, c.relname::text, relationship, c.relkind::text, c.relpersistence::text
FROM related
JOIN pg_catalog.pg_class c ON c.oid = rel
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
ORDER BY 2, 3";

const COLUMNS_QUERY: &str = "
SELECT a.attrelid, a.attname::text, a.atttypid, a.atttypmod, a.attgenerated::text,
       current_setting('server_version_num')::int >= 180000,
       CASE WHEN a.attgenerated = 'v' THEN (
           SELECT pg_catalog.format('%I %s GENERATED ALWAYS AS (%s) STORED',
               a.attname, pg_catalog.format_type(a.atttypid, a.atttypmod), pg_catalog.pg_get_expr(d.adbin, d.adrelid))
           FROM pg_catalog.pg_attrdef d WHERE d.adrelid = a.attrelid AND d.adnum = a.attnum) END
FROM pg_catalog.pg_attribute a
WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attrelid, a.attnum";

/// Inspects these tables with a fixed number of statements. Privileges are checked for `role`,
/// or for the current role if it is `None`. A table that is dropped meanwhile is omitted.
pub(super) async fn inspect_outboxes(
    database: &Database,
    tables: Vec<CapturedTable>,
    role: Option<&str>,
) -> Result<Vec<OutboxFacts>, SourceError> {
    const OPERATION: &str = "inspecting the outbox tables";
    let ids: Vec<RelationId> = tables.iter().map(|table| table.id).collect();
    let oids: Vec<u32> = ids.iter().map(|id| id.0).collect();
    let related = group_by_table(
        database
            .query(OPERATION, RELATED_TABLES_QUERY, &[&oids])
            .await?,
    );
    let columns = group_by_table(database.query(OPERATION, COLUMNS_QUERY, &[&oids]).await?);
    let mut facts = database.tables_facts(&ids).await?;
    let mut row_security = tables_row_security(database, &ids, role).await?;
    // Last, so that a table that has a result here existed during the other statements.
    let properties = group_by_table(
        database
            .query(OPERATION, PROPERTIES_QUERY, &[&oids, &role])
            .await?,
    );
    let outboxes = tables.into_iter().filter_map(|table| {
        let row = properties.get(&table.id)?.first()?;
        let related = |relationship: &'static str| {
            let rows = related.get(&table.id).into_iter().flatten();
            rows.filter(move |row| row.get::<_, &str>(3) == relationship)
        };
        let columns = columns.get(&table.id).into_iter().flatten();
        Some(OutboxFacts {
            primary_key: row.get(1),
            partitions: related("partition").map(parse_partition).collect(),
            roots: related("root").map(parse_name).collect(),
            children: related("child").map(parse_name).collect(),
            identity: row.get(5),
            columns: columns.map(parse_column).collect(),
            facts: facts.remove(&table.id).unwrap_or_default(),
            may_use_schema: row.get(2),
            may_select: row.get(3),
            row_security: row_security.remove(&table.id).unwrap_or_default(),
            owned: row.get(4),
            table,
        })
    });
    Ok(outboxes.collect())
}

/// Groups rows by their first column, keeping their order.
fn group_by_table(rows: Vec<Row>) -> HashMap<RelationId, Vec<Row>> {
    let mut groups = HashMap::<_, Vec<Row>>::new();
    for row in rows {
        groups.entry(RelationId(row.get(0))).or_default().push(row);
    }
    groups
}

fn parse_name(row: &Row) -> TableName {
    TableName {
        schema: row.get(1),
        name: row.get(2),
    }
}

fn parse_partition(row: &Row) -> Partition {
    Partition {
        name: parse_name(row),
        storage: match (row.get(4), row.get(5)) {
            ("f", _) => Storage::Foreign,
            (_, "u") => Storage::Unlogged,
            _ => Storage::Logged,
        },
    }
}

fn parse_column(row: &Row) -> OutboxColumn {
    OutboxColumn {
        column: Column {
            name: row.get(1),
            type_oid: TypeOid(row.get(2)),
            type_modifier: row.get(3),
            is_key: false,
        },
        generated: match (row.get(4), row.get(5)) {
            ("", _) => None,
            ("v", _) => Some(Generated::Virtual {
                stored: row.get::<_, Option<String>>(6).unwrap_or_default(),
            }),
            (_, true) => Some(Generated::Publishable),
            (_, false) => Some(Generated::Unpublishable),
        },
        // Set later, when the publication is inspected.
        published: false,
    }
}
