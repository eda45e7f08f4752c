//! Validation of the SQL in a mapping, without changing any data.

use super::Database;
use super::columns::CatalogColumn;
use super::conditions::{GUARD_SYNTAX, READ_HINTS, SqlBuilder, bracketed, is_not_true, literal};
use crate::model::{ErrorClass, Finding, KeySource, MappingOptions, ValueKind, advice};
use crate::source::poll::findings::{ineffective_mark, invalid_sql};
use crate::source::poll::{Keep, RowStates, TableMapping, Transition};
use crate::source::sqlserver::{SqlServerError, row_to_text};

const OPERATION: &str = "validating the mapping's SQL";
/// The number of rows on which expressions are evaluated. The server detects a failed conversion
/// only when it evaluates it.
const SAMPLE_ROWS: u32 = 20;

/// The rows of a query, or the reason why the server rejected it.
pub(super) type Outcome = Result<Vec<Vec<Option<String>>>, String>;

impl Database {
    /// Has the server compile each predicate and assignment, and evaluate it on a sample.
    pub(super) async fn validate(
        &self,
        mapping: &TableMapping,
        columns: &[CatalogColumn],
    ) -> Result<Vec<Finding>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let sample = format!(
            "(SELECT TOP ({SAMPLE_ROWS}) * FROM {} {READ_HINTS}) AS {}",
            builder.table(),
            bracketed(&mapping.name().name)
        );
        let mut predicates: Vec<(&str, String)> = mapping
            .all_predicates()
            .map(|(option, predicate)| (option, predicate.to_string()))
            .collect();
        if let KeySource::Field(_) = mapping.events.key_source {
            predicates.extend(
                builder
                    .key_expression()
                    .map(|key| ("outboxd.message.key", format!("{key} IS NULL"))),
            );
        }
        let mut findings = Vec::new();
        for (option, predicate) in predicates {
            let outcome = self
                .try_query(&format!("SELECT COUNT(*) FROM {sample} WHERE {predicate}"))
                .await?;
            findings.extend(
                outcome
                    .err()
                    .map(|reason| invalid_sql(mapping, option, &reason)),
            );
        }
        let Some(states) = &mapping.states else {
            return Ok(findings);
        };
        for transition in states.transitions() {
            let reason = self
                .check_transition(&builder, transition, columns, &sample)
                .await?;
            findings.extend(reason.map(|reason| invalid_sql(mapping, transition.option, &reason)));
        }
        if findings.is_empty() && mapping.keep != Keep::NotAtAll && !mapping.has_write_hooks {
            findings.extend(self.evaluate_mark(mapping, states, columns).await?);
        }
        Ok(findings)
    }

    /// Tests the guards on status columns against the rows that are already marked.
    pub(in crate::source::sqlserver) async fn sample_statuses(
        &self,
        mapping: &mut TableMapping,
    ) -> Result<(), SqlServerError> {
        for column in mapping.statuses_without_default() {
            let builder = SqlBuilder(mapping);
            let sql = format!(
                "SELECT DISTINCT TOP (2) outboxd_status FROM (SELECT TOP ({}) {} AS outboxd_status FROM {} {READ_HINTS} WHERE NOT ({})) AS marked",
                TableMapping::STATUS_SAMPLE_ROWS,
                (GUARD_SYNTAX.lower_text)(&column),
                builder.table(),
                builder.pending_condition()
            );
            // The other checks report why the table cannot be read.
            let rows = self.try_query(&sql).await?.unwrap_or_default();
            mapping.accept_constant_status(&column, &rows.concat());
        }
        Ok(())
    }

    pub(super) async fn try_query(&self, sql: &str) -> Result<Outcome, SqlServerError> {
        match self.session.query(OPERATION, sql, &[]).await {
            Ok(results) => Ok(Ok(results.into_iter().flatten().map(row_to_text).collect())),
            Err(error) if error.class() != ErrorClass::Fatal => Err(error),
            Err(SqlServerError::Server {
                message, number, ..
            }) => Ok(Err(format!("{message} (error {number})"))),
            Err(error) => Err(error),
        }
    }

    /// Returns the reason why the assignments would fail, if any.
    async fn check_transition(
        &self,
        builder: &SqlBuilder<'_>,
        transition: &Transition,
        columns: &[CatalogColumn],
        sample: &str,
    ) -> Result<Option<String>, SqlServerError> {
        let Some(assignments) = transition.to_sql("", bracketed, literal) else {
            return Ok(None);
        };
        // The whole batch is compiled, but the update never runs, so no trigger fires.
        let update = format!(
            "IF 1 = 0 UPDATE {} SET {assignments} WHERE 1 = 0",
            builder.table()
        );
        if let Err(reason) = self.try_query(&update).await? {
            return Ok(Some(reason));
        }
        for (assigned, assignment) in &transition.assignments {
            let value = assignment.value("N''");
            let column = columns.iter().find(|it| it.name() == assigned.name);
            // These two are not allowed in a condition.
            let keywords = value.to_uppercase();
            let is_expression = keywords != "DEFAULT" && !keywords.contains("NEXT VALUE FOR");
            let Some(column) = column.filter(|_| is_expression) else {
                continue;
            };
            let (name, sql_type) = (column.name(), column.sql_type());
            let source = match assignment.kind {
                ValueKind::Null if !column.is_nullable => {
                    return Ok(Some(format!("column {name} is NOT NULL")));
                }
                ValueKind::Null => continue,
                ValueKind::Constant => String::new(),
                ValueKind::Error | ValueKind::Expression => format!(" FROM {sample}"),
            };
            // A conversion truncates silently, whereas an assignment fails.
            let is_too_long = match column.length {
                Some(length) => format!("LEN({value}) > {length}"),
                None => format!("DATALENGTH(CONVERT({sql_type}, {value})) < 0"),
            };
            match self
                .try_query(&format!("SELECT 1{source} WHERE {is_too_long}"))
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

    /// Computes the values that the mark would give some pending rows, and tests the predicates on
    /// them. If that is not possible, each mark is still verified when it is written.
    async fn evaluate_mark(
        &self,
        mapping: &TableMapping,
        states: &RowStates,
        columns: &[CatalogColumn],
    ) -> Result<Option<Finding>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let columns = columns.iter().map(|column| {
            let name = bracketed(column.name());
            let mut assignments = states.on_delivered.assignments.iter();
            match assignments.find(|(assigned, _)| assigned.name == column.name()) {
                Some((_, assignment)) => format!(
                    "CONVERT({}, {}) AS {name}",
                    column.sql_type(),
                    assignment.value("N''")
                ),
                None => name,
            }
        });
        let sql = format!(
            "SELECT CASE WHEN {} THEN N'pending' WHEN {} THEN N'other' END FROM (SELECT TOP ({SAMPLE_ROWS}) {} FROM {} {READ_HINTS} WHERE {} ORDER BY {}) AS {}",
            states.pending,
            is_not_true(&builder.delivered_condition()),
            columns.collect::<Vec<_>>().join(", "),
            builder.table(),
            builder.deliverable_condition(),
            builder.order_list(),
            bracketed(&mapping.name().name)
        );
        let rows = self.try_query(&sql).await?.unwrap_or_default();
        let has_state = |state: &str| rows.iter().flatten().flatten().any(|it| it == state);
        if has_state("pending") {
            return Ok(Some(ineffective_mark(mapping)));
        }
        Ok(has_state("other").then(|| {
            Finding::warning(
                format!(
                    "A row of table {} does not count as delivered after it is marked, so audit and retention ignore it.",
                    mapping.name()
                ),
                advice(format!(
                    "make {} match, and {} not match, the values that {} assigns",
                    MappingOptions::DELIVERED,
                    MappingOptions::DEAD,
                    MappingOptions::ON_DELIVERED
                )),
            )
        }))
    }
}
