//! The key of a change event. The event router compares it, and sends its old value as a header.

use std::sync::Arc;

use super::row_struct::{RowStruct, RowVersion, is_listed};
use crate::convert::{Converter, Data, Schema, UnsupportedType};
use crate::model::{ChangeOptions, Relation, SourceTopics, TableFacts};
use crate::router::Part;
use crate::translate::columns::TableColumns;
use crate::translate::event_row::EventRow;
use crate::translate::problem::{TableProblem, TranslationFailure};

/// The schema and the columns of a table's key.
pub(in crate::translate) struct ChangeKey {
    pub(super) schema: Arc<Schema>,
    pub(super) fields: RowStruct,
    /// The columns that are compared as text, because they have no field.
    omitted: Vec<usize>,
}

impl ChangeKey {
    /// Prepares the key of the change events for `topic`. Returns `None` if the table has no key.
    ///
    /// # Errors
    /// Fails if Debezium would send a column that cannot be sent in the same form.
    pub(super) fn new(
        columns: TableColumns<'_>,
        topic: &str,
        options: &ChangeOptions,
        converter: &Converter,
    ) -> Result<Option<Self>, TableProblem> {
        let selected = record_key(columns.relation, columns.facts, options)?;
        let fields = RowStruct::new(columns, &selected, options, converter)?;
        Ok((!selected.is_empty()).then(|| Self::from_fields(fields, topic, options)))
    }

    /// Prepares the key of a table that the router handles. Its old value is rarely needed, so a
    /// column that cannot be sent is left out instead of disqualifying the table.
    pub(in crate::translate) fn for_router(
        columns: TableColumns<'_>,
        topic: &str,
        options: &ChangeOptions,
        converter: &Converter,
    ) -> Self {
        // If the catalog no longer has a key, the stream still shows the former one.
        let selected = record_key(columns.relation, columns.facts, options).ok();
        let selected = selected.filter(|selected| !selected.is_empty());
        let selected = selected.unwrap_or_else(|| replica_identity(columns.relation));

        let mut fields = RowStruct::default();
        let mut omitted = Vec::new();
        for index in selected {
            if !matches!(fields.push(columns, index, options, converter), Ok(true)) {
                omitted.push(index);
            }
        }
        Self {
            omitted,
            ..Self::from_fields(fields, topic, options)
        }
    }

    fn from_fields(fields: RowStruct, topic: &str, options: &ChangeOptions) -> Self {
        let name = format!("{}.Key", SourceTopics::sanitise(topic));
        Self {
            schema: Arc::new(fields.schema(options.adjustments.adjust_schema(&name).into())),
            fields,
            omitted: Vec::new(),
        }
    }

    /// Returns whether the log shows that an update has changed the key.
    pub(in crate::translate) fn is_changed_by(&self, change: &EventRow<'_>) -> bool {
        let Some(old_row) = &change.old_row else {
            return false;
        };
        let has_other_text = |index: &usize| old_row.get(*index) != change.row.get(*index);
        self.fields.differs(change) == Some(true) || self.omitted.iter().any(has_other_text)
    }

    /// Returns the schema and the value of the key before an update.
    pub(in crate::translate) fn read_old(
        &self,
        change: &EventRow<'_>,
    ) -> Result<(&Arc<Schema>, Data), TranslationFailure> {
        Ok((&self.schema, self.fields.read(change, RowVersion::Old)?))
    }

    pub(super) fn read(
        &self,
        change: &EventRow<'_>,
        version: RowVersion,
    ) -> Result<Part, TranslationFailure> {
        let data = self.fields.read(change, version)?;
        Ok(Part::new(Arc::clone(&self.schema), data))
    }
}

/// Returns the columns that `message.key.columns` selects, or else those of the primary key, or else
/// those of a unique index.
fn record_key(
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
    replica_identity(relation)
}

fn replica_identity(relation: &Relation) -> Vec<usize> {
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
