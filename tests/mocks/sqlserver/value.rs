//! Column types and values.

use std::fmt;

/// The representation of a type on the wire, in ascending order of type precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataType {
    /// `varbinary(8000)`
    Binary,
    /// `varchar(8000)` in code page 850
    OemText,
    /// `nvarchar(max)`
    Text,
    /// `uniqueidentifier`
    Id,
    /// `bit`
    Flag,
    /// `bigint`
    Number,
    /// `decimal(18, scale)`
    Decimal(u8),
    /// `datetime2(7)`
    Time,
    /// `datetimeoffset(7)`, always with the offset of UTC
    ZonedTime,
}

/// A declared type.
#[derive(Debug, Clone, Copy)]
pub struct SqlType {
    pub name: &'static str,
    pub kind: DataType,
    /// The length or precision in parentheses; `None` for `max`.
    pub length: Option<usize>,
    /// The collation, if one was declared.
    pub collation: Option<&'static str>,
}

impl SqlType {
    pub fn named(name: &str) -> Option<Self> {
        let types = [
            (DataType::Binary, "binary varbinary"),
            (DataType::Text, "char nchar varchar nvarchar"),
            (DataType::Id, "uniqueidentifier"),
            (DataType::Flag, "bit"),
            (DataType::Number, "tinyint smallint int bigint"),
            (DataType::Decimal(0), "decimal"),
            (DataType::Time, "datetime datetime2"),
            (DataType::ZonedTime, "datetimeoffset"),
        ];
        types.into_iter().find_map(|(kind, names)| {
            let name = names.split(' ').find(|other| *other == name)?;
            Some(Self {
                name,
                kind,
                length: None,
                collation: None,
            })
        })
    }

    /// Returns the type in which a column's values are sent.
    pub fn wire_type(self) -> DataType {
        let is_oem = self.collation.is_some_and(|name| name.contains("_CP850_"));
        match self.name {
            "char" | "varchar" if is_oem => DataType::OemText,
            _ => self.kind,
        }
    }

    /// Returns the precision and the scale in `sys.columns`.
    pub fn precision_and_scale(self) -> (usize, u8) {
        match self.kind {
            DataType::Decimal(scale) => (self.length.unwrap_or(18), scale),
            _ => (0, 7),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    Null,
    Number(i64),
    /// The digits and the scale.
    Decimal(i64, u8),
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
            Self::Decimal(scale) => vec![0x6a, 9, 18, scale],
            // The last byte is the sort order of SQL_Latin1_General_CP850_CI_AS.
            Self::OemText => vec![0xa7, 0x40, 0x1f, 9, 4, 0xd0, 0, 42],
            Self::Flag => vec![0x68, 1],
            Self::Text => vec![0xe7, 0xff, 0xff, 9, 4, 0xd0, 0, 52],
            Self::Id => vec![0x24, 16],
            Self::Time => vec![0x2a, 7],
            Self::ZonedTime => vec![0x2b, 7],
            Self::Binary => vec![0xa5, 0x40, 0x1f],
        }
    }
}

impl Value {
    pub fn is_null(&self) -> bool {
        *self == Self::Null
    }

    pub fn count(count: usize) -> Self {
        Self::Number(i64::try_from(count).unwrap())
    }

