//! Validates the SQL in a mapping, without changing any data.

use super::SqlDatabase;
use super::conditions::join;
use crate::model::finding::{Finding, Severity};
use crate::model::{Column, KeySource, MappingOptions, ValueKind, advice};
use crate::source::advisory::{Advisory, advise};
use crate::source::poll::findings::ineffective_mark;
use crate::source::poll::{KEY_OPTION, TableMapping, Transition};
use crate::source::table::Table;

pub(in crate::source) const OPERATION: &str = "validating the mapping's SQL";
/// The number of rows on which expressions are evaluated.
pub(in crate::source) const SAMPLE_ROWS: usize = 20;
/// The number of pending rows on which the mark is tested against the table's constraints.
const CONSTRAINT_SAMPLE_ROWS: usize = 1000;
/// The number of marked rows that show whether a status is constant.
const STATUS_SAMPLE_ROWS: usize = 1000;

/// The checks of one table that need a particular server.
///
/// Each returns the reason if the server refuses the configured SQL, and fails only if it cannot
/// tell. None may change a row, because `check` runs them on the application's table (rule R15).
pub(in crate::source) trait Validator<D: SqlDatabase> {
    async fn check_condition(
        &self,
        database: &D,
        condition: &str,
    ) -> Result<Option<String>, D::Error>;

    /// Evaluates a condition on some rows, if [`Self::check_condition`] does not check its types.
    async fn try_condition(
        &self,
        _database: &D,
        _condition: &str,
    ) -> Result<Option<String>, D::Error> {
        Ok(None)
    }

    async fn check_transition(
        &self,
        database: &D,
        transition: &Transition,
        set_list: &str,
    ) -> Result<Option<String>, D::Error>;

    /// Finds a value that does not fit, if [`Self::check_transition`] does not notice that.
    fn check_values(&self, _transition: &Transition) -> Option<String> {
        None
    }

    /// Returns the name and the condition of a CHECK constraint that a row of this derived table
    /// violates, if constraints can be evaluated.
    async fn find_violation(
        &self,
        _database: &D,
        _rows: &str,
    ) -> Result<Option<(String, String)>, D::Error> {
        Ok(None)
    }

    /// Returns an expression that gives a value the column's type.
    fn convert(&self, column: &Column, value: &str) -> String;
}

/// Checks each configured predicate and assignment, and evaluates the mark on a sample.
pub(in crate::source) async fn validate<D: SqlDatabase, V: Validator<D>>(
    database: &D,
    table: &TableMapping,
    validator: &V,
) -> Result<Vec<Finding>, D::Error> {
    let sql = D::sql(table);
    let mut conditions = Vec::from_iter(
        table
            .all_predicates()
            .map(|(option, it)| (option, it.to_string())),
    );
    if let (KeySource::Field(_), Some(key)) = (&table.events.key_source, sql.key_expression()) {
        conditions.push((KEY_OPTION, format!("{key} IS NULL")));
    }
    let mut findings = Vec::new();
    for (option, condition) in conditions {
        if let Some(reason) = validator.check_condition(database, &condition).await? {
            findings.push(invalid_sql(&table.table, option, &reason));
            continue;
        }

        let failure = validator.try_condition(database, &condition).await;
        let subject = format!("{option} on the rows of table {}", table.name());
        if let Some(reason) = failure.or_unknown(subject, &mut findings)?.flatten() {
            // A single row may be at fault, which must not keep the others from being sent.
            findings.push(Finding {
                severity: Severity::Warning,
                is_hazard: true,
                ..invalid_sql(&table.table, option, &reason)
            });
        }
    }
    for transition in table.states.transitions() {
        let Some(set_list) = sql
            .set_list(transition)
            .filter(|_| transition.is_configured())
        else {
            continue;
        };
        let reason = validator
            .check_transition(database, transition, &set_list)
            .await?;
        let invalid = |reason: String| invalid_sql(&table.table, transition.option, &reason);
        let unfit_value = || {
            let reason = validator.check_values(transition);
            let finding = invalid(reason.or_else(|| check_nulls(table, transition))?);
            Some(Finding {
                is_hazard: true,
                ..finding
            })
        };
        findings.extend(reason.map(invalid).or_else(unfit_value));
    }
    if let Some(mark) = table.mark_transition()
        && mark.is_configured()
        && findings.iter().all(|it| it.severity < Severity::Error)
        && !table.has_write_hooks
    {
        let name = table.name();
        let effect = evaluate_mark(database, table, mark, validator).await;
        findings.extend(advise(
            format!("the effect of a mark in table {name}"),
            effect,
        )?);

        let violation = check_constraints(database, table, mark, validator).await;
        findings.extend(advise(
            format!("the constraints of table {name}"),
            violation,
        )?);
    }
    Ok(findings)
}

