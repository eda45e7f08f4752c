//! The binlog's description of a table's columns, which precedes its rows.
//!
//! By default it has neither names nor labels, so a table whose columns have been swapped has the
//! same map. A map can therefore refute a definition, but never prove it.

mod definition;

use super::fields::Fields;
use super::rows::RowError;
use crate::source::mysql::values::charset;

/// The most columns that a table can have.
const MAX_COLUMNS: u64 = 4096;

/// The columns of a table map event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableMap {
    pub(super) columns: Vec<MappedColumn>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MappedColumn {
    pub(super) storage: ValueStorage,
    is_nullable: bool,
    is_unsigned: Option<bool>,
    charset: Option<&'static str>,
    // The rest is logged only with `binlog_row_metadata=FULL`.
    name: Option<String>,
    /// The labels of an `ENUM` or `SET`, in its character set.
    labels: Option<Vec<Vec<u8>>>,
    key_position: Option<u16>,
}

/// How a column's values are stored in a row image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueStorage {
    /// The number of bytes.
    Integer(u8),
    Decimal {
        precision: u8,
        scale: u8,
    },
    Float,
    Double,
    /// The number of bits.
    Bit(u8),
    Year,
    Date,
    /// The number of fractional digits, as for the next two.
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    /// The formats from before MySQL 5.6.4, without fractions.
    OldTime,
    OldDateTime,
    OldTimestamp,
    /// The greatest length in bytes. Also for `BINARY`.
    Char(u16),
    VarChar(u16),
    /// The number of bytes of the length. Also for `TEXT`.
    Blob(u8),
    Json(u8),
    Geometry(u8),
    Vector(u8),
    /// The number of bytes.
    Enum(u8),
    Set(u8),
}

impl TableMap {
    /// Parses what follows the table's name in the event.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, RowError> {
        let mut fields = Fields(bytes);
        let mut map = Self::parse_columns(&mut fields).ok_or(RowError::Malformed(
            "a table map is invalid, or has a column type that outboxd does not know",
        ))?;
        while let Some(kind) = fields.u8() {
            let value = fields.packed_bytes();
            let added = value.and_then(|value| map.add_metadata(kind, Fields(value)));
            added.ok_or(RowError::Malformed("a table map has invalid metadata"))?;
        }
        Ok(map)
    }

    /// Returns the number of columns.
    pub(crate) const fn len(&self) -> usize {
        self.columns.len()
    }

    /// Returns whether the server logged the map with `binlog_row_metadata=FULL`.
    pub(crate) fn has_names(&self) -> bool {
        self.columns.iter().all(|column| column.name.is_some())
    }

    /// Replaces the names that the server has logged.
    pub(crate) fn rename<'n>(&mut self, names: impl Iterator<Item = &'n str>) {
        for (column, name) in self.columns.iter_mut().zip(names) {
            column.name = Some(name.to_owned());
        }
    }

    fn parse_columns(fields: &mut Fields<'_>) -> Option<Self> {
        let count = fields
            .packed()
            .filter(|it| (1..=MAX_COLUMNS).contains(it))?;
        let types = fields.take(count.try_into().ok()?)?;
        let mut metadata = Fields(fields.packed_bytes()?);
        let nullable = fields.take(types.len().div_ceil(8))?;
        let columns = types.iter().enumerate().map(|(index, code)| {
            Some(MappedColumn {
                storage: ValueStorage::parse(*code, &mut metadata)?,
                is_nullable: is_set(nullable, index),
                is_unsigned: None,
                charset: None,
                name: None,
                labels: None,
                key_position: None,
            })
        });
        let columns = columns.collect::<Option<_>>()?;
        metadata.0.is_empty().then_some(Self { columns })
    }

    /// Applies one optional field, which has an entry for each column of a certain kind.
    fn add_metadata(&mut self, kind: u8, mut value: Fields<'_>) -> Option<()> {
        let is_enum = |it: ValueStorage| matches!(it, ValueStorage::Enum(_));
        let is_set = |it: ValueStorage| matches!(it, ValueStorage::Set(_));
        let has_labels = |it| is_enum(it) || is_set(it);
        match kind {
            1 => {
                for (index, column) in self.select(ValueStorage::is_numeric).enumerate() {
                    column.is_unsigned = Some(value.0.get(index / 8)? << (index % 8) >= 0x80);
                }
            }
            2 => self.set_default_charset(ValueStorage::has_charset, value)?,
            3 => self.set_charsets(ValueStorage::has_charset, value)?,
            4 => {
                for column in &mut self.columns {
                    column.name = Some(str::from_utf8(value.packed_bytes()?).ok()?.to_owned());
                }
            }
            5 => self.set_labels(is_set, value)?,
            6 => self.set_labels(is_enum, value)?,
            8 | 9 => {
                let mut position = 0_u16;
                while !value.0.is_empty() {
                    let index = usize::try_from(value.packed()?).ok()?;
                    position = position.checked_add(1)?;
                    self.columns.get_mut(index)?.key_position = Some(position);
                    if kind == 9 {
                        let _prefix_length = value.packed()?;
                    }
                }
            }
            10 => self.set_default_charset(has_labels, value)?,
            11 => self.set_charsets(has_labels, value)?,
            _ => {}
        }
        Some(())
    }

    fn select(
        &mut self,
        is_selected: impl Fn(ValueStorage) -> bool,
    ) -> impl Iterator<Item = &mut MappedColumn> {
        let columns = self.columns.iter_mut();
        columns.filter(move |column| is_selected(column.storage))
    }

    /// Reads the most frequent collation, and then the exceptions.
    fn set_default_charset(
        &mut self,
        is_selected: impl Fn(ValueStorage) -> bool,
        mut value: Fields<'_>,
    ) -> Option<()> {
        let mut columns: Vec<_> = self.select(is_selected).collect();
        let default = charset::name_of_collation(value.packed()?);
        columns.iter_mut().for_each(|it| it.charset = default);
        while !value.0.is_empty() {
            let column = columns.get_mut(usize::try_from(value.packed()?).ok()?)?;
            column.charset = charset::name_of_collation(value.packed()?);
        }
        Some(())
    }

    fn set_charsets(
        &mut self,
        is_selected: impl Fn(ValueStorage) -> bool,
        mut value: Fields<'_>,
    ) -> Option<()> {
        for column in self.select(is_selected) {
            column.charset = charset::name_of_collation(value.packed()?);
        }
        value.0.is_empty().then_some(())
    }

    fn set_labels(
        &mut self,
        is_selected: impl Fn(ValueStorage) -> bool,
        mut value: Fields<'_>,
    ) -> Option<()> {
        for column in self.select(is_selected) {
            let labels = (0..value.packed()?).map(|_| value.packed_bytes().map(<[u8]>::to_vec));
            column.labels = Some(labels.collect::<Option<_>>()?);
        }
        Some(())
    }
}

