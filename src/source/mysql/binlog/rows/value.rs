//! Converts a value of a row image to the text format of rows.

use super::{RowError, decimal, json};
use crate::model::bytea;
use crate::source::mysql::binlog::fields::Fields;
use crate::source::mysql::binlog::table_map::{MappedColumn, ValueStorage};
use crate::source::mysql::catalog::{ColumnDefinition, DataType};
use crate::source::mysql::options::JsonDoubles;
use crate::source::mysql::values::ColumnFormat;
use crate::source::mysql::values::charset::max_width;
use crate::source::mysql::values::text::{self, DateTime, Inconvertible, MALFORMED};
use crate::source::table::RowBuilder;

const UNKNOWN_LABEL: Inconvertible = "its label is not in the column's definition";
const PARTIAL_UPDATE: Inconvertible = "its transaction has updated it, and the binlog has only the \
    difference; clear binlog_row_value_options, skip the event, and send its row with `outboxd replay`";
const DOUBTFUL_LABEL: Inconvertible = "its label has a question mark, which the catalog also shows \
    for characters such as emoji; set binlog_row_metadata=FULL";

pub(super) struct ColumnDecoder {
    pub(super) storage: ValueStorage,
    pub(super) is_used: bool,
    pub(super) is_key: bool,
    is_nullable: bool,
    format: ColumnFormat,
    /// The labels of an `ENUM` or `SET`, with `None` for those that the catalog may have altered.
    labels: Vec<Option<String>>,
    pub(super) json_doubles: JsonDoubles,
}

/// Reads a value's bytes, without its length.
#[inline]
pub(super) fn take<'a>(storage: ValueStorage, fields: &mut Fields<'a>) -> Option<&'a [u8]> {
    let length = match storage {
        ValueStorage::Char(..256) | ValueStorage::VarChar(..256) => fields.u8()?.into(),
        ValueStorage::Char(_) | ValueStorage::VarChar(_) => fields.u16()?.into(),
        ValueStorage::Blob(size)
        | ValueStorage::Json(size)
        | ValueStorage::Geometry(size)
        | ValueStorage::Vector(size) => fields.uint(size.into())?.try_into().ok()?,
        ValueStorage::Integer(size) | ValueStorage::Enum(size) | ValueStorage::Set(size) => {
            size.into()
        }
        ValueStorage::Decimal { precision, scale } => decimal::size(precision, scale),
        ValueStorage::Bit(bits) => bits.div_ceil(8).into(),
        ValueStorage::Year => 1,
        ValueStorage::Date | ValueStorage::OldTime => 3,
        ValueStorage::Float | ValueStorage::OldTimestamp => 4,
        ValueStorage::Double | ValueStorage::OldDateTime => 8,
        ValueStorage::Time(digits) => (3 + digits.div_ceil(2)).into(),
        ValueStorage::Timestamp(digits) => (4 + digits.div_ceil(2)).into(),
        ValueStorage::DateTime(digits) => (5 + digits.div_ceil(2)).into(),
    };
    fields.take(length)
}

impl ColumnDecoder {
    pub(super) fn new(column: &ColumnDefinition, mapped: &MappedColumn, is_used: bool) -> Self {
        let format = ColumnFormat::new(column);
        let has_wide_characters = column.charset.as_deref().and_then(max_width) == Some(4);
        let is_exact = |label: &String| !(has_wide_characters && label.contains('?'));
        let labels = match (mapped.labels(), &format.data_type) {
            (Some(logged), _) => logged.into_iter().map(Some).collect(),
            (None, DataType::Enum(listed) | DataType::Set(listed)) => {
                let listed = listed.iter().cloned();
                listed.map(|it| Some(it).filter(is_exact)).collect()
            }
            (None, _) => Vec::new(),
        };
        Self {
            storage: mapped.storage,
            is_used,
            is_key: column.key_position.is_some(),
            is_nullable: column.is_nullable,
            format,
            labels,
            json_doubles: JsonDoubles::Exact,
        }
    }

    pub(super) fn missing(&self) -> RowError {
        RowError::MissingColumn(self.format.name.clone())
    }

    /// Adds a value that [`take`] returned to a row.
    #[inline]
    pub(super) fn push(&self, row: &mut RowBuilder, bytes: &[u8]) {
        self.format.push(row, bytes, |text| self.write(text, bytes));
    }

    /// Adds a JSON value of which the binlog has only an update's differences.
    pub(super) fn push_partial(&self, row: &mut RowBuilder) {
        row.push_inconvertible(&self.format.name, &[], PARTIAL_UPDATE);
    }

