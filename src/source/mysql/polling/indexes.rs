//! Recommends the indexes that keep the cost of a poll independent of the table's size.
//!
//! MySQL has no partial indexes, so the columns that select the rows must lead the key.

use super::findings::with_lock_timeout;
use crate::model::finding::{Finding, FindingSubject};
use crate::model::{DatabaseKind, MappingOptions, Predicate, sql};
use crate::source::mysql::catalog::DataType;
use crate::source::mysql::connection::{quote, quote_table};
use crate::source::mysql::queue::{Database, Index, Layout};
use crate::source::poll::{Keep, TableMapping};
use crate::source::sql::SqlDatabase;

pub(super) fn check(table: &TableMapping, layout: &Layout) -> Vec<Finding> {
    let findings = [check_pending(table, layout), check_dead(table, layout)];
    findings.into_iter().flatten().collect()
}

fn check_pending(table: &TableMapping, layout: &Layout) -> Option<Finding> {
    let selecting = selecting_columns(&Database::sql(table).pending_condition(), layout);
    let order = table.order_columns();
    // If delivered rows are deleted, an index in the right order is enough.
    let may_be_unselective = selecting.is_empty() || table.keep() == Keep::NotAtAll;
    let serves = |index: &Index| {
        // Each index ends with the primary key.
        let primary_key = layout.definition.primary_key().into_iter();
        let columns = index.columns.iter().chain(primary_key.map(|it| &it.name));
        let mut columns = columns.map(String::as_str).enumerate();
        let first_other = columns.find(|(_, name)| !selecting.contains(name));
        first_other.is_some_and(|(leading, name)| {
            name == table.order_column() && (leading > 0 || may_be_unselective)
        })
    };
    if layout.indexes.iter().any(serves) {
        return None;
    }
    let order = order.into_iter().filter(|it| !selecting.contains(it));
    let order = order.filter(|name| is_indexable(layout, name));
    let columns = Vec::from_iter(selecting.iter().copied().chain(order));
    Some(Finding::warning(
        format!(
            "Table {} has no index that returns the pending rows in order, so each poll may scan or sort many \
             other rows.",
            table.name()
        ),
        sql(create_index(layout, "outbox_pending", &columns)?),
    ).about(FindingSubject::TableDefinition))
}

fn check_dead(table: &TableMapping, layout: &Layout) -> Option<Finding> {
    let dead = table.states.predicate(MappingOptions::DEAD)?;
    let serves = |index: &Index| index.columns.first().is_some_and(|it| dead.uses_column(it));
    if table.keep() == Keep::NotAtAll || layout.indexes.iter().any(serves) {
        return None;
    }
    let names = layout.definition.columns.iter().map(|it| it.name.as_str());
    let columns = names.filter(|name| dead.uses_column(name) && is_indexable(layout, name));
    Some(
        Finding::warning(
            format!(
                "Table {} has no index on dead rows, so counting them may scan the whole table.",
                table.name()
            ),
            sql(create_index(
                layout,
                "outbox_dead",
                &Vec::from_iter(columns),
            )?),
        )
        .about(FindingSubject::TableDefinition),
    )
}

/// Returns whether an index can have a column in full, and leave room for others.
fn is_indexable(layout: &Layout, name: &str) -> bool {
    let data_type = layout.definition.column(name).map(|it| it.data_type());
    !matches!(
        data_type,
        None | Some(
            DataType::Text(_)
                | DataType::Blob(_)
                | DataType::Json
                | DataType::Other
                | DataType::VarChar(256..)
        )
    )
}

/// Returns the columns that a condition compares with constants. After a range, such as
/// `attempts < 5`, an index could no longer return rows in order.
fn selecting_columns<'l>(condition: &str, layout: &'l Layout) -> Vec<&'l str> {
    let parse = |sql: &str| Predicate::parse(sql, DatabaseKind::MySql).ok();
    let inner = condition
        .strip_prefix('(')
        .and_then(|it| it.strip_suffix(')'));
    let predicate = inner.and_then(parse).or_else(|| parse(condition));
    let terms = predicate.iter().flat_map(Predicate::immutable_terms);
    let terms = Vec::from_iter(
        terms
            .filter(|it| !it.contains(['<', '>']))
            .filter_map(|it| parse(it)),
    );
    let names = layout.definition.columns.iter().map(|it| it.name.as_str());
    names
        .filter(|name| terms.iter().any(|it| it.uses_column(name)) && is_indexable(layout, name))
        .collect()
}

fn create_index(layout: &Layout, base: &str, columns: &[&str]) -> Option<String> {
    let mut names = std::iter::once(base.to_owned()).chain((2..).map(|it| format!("{base}_{it}")));
    let is_taken = |name: &str| {
        layout
            .index_names
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name))
    };
    let name = names.find(|name| !is_taken(name))?;
    let list = Vec::from_iter(columns.iter().map(|it| quote(it))).join(", ");
    let table = quote_table(layout.name());
    (!list.is_empty())
        .then(|| with_lock_timeout(&format!("CREATE INDEX {name} ON {table} ({list});")))
}
