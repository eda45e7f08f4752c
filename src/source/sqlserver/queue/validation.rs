//! Has SQL Server check the SQL in a mapping.

use super::Database;
use super::catalog::{query_catalog, text};
use super::columns::{CatalogColumn, table_columns};
use super::dialect::{READ_HINTS, bracketed, quoted};
use crate::model::finding::Finding;
use crate::model::{Column, ValueKind};
use crate::source::RowFailure;
use crate::source::advisory::{Advisory, QueryError};
use crate::source::poll::{TableMapping, Transition};
use crate::source::sql::validation::{OPERATION, SAMPLE_ROWS, validate};
use crate::source::sql::{SqlDatabase, Validator};
use crate::source::sqlserver::SqlServerError;

impl Database {
    /// Records whether the table has triggers or computed columns, and validates the mapping's SQL.
    pub(in crate::source::sqlserver) async fn check_sql(
        &self,
        mapping: &mut TableMapping,
    ) -> Result<Vec<Finding>, SqlServerError> {
        let mut findings = Vec::new();
        let columns = &table_columns(&self.session, mapping.name()).await?;

        // The effect of a mark cannot be predicted if a trigger may change it.
        let sql = "SELECT COUNT(*) FROM sys.triggers WHERE parent_id = OBJECT_ID(@P1) AND is_disabled = 0";
        let triggers = query_catalog(&self.session, sql, &quoted(mapping.name())).await;
        let subject = format!("the triggers of table {}", mapping.name());
        let triggers = triggers.or_unknown(subject, &mut findings)?;
        mapping.has_write_hooks = columns.iter().any(|column| column.is_computed)
            || triggers.is_none_or(|rows| rows.iter().any(|row| text(row, 0) != "0"));

        findings.extend(self.validate(mapping, columns).await?);
        Ok(findings)
    }

    /// See [`validate`].
    pub(super) async fn validate(
        &self,
        mapping: &TableMapping,
        columns: &[CatalogColumn],
    ) -> Result<Vec<Finding>, SqlServerError> {
        let (table, alias) = (quoted(mapping.name()), bracketed(&mapping.name().name));
        let sample = format!("(SELECT TOP ({SAMPLE_ROWS}) * FROM {table} {READ_HINTS}) AS {alias}");
        let validator = TableValidator {
            table,
            sample,
            columns,
        };
        validate(self, mapping, &validator).await
    }
}

struct TableValidator<'c> {
    table: String,
    /// Some of the table's rows. The server detects a failed conversion only when it evaluates it.
    sample: String,
    columns: &'c [CatalogColumn],
}

impl TableValidator<'_> {
    fn find(&self, column: &Column) -> Option<&CatalogColumn> {
        self.columns.iter().find(|it| it.name() == column.name)
    }
}

impl Validator<Database> for TableValidator<'_> {
    async fn check_condition(
        &self,
        database: &Database,
        condition: &str,
    ) -> Result<Option<String>, SqlServerError> {
        let sql = format!("IF 1 = 0 SELECT 1 FROM {} WHERE {condition}", self.table);
        Ok(database.try_fetch(OPERATION, &sql).await?.err())
    }

    async fn try_condition(
        &self,
        database: &Database,
        condition: &str,
    ) -> Result<Option<String>, SqlServerError> {
        let sql = format!("SELECT COUNT(*) FROM {} WHERE {condition}", self.sample);
        let Err(error) = database.fetch(OPERATION, &sql).await else {
            return Ok(None);
        };
        match error.to_row_failure() {
            Some(RowFailure::Refused(reason)) => Ok(Some(reason)),
            _ => Err(error),
        }
    }

    async fn check_transition(
        &self,
        database: &Database,
        transition: &Transition,
        set_list: &str,
    ) -> Result<Option<String>, SqlServerError> {
        // The whole batch is compiled, but the update never runs, so no trigger fires.
        let update = format!("IF 1 = 0 UPDATE {} SET {set_list} WHERE 1 = 0", self.table);
        if let Err(reason) = database.try_fetch(OPERATION, &update).await? {
            return Ok(Some(reason));
        }
        for (assigned, assignment) in Vec::from_iter(transition.configured()) {
            let value = assignment.value("N''");
            let column = self.find(assigned);
            // These two are not allowed in a condition.
            let keywords = value.to_uppercase();
            let is_expression = keywords != "DEFAULT" && !keywords.contains("NEXT VALUE FOR");
            let Some(column) = column.filter(|_| is_expression) else {
                continue;
            };
            let (name, sql_type) = (column.name(), column.sql_type());
            let source = match assignment.kind {
                ValueKind::Null => continue,
                ValueKind::Constant => String::new(),
                ValueKind::Error | ValueKind::Expression => format!(" FROM {}", self.sample),
            };
            // A conversion truncates silently, whereas an assignment fails.
            let is_too_long = match column.length {
                Some(length) => format!("LEN({value}) > {length}"),
                None => format!("DATALENGTH(CONVERT({sql_type}, {value})) < 0"),
            };
            match database
                .try_fetch(OPERATION, &format!("SELECT 1{source} WHERE {is_too_long}"))
                .await?
            {
                Ok(rows) if rows.is_empty() => {}
                Ok(_) => {
                    return Ok(Some(format!(
                        "the value of column {name} does not fit its type, {sql_type}"
                    )));
                }
                Err(reason) => return Ok(Some(reason)),
            }
        }
        Ok(None)
    }

    fn convert(&self, column: &Column, value: &str) -> String {
        match self.find(column) {
            Some(column) => format!("CONVERT({}, {value})", column.sql_type()),
            None => value.to_owned(),
        }
    }
}
