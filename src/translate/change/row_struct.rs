//! Reads some of a row's columns as a struct (`TableSchemaBuilder`).

use std::sync::Arc;

use crate::convert::{Column, ConvertError, Converter, Data, Field, Kind, Schema, UnsupportedType};
use crate::model::{ChangeOptions, Row, TableName, Value};
use crate::translate::columns::TableColumns;
use crate::translate::event_row::{EventRow, Operation};
use crate::translate::problem::{TableProblem, TranslationFailure};

/// The columns of a key, or of an envelope's rows.
#[derive(Default)]
pub(super) struct RowStruct {
    fields: Vec<RowField>,
    /// The index of each field's column.
    indexes: Vec<usize>,
}

struct RowField {
    name: Arc<str>,
    column: Column,
    /// The value for NULL.
    missing: Data,
    /// The value for an unchanged out-of-line value.
    unavailable: Data,
}

/// A row as it was before or after a change.
#[derive(Clone, Copy)]
pub(super) enum RowVersion {
    Old,
    New,
}

impl RowStruct {
    /// Creates a struct of the selected columns, without those whose type Debezium does not know.
    pub(super) fn new(
        columns: TableColumns<'_>,
        selected: &[usize],
        options: &ChangeOptions,
        converter: &Converter,
    ) -> Result<Self, TableProblem> {
        let mut row = Self::default();
        for &index in selected {
            row.push(columns, index, options, converter)?;
        }
        Ok(row)
    }

    /// Appends a column's field. Returns `false` instead if Debezium does not know its type.
    pub(super) fn push(
        &mut self,
        columns: TableColumns<'_>,
        index: usize,
        options: &ChangeOptions,
        converter: &Converter,
    ) -> Result<bool, TableProblem> {
        let column_name = &columns.described(index)?.name;
        let problem = |why| TableProblem::Type {
            column: column_name.clone(),
            why,
        };
        let column_type = columns.column_type(index)?;
        if !Column::is_captured(&column_type, options).map_err(problem)? {
            return Ok(false);
        }

        let name: Arc<str> = options.adjustments.columns.adjust(column_name).into();
        if self.fields.iter().any(|field| field.name == name) {
            return Err(problem(UnsupportedType::duplicate_field(&name)));
        }

        // A key keeps an excluded column, but Debezium does not look it up in the catalog.
        let mut column = columns.column_for(converter, index)?;
        column.require_elements(options.version);
        if !is_listed(&columns.relation.table, column_name, options)? {
            column.remove_constraints();
        }

        self.indexes.push(index);
        self.fields.push(RowField {
            name,
            missing: column.missing_value(&column_type),
            unavailable: column.unavailable_value(&column_type, &options.placeholder),
            column,
        });
        Ok(true)
    }

    pub(super) fn indexes(&self) -> &[usize] {
        &self.indexes
    }

    pub(super) fn schema(&self, name: Arc<str>) -> Schema {
        let fields = self.fields.iter().map(|field| Field {
            name: Arc::clone(&field.name),
            schema: field.column.schema().clone(),
        });
        Schema {
            name: Some(name),
            ..Schema::required(Kind::Struct(fields.collect()))
        }
    }

    /// Returns a version of the changed row, or null if the log does not have it.
    pub(super) fn read(
        &self,
        change: &EventRow<'_>,
        version: RowVersion,
    ) -> Result<Data, TranslationFailure> {
        let old_row = change.old_row.as_deref();
        let row = match (version, old_row) {
            (RowVersion::Old, Some(old_row)) => old_row,
            (RowVersion::Old, None) if change.operation != Operation::Delete => {
                return Ok(Data::Null);
            }
            _ => &change.row,
        };

        let mut values = Vec::with_capacity(self.fields.len());
        for (field, index) in self.fields.iter().zip(&self.indexes) {
            let value = field.read(value_at(row, old_row, *index))?;
            if let Data::Array(elements) = &value {
                field.check_elements(elements)?;
            }
            values.push(value);
        }
        Ok(Data::Struct(values))
    }

    /// Returns whether an update has changed the struct, or `None` if the log has no old row.
    pub(super) fn differs(&self, change: &EventRow<'_>) -> Option<bool> {
        let old_row = change.old_row.as_deref()?;
        let mut fields = self.fields.iter().zip(&self.indexes);
        Some(fields.any(|(field, index)| {
            let old = old_row.get(*index);
            let new = value_at(&change.row, Some(old_row), *index);
            // Two texts can have one value, such as 1.0 and 1.00.
            old != new && !matches!((field.read(old), field.read(new)), (Ok(a), Ok(b)) if a == b)
        }))
    }
}

impl RowField {
    fn read(&self, value: Option<Value<'_>>) -> Result<Data, ConvertError> {
        match value {
            Some(Value::Text(text)) => self.column.read(text),
            Some(Value::Null) => Ok(self.missing.clone()),
            Some(Value::Unchanged) => Ok(self.unavailable.clone()),
            None => Err(ConvertError::Unchanged),
        }
    }

    /// Rejects a NULL in an array whose elements Debezium declares as required, such as enums.
    fn check_elements(&self, elements: &[Data]) -> Result<(), TranslationFailure> {
        if let Kind::Array(element) = &self.column.schema().kind
            && !element.optional
            && elements.iter().any(Data::is_null)
        {
            return Err(TranslationFailure::Transform(format!(
                "the array in column {} contains a NULL, which Debezium's schema for its type does not allow; \
                 if no consumer reads the column, leave it out with column.exclude.list",
                self.name
            )));
        }
        Ok(())
    }
}

/// Returns a column's value. An unchanged one comes from the old row, if that has it.
fn value_at<'r>(row: &Row<'r>, old_row: Option<&Row<'r>>, index: usize) -> Option<Value<'r>> {
    let value = row.get(index);
    if let Some(Value::Unchanged) = value
        && let Some(old @ Value::Text(_)) = old_row.and_then(|old_row| old_row.get(index))
    {
        return Some(old);
    }
    value
}

/// Returns whether `column.include.list` and `column.exclude.list` leave the column in the rows.
pub(super) fn is_listed(
    table: &TableName,
    column: &str,
    options: &ChangeOptions,
) -> Result<bool, TableProblem> {
    let result = options.columns.includes(&format!("{table}.{column}"));
    result.map_err(|error| TableProblem::Type {
        column: column.to_owned(),
        why: UnsupportedType::unmatched("column.include.list or column.exclude.list", &error),
    })
}
