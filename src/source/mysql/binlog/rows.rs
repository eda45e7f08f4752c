//! Decodes the row images of an outbox.
//!
//! Only the columns that events use are converted. The others are skipped, and are NULL in the row.
//!
//! - `value` converts one value.
//! - `decimal` and `json` read the server's binary formats.

mod decimal;
mod json;
#[cfg(test)]
mod tests;
mod value;

use smallvec::SmallVec;

use super::event::RowsKind;
use super::fields::Fields;
use super::table_map::{TableMap, ValueStorage, is_set};
use crate::source::mysql::catalog::TableDefinition;
use crate::source::mysql::options::JsonDoubles;
use crate::source::table::{RowBuilder, StoredRow};
use value::ColumnDecoder;

const MALFORMED_ROWS: RowError = RowError::Malformed("a row does not match its table map");
/// The option of an update's new image that announces differences of JSON values.
const PARTIAL_JSON: u64 = 1;

/// Why the rows of an event cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RowError {
    #[error("{0}")]
    Malformed(&'static str),
    #[error("the table's columns in the binlog differ from its definition")]
    Mismatch,
    /// `binlog_row_image` or `binlog_row_value_options` left out a column that events use.
    #[error("the binlog lacks the value of column {0}")]
    MissingColumn(String),
}

/// A value in a row image.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cell<'a> {
    /// The image does not have the column.
    Absent,
    /// The image has only the changes to a JSON value.
    Partial,
    Null,
    Bytes(&'a [u8]),
}

type Image<'a> = SmallVec<[Cell<'a>; 24]>;

/// The decoder for the rows that follow one table map.
pub(crate) struct RowDecoder {
    columns: Vec<ColumnDecoder>,
    row: RowBuilder,
    /// Whether [`Self::decode_updates`] returns anything.
    pub(crate) wants_updates: bool,
}

impl RowDecoder {
    /// Creates a decoder. `used` says for each column whether events use it.
    pub(crate) fn new(
        table: &TableDefinition,
        map: &TableMap,
        used: &[bool],
    ) -> Result<Self, RowError> {
        if !map.matches(table) {
            return Err(RowError::Mismatch);
        }
        let columns = table.columns.iter().zip(&map.columns).enumerate();
        let columns = columns.map(|(index, (column, mapped))| {
            ColumnDecoder::new(column, mapped, used.get(index) != Some(&false))
        });
        Ok(Self {
            columns: columns.collect(),
            row: RowBuilder::default(),
            wants_updates: false,
        })
    }

    pub(crate) fn set_json_doubles(&mut self, doubles: JsonDoubles) {
        for column in &mut self.columns {
            column.json_doubles = doubles;
        }
    }

    /// Passes to `visit` each row that is an event: an inserted one, or as in Debezium one whose
    /// primary key has changed. `body` starts with the number of columns.
    pub(crate) fn decode(
        &mut self,
        kind: RowsKind,
        body: &[u8],
        mut visit: impl FnMut(StoredRow),
    ) -> Result<(), RowError> {
        let has_key = || self.columns.iter().any(|column| column.is_key);
        if kind == RowsKind::Delete || kind != RowsKind::Insert && !has_key() {
            return Ok(());
        }
        let mut fields = Fields(body);
        if fields.packed() != u64::try_from(self.columns.len()).ok() {
            return Err(MALFORMED_ROWS);
        }
        let mut bitmap = || (fields.take(self.columns.len().div_ceil(8))).ok_or(MALFORMED_ROWS);
        let old_columns = (kind != RowsKind::Insert).then(&mut bitmap).transpose()?;
        let new_columns = bitmap()?;
        let (mut old, mut new) = (Image::new(), Image::new());
        // An insert that names no column has an empty image under `binlog_row_image=MINIMAL`.
        let mut columns = self.columns.iter().enumerate();
        if kind == RowsKind::Insert
            && let Some((_, column)) =
                columns.find(|(index, it)| it.is_used && !is_set(new_columns, *index))
        {
            return Err(column.missing());
        }
        while !fields.0.is_empty() {
            let remaining = fields.0.len();
            let is_read = match old_columns {
                None => self.read_image(&mut fields, new_columns, &mut new),
                Some(old_columns) => {
                    let images = [(old_columns, &mut old), (new_columns, &mut new)];
                    self.read_update(&mut fields, kind, images)
                }
            };
            if is_read.is_none() || fields.0.len() == remaining {
                return Err(MALFORMED_ROWS);
            }
            if old_columns.is_none() {
                visit(self.build(&new, |column| column.is_used)?);
            } else if self.has_new_key(&old, &new) {
                let old_key = self.build(&old, |column| column.is_key)?;
                let row = self.build(&new, |column| column.is_used)?;
                visit(row.with_old_key(old_key));
            }
        }
        Ok(())
    }

