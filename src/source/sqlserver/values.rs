//! Maps SQL Server types and values to their PostgreSQL equivalents.

use tiberius::time::{Date, Time};
use tiberius::{ColumnData, Row};
use time::Month;

use super::bracketed;
use crate::model::{Column, Relation, TypeOid};

/// A placeholder for types that events do not support.
const UNSUPPORTED: TypeOid = TypeOid(16_384);
const MONEY: i32 = numeric(19, 4);
const SMALL_MONEY: i32 = numeric(10, 4);
const NANOS_PER_DAY: i64 = 86_400_000_000_000;

/// Returns the type modifier for a numeric type with this precision and scale.
const fn numeric(precision: i32, scale: i32) -> i32 {
    ((precision << 16) | scale) + 4
}

/// Converts a row's values to the text format of their [PostgreSQL types](to_postgres_type).
pub fn row_to_text(row: Row) -> Vec<Option<String>> {
    row.into_iter().map(text).collect()
}

/// Returns the PostgreSQL type and modifier for which Debezium emits the same schema as for this
/// SQL Server type. `scale` is the numeric scale or the fractional seconds precision. `length` is
/// in characters, and `None` means unlimited.
pub fn to_postgres_type(
    name: &str,
    precision: u8,
    scale: u8,
    length: Option<i32>,
) -> (TypeOid, i32) {
    let digits = i32::from(scale);
    match name {
        "bigint" => (TypeOid::INT8, -1),
        "int" => (TypeOid::INT4, -1),
        "smallint" | "tinyint" => (TypeOid::INT2, -1),
        "bit" => (TypeOid::BOOL, -1),
        "decimal" | "numeric" => (TypeOid::NUMERIC, numeric(precision.into(), digits)),
        "money" => (TypeOid::NUMERIC, MONEY),
        "smallmoney" => (TypeOid::NUMERIC, SMALL_MONEY),
        "float" => (TypeOid::FLOAT8, -1),
        "real" => (TypeOid::FLOAT4, -1),
        "date" => (TypeOid::DATE, -1),
        "time" => (TypeOid::TIME, digits),
        "datetime2" => (TypeOid::TIMESTAMP, digits),
        "datetime" => (TypeOid::TIMESTAMP, 3),
        "smalldatetime" => (TypeOid::TIMESTAMP, 0),
        "datetimeoffset" => (TypeOid::DATETIMEOFFSET, digits),
        "xml" => (TypeOid::XML, -1),
        "json" => (TypeOid::JSON, -1),
        "binary" | "varbinary" | "image" | "timestamp" | "rowversion" => (TypeOid::BYTEA, -1),
        "sql_variant" | "geography" | "geometry" | "hierarchyid" | "vector" => (UNSUPPORTED, -1),
        // These types use a code page.
        "varchar" | "char" | "text" => (TypeOid::VARCHAR, length.map_or(-1, |length| length + 4)),
        // Includes `uniqueidentifier`, which Debezium's SQL Server connector sends as a plain
        // string.
        _ => (TypeOid::TEXT, length.map_or(-1, |length| length + 4)),
    }
}

/// Returns the `SELECT` expression that reads a column without loss.
pub fn select_expression(column: &Column) -> String {
    let name = bracketed(&column.name);
    match column.type_oid {
        // The client would otherwise decode `money` as a binary floating-point number.
        TypeOid::NUMERIC if [MONEY, SMALL_MONEY].contains(&column.type_modifier) => {
            format!("CAST({name} AS decimal(19, 4))")
        }
        // The client cannot decode every code page, such as 437 and 850.
        TypeOid::VARCHAR => match column.type_modifier - 4 {
            length @ 1..=4000 => format!("CAST({name} AS nvarchar({length}))"),
            _ => format!("CAST({name} AS nvarchar(max))"),
        },
        TypeOid::JSON | UNSUPPORTED => format!("CAST({name} AS nvarchar(max))"),
        _ => name,
    }
}

/// Like [`select_expression`], for the column with this quoted name. Any other expression is
/// returned unchanged.
pub(super) fn select_quoted(relation: &Relation, expression: String) -> String {
    let mut columns = relation.columns.iter();
    let column = columns.find(|column| bracketed(&column.name) == expression);
    column.map_or(expression, select_expression)
}