impl MappedColumn {
    /// Returns the labels, if the map has them and they can be decoded.
    pub(super) fn labels(&self) -> Option<Vec<String>> {
        let charset = charset::Charset::named(self.charset?);
        let labels = self.labels.as_ref()?.iter().map(|bytes| {
            let mut label = String::new();
            charset.decode(bytes, &mut label).ok().map(|()| label)
        });
        labels.collect()
    }
}

impl ValueStorage {
    /// Reads the metadata of a column with this type code (`enum_field_types`).
    fn parse(code: u8, metadata: &mut Fields<'_>) -> Option<Self> {
        let mut up_to = |limit: u8| metadata.u8().filter(|it| *it <= limit);
        Some(match code {
            1 => Self::Integer(1),
            2 => Self::Integer(2),
            9 => Self::Integer(3),
            3 => Self::Integer(4),
            8 => Self::Integer(8),
            4 => up_to(4).map(|_| Self::Float)?,
            5 => up_to(8).map(|_| Self::Double)?,
            246 => {
                let precision = up_to(65)?;
                let scale = up_to(precision)?;
                Self::Decimal { precision, scale }
            }
            16 => {
                let (bits, bytes) = (up_to(7)?, up_to(8)?);
                Self::Bit(Some(bytes * 8 + bits).filter(|it| *it <= 64)?)
            }
            13 => Self::Year,
            10 | 14 => Self::Date,
            19 => Self::Time(up_to(6)?),
            18 => Self::DateTime(up_to(6)?),
            17 => Self::Timestamp(up_to(6)?),
            11 => Self::OldTime,
            12 => Self::OldDateTime,
            7 => Self::OldTimestamp,
            15 => Self::VarChar(metadata.u16()?),
            252 => Self::Blob(up_to(4)?),
            245 => Self::Json(up_to(4)?),
            255 => Self::Geometry(up_to(4)?),
            242 => Self::Vector(up_to(4)?),
            254 => match metadata.array()? {
                [247, bytes @ 1..=2] => Self::Enum(bytes),
                [248, bytes @ 1..=8] => Self::Set(bytes),
                // Two bits of the real type hold the high bits of the length, inverted.
                [real, low] if real | 0x30 == 254 => {
                    Self::Char(u16::from(!real & 0x30) << 4 | u16::from(low))
                }
                _ => return None,
            },
            _ => return None,
        })
    }

    const fn is_numeric(self) -> bool {
        matches!(
            self,
            Self::Integer(_) | Self::Decimal { .. } | Self::Float | Self::Double | Self::Year
        )
    }

    const fn has_charset(self) -> bool {
        matches!(
            self,
            Self::Char(_) | Self::VarChar(_) | Self::Blob(_) | Self::Vector(_)
        )
    }
}

/// Returns a bit of a bitmap that starts at the lowest bit of its first byte.
#[inline]
pub(super) fn is_set(bitmap: &[u8], index: usize) -> bool {
    (bitmap.get(index / 8)).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}
