//! Describes and samples tables for `outboxd init`.

use std::collections::HashMap;

use async_trait::async_trait;

use super::Database;
use super::catalog::{number, query_catalog, text};
use super::columns::{CatalogColumn, all_columns, table_columns};
use super::dialect::{READ_HINTS, bracketed, quoted};
use super::indexes::unique_keys;
use super::parameters::Parameters;
use super::restrictions::{Restrictions, TableUse};
use crate::model::finding::Finding;
use crate::model::{Column, ColumnType, Relation, RelationId};
use crate::source::DatabaseError;
use crate::source::advisory::Advisory;
use crate::source::sqlserver::{Session, SqlServerError, row_to_text};
use crate::source::table::survey::{
    ColumnKind, LogAccess, SAMPLE_ROWS, SAMPLE_VALUE_LENGTH, SEARCH_TIMEOUT, SampledRow,
    ServerClock, SurveyColumn, Surveyor, TableSurvey,
};

const OPERATION: &str = "sampling the outbox table";

#[async_trait(?Send)]
impl Surveyor for Database {
    async fn log_access(&self) -> Result<LogAccess, DatabaseError> {
        let sql = "SELECT HAS_PERMS_BY_NAME(QUOTENAME(DB_NAME()), 'DATABASE', 'CONTROL'), HAS_PERMS_BY_NAME(@P1, 'OBJECT', 'SELECT')";
        let rows = query_catalog(&self.session, sql, "[cdc].[change_tables]").await?;
        let row = rows.first().map(Vec::as_slice).unwrap_or_default();

        Ok(if text(row, 0) == "1" {
            LogAccess::Administrator
        } else if text(row, 1) == "1" {
            LogAccess::Granted
        } else {
            LogAccess::Denied
        })
    }

    async fn list_tables(&self) -> Result<Vec<Relation>, DatabaseError> {
        let mut columns: HashMap<RelationId, Vec<Column>> = HashMap::new();
        for column in all_columns(&self.session).await? {
            columns.entry(column.table).or_default().push(column.column);
        }
        let tables = self
            .user_tables()
            .await?
            .into_iter()
            .map(|(id, table)| Relation {
                id,
                table,
                columns: columns.remove(&id).unwrap_or_default(),
            });
        Ok(tables.collect())
    }

    async fn describe(&self, relation: &Relation) -> Result<TableSurvey, DatabaseError> {
        let table = &relation.table;
        let sql = "SELECT COL_NAME(parent_object_id, parent_column_id), definition FROM sys.check_constraints WHERE parent_object_id = OBJECT_ID(@P1) AND parent_column_id > 0 AND is_disabled = 0 AND definition IS NOT NULL";
        let checks = query_catalog(&self.session, sql, &quoted(table)).await?;
        let columns = table_columns(&self.session, table)
            .await?
            .into_iter()
            .map(|column| {
                let checks = checks.iter().filter(|row| text(row, 0) == column.name());
                SurveyColumn {
                    kind: column_kind(&column),
                    column_type: ColumnType::from_oid(
                        column.column.type_oid,
                        column.column.type_modifier,
                    ),
                    is_nullable: column.is_nullable,
                    is_auto_increment: column.is_sequence(),
                    is_computed: column.is_computed || column.type_name == "timestamp",
                    labels: Vec::new(),
                    checks: checks.map(|row| text(row, 1)).collect(),
                    default: column.default,
                    name: column.column.name,
                }
            });
        let columns = columns.collect();
        let indexes = self.indexes(table).await?;
        Ok(TableSurvey {
            table: table.clone(),
            // Partitioning makes no difference to any statement.
            is_partitioned: false,
            columns,
            unique_keys: unique_keys(&indexes),
            index_predicates: indexes
                .into_iter()
                .filter_map(|index| index.filter)
                .collect(),
            clock: read_clock(&self.session, &mut Vec::new()).await?,
            rows: Vec::new(),
        })
    }

    async fn sample(
        &self,
        table: &TableSurvey,
        columns: &[usize],
    ) -> Result<Vec<SampledRow>, DatabaseError> {
        let columns = &self.readable_columns(table, columns).await?;
        // Only an index can be read from its end.
        let orders = table
            .unique_keys
            .first()
            .map_or(vec![String::new()], |key| {
                let key: Vec<String> = key.iter().map(|name| bracketed(name)).collect();
                vec![
                    format!(" ORDER BY {}", key.join(", ")),
                    format!(" ORDER BY {} DESC", key.join(" DESC, ")),
                ]
            });
        let mut rows = Vec::new();
        for order in orders {
            let sql = sample_sql(table, columns) + &order;
            let results = self.session.query(OPERATION, &sql, &[]).await?;
            rows.extend(results.into_iter().flatten().map(row_to_text));
            if rows.len() < SAMPLE_ROWS {
                break;
            }
        }
        Ok(rows)
    }