    /// Writes a value, and returns `false` if it stands for NULL.
    fn write(&self, text: &mut String, bytes: &[u8]) -> Result<bool, Inconvertible> {
        let data_type = &self.format.data_type;
        match *data_type {
            DataType::Char(_) | DataType::VarChar(_) | DataType::Text(_) => {
                self.format.write_text(text, bytes)?;
            }
            DataType::Integer { is_unsigned, .. } => match is_unsigned {
                true => text::push_digits(text, little_endian(bytes), 1),
                false => text::push_signed(text, signed(bytes)),
            },
            // Outside strict mode, the server stores this for a document that an insert omits.
            DataType::Json if bytes.is_empty() && self.is_nullable => return Ok(false),
            DataType::Json if bytes.is_empty() => text.push_str("{}"),
            DataType::Json => json::write(text, bytes, self.json_doubles)?,
            DataType::Binary(length) => {
                bytea::encode_into(text, bytes);
                // The binlog omits the padding.
                (bytes.len()..length as usize).for_each(|_| text.push_str("00"));
            }
            DataType::VarBinary(_) | DataType::Blob(_) => bytea::encode_into(text, bytes),
            DataType::Decimal { precision, scale } => {
                decimal::write(text, bytes, precision, scale).ok_or(MALFORMED)?;
            }
            DataType::Float { .. } => {
                let number = f32::from_bits(little_endian(bytes) as u32);
                text::push_float(text, data_type, number.into());
            }
            DataType::Double => {
                text::push_float(text, data_type, f64::from_bits(little_endian(bytes)));
            }
            DataType::Bit(bits) => text::push_bits(text, bits, big_endian(bytes)),
            DataType::Year => match little_endian(bytes) {
                0 => text.push('0'),
                year => text::push_digits(text, 1900 + year, 1),
            },
            DataType::Time(digits) => self.write_time(text, bytes, digits),
            DataType::Date | DataType::DateTime(_) | DataType::Timestamp(_) => {
                let time = self.read_date(bytes)?;
                match *data_type {
                    _ if time.date.contains(&0) => return Ok(self.format.write_zero_date(text)),
                    DataType::DateTime(digits) => time.push(text, Some(digits)),
                    DataType::Timestamp(digits) => time.push_utc(text, Some(digits)),
                    _ => time.push_date(text),
                }
            }
            // Outside strict mode, the server stores 0 for an invalid label.
            DataType::Enum(_) => {
                if let Some(index) = little_endian(bytes).checked_sub(1) {
                    text.push_str(self.label(index)?);
                }
            }
            DataType::Set(_) => {
                let members = little_endian(bytes);
                let indexes = (0..64).filter(|index| members >> index & 1 == 1);
                for (count, index) in indexes.enumerate() {
                    text.push_str(if count > 0 { "," } else { "" });
                    text.push_str(self.label(index)?);
                }
            }
            DataType::Uuid | DataType::Inet | DataType::Other => {
                return Err("its type is not supported");
            }
        }
        Ok(true)
    }

    fn label(&self, index: u64) -> Result<&str, Inconvertible> {
        let label = usize::try_from(index)
            .ok()
            .and_then(|it| self.labels.get(it));
        label.ok_or(UNKNOWN_LABEL)?.as_deref().ok_or(DOUBTFUL_LABEL)
    }

    /// Reads a date or a timestamp. The zero timestamp has a zero date.
    fn read_date(&self, bytes: &[u8]) -> Result<DateTime, Inconvertible> {
        let split = |length| {
            let (whole, fraction) = bytes.split_at_checked(length).ok_or(MALFORMED)?;
            Ok::<_, Inconvertible>((
                big_endian(whole),
                to_micros(big_endian(fraction), fraction.len()),
            ))
        };
        let (seconds, micros) = match self.storage {
            ValueStorage::DateTime(_) => {
                let (packed, micros) = split(5)?;
                // The highest bit is the sign.
                return Ok(DateTime::from_packed(packed & 0x7f_ffff_ffff, micros));
            }
            ValueStorage::OldDateTime => {
                let digits = little_endian(bytes);
                return Ok(DateTime {
                    date: decimal_parts(digits / 1_000_000),
                    time: decimal_parts(digits % 1_000_000),
                    micros: 0,
                });
            }
            ValueStorage::Timestamp(_) => split(4)?,
            ValueStorage::OldTimestamp => (little_endian(bytes), 0),
            _ => {
                let packed = little_endian(bytes);
                let date = [packed >> 9, packed >> 5 & 15, packed & 31];
                return Ok(DateTime {
                    date,
                    ..DateTime::default()
                });
            }
        };
        match (seconds, micros) {
            (0, 0) => Ok(DateTime::default()),
            _ => DateTime::from_unix(seconds as u32, micros as u32),
        }
    }

    fn write_time(&self, text: &mut String, bytes: &[u8], digits: u8) {
        let (number, time);
        if self.storage == ValueStorage::OldTime {
            number = signed(bytes);
            time = DateTime {
                time: decimal_parts(number.unsigned_abs()),
                ..DateTime::default()
            };
        } else {
            // The whole value, with its fraction, is offset by half of its range.
            let fraction_bytes = usize::from(digits.div_ceil(2));
            let fraction_bits = 8 * fraction_bytes;
            number = big_endian(bytes).cast_signed() - (1 << (23 + fraction_bits));
            let fraction = number.unsigned_abs() & ((1 << fraction_bits) - 1);
            let packed = number.unsigned_abs() >> fraction_bits;
            time = DateTime::from_packed_time(packed, to_micros(fraction, fraction_bytes));
        }
        if number < 0 {
            text.push('-');
        }
        time.push_time(text, Some(digits));
    }
}

/// Scales a fraction that has two digits for each of its bytes.
const fn to_micros(fraction: u64, bytes: usize) -> u64 {
    match bytes {
        1 => fraction * 10_000,
        2 => fraction * 100,
        _ => fraction,
    }
}

/// Splits a number such as 20240304 before its last four digits and its last two.
const fn decimal_parts(digits: u64) -> [u64; 3] {
    [digits / 10_000, digits / 100 % 100, digits % 100]
}

pub(super) fn big_endian(bytes: &[u8]) -> u64 {
    (bytes.iter()).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn little_endian(bytes: &[u8]) -> u64 {
    (bytes.iter().rev()).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Reads a little-endian integer of one to eight bytes in two's complement.
fn signed(bytes: &[u8]) -> i64 {
    let unused_bits = 64 - 8 * bytes.len().clamp(1, 8);
    (little_endian(bytes) << unused_bits).cast_signed() >> unused_bits
}
