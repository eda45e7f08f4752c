//! Discovery and inspection of outbox tables.

use std::collections::{HashMap, HashSet};

use postgres_protocol::escape::escape_identifier;

use super::PublicationFacts;
use crate::model::{Column, RelationId, TableName, TypeOid};
use crate::source::postgres::{
    CapturedTable, Database, IgnoreReason, PublicationAutocreate, SourceError, SourceOptions,
    TableKind,
};
use crate::source::table::{Generated, OutboxColumn, OutboxFacts, Partition, Storage};

/// A captured table that is not an outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherTable {
    pub name: TableName,
    pub kind: TableKind,
    /// The column names, in table order.
    pub columns: Vec<String>,
}

impl OutboxFacts {
    /// Returns the table reference for a publication statement. Inheritance children are excluded
    /// with `ONLY`, because they are published separately and may already be in the publication.
    pub fn member(&self) -> String {
        match self.children.is_empty() {
            true => self.table.quoted(),
            false => format!("ONLY {}", self.table.quoted()),
        }
    }
}

/// The relationship of a table to an outbox with which it shares rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relationship {
    /// A partitioned ancestor.
    Root,
    /// A leaf partition.
    Partition,
    /// An inheritance child that is not a partition.
    Child,
}

impl Database {
    /// Splits the captured tables into outboxes and others. Partitions of an outbox are not listed
    /// separately.
    pub(super) async fn outbox_facts(
        &self,
        tables: Vec<CapturedTable>,
        options: &SourceOptions,
        publication: Option<&PublicationFacts>,
        role: Option<&str>,
    ) -> Result<(Vec<OutboxFacts>, Vec<OtherTable>), SourceError> {
        let (mut outboxes, mut others) = (Vec::new(), Vec::new());
        for (table, kind, columns) in self.classify_tables(tables, options).await? {
            let name = table.name.clone();
            match kind {
                TableKind::Outbox => outboxes.push(table),
                TableKind::Foreign => {}
                kind => others.push((
                    table,
                    OtherTable {
                        name,
                        kind,
                        columns,
                    },
                )),
            }
        }
        if outboxes.is_empty() {
            // One of the explicitly named tables was probably meant to be the outbox.
            let named = options.tables.plain_names();
            let named = named.map_err(|error| SourceError::Unusable(error.to_string()))?;
            let is_named = |name: &TableName| named.iter().any(|(named, _)| named == name);
            let (intended_outboxes, rest): (Vec<_>, Vec<_>) =
                others.into_iter().partition(|(_, other)| {
                    other.kind == TableKind::Unreadable && is_named(&other.name)
                });
            outboxes = intended_outboxes
                .into_iter()
                .map(|(table, _)| table)
                .collect();
            others = rest;
        }
        let mut outbox_facts = Vec::new();
        for table in outboxes {
            outbox_facts.push(self.inspect_outbox(table, role).await?);
        }
        let would_publish = |name: &TableName| match publication {
            // In filtered mode, Debezium replaces the publication's table list.
            Some(publication) => {
                options.autocreate == PublicationAutocreate::Filtered || publication.has(name)
            }
            None => true,
        };
        let others = others.into_iter().map(|(_, mut other)| {
            let is_skipped = matches!(other.kind, TableKind::PassedOver(_));
            if !is_skipped && !would_publish(&other.name) {
                other.kind = TableKind::PassedOver(IgnoreReason::Unpublished);
            }
            other
        });
        let partitions: HashSet<TableName> = outbox_facts
            .iter()
            .flat_map(|outbox| &outbox.partitions)
            .map(|partition| partition.name.clone())
            .collect();
        outbox_facts.retain(|outbox| !partitions.contains(&outbox.table.name));
        // Without an include list, keep only the published outboxes, if there are any.
        if !options.tables.has_include_list()
            && options.autocreate != PublicationAutocreate::Filtered
            && let Some(publication) = publication
        {
            let is_published = |outbox: &OutboxFacts| publication.published_as(outbox).is_some();
            if outbox_facts.iter().any(is_published) {
                outbox_facts.retain(is_published);
            }
        }
        Ok((outbox_facts, others.collect()))
    }

