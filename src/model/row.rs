//! Relations, columns and row values.

use std::fmt;

use super::TableName;

/// A table's object identifier, as sent in Relation and Insert messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RelationId(pub u32);

/// A data type's object identifier (`pg_type.oid`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TypeOid(pub u32);

/// A table's structure as described by a Relation message, valid until the next such message
/// (PostgreSQL documentation, "Logical Replication Message Formats").
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relation {
    /// Object identifier, which row messages refer to.
    pub id: RelationId,
    /// Schema and name at this point of the stream.
    pub table: TableName,
    /// Columns, in the order in which row messages list their values.
    pub columns: Vec<Column>,
}

/// A column of a [`Relation`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// The column's name, unquoted.
    pub name: String,
    /// The column's data type.
    pub type_oid: TypeOid,
    /// The type modifier (length, precision), or -1 if there is no modifier.
    pub type_modifier: i32,
    /// Whether the column is part of the replica identity.
    pub is_key: bool,
}

/// A column value, borrowed from the receive buffer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Value<'a> {
    /// SQL NULL.
    Null,
    /// The value in the type's text form, in UTF-8 (`client_encoding`), exactly as sent.
    Text(&'a [u8]),
    /// An out-of-line (TOASTed) value that an UPDATE did not change and the server did not send.
    Unchanged,
}

/// The values of one row, in the column order of its [`Relation`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row<'a> {
    values: smallvec::SmallVec<[Value<'a>; 16]>,
    defects: &'a [RowDefect],
}

/// A reason, found while a row was read, why it cannot be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RowDefect {
    /// The row stands for a document that lacks this payload property.
    MissingPayload(Box<str>),
    /// The row holds a value's bytes in place of its text. That matters only if events use it.
    Inconvertible {
        index: usize,
        column: String,
        reason: &'static str,
    },
}

impl<'a> Row<'a> {
    /// Creates a row from the given values.
    pub fn new(values: impl IntoIterator<Item = Value<'a>>) -> Self {
        Self {
            values: values.into_iter().collect(),
            defects: &[],
        }
    }

    pub(crate) const fn defects(&self) -> &'a [RowDefect] {
        self.defects
    }

    pub(crate) fn with_defects(self, defects: &'a [RowDefect]) -> Self {
        Self { defects, ..self }
    }

    /// Returns the same values with a shorter lifetime, which a row cannot be coerced to.
    #[expect(clippy::map_clone, reason = "the closure shortens the lifetime")]
    pub(crate) fn reborrow(&self) -> Row<'_> {
        let values = self.values.iter().map(|value| -> Value<'_> { *value });
        Row::new(values).with_defects(self.defects)
    }

    /// Marks the values of these columns as not sent.
    pub(crate) fn with_unchanged(mut self, columns: &[usize]) -> Self {
        for index in columns {
            if let Some(value) = self.values.get_mut(*index) {
                *value = Value::Unchanged;
            }
        }
        self
    }

    /// Returns the value of the column at `index`, or `None` if the index is out of bounds.
    pub fn get(&self, index: usize) -> Option<Value<'a>> {
        self.values.get(index).copied()
    }

    /// Takes the values that the server did not send from the row before the update, if that has them.
    pub(crate) fn with_values_from(mut self, old_row: &Self) -> Self {
        for (value, old) in self.values.iter_mut().zip(&old_row.values) {
            if let (Value::Unchanged, Value::Text(_)) = (*value, old) {
                *value = *old;
            }
        }
        self
    }

    /// Returns the number of values in the row.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns whether the row has no columns.
    #[cfg(feature = "internals")]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }
}

impl<'a> FromIterator<Value<'a>> for Row<'a> {
    fn from_iter<I: IntoIterator<Item = Value<'a>>>(values: I) -> Self {
        Self::new(values)
    }
}

/// Shows only the length of a value, because payloads must never be logged.
impl fmt::Debug for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("Null"),
            Self::Text(bytes) => write!(f, "Text({} bytes)", bytes.len()),
            Self::Unchanged => f.write_str("Unchanged"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_content() {
        let row = Row::new([Value::Text(b"secret payload"), Value::Null]);
        let output = format!("{row:?}");
        assert!(
            output.contains("Text(14 bytes)") && !output.contains("secret"),
            "{output}"
        );
    }
}
