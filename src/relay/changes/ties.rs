//! Decides what happens to stored rows whose order their table does not record (rule R3).
//!
//! With outboxd's own mapping, they wait for the user's choice. The position is stored by then, so
//! the log keeps the later events. A Debezium file starts as it would in Debezium, with a warning.

use std::time::Duration;

use super::planner::ChangePlanner;
use crate::model::finding::{Finding, Severity};
use crate::model::{KeySource, SnapshotNarrowing};
use crate::relay::error::Failure;
use crate::source::advisory::{QueryError, advise};
use crate::source::changes::{KeyPart, SnapshotRows, TieSearch};
use crate::source::table::{CoarseOrder, RowSelection, Table};

/// The time for a search that decides whether rows are sent. It suffices for tens of millions.
const SEARCH_TIME: Duration = Duration::from_secs(100);
/// The time for a search that can only cause a warning.
const WARNING_SEARCH_TIME: Duration = Duration::from_secs(10);

const ALTERNATIVE: &str =
    "to leave out the rows that precede the first start, set outboxd.snapshot.filter=FALSE";

/// Returns the findings about a registered outbox whose order the user has not chosen.
pub(super) async fn check_ties(
    rows: &dyn SnapshotRows,
    table: &Table,
    selection: &RowSelection,
    planner: &ChangePlanner<'_>,
) -> Result<Vec<Finding>, Failure> {
    let Some(key) = find_key_parts(table, planner) else {
        return Ok(Vec::new());
    };
    let Some(order) = find_coarse_order(table, selection, &key) else {
        return Ok(Vec::new());
    };

    let is_debezium_file = !planner.settings.router.message().is_own_mapping;
    let (severity, time_limit) = if is_debezium_file {
        (Severity::Warning, WARNING_SEARCH_TIME)
    } else {
        (Severity::Wait, SEARCH_TIME)
    };
    let search = TieSearch {
        table,
        selection,
        order: &order,
        key: &key,
        time_limit,
    };

    let subject = format!("the order of the rows in table {}", table.name());
    let problem = match rows.has_ties(&search).await {
        // No row is sent on the assumption that it has no tie.
        Err(error) if error.is_refusal() && !is_debezium_file => Ok(Some(format!(
            "Could not check {subject}, which may depend on {}: {}.",
            order.tie_breaker,
            error.to_safe_text()
        ))),
        result => result.map(|has_ties| has_ties.then(|| order.describe_ties(table))),
    };

    let fix = order.offer_choice(SnapshotNarrowing::ORDER_BY, ALTERNATIVE);
    let finding = problem.map(|problem| Some(Finding::with_fix(severity, problem?, fix)));
    Ok(advise(subject, finding)?)
}

/// Returns the values from which an outbox's record keys are built, or `None` if records have no key.
fn find_key_parts(table: &Table, planner: &ChangePlanner<'_>) -> Option<Vec<KeyPart>> {
    let message = planner.settings.router.message();
    if message.key_source() == KeySource::None {
        return None;
    }

    if let Some(expression) = message.key_expression() {
        let parts = expression.selectors().map(|selector| KeyPart {
            column: selector.column.clone(),
            field: selector.is_field().then(|| selector.path.clone()),
        });
        return Some(parts.collect());
    }

    let plan = planner.translator.plan(table.relation.id)?;
    let column = table.relation.columns.get(plan.key_column())?;
    Some(vec![KeyPart {
        column: column.name.clone(),
        field: None,
    }])
}

fn find_coarse_order(
    table: &Table,
    selection: &RowSelection,
    key: &[KeyPart],
) -> Option<CoarseOrder> {
    // The reader breaks ties by the primary key, or else by a unique index, which is usually the ID's.
    let columns = selection.order_by.iter().chain(&table.facts.primary_key);
    let order = Vec::from_iter(columns.map(String::as_str));

    let whole_columns = key.iter().filter(|part| part.field.is_none());
    let key = Vec::from_iter(whole_columns.map(|part| part.column.as_str()));
    CoarseOrder::of(table, &order, &key)
}