    async fn sample_matching(
        &self,
        table: &TableSurvey,
        columns: &[usize],
        predicate: &str,
    ) -> Result<Option<Vec<SampledRow>>, DatabaseError> {
        let columns = &self.readable_columns(table, columns).await?;
        Ok(self
            .search(&format!("{} WHERE {predicate}", sample_sql(table, columns)))
            .await?)
    }

    async fn count_matching(
        &self,
        table: &TableSurvey,
        predicate: &str,
        limit: u64,
    ) -> Result<Option<u64>, DatabaseError> {
        let sql = format!(
            "SELECT COUNT(*) FROM (SELECT TOP ({limit}) 1 AS n FROM {} {READ_HINTS} WHERE {predicate}) AS counted",
            quoted(&table.table)
        );
        let rows = self.search(&sql).await?;
        Ok(rows.and_then(|rows| Some(number(rows.first()?, 0))))
    }
}

impl Database {
    /// Returns those of the columns that are not encrypted. Fails if any is masked, because what is
    /// inferred from masked values would stay in the file after the mask is lifted.
    async fn readable_columns(
        &self,
        table: &TableSurvey,
        listed: &[usize],
    ) -> Result<Vec<usize>, SqlServerError> {
        let restrictions = Restrictions::query(&self.session, &table.table).await?;
        let name = |index: &usize| table.columns.get(*index).map(|it| it.name.clone());
        let usage = TableUse::read_only(listed.iter().filter_map(name));
        if let Some(finding) = restrictions.check_masks(&usage) {
            return Err(SqlServerError::Unusable(finding.to_string()));
        }
        let is_readable =
            |index: &usize| name(index).is_some_and(|it| !restrictions.is_encrypted(&it));
        Ok(listed.iter().copied().filter(is_readable).collect())
    }

    async fn search(&self, sql: &str) -> Result<Option<Vec<SampledRow>>, SqlServerError> {
        self.search_with(sql, &Parameters::default()).await
    }

    /// Runs a query that may scan a table. It has its own connection, because closing the
    /// connection is the way to cancel it.
    pub(super) async fn search_with(
        &self,
        sql: &str,
        parameters: &Parameters,
    ) -> Result<Option<Vec<SampledRow>>, SqlServerError> {
        let session = Session::connect(&self.options, self.name()).await?;
        let values = parameters.values();
        let query = tokio::time::timeout(SEARCH_TIMEOUT, session.query(OPERATION, sql, &values));
        let results = query.await.ok().transpose()?;
        Ok(results.map(|results| results.into_iter().flatten().map(row_to_text).collect()))
    }
}

pub(super) async fn read_clock(
    session: &Session,
    findings: &mut Vec<Finding>,
) -> Result<ServerClock, SqlServerError> {
    let sql = "SELECT DATEDIFF_BIG(second, '19700101', SYSUTCDATETIME()), DATEPART(TZOFFSET, SYSDATETIMEOFFSET())";
    let rows = query_catalog(session, sql, "").await?;
    let row = rows.first().map(Vec::as_slice).unwrap_or_default();
    let utc_offset = number::<i64>(row, 1) * 60;

    // The zone can have another offset in summer. SQL Server names it only since version 2019.
    let mut is_utc = utc_offset == 0;
    if is_utc {
        let zone = query_catalog(session, "SELECT CURRENT_TIMEZONE()", "").await;
        let zone = zone.or_unknown("whether the server's time zone is UTC all year", findings)?;
        is_utc = zone.is_none_or(|rows| rows.iter().any(|row| text(row, 0).starts_with("(UTC)")));
    }

    Ok(ServerClock {
        now: number(row, 0),
        zone: String::new(),
        utc_offset,
        is_utc,
    })
}

fn column_kind(column: &CatalogColumn) -> ColumnKind {
    match column.type_name.as_str() {
        "uniqueidentifier" => ColumnKind::Uuid,
        _ if column.column.type_oid.is_user_defined() => ColumnKind::Other,
        _ => ColumnKind::of(column.column.type_oid),
    }
}

/// Returns a query for the first rows, with NULL for the columns that are not listed.
fn sample_sql(table: &TableSurvey, listed: &[usize]) -> String {
    let columns = table.columns.iter().enumerate().map(|(index, column)| {
        let name = bracketed(&column.name);
        match column.kind {
            _ if !listed.contains(&index) => "NULL".to_owned(),
            ColumnKind::Text | ColumnKind::Json | ColumnKind::Other => {
                format!("LEFT(CAST({name} AS nvarchar(max)), {SAMPLE_VALUE_LENGTH})")
            }
            // The text has a prefix and two digits for each byte.
            ColumnKind::Binary => {
                format!("CAST({name} AS varbinary({}))", SAMPLE_VALUE_LENGTH / 2 - 1)
            }
            _ => name,
        }
    });
    format!(
        "SELECT TOP ({SAMPLE_ROWS}) {} FROM {} {READ_HINTS}",
        columns.collect::<Vec<_>>().join(", "),
        quoted(&table.table)
    )
}