    /// Passes to `visit` each updated row that [`Self::decode`] leaves out, because it keeps its key.
    pub(crate) fn decode_updates(
        &mut self,
        kind: RowsKind,
        body: &[u8],
        mut visit: impl FnMut(StoredRow),
    ) -> Result<(), RowError> {
        if !self.wants_updates || matches!(kind, RowsKind::Insert | RowsKind::Delete) {
            return Ok(());
        }

        let mut fields = Fields(body);
        if fields.packed() != u64::try_from(self.columns.len()).ok() {
            return Err(MALFORMED_ROWS);
        }
        let bitmap_bytes = self.columns.len().div_ceil(8);
        let old_columns = fields.take(bitmap_bytes).ok_or(MALFORMED_ROWS)?;
        let new_columns = fields.take(bitmap_bytes).ok_or(MALFORMED_ROWS)?;

        let has_key = self.columns.iter().any(|column| column.is_key);
        let mut old = Image::new();
        let mut new = Image::new();
        while !fields.0.is_empty() {
            let remaining = fields.0.len();
            let images = [(old_columns, &mut old), (new_columns, &mut new)];
            if self.read_update(&mut fields, kind, images).is_none() || fields.0.len() == remaining
            {
                return Err(MALFORMED_ROWS);
            }

            if !has_key {
                // The event's ID identifies such a row, and the update can have changed it.
                let before = self.build_updated(&old);
                visit(self.build_updated(&new).with_old_key(before));
            } else if !self.has_new_key(&old, &new) {
                visit(self.build_updated(&new));
            }
        }
        Ok(())
    }

    /// Builds a row of an update, whose image can lack the values that are unchanged.
    fn build_updated(&mut self, image: &Image<'_>) -> StoredRow {
        for (column, cell) in self.columns.iter().zip(image) {
            match cell {
                _ if !column.is_used => self.row.push_null(),
                Cell::Null => self.row.push_null(),
                Cell::Bytes(bytes) => column.push(&mut self.row, bytes),
                Cell::Absent => self.row.push_unchanged(),
                Cell::Partial => column.push_partial(&mut self.row),
            }
        }
        self.row.finish()
    }

    /// Splits an image with the columns of the bitmap `present` into its values.
    fn read_image<'a>(
        &self,
        fields: &mut Fields<'a>,
        present: &[u8],
        image: &mut Image<'a>,
    ) -> Option<()> {
        let indexes = 0..self.columns.len();
        let count = indexes.filter(|index| is_set(present, *index)).count();
        let (nulls, mut position) = (fields.take(count.div_ceil(8))?, 0);
        image.clear();
        for (index, column) in self.columns.iter().enumerate() {
            let is_present = is_set(present, index);
            image.push(match is_present {
                false => Cell::Absent,
                true if is_set(nulls, position) => Cell::Null,
                true => Cell::Bytes(value::take(column.storage, fields)?),
            });
            position += usize::from(is_present);
        }
        Some(())
    }

    /// Reads both images of an update. The new one takes its unchanged values from the old one.
    fn read_update<'a>(
        &self,
        fields: &mut Fields<'a>,
        kind: RowsKind,
        [(old_columns, old), (new_columns, new)]: [(&[u8], &mut Image<'a>); 2],
    ) -> Option<()> {
        let is_json = |column: &ColumnDecoder| matches!(column.storage, ValueStorage::Json(_));
        self.read_image(fields, old_columns, old)?;
        let mut partial: &[u8] = &[];
        if kind == RowsKind::PartialUpdate && fields.packed()? & PARTIAL_JSON != 0 {
            let documents = self.columns.iter().filter(|it| is_json(it)).count();
            partial = fields.take(documents.div_ceil(8))?;
        }
        self.read_image(fields, new_columns, new)?;
        let mut documents = 0;
        for ((column, new), old) in self.columns.iter().zip(new.iter_mut()).zip(old.iter()) {
            let is_partial = is_json(column) && is_set(partial, documents);
            documents += usize::from(is_json(column));
            *new = match *new {
                Cell::Absent => *old,
                Cell::Bytes([]) if is_partial => *old,
                Cell::Bytes(_) if is_partial => Cell::Partial,
                cell => cell,
            };
        }
        Some(())
    }

    fn has_new_key(&self, old: &Image<'_>, new: &Image<'_>) -> bool {
        let mut cells = self.columns.iter().zip(old.iter().zip(new));
        cells.any(|(column, (old, new))| column.is_key && old != new)
    }

    fn build(
        &mut self,
        image: &Image<'_>,
        is_wanted: impl Fn(&ColumnDecoder) -> bool,
    ) -> Result<StoredRow, RowError> {
        for (column, cell) in self.columns.iter().zip(image) {
            match cell {
                _ if !is_wanted(column) => self.row.push_null(),
                Cell::Null => self.row.push_null(),
                Cell::Bytes(bytes) => column.push(&mut self.row, bytes),
                Cell::Absent | Cell::Partial => {
                    self.row = RowBuilder::default();
                    return Err(column.missing());
                }
            }
        }
        Ok(self.row.finish())
    }
}
