//! Validation of the SQL in a mapping, without changing any data.

use postgres_protocol::escape::escape_identifier;

use super::conditions::GUARD_SYNTAX;
use crate::model::{ErrorClass, Finding, KeySource, MappingOptions, advice};
use crate::source::poll::findings::{ineffective_mark, invalid_sql};
use crate::source::poll::{Keep, RowStates, TableMapping};
use crate::source::postgres::{Database, SourceError};

const OPERATION: &str = "validating the mapping's SQL";
/// The number of pending rows on which the mark is evaluated.
const SAMPLE_ROWS: u32 = 20;

impl TableMapping {
    /// Has the server analyse each predicate and assignment, and evaluates the mark on a sample.
    pub(crate) async fn validate(&self, database: &Database) -> Result<Vec<Finding>, SourceError> {
        let table = self.table.sql_target();
        let mut statements: Vec<(&str, String)> = self
            .all_predicates()
            .map(|(option, predicate)| (option, format!("SELECT FROM {table} WHERE {predicate}")))
            .collect();
        for transition in self.states.iter().flat_map(RowStates::transitions) {
            let update = transition.set_list("");
            let update = update.map(|list| format!("UPDATE {table} SET {list} WHERE false"));
            statements.extend(update.map(|sql| (transition.option, sql)));
        }
        if let KeySource::Field(_) = self.events.key_source {
            let sql = format!("SELECT {} FROM {table}", self.key_expression());
            statements.push(("outboxd.message.key", sql));
        }
        let mut findings = Vec::new();
        for (option, sql) in statements {
            // Preparing a statement resolves names and types, and executes nothing.
            let sql = format!("PREPARE outboxd_validated AS {sql}\n; DEALLOCATE outboxd_validated");
            match database.execute(OPERATION, &sql).await {
                Ok(()) => {}
                Err(error) if error.class() != ErrorClass::Fatal => return Err(error),
                Err(SourceError::Server { message, .. }) => {
                    findings.push(invalid_sql(self, option, &message));
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(states) = self.states.as_ref().filter(|_| findings.is_empty()) {
            findings.extend(self.evaluate_mark(database, states).await?);
        }
        Ok(findings)
    }

    /// Tests the guards on status columns against the rows that are already marked.
    pub(in crate::source::postgres) async fn sample_statuses(
        &mut self,
        database: &Database,
    ) -> Result<(), SourceError> {
        for column in self.statuses_without_default() {
            let sql = format!(
                "SELECT DISTINCT status FROM (SELECT {} AS status FROM {} WHERE NOT ({}) LIMIT {}) AS marked LIMIT 2",
                (GUARD_SYNTAX.lower_text)(&column),
                self.table.sql_target(),
                self.pending_condition(),
                Self::STATUS_SAMPLE_ROWS
            );
            let rows = match database.query_text_rows(OPERATION, &sql).await {
                // The other checks report why the table cannot be read.
                Err(error) if error.class() == ErrorClass::Fatal => continue,
                rows => rows?,
            };
            let values: Vec<_> = rows
                .iter()
                .map(|row| row.get(0).map(str::to_owned))
                .collect();
            self.accept_constant_status(&column, &values);
        }
        Ok(())
    }

    /// Computes the values that the mark would give some pending rows, and tests the predicates on
    /// them. If that is not possible, each mark is still verified when it is written.
    async fn evaluate_mark(
        &self,
        database: &Database,
        states: &RowStates,
    ) -> Result<Option<Finding>, SourceError> {
        if self.keep == Keep::NotAtAll || self.has_write_hooks {
            return Ok(None);
        }
        let columns = self.relation().columns.iter().map(|column| {
            let name = escape_identifier(&column.name);
            let mut assignments = states.on_delivered.assignments.iter();
            match assignments.find(|(assigned, _)| assigned == column) {
                // The unused branch gives the value the column's type.
                Some((_, assignment)) => format!(
                    "CASE WHEN false THEN {name} ELSE {} END AS {name}",
                    assignment.value("")
                ),
                None => name,
            }
        });
        let sql = format!(
            "SET TRANSACTION READ ONLY; SELECT bool_or({}), bool_or(({}) IS NOT TRUE)
             FROM (SELECT {} FROM {} WHERE {} ORDER BY {} LIMIT {SAMPLE_ROWS}) AS {}",
            states.pending,
            self.delivered_condition(),
            columns.collect::<Vec<_>>().join(", "),
            self.table.sql_target(),
            self.deliverable_condition(),
            self.order_list(),
            escape_identifier(&self.name().name)
        );
        let rows = match database.query_text_rows(OPERATION, &sql).await {
            Err(error) if error.class() == ErrorClass::Fatal => return Ok(None),
            rows => rows?,
        };
        let is_true = |index: usize| rows.first().and_then(|row| row.get(index)) == Some("t");
        Ok(match (is_true(0), is_true(1)) {
            (true, _) => Some(ineffective_mark(self)),
            (false, true) => Some(Finding::warning(
                format!(
                    "A row of table {} does not count as delivered after it is marked, so audit and retention ignore it.",
                    self.name()
                ),
                advice(format!(
                    "make {} match, and {} not match, the values that {} assigns",
                    MappingOptions::DELIVERED,
                    MappingOptions::DEAD,
                    MappingOptions::ON_DELIVERED
                )),
            )),
            (false, false) => None,
        })
    }
}