    /// Returns the value's type, or `None` for NULL.
    pub fn kind(&self) -> Option<DataType> {
        Some(match self {
            Self::Null => return None,
            Self::Number(_) => DataType::Number,
            Self::Decimal(_, scale) => DataType::Decimal(*scale),
            Self::Flag(_) => DataType::Flag,
            Self::Text(_) => DataType::Text,
            Self::Id(_) => DataType::Id,
            Self::Time(_) => DataType::Time,
            Self::Binary(_) => DataType::Binary,
        })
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
            (Self::Null, DataType::Binary | DataType::OemText) => buffer.extend([0xff; 2]),
            (Self::Null, _) => buffer.push(0),
            (Self::Number(number), _) => {
                buffer.push(8);
                buffer.extend(number.to_le_bytes());
            }
            (Self::Decimal(digits, _), _) => {
                buffer.extend([9, u8::from(*digits >= 0)]);
                buffer.extend(digits.unsigned_abs().to_le_bytes());
            }
            (Self::Text(text), DataType::OemText) => {
                // Of the letters beyond ASCII, the mock knows only this one.
                let bytes = text.chars().map(|c| if c == 'é' { 0x82 } else { c as u8 });
                Self::Binary(bytes.collect()).encode(DataType::Binary, buffer);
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
                let offset: &[u8] = if kind == DataType::ZonedTime {
                    &[0, 0]
                } else {
                    &[]
                };
                buffer.push(8 + u8::try_from(offset.len()).unwrap());
                buffer.extend(&ticks.rem_euclid(TICKS_PER_DAY).to_le_bytes()[..5]);
                buffer.extend(&days.to_le_bytes()[..3]);
                buffer.extend(offset);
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
            Self::Decimal(digits, scale) => {
                let (sign, scale) = (if *digits < 0 { "-" } else { "" }, usize::from(*scale));
                let digits = format!("{:0>1$}", digits.unsigned_abs(), scale + 1);
                let (whole, fraction) = digits.split_at(digits.len() - scale);
                let point = if scale > 0 { "." } else { "" };
                write!(f, "{sign}{whole}{point}{fraction}")
            }
            Self::Flag(flag) => write!(f, "{}", u8::from(*flag)),
            Self::Text(text) => f.write_str(text),
            Self::Id(id) => f.write_str(&id.to_string().to_uppercase()),
            Self::Time(ticks) => {
                let time = time::OffsetDateTime::from_unix_timestamp(ticks.div_euclid(10_000_000))
                    .unwrap();
                let ((hour, minute, second), fraction) =
                    (time.to_hms(), ticks.rem_euclid(10_000_000));
                write!(
                    f,
                    "{} {hour:02}:{minute:02}:{second:02}.{fraction:07}",
                    time.date()
                )
            }
            Self::Binary(bytes) => bytes.iter().try_for_each(|byte| write!(f, "{byte:02X}")),
        }
    }
}

/// Parses a number into a value with this scale. Further digits are cut off.
pub(super) fn parse_decimal(text: &str, scale: u8) -> Option<Value> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = format!(
        "{whole}{fraction:0<width$.width$}",
        width = usize::from(scale)
    );
    Some(Value::Decimal(digits.parse().ok()?, scale))
}

/// Parses a time such as `2026-12-18 17:00:00.25+02:00`, or a date, into ticks. A type without an
/// offset discards the one in the text.
pub(super) fn parse_ticks(text: &str, kind: DataType) -> Option<i64> {
    let offset_start = text.rfind(['+', '-']).filter(|index| *index > 10);
    let (local, offset) = text.split_at(offset_start.unwrap_or(text.len()));
    let ticks = parse_local_ticks(local.trim_end())?;
    if offset.is_empty() {
        return Some(ticks);
    }
    let (hours, minutes) = offset[1..].split_once(':')?;
    let minutes = hours.parse::<i64>().ok()? * 60 + minutes.parse::<i64>().ok()?;
    Some(match (kind, offset.starts_with('-')) {
        (DataType::ZonedTime, true) => ticks + minutes * 600_000_000,
        (DataType::ZonedTime, false) => ticks - minutes * 600_000_000,
        _ => ticks,
    })
}

fn parse_local_ticks(text: &str) -> Option<i64> {
    let (text, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction: i64 = format!("{fraction:0<7}").parse().ok()?;
    let text = match text.len() {
        8 if text.is_ascii() && !text.contains('-') => {
            format!("{}-{}-{}", &text[..4], &text[4..6], &text[6..])
        }
        _ => text.to_owned(),
    };
    let parts = text.split(['-', ' ', 'T', ':']).map(str::parse);
    let mut parts: Vec<u16> = parts.collect::<Result<_, _>>().ok()?;
    if parts.len() == 3 {
        parts.resize(6, 0);
    }
    let [year, month, day, hour, minute, second] = parts[..] else {
        return None;
    };
    let month = time::Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = time::Date::from_calendar_date(year.into(), month, u8::try_from(day).ok()?).ok()?;
    let seconds = 60 * (60 * i64::from(hour) + i64::from(minute)) + i64::from(second);
    Some((date.midnight().assume_utc().unix_timestamp() + seconds) * 10_000_000 + fraction)
}
