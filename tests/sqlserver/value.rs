//! Column types and values.

use std::fmt;

/// A column's type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataType {
    Number,
    /// `bit`
    Flag,
    /// `nvarchar(max)`
    Text,
    /// `uniqueidentifier`
    Id,
    /// `datetime2(7)`
    Time,
    /// `varbinary(10)`
    Binary,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    Null,
    Number(i64),
    Flag(bool),
    Text(String),
    Id(uuid::Uuid),
    /// The number of 100 ns ticks since the Unix epoch, in UTC.
    Time(i64),
    Binary(Vec<u8>),
}

/// The number of days from 0001-01-01 to 1970-01-01.
const DAYS_BEFORE_1970: i64 = 719_162;
const TICKS_PER_DAY: i64 = 24 * 60 * 60 * 10_000_000;

impl DataType {
    /// Returns the TDS type information for a column of this type.
    pub(super) fn type_info(self) -> Vec<u8> {
        match self {
            Self::Number => vec![0x26, 8],
            Self::Flag => vec![0x68, 1],
            Self::Text => vec![0xe7, 0xff, 0xff, 9, 4, 0xd0, 0, 52],
            Self::Id => vec![0x24, 16],
            Self::Time => vec![0x2a, 7],
            Self::Binary => vec![0xa5, 10, 0],
        }
    }
}

impl Value {
    pub fn is_null(&self) -> bool {
        *self == Self::Null
    }

    /// Returns an integer for comparisons. Times and time strings are converted to ticks.
    pub fn to_comparable(&self) -> i64 {
        match self {
            Self::Time(ticks) => *ticks,
            Self::Text(text) => parse_ticks(text).unwrap_or_default(),
            value => value.as_number(),
        }
    }

    pub fn as_number(&self) -> i64 {
        match self {
            Self::Number(number) => *number,
            _ => 0,
        }
    }

    pub(super) fn encode(&self, kind: DataType, buffer: &mut Vec<u8>) {
        match (self, kind) {
            (Self::Null, DataType::Text) => buffer.extend([0xff; 8]),
            (Self::Null, DataType::Binary) => buffer.extend([0xff; 2]),
            (Self::Null, _) => buffer.push(0),
            (Self::Number(number), _) => {
                buffer.push(8);
                buffer.extend(number.to_le_bytes());
            }
            (Self::Flag(flag), _) => buffer.extend([1, u8::from(*flag)]),
            (Self::Binary(bytes), _) => {
                buffer.extend(u16::try_from(bytes.len()).unwrap().to_le_bytes());
                buffer.extend(bytes);
            }
            (Self::Text(text), _) => {
                let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
                let length = u32::try_from(bytes.len()).unwrap();
                buffer.extend(u64::from(length).to_le_bytes());
                if length > 0 {
                    buffer.extend(length.to_le_bytes());
                    buffer.extend(bytes);
                }
                buffer.extend([0; 4]);
            }
            (Self::Id(id), _) => {
                buffer.push(16);
                buffer.extend(id.to_bytes_le());
            }
            (Self::Time(ticks), _) => {
                let days = ticks.div_euclid(TICKS_PER_DAY) + DAYS_BEFORE_1970;
                buffer.push(8);
                buffer.extend(&ticks.rem_euclid(TICKS_PER_DAY).to_le_bytes()[..5]);
                buffer.extend(&days.to_le_bytes()[..3]);
            }
        }
    }
}

/// Formats the value like `CAST(… AS nvarchar)`.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Flag(flag) => write!(f, "{}", u8::from(*flag)),
            Self::Text(text) => f.write_str(text),
            Self::Id(id) => f.write_str(&id.to_string().to_uppercase()),
            Self::Time(ticks) => write!(f, "{ticks}"),
            Self::Binary(bytes) => bytes.iter().try_for_each(|byte| write!(f, "{byte:02X}")),
        }
    }
}

/// Parses a time such as `2026-12-18 17:00:00` into ticks.
fn parse_ticks(text: &str) -> Option<i64> {
    let parts = text.split(['-', ' ', ':']).map(str::parse);
    let parts: Vec<u16> = parts.collect::<Result<_, _>>().ok()?;
    let [year, month, day, hour, minute, second] = parts[..] else {
        return None;
    };
    let month = time::Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = time::Date::from_calendar_date(year.into(), month, u8::try_from(day).ok()?).ok()?;
    let seconds = 60 * (60 * i64::from(hour) + i64::from(minute)) + i64::from(second);
    Some((date.midnight().assume_utc().unix_timestamp() + seconds) * 10_000_000)
}
