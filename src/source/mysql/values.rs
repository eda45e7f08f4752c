//! Converts the values that SELECT returns to the text format of rows.
//!
//! The result is the same as for the binlog, except where Debezium's snapshot differs too: a JSON
//! document has the server's text, and a `TIMESTAMP` has no trailing zeros.
//!
//! - `charset` decodes text.
//! - `text` writes numbers and times.

pub(super) mod charset;
#[cfg(test)]
mod tests;
pub(super) mod text;

use super::catalog::{ColumnDefinition, DataType, without_zerofill};
use super::connection::{TextRow, quote};
use crate::model::bytea;
use crate::source::table::{RowBuilder, StoredRow};
use charset::Charset;
use text::{DateTime, Inconvertible, MALFORMED};

/// What is needed to convert the values of one column.
pub(super) struct ColumnFormat {
    pub(super) name: String,
    pub(super) data_type: DataType,
    pub(super) charset: Charset,
    /// What Debezium sends for a date with a zero in it, unless that is null.
    zero_date: Option<String>,
}

impl ColumnFormat {
    pub(super) fn new(column: &ColumnDefinition) -> Self {
        let data_type = column.data_type();
        let epoch = data_type.epoch().filter(|_| !column.is_nullable);
        Self {
            name: column.name.clone(),
            charset: Charset::of(column),
            zero_date: epoch.map(|epoch| column.schema_default().unwrap_or(epoch.to_owned())),
            data_type,
        }
    }

    /// Adds the value that `write` appends to a row, or NULL if it returns `false`. If it fails,
    /// the row gets a defect, and the value's `bytes`.
    #[inline]
    pub(super) fn push(
        &self,
        row: &mut RowBuilder,
        bytes: &[u8],
        write: impl FnOnce(&mut String) -> Result<bool, Inconvertible>,
    ) {
        if let Err(reason) = row.push(write) {
            row.push_inconvertible(&self.name, bytes, reason);
        }
    }

    /// Writes the substitute for a zero date, and returns whether there is one.
    pub(super) fn write_zero_date(&self, text: &mut String) -> bool {
        let substitute = self.zero_date.as_deref();
        text.push_str(substitute.unwrap_or_default());
        substitute.is_some()
    }

    /// Writes the text of a character column. `CHAR` loses its padding under every `sql_mode`.
    #[inline]
    pub(super) fn write_text(&self, text: &mut String, bytes: &[u8]) -> Result<(), Inconvertible> {
        let start = text.len();
        self.charset.decode(bytes, text)?;
        if matches!(self.data_type, DataType::Char(_)) {
            text.truncate(text.trim_end_matches(' ').len().max(start));
        }
        Ok(())
    }

    /// Converts the result of [`select_expression`].
    fn write_cell(&self, text: &mut String, cell: &[u8]) -> Result<bool, Inconvertible> {
        let utf8 = || str::from_utf8(cell).map_err(|_| charset::INVALID_TEXT);
        match self.data_type {
            DataType::Char(_) | DataType::VarChar(_) | DataType::Text(_)
                if self.charset.is_complete() =>
            {
                self.write_text(text, cell)?;
            }
            DataType::Binary(_) | DataType::VarBinary(_) | DataType::Blob(_) | DataType::Other => {
                bytea::encode_into(text, cell);
            }
            DataType::Integer { .. } | DataType::Decimal { .. } | DataType::Year => {
                text.push_str(without_zerofill(utf8()?));
            }
            DataType::Float { .. } | DataType::Double => {
                let number = utf8()?.parse().map_err(|_| MALFORMED)?;
                text::push_float(text, &self.data_type, number);
            }
            DataType::Bit(bits) => {
                text::push_bits(text, bits, utf8()?.parse().map_err(|_| MALFORMED)?);
            }
            DataType::Date | DataType::DateTime(_) => match utf8()? {
                date if date.starts_with("0000") || date.contains("-00") => {
                    return Ok(self.write_zero_date(text));
                }
                date => text.push_str(date),
            },
            DataType::Timestamp(_) => match text::parse_unix_time(utf8()?).ok_or(MALFORMED)? {
                (0, 0) => return Ok(self.write_zero_date(text)),
                (seconds, micros) => DateTime::from_unix(seconds, micros)?.push_utc(text, None),
            },
            _ => text.push_str(utf8()?),
        }
        Ok(true)
    }
}