    /// Returns the tables that match the table lists, each with its kind and columns.
    async fn classify_tables(
        &self,
        tables: Vec<CapturedTable>,
        options: &SourceOptions,
    ) -> Result<Vec<(CapturedTable, TableKind, Vec<String>)>, SourceError> {
        let mut captured_tables = Vec::new();
        for table in tables {
            let kind = options.tables.kind_by_name(&table.name);
            match kind.map_err(|error| SourceError::table_match_failed(&table.name, &error))? {
                TableKind::Foreign => {}
                _ => captured_tables.push(table),
            }
        }
        let ids: Vec<u32> = captured_tables.iter().map(|table| table.id.0).collect();
        let rows = self
            .query(
                "reading the tables' columns",
                "SELECT a.attrelid, array_agg(a.attname::text ORDER BY a.attnum)
                 FROM pg_catalog.pg_attribute a
                 WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped GROUP BY a.attrelid",
                &[&ids],
            )
            .await?;
        let mut columns: HashMap<u32, Vec<String>> =
            rows.iter().map(|row| (row.get(0), row.get(1))).collect();
        let classified_tables = captured_tables.into_iter().map(|table| {
            let columns = columns.remove(&table.id.0).unwrap_or_default();
            let has_column = |name: &str| columns.iter().any(|column| column == name);
            let kind = options.tables.kind(&table.name, has_column);
            let kind = kind.map_err(|error| SourceError::table_match_failed(&table.name, &error));
            Ok((table, kind?, columns))
        });
        classified_tables.collect()
    }

    async fn inspect_outbox(
        &self,
        table: CapturedTable,
        role: Option<&str>,
    ) -> Result<OutboxFacts, SourceError> {
        const OPERATION: &str = "inspecting the outbox table";
        let row = self
            .query_one(
                OPERATION,
                "SELECT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND i.indisprimary),
                        coalesce(pg_catalog.has_schema_privilege(r.oid, c.relnamespace, 'USAGE'), false),
                        coalesce(pg_catalog.has_table_privilege(r.oid, c.oid, 'SELECT'), false),
                        coalesce(pg_catalog.pg_has_role(r.oid, c.relowner, 'USAGE'), false),
                        CASE WHEN c.relreplident <> 'f' THEN ARRAY(
                            SELECT a.attname::text
                            FROM pg_catalog.pg_index i
                            JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum = ANY (i.indkey)
                            WHERE i.indrelid = c.oid AND i.indisvalid
                              AND (c.relreplident = 'd' AND i.indisprimary
                                   OR c.relreplident = 'i' AND i.indisreplident)
                            ORDER BY a.attnum) END
                 FROM pg_catalog.pg_class c
                 LEFT JOIN pg_catalog.pg_roles r ON r.rolname = coalesce($2::text, current_user::text)
                 WHERE c.oid = $1",
                &[&table.id.0, &role],
            )
            .await?;
        let related_tables = self.related_tables(table.id).await?;
        let with_relationship = |kind: Relationship| {
            related_tables
                .iter()
                .filter(move |(_, relationship, _)| *relationship == kind)
        };
        let names = |kind| {
            with_relationship(kind)
                .map(|(name, ..)| name.clone())
                .collect()
        };
        Ok(OutboxFacts {
            primary_key: row.get(0),
            partitions: with_relationship(Relationship::Partition)
                .map(|(name, _, storage)| Partition {
                    name: name.clone(),
                    storage: *storage,
                })
                .collect(),
            roots: names(Relationship::Root),
            children: names(Relationship::Child),
            identity: row.get(4),
            columns: self.columns(table.id).await?,
            facts: self.table_facts(table.id).await?,
            may_use_schema: row.get(1),
            may_select: row.get(2),
            row_security: self.row_security(table.id, role).await?,
            owned: row.get(3),
            table,
        })
    }