fn text(value: ColumnData<'static>) -> Option<String> {
    Some(match value {
        ColumnData::U8(value) => value?.to_string(),
        ColumnData::I16(value) => value?.to_string(),
        ColumnData::I32(value) => value?.to_string(),
        ColumnData::I64(value) => value?.to_string(),
        ColumnData::F32(value) => value?.to_string(),
        ColumnData::F64(value) => value?.to_string(),
        ColumnData::Bit(value) => if value? { "t" } else { "f" }.to_owned(),
        ColumnData::String(value) => value?.into_owned(),
        ColumnData::Guid(value) => format!("{:X}", value?),
        ColumnData::Binary(value) => format!("\\x{}", hex::encode(value?)),
        ColumnData::Numeric(value) => {
            let value = value?;
            format_decimal(value.value(), usize::from(value.scale()))
        }
        ColumnData::Xml(value) => value?.into_owned().into_string(),
        ColumnData::DateTime(value) => {
            let value = value?;
            // The unit is 1/300 of a second.
            let nanos = u64::from(value.seconds_fragments()) * 10_000_000 / 3;
            // Round to milliseconds, as SQL Server does when it displays the value.
            let nanos = (nanos + 500_000) / 1_000_000 * 1_000_000;
            format_timestamp(date(1900, i64::from(value.days())), nanos, 3)
        }
        ColumnData::SmallDateTime(value) => {
            let value = value?;
            let minutes = u64::from(value.seconds_fragments());
            format_timestamp(
                date(1900, i64::from(value.days())),
                minutes * 60_000_000_000,
                0,
            )
        }
        ColumnData::Time(value) => format_time(nanos(value?), value?.scale()),
        ColumnData::Date(value) => day(convert_date(value?)),
        ColumnData::DateTime2(value) => {
            let value = value?;
            format_timestamp(
                convert_date(value.date()),
                nanos(value.time()),
                value.time().scale(),
            )
        }
        ColumnData::DateTimeOffset(value) => {
            // The date and time are transmitted in UTC.
            let (utc_time, offset) = (value?.datetime2(), value?.offset());
            let time = utc_time.time();
            let nanos = i64::try_from(nanos(time)).ok()? + i64::from(offset) * 60_000_000_000;
            let days = i64::from(utc_time.date().days()) + nanos.div_euclid(NANOS_PER_DAY);
            let nanos = nanos.rem_euclid(NANOS_PER_DAY).unsigned_abs();
            let local_time = format_timestamp(date(1, days), nanos, time.scale());
            let (sign, minutes) = (if offset < 0 { '-' } else { '+' }, offset.unsigned_abs());
            format!("{local_time}{sign}{:02}:{:02}", minutes / 60, minutes % 60)
        }
    })
}

fn format_decimal(value: i128, scale: usize) -> String {
    let digits = format!("{:0>width$}", value.unsigned_abs(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if value < 0 { "-" } else { "" };
    match fraction {
        "" => format!("{sign}{whole}"),
        fraction => format!("{sign}{whole}.{fraction}"),
    }
}

/// Returns the date `days` days after 1 January of `year`.
fn date(year: i32, days: i64) -> Option<time::Date> {
    let first = time::Date::from_calendar_date(year, Month::January, 1).ok()?;
    first.checked_add(time::Duration::days(days))
}

fn convert_date(date: Date) -> Option<time::Date> {
    self::date(1, i64::from(date.days()))
}

fn nanos(time: Time) -> u64 {
    let unit = 10_u64.saturating_pow(9_u32.saturating_sub(time.scale().into()));
    time.increments().saturating_mul(unit)
}

fn day(date: Option<time::Date>) -> String {
    let date = date.unwrap_or(time::Date::MIN);
    let (year, month, day) = date.to_calendar_date();
    format!("{year:04}-{:02}-{day:02}", u8::from(month))
}

fn format_timestamp(date: Option<time::Date>, nanos: u64, digits: u8) -> String {
    format!("{} {}", day(date), format_time(nanos, digits))
}

fn format_time(nanos: u64, digits: u8) -> String {
    let (seconds, fraction) = (nanos / 1_000_000_000, nanos % 1_000_000_000);
    let mut text = format!(
        "{:02}:{:02}:{:02}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    );
    if digits > 0 && fraction > 0 {
        let fraction = format!("{fraction:09}");
        let fraction_digits = fraction.get(..usize::from(digits)).unwrap_or(&fraction);
        text.push('.');
        text.push_str(fraction_digits.trim_end_matches('0'));
    }
    text
}

#[cfg(test)]
mod tests {
    use tiberius::numeric::Numeric;
    use tiberius::time::{DateTime, DateTime2, DateTimeOffset, SmallDateTime};

    use super::*;

    #[test]
    fn values_are_converted_to_postgres_text_format() {
        let id = "6f9619ff-8b86-d011-b42d-00c04fc964ff".parse().unwrap();
        // The day counts below represent 2026-12-18, relative to 0001-01-01 or 1900-01-01.
        let timestamp = DateTime2::new(Date::new(739_967), Time::new(504_000_001_230, 7));
        for (value, expected) in [
            (
                ColumnData::Guid(Some(id)),
                "6F9619FF-8B86-D011-B42D-00C04FC964FF",
            ),
            (ColumnData::Bit(Some(true)), "t"),
            (ColumnData::I64(Some(-7)), "-7"),
            (ColumnData::Binary(Some(vec![0, 0xab].into())), "\\x00ab"),
            (
                ColumnData::Numeric(Some(Numeric::new_with_scale(-5, 2))),
                "-0.05",
            ),
            (
                ColumnData::Numeric(Some(Numeric::new_with_scale(120, 0))),
                "120",
            ),
            (
                ColumnData::DateTime2(Some(timestamp)),
                "2026-12-18 14:00:00.000123",
            ),
            (
                ColumnData::DateTimeOffset(Some(DateTimeOffset::new(timestamp, 60))),
                "2026-12-18 15:00:00.000123+01:00",
            ),
            (
                ColumnData::DateTime(Some(DateTime::new(46_372, 15_120_001))),
                "2026-12-18 14:00:00.003",
            ),
            (
                ColumnData::SmallDateTime(Some(SmallDateTime::new(46_372, 840))),
                "2026-12-18 14:00:00",
            ),
            (ColumnData::Date(Some(Date::new(0))), "0001-01-01"),
        ] {
            assert_eq!(text(value).as_deref(), Some(expected));
        }
        assert_eq!(text(ColumnData::String(None)), None);
    }
}