/// Finds an assignment of NULL that a server would reject only when it updates a row.
fn check_nulls(table: &TableMapping, transition: &Transition) -> Option<String> {
    let mut columns = transition.columns_assigned(ValueKind::Null);
    let column = columns.find(|column| !table.table.is_nullable(column))?;
    Some(format!("column {} is NOT NULL", column.name))
}

pub(super) fn invalid_sql(table: &Table, option: &str, reason: &str) -> Finding {
    Finding::error(
        format!(
            "{option} is not valid for table {}: {reason}.",
            table.name()
        ),
        advice(
            "correct the SQL; use single quotes for text, and double quotes only for a column name, such as one that contains capital letters",
        ),
    )
}

/// Returns a derived table, named like the table, with the first rows that meet a condition as the
/// mark would leave them. Reading it neither changes nor locks a row.
fn marked_rows<D: SqlDatabase>(
    table: &TableMapping,
    mark: &Transition,
    validator: &impl Validator<D>,
    condition: &str,
    limit: usize,
) -> String {
    let (sql, dialect) = (D::sql(table), D::DIALECT);
    let marked_value = |column: &Column| {
        let name = dialect.quote(&column.name);
        let Some(assignment) = mark.assignment_of(column) else {
            return name;
        };
        let value = assignment.value(&dialect.literal(""));
        format!("{} AS {name}", validator.convert(column, &value))
    };
    let columns = join(table.relation().columns.iter().map(marked_value), ", ");
    let name = dialect.quote(&table.name().name);
    format!("({}) AS {name}", sql.first_rows(&columns, condition, limit))
}

/// Finds a CHECK constraint that a pending row would violate once it is marked.
async fn check_constraints<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    mark: &Transition,
    validator: &impl Validator<D>,
) -> Result<Option<Finding>, D::Error> {
    let pending = D::sql(table).deliverable_condition();
    let rows = marked_rows::<D>(table, mark, validator, &pending, CONSTRAINT_SAMPLE_ROWS);
    let violated = validator.find_violation(database, &rows).await?;
    Ok(violated.map(|(name, condition)| {
        Finding::hazard(
            format!(
                "A pending row of table {} would violate constraint {name} when it is marked, so it would be sent and then hold back its key.",
                table.name()
            ),
            advice(format!(
                "add assignments to {} that satisfy {condition}",
                MappingOptions::ON_DELIVERED
            )),
        )
    }))
}

/// Computes the values that the mark would give some pending rows, and tests the predicates on
/// them. If that is not possible, each mark is still verified when it is written.
async fn evaluate_mark<D: SqlDatabase>(
    database: &D,
    table: &TableMapping,
    mark: &Transition,
    validator: &impl Validator<D>,
) -> Result<Option<Finding>, D::Error> {
    let (sql, dialect) = (D::sql(table), D::DIALECT);
    let query = dialect.read_only(format!(
        "SELECT CASE WHEN {} THEN 'pending' WHEN {} THEN 'other' END FROM {}",
        sql.pending_condition(),
        dialect.is_not_true(&sql.delivered_condition()),
        marked_rows::<D>(
            table,
            mark,
            validator,
            &sql.deliverable_condition(),
            SAMPLE_ROWS
        )
    ));
    let rows = database.fetch(OPERATION, &query).await?;
    let has_state = |state: &str| rows.iter().flatten().flatten().any(|it| it == state);
    if has_state("pending") {
        return Ok(Some(ineffective_mark(table)));
    }
    Ok(has_state("other").then(|| {
        Finding::hazard(
            format!(
                "A row of table {} does not count as delivered after it is marked, so audit and retention ignore it.",
                table.name()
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

/// Tests the guards on status columns against the rows that are already marked.
pub(in crate::source) async fn sample_statuses<D: SqlDatabase>(
    database: &D,
    table: &mut TableMapping,
) -> Result<(), D::Error> {
    for column in table.statuses_without_default() {
        let (sql, dialect, alias) = (D::sql(table), D::DIALECT, "outboxd_status");
        let marked = format!(
            "SELECT {} AS {alias} FROM {} WHERE NOT ({})",
            dialect.lower_text(&dialect.quote(&column)),
            sql.scan(),
            sql.pending_condition()
        );
        let marked = dialect.limit(&marked, STATUS_SAMPLE_ROWS);
        let query = dialect.limit(
            &format!("SELECT DISTINCT {alias} FROM ({marked}) AS marked"),
            2,
        );
        // The other checks report why the table cannot be read.
        let rows = database
            .try_fetch(OPERATION, &query)
            .await?
            .unwrap_or_default();
        table.accept_constant_status(&column, &rows.concat());
    }
    Ok(())
}
