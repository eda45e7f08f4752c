//! Describes and samples a table for `outboxd init`.

use std::time::Duration;

use async_trait::async_trait;
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::SimpleQueryRow;

use super::sampling::{SAMPLING, Sampler};
use super::time_zone::DefaultZone;
use crate::model::{ColumnType, Relation};
use crate::source::DatabaseError;
use crate::source::postgres::Database;
use crate::source::postgres::database::format_sql_target;
use crate::source::postgres::write_order::IS_SEQUENCE;
use crate::source::table::survey::{
    ColumnKind, LogAccess, SAMPLE_ROWS, SAMPLE_VALUE_LENGTH, SampledRow, SurveyColumn, Surveyor,
    TableSurvey,
};

const DESCRIBING: &str = "inspecting the outbox table";
/// The timeout for statements that read a bounded part of the table, which only a lock can delay.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Selects each column's name, default and checks, and whether it is numbered or computed.
fn columns_query() -> String {
    format!(
        "
SELECT a.attname::text, coalesce(pg_catalog.pg_get_expr(d.adbin, d.adrelid), t.typdefault),
       ARRAY(SELECT pg_catalog.pg_get_constraintdef(k.oid) FROM pg_catalog.pg_constraint k
             WHERE k.conrelid = a.attrelid AND k.contype = 'c' AND k.conkey = ARRAY[a.attnum]),
       {IS_SEQUENCE}, a.attgenerated <> ''
FROM pg_catalog.pg_attribute a
JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum"
    )
}

/// Selects each index's predicate, whether it is a unique key, and its key columns.
const INDEXES_QUERY: &str = "
SELECT pg_catalog.pg_get_expr(i.indpred, i.indrelid), i.indisunique AND i.indexprs IS NULL,
       ARRAY(SELECT a.attname::text FROM unnest(i.indkey) WITH ORDINALITY AS k (attnum, position)
             JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
             WHERE k.position <= i.indnkeyatts ORDER BY k.position)
FROM pg_catalog.pg_index i WHERE i.indrelid = $1 AND i.indisvalid
ORDER BY i.indisprimary DESC, i.indnkeyatts, i.indexrelid";

const PARTITIONING_QUERY: &str =
    "SELECT EXISTS (SELECT FROM pg_catalog.pg_class WHERE oid = $1 AND relkind = 'p')";

#[async_trait(?Send)]
impl Surveyor for Database {
    fn is_pooled(&self) -> bool {
        self.has_shared_backend()
    }

    async fn log_access(&self) -> Result<LogAccess, DatabaseError> {
        Ok(match self.role_facts(None).await? {
            Some(role) if role.superuser => LogAccess::Administrator,
            Some(role) if role.replication => LogAccess::Granted,
            _ => LogAccess::Denied,
        })
    }

    async fn list_tables(&self) -> Result<Vec<Relation>, DatabaseError> {
        Ok(self.user_tables().await?)
    }

    async fn describe(&self, table: &Relation) -> Result<TableSurvey, DatabaseError> {
        self.limit_statements(READ_TIMEOUT).await?;
        self.require_all_rows_visible(table.id).await?;
        let facts = self.table_facts(table.id).await?;
        let rows = self
            .query(DESCRIBING, &columns_query(), &[&table.id.0])
            .await?;
        let columns = rows.iter().filter_map(|row| {
            let (name, default): (String, Option<String>) = (row.get(0), row.get(1));
            let facts = facts.column(&name)?;
            let (kind, labels) = match &facts.column_type {
                ColumnType::BuiltIn { oid, .. } => (ColumnKind::of(*oid), Vec::new()),
                ColumnType::Enum { labels } => (ColumnKind::Text, labels.clone()),
                ColumnType::Extension { name } if name == "citext" => {
                    (ColumnKind::Text, Vec::new())
                }
                _ => (ColumnKind::Other, Vec::new()),
            };
            Some(SurveyColumn {
                name,
                kind,
                column_type: facts.column_type.clone(),
                is_nullable: !facts.not_null,
                is_auto_increment: row.get(3),
                is_computed: row.get(4),
                default,
                labels,
                checks: row.get(2),
            })
        });
        let columns = columns.collect();
        let (mut unique_keys, mut index_predicates) = (Vec::new(), Vec::new());
        for index in self
            .query(DESCRIBING, INDEXES_QUERY, &[&table.id.0])
            .await?
        {
            match index.get(0) {
                Some(predicate) => index_predicates.push(predicate),
                None if index.get(1) => unique_keys.push(index.get(2)),
                None => {}
            }
        }
        let partitioning = self
            .query_one(DESCRIBING, PARTITIONING_QUERY, &[&table.id.0])
            .await?;
        Ok(TableSurvey {
            table: table.table.clone(),
            is_partitioned: partitioning.get(0),
            columns,
            unique_keys,
            index_predicates,
            clock: DefaultZone::read(self, table.id).await?.clock,
            rows: Vec::new(),
        })
    }

