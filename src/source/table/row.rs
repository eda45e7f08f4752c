//! A row that was read from a table.

use std::ops::Range;

use smallvec::SmallVec;
use tokio_postgres::SimpleQueryRow;

use crate::model::{ErrorClass, Row, RowDefect, Value, bytea};
use crate::source::DatabaseError;

/// The error for a row with a missing value or a value that is not valid UTF-8.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRow(String);

impl InvalidRow {
    pub(in crate::source) const fn new(reason: String) -> Self {
        Self(reason)
    }
}

impl From<InvalidRow> for DatabaseError {
    fn from(error: InvalidRow) -> Self {
        Self::new(ErrorClass::Retry, error)
    }
}

/// A row from any database, with its values in the text format of PostgreSQL's logical replication.
pub struct StoredRow(RowData, Option<Box<Annotations>>);

/// What few rows have, and so takes no space in the others.
#[derive(Default)]
struct Annotations {
    defects: Vec<RowDefect>,
    /// The row before an update of its primary key, with at least that key's values.
    old_key: Option<StoredRow>,
    /// The columns that an update has left unchanged, and for which the log has no value.
    unchanged: Vec<usize>,
}

enum RowData {
    /// A driver row, kept to avoid a copy, and the number of its values that belong to the row.
    Driver(SimpleQueryRow, usize),
    /// The concatenated values, and the range of each.
    Packed(String, Vec<Option<Range<usize>>>),
    /// Values from another database, in the same format.
    TextValues(Vec<Option<String>>),
}

impl StoredRow {
    pub(in crate::source) fn new(row: SimpleQueryRow) -> Self {
        let columns = row.len();
        Self(RowData::Driver(row, columns), None)
    }

    /// Creates a row from another database's values, which must be in PostgreSQL's text format.
    pub fn from_texts(values: Vec<Option<String>>) -> Self {
        Self::from_document(values, None)
    }

    /// Like [`Self::from_texts`]. The event is rejected if a payload property is named as missing.
    pub(in crate::source) fn from_document(
        values: Vec<Option<String>>,
        missing_payload: Option<Box<str>>,
    ) -> Self {
        let defects = missing_payload.map(RowDefect::MissingPayload).into_iter();
        Self::with_defects(RowData::TextValues(values), defects.collect())
    }

    fn with_defects(data: RowData, defects: Vec<RowDefect>) -> Self {
        if defects.is_empty() {
            return Self(data, None);
        }
        let annotations = Annotations {
            defects,
            ..Annotations::default()
        };
        Self(data, Some(Box::new(annotations)))
    }

    /// Returns the row after an update, which may lack the values that it has left unchanged.
    ///
    /// # Errors
    /// Fails if a value is not valid UTF-8.
    pub(crate) fn merge(earlier: &Row<'_>, update: &Row<'_>) -> Result<Self, InvalidRow> {
        let is_unchanged = |index| update.get(index) == Some(Value::Unchanged);
        let mut builder = RowBuilder::default();
        for index in 0..update.len() {
            let value = if is_unchanged(index) {
                earlier.get(index)
            } else {
                update.get(index)
            };
            match value.unwrap_or(Value::Unchanged) {
                Value::Null => builder.push_null(),
                Value::Unchanged => builder.push_unchanged(),
                Value::Text(bytes) => builder.push(|text| {
                    let value = str::from_utf8(bytes);
                    text.push_str(value.map_err(|error| InvalidRow(error.to_string()))?);
                    Ok::<_, InvalidRow>(true)
                })?,
            }
        }

        let remains = |defect: &&RowDefect| match defect {
            RowDefect::Inconvertible { index, .. } => is_unchanged(*index),
            RowDefect::MissingPayload(_) => false,
        };
        let defects = earlier.defects().iter().filter(remains);
        builder.defects = defects.chain(update.defects()).cloned().collect();
        Ok(builder.finish())
    }

    /// Takes the values of another row, but keeps any [old key](Self::old_key).
    pub(crate) fn replace_values(&mut self, row: Self) {
        let old_key = self.1.take().and_then(|annotations| annotations.old_key);
        *self = match old_key {
            Some(before) => row.with_old_key(before),
            None => row,
        };
    }

    /// Marks the row as the result of an update that changed the primary key of `before`.
    pub(in crate::source) fn with_old_key(mut self, before: Self) -> Self {
        self.1.get_or_insert_default().old_key = Some(before);
        self
    }

