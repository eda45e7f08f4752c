//! Selects the columns of a change event's key.

use super::row_struct::is_listed;
use crate::convert::UnsupportedType;
use crate::model::{ChangeOptions, Relation, TableFacts};
use crate::translate::problem::TableProblem;

/// Returns the columns that `message.key.columns` selects, or else those of the primary key, or else
/// those of a unique index.
pub(super) fn record_key(
    relation: &Relation,
    facts: &TableFacts,
    options: &ChangeOptions,
) -> Result<Vec<usize>, TableProblem> {
    let columns = relation.columns.iter();
    let names: Vec<&str> = columns.map(|column| column.name.as_str()).collect();
    let selected = options.key_columns.select(&relation.table, &names);
    let selected = selected.map_err(|error| TableProblem::Type {
        column: "names".to_owned(),
        why: UnsupportedType::unmatched("message.key.columns", &error),
    })?;

    Ok(if !selected.is_empty() {
        selected
    } else if facts.unique_key.is_empty() {
        primary_key(relation, facts)
    } else {
        indexes(relation, &facts.unique_key)
    })
}

/// Returns the primary key's columns, in the key's order.
///
/// The catalog is newer than the stream (rule R6). If the table has since been dropped, or the key
/// has a column that the stream lacks, the replica identity shows the former key, unless it is the
/// whole row. Debezium would send no key, and thereby lose the order of a row's changes.
pub(super) fn primary_key(relation: &Relation, facts: &TableFacts) -> Vec<usize> {
    let current = indexes(relation, &facts.primary_key);
    let is_current = !facts.is_empty() && current.len() == facts.primary_key.len();
    if is_current || relation.columns.iter().all(|column| column.is_key) {
        return current;
    }

    let columns = relation.columns.iter().enumerate();
    let identity = columns.filter(|(_, column)| column.is_key);
    identity.map(|(index, _)| index).collect()
}

/// Returns a column that is in the records' keys, but not in their rows.
pub(crate) fn excluded_key_column(
    relation: &Relation,
    facts: &TableFacts,
    options: &ChangeOptions,
) -> Option<String> {
    let key = record_key(relation, facts, options).ok()?;
    key.into_iter()
        .filter_map(|index| relation.columns.get(index))
        .find(|column| matches!(is_listed(&relation.table, &column.name, options), Ok(false)))
        .map(|column| column.name.clone())
}

fn indexes(relation: &Relation, names: &[String]) -> Vec<usize> {
    let columns = &relation.columns;
    let index = |name: &String| columns.iter().position(|column| column.name == *name);
    names.iter().filter_map(index).collect()
}