/// Selects columns, and converts the results to rows.
pub(crate) struct ResultDecoder {
    columns: Vec<ColumnFormat>,
    select_list: String,
}

impl ResultDecoder {
    pub(crate) fn new<'c>(columns: impl IntoIterator<Item = &'c ColumnDefinition>) -> Self {
        let describe = |column| (ColumnFormat::new(column), select_expression(column));
        let (columns, expressions): (_, Vec<_>) = columns.into_iter().map(describe).unzip();
        Self {
            columns,
            select_list: expressions.join(", "),
        }
    }

    pub(crate) fn select_list(&self) -> &str {
        &self.select_list
    }

    /// Converts a result. Any cells after those of [`Self::select_list`] are added as text.
    pub(crate) fn read(&self, result: &TextRow) -> StoredRow {
        self.read_from(result, 0)
    }

    /// Like [`Self::read`], without the cells before `first_cell`.
    pub(crate) fn read_from(&self, result: &TextRow, first_cell: usize) -> StoredRow {
        let mut row = RowBuilder::default();
        for (index, cell) in result.0.iter().skip(first_cell).enumerate() {
            match (cell, self.columns.get(index)) {
                (None, _) => row.push_null(),
                (Some(cell), Some(column)) => {
                    column.push(&mut row, cell, |text| column.write_cell(text, cell));
                }
                (Some(cell), None) => {
                    let write = |text: &mut _| Charset::Utf8.decode(cell, text).map(|()| true);
                    if let Err(reason) = row.push(write) {
                        row.push_inconvertible("(computed)", cell, reason);
                    }
                }
            }
        }
        row.finish()
    }
}

/// Returns the expression that reads a column without loss, whatever the session's time zone.
pub(crate) fn select_expression(column: &ColumnDefinition) -> String {
    let name = quote(&column.name);
    match column.data_type() {
        // The server would print six digits.
        DataType::Float { .. } | DataType::Double => format!("{name} * 1e0"),
        DataType::Bit(_) => format!("{name} + 0"),
        // MariaDB returns NULL for the zero timestamp.
        DataType::Timestamp(_) => {
            format!("IF({name} <=> NULL, NULL, COALESCE(UNIX_TIMESTAMP({name}), 0))")
        }
        // The server would replace the bytes that it cannot convert with question marks.
        DataType::Char(_) | DataType::VarChar(_) | DataType::Text(_) => match Charset::of(column) {
            Charset::Utf8 => name,
            charset if charset.is_complete() => format!("CONVERT({name} USING binary)"),
            _ => name,
        },
        _ => name,
    }
}

/// Like [`select_expression`], but the value is the same string in the binary protocol too. Returns
/// `None` for the types whose text the server may shorten on the way.
pub(crate) fn string_expression(column: &ColumnDefinition) -> Option<String> {
    let expression = select_expression(column);
    match column.data_type() {
        DataType::Float { .. } | DataType::Double | DataType::Other => None,
        DataType::Integer { .. }
        | DataType::Decimal { .. }
        | DataType::Bit(_)
        | DataType::Year
        | DataType::Date
        | DataType::Time(_)
        | DataType::DateTime(_)
        | DataType::Timestamp(_)
        | DataType::Enum(_)
        | DataType::Set(_)
        | DataType::Uuid
        | DataType::Inet => Some(format!("CONCAT({expression})")),
        // CONCAT would turn a value above max_allowed_packet into NULL.
        DataType::Char(_)
        | DataType::VarChar(_)
        | DataType::Text(_)
        | DataType::Binary(_)
        | DataType::VarBinary(_)
        | DataType::Blob(_)
        | DataType::Json => Some(expression),
    }
}