    /// Lists a table's ancestors, leaf partitions and inheritance children.
    async fn related_tables(
        &self,
        table: RelationId,
    ) -> Result<Vec<(TableName, Relationship, Storage)>, SourceError> {
        let rows = self
            .query(
                "listing the outbox table's partitions and children",
                "WITH kin AS (
                    SELECT relid, 'root' AS kin FROM pg_catalog.pg_partition_ancestors($1::oid::regclass) AS a (relid)
                  UNION ALL
                    SELECT relid, 'partition' FROM pg_catalog.pg_partition_tree($1::oid::regclass) WHERE isleaf
                  UNION ALL
                    SELECT i.inhrelid, 'child' FROM pg_catalog.pg_inherits i
                    JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid AND NOT c.relispartition
                    WHERE i.inhparent = $1
                 )
                 SELECT n.nspname::text, c.relname::text, k.kin, c.relkind::text, c.relpersistence::text
                 FROM kin k
                 JOIN pg_catalog.pg_class c ON c.oid = k.relid AND c.oid <> $1
                 JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                 ORDER BY 1, 2",
                &[&table.0],
            )
            .await?;
        let parse_row = |row: &tokio_postgres::Row| {
            let name = TableName {
                schema: row.get(0),
                name: row.get(1),
            };
            let relationship = match row.get(2) {
                "root" => Relationship::Root,
                "partition" => Relationship::Partition,
                _ => Relationship::Child,
            };
            let storage = match (row.get(3), row.get(4)) {
                ("f", _) => Storage::Foreign,
                (_, "u") => Storage::Unlogged,
                _ => Storage::Logged,
            };
            (name, relationship, storage)
        };
        Ok(rows.iter().map(parse_row).collect())
    }

    async fn columns(&self, id: RelationId) -> Result<Vec<OutboxColumn>, SourceError> {
        let rows = self
            .query(
                "reading the outbox table's columns",
                "SELECT a.attname::text, a.atttypid, a.atttypmod, a.attgenerated::text,
                        current_setting('server_version_num')::int >= 180000,
                        pg_catalog.format('%I %s GENERATED ALWAYS AS (%s) STORED',
                            a.attname, pg_catalog.format_type(a.atttypid, a.atttypmod),
                            pg_catalog.pg_get_expr(d.adbin, d.adrelid))
                 FROM pg_catalog.pg_attribute a
                 LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
                 WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum",
                &[&id.0],
            )
            .await?;
        let generated = |row: &tokio_postgres::Row| match (row.get(3), row.get(4)) {
            ("", _) => None,
            ("v", _) => Some(Generated::Virtual { stored: row.get(5) }),
            (_, true) => Some(Generated::Publishable),
            (_, false) => Some(Generated::Unpublishable),
        };
        let column = |row: &tokio_postgres::Row| OutboxColumn {
            column: Column {
                name: row.get(0),
                type_oid: TypeOid(row.get(1)),
                type_modifier: row.get(2),
                is_key: false,
            },
            generated: generated(row),
            // Set later, when the publication is inspected.
            published: false,
        };
        Ok(rows.iter().map(column).collect())
    }

    /// Returns distinct values of a column, from a sample of rows if the table is large.
    ///
    /// # Errors
    /// Fails if the role cannot read all rows or the column does not exist.
    pub async fn sample_values(
        &self,
        table: &CapturedTable,
        column: &str,
    ) -> Result<Vec<String>, SourceError> {
        self.distinct_values(table.id, &table.sql_target(), column)
            .await
    }

    /// Returns distinct values of a column, using `rows` as the FROM target.
    pub(in crate::source::postgres) async fn distinct_values(
        &self,
        table: RelationId,
        rows: &str,
        column: &str,
    ) -> Result<Vec<String>, SourceError> {
        let sql = format!(
            "SELECT DISTINCT value FROM (SELECT {}::text AS value FROM {rows} LIMIT 10000) AS some_rows
             WHERE value IS NOT NULL ORDER BY value LIMIT 100",
            escape_identifier(column),
        );
        self.require_all_rows_visible(table).await?;
        let rows = self.query("reading the outbox table", &sql, &[]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// Returns whether a table has rows.
    ///
    /// # Errors
    /// Fails if the role cannot read the table.
    pub async fn has_rows(&self, table: &CapturedTable) -> Result<bool, SourceError> {
        Ok(self.count_rows(table, 1).await? > 0)
    }
}