    async fn sample(
        &self,
        table: &TableSurvey,
        columns: &[usize],
    ) -> Result<Vec<SampledRow>, DatabaseError> {
        let sql = sample_sql(table, columns, "");
        let mut rows = self.query_text_rows(SAMPLING, &sql).await?;
        if rows.len() == SAMPLE_ROWS {
            for clause in Sampler(self).last_pages(&table.table).await? {
                let sql = sample_sql(table, columns, &clause);
                rows.extend(self.query_text_rows(SAMPLING, &sql).await?);
            }
        }
        Ok(rows.iter().map(to_sampled_row).collect())
    }

    async fn sample_matching(
        &self,
        table: &TableSurvey,
        columns: &[usize],
        predicate: &str,
    ) -> Result<Option<Vec<SampledRow>>, DatabaseError> {
        let sql = sample_sql(table, columns, &format!("WHERE {predicate}"));
        let rows = Sampler(self).search(&sql).await?;
        Ok(rows.map(|rows| rows.iter().map(to_sampled_row).collect()))
    }

    async fn count_matching(
        &self,
        table: &TableSurvey,
        predicate: &str,
        limit: u64,
    ) -> Result<Option<u64>, DatabaseError> {
        let target = format_sql_target(&table.table, table.is_partitioned);
        let sql = format!(
            "SELECT count(*) FROM (SELECT FROM {target} WHERE {predicate} LIMIT {limit}) AS counted"
        );
        let rows = Sampler(self).search(&sql).await?;
        Ok(rows.and_then(|rows| rows.first()?.get(0)?.parse().ok()))
    }

    async fn holds_large_objects(
        &self,
        table: &TableSurvey,
        column: &str,
    ) -> Result<Option<bool>, DatabaseError> {
        let sampler = Sampler(self);
        if !sampler.has_large_objects().await? {
            return Ok(Some(false));
        }
        let search = sampler.refers_to_large_objects(&table.table, table.is_partitioned, column);
        Ok(search.await?)
    }
}

/// Returns a query for rows that have an entry for each column, which is NULL unless it is wanted.
fn sample_sql(table: &TableSurvey, wanted: &[usize], clause: &str) -> String {
    let expression = |(index, column): (usize, &SurveyColumn)| {
        let name = escape_identifier(&column.name);
        match column.kind {
            _ if !wanted.contains(&index) => "NULL".to_owned(),
            ColumnKind::Text | ColumnKind::Json => {
                format!("pg_catalog.left({name}::text, {SAMPLE_VALUE_LENGTH})")
            }
            _ => name,
        }
    };
    let list: Vec<String> = table.columns.iter().enumerate().map(expression).collect();
    let target = format_sql_target(&table.table, table.is_partitioned);
    format!(
        "SELECT {} FROM {target} {clause} LIMIT {SAMPLE_ROWS}",
        list.join(", ")
    )
}

fn to_sampled_row(row: &SimpleQueryRow) -> SampledRow {
    (0..row.len())
        .map(|index| row.get(index).map(str::to_owned))
        .collect()
}