    /// Returns the row that [`Self::with_old_key`] attached.
    pub(crate) fn old_key(&self) -> Result<Option<Row<'_>>, InvalidRow> {
        let before = self.1.as_ref().and_then(|it| it.old_key.as_ref());
        before.map(Self::to_row).transpose()
    }

    /// Copies the row out of the driver's receive buffer, so that it retains no more memory than
    /// its own size. That buffer can be far larger, and is freed only with its last row.
    pub(in crate::source) fn detach(self) -> Self {
        // An invalid row is kept as it is, and fails when it is used.
        self.pack().map_or(self, |data| Self(data, None))
    }

    fn pack(&self) -> Option<RowData> {
        let RowData::Driver(_, columns) = self.0 else {
            return None;
        };
        let values = (0..columns).map(|index| self.get(index).ok());
        let values: SmallVec<[Option<&str>; 16]> = values.collect::<Option<_>>()?;
        let size = values.iter().flatten().map(|value| value.len()).sum();
        let mut text = String::with_capacity(size);
        let ranges = values.iter().map(|value| {
            let start = text.len();
            text.push_str((*value)?);
            Some(start..text.len())
        });
        let ranges = ranges.collect();
        Some(RowData::Packed(text, ranges))
    }

    /// Returns the number of values.
    fn len(&self) -> usize {
        match &self.0 {
            RowData::Driver(_, columns) => *columns,
            RowData::Packed(_, ranges) => ranges.len(),
            RowData::TextValues(values) => values.len(),
        }
    }

    /// Removes the last value, and returns it if it can be parsed.
    pub(in crate::source) fn pop<T: std::str::FromStr>(&mut self) -> Option<T> {
        self.pop_with(|text| text.parse().ok())
    }

    /// Removes the last value, and returns what `parse` makes of it.
    pub(in crate::source) fn pop_with<T>(
        &mut self,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let last = self.len().checked_sub(1)?;
        let value = parse(self.get(last).ok()??);
        match &mut self.0 {
            RowData::Driver(_, columns) => *columns = last,
            RowData::Packed(text, ranges) => {
                if let Some(range) = ranges.pop().flatten() {
                    text.truncate(range.start);
                }
            }
            RowData::TextValues(values) => values.truncate(last),
        }
        value
    }

    /// Returns the values as a borrowed row.
    ///
    /// # Errors
    /// Fails if a value is not valid UTF-8.
    pub(crate) fn to_row(&self) -> Result<Row<'_>, InvalidRow> {
        let row = if let RowData::Packed(text, ranges) = &self.0 {
            // Nearly every event takes this path, which cannot fail.
            let bytes = |range: &Option<Range<usize>>| text.as_bytes().get(range.clone()?);
            Row::new(
                ranges
                    .iter()
                    .map(|range| bytes(range).map_or(Value::Null, Value::Text)),
            )
        } else {
            let value = |index| {
                let value = self.get(index)?;
                Ok(value.map_or(Value::Null, |text| Value::Text(text.as_bytes())))
            };
            (0..self.len()).map(value).collect::<Result<_, _>>()?
        };

        let Some(annotations) = &self.1 else {
            return Ok(row);
        };
        let row = row.with_unchanged(&annotations.unchanged);
        Ok(row.with_defects(&annotations.defects))
    }

    /// Returns the value at `index`, or `None` for NULL.
    ///
    /// # Errors
    /// Fails if the index is out of bounds or the value is not valid UTF-8.
    pub fn get(&self, index: usize) -> Result<Option<&str>, InvalidRow> {
        let missing = || InvalidRow("the row has too few values".to_owned());
        match &self.0 {
            RowData::Driver(row, _) => row
                .try_get(index)
                .map_err(|error| InvalidRow(error.to_string())),
            RowData::Packed(text, ranges) => {
                let range = ranges.get(index).ok_or_else(missing)?;
                Ok(range.clone().and_then(|range| text.get(range)))
            }
            RowData::TextValues(values) => Ok(values.get(index).ok_or_else(missing)?.as_deref()),
        }
    }

    /// Returns the total size of the values in bytes.
    pub fn size(&self) -> usize {
        if let RowData::Packed(text, _) = &self.0 {
            return text.len();
        }
        let value = |index| self.get(index).ok().flatten();
        (0..self.len()).filter_map(value).map(str::len).sum()
    }
}

/// Builds rows value by value. A row takes two allocations, neither with spare capacity.
#[derive(Default)]
pub(in crate::source) struct RowBuilder {
    text: String,
    ranges: Vec<Option<Range<usize>>>,
    defects: Vec<RowDefect>,
    unchanged: Vec<usize>,
}

impl RowBuilder {
    /// The largest buffer that is kept for the next row.
    const MAX_RETAINED_BYTES: usize = 64 * 1024;

    pub(in crate::source) fn push_null(&mut self) {
        self.ranges.push(None);
    }

    /// Adds a value that an update has left unchanged, and that the log omits.
    pub(in crate::source) fn push_unchanged(&mut self) {
        self.unchanged.push(self.ranges.len());
        self.push_null();
    }

    /// Adds the value that `write` appends, or NULL if it returns `false`. After an error, the row
    /// is unchanged.
    pub(in crate::source) fn push<E>(
        &mut self,
        write: impl FnOnce(&mut String) -> Result<bool, E>,
    ) -> Result<(), E> {
        let start = self.text.len();
        let result = write(&mut self.text).inspect_err(|_| self.text.truncate(start));
        self.ranges.push(result?.then_some(start..self.text.len()));
        Ok(())
    }

    /// Adds a value that has no text. It is kept as a `bytea`, for a dead letter.
    pub(in crate::source) fn push_inconvertible(
        &mut self,
        column: &str,
        bytes: &[u8],
        reason: &'static str,
    ) {
        self.defects.push(RowDefect::Inconvertible {
            index: self.ranges.len(),
            column: column.to_owned(),
            reason,
        });
        let start = self.text.len();
        bytea::encode_into(&mut self.text, bytes);
        self.ranges.push(Some(start..self.text.len()));
    }

    /// Returns the row, and starts the next one.
    pub(in crate::source) fn finish(&mut self) -> StoredRow {
        let text = match self.text.capacity() > Self::MAX_RETAINED_BYTES {
            true => std::mem::take(&mut self.text).into_boxed_str().into(),
            false => self.text.clone(),
        };
        let data = RowData::Packed(text, self.ranges.clone());
        self.text.clear();
        self.ranges.clear();

        let mut row = StoredRow::with_defects(data, std::mem::take(&mut self.defects));
        if !self.unchanged.is_empty() {
            row.1.get_or_insert_default().unchanged = std::mem::take(&mut self.unchanged);
        }
        row
    }
}
