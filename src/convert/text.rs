//! Text formatting of values for StringConverter and SimpleHeaderConverter.
//!
//! StringConverter uses Java's `toString`. SimpleHeaderConverter uses
//! `org.apache.kafka.connect.data.Values.convertToString`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::calendar::{self, UtcDateTime};
use super::{Data, Field, Kind, Schema, java_float};

/// Formats a non-null value like Java's `toString`.
pub(super) fn to_string(schema: &Schema, data: &Data) -> String {
    let mut out = String::new();
    push_java_string(&mut out, schema, data);
    out
}

fn push_java_string(out: &mut String, schema: &Schema, data: &Data) {
    match (&schema.kind, data) {
        (_, Data::Null) => out.push_str("null"),
        (_, Data::Text(text)) => out.push_str(text),
        // Java's `toString` describes the buffer instead of printing its content.
        (_, Data::Bytes(bytes)) => {
            let length = bytes.len();
            out.push_str(&format!(
                "java.nio.HeapByteBuffer[pos=0 lim={length} cap={length}]"
            ));
        }
        (_, Data::Decimal(decimal)) => out.push_str(&decimal.to_string()),
        (_, Data::Integer(number)) => match format_java_date(schema, *number) {
            Some(date) => out.push_str(&date),
            None => out.push_str(&number.to_string()),
        },
        (Kind::Array(element), Data::Array(items)) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index > 0 { ", " } else { "" });
                push_java_string(out, element, item);
            }
            out.push(']');
        }
        (Kind::Map(_, values), Data::Map(entries)) => {
            out.push('{');
            for (index, (key, value)) in entries.iter().enumerate() {
                out.push_str(if index > 0 { ", " } else { "" });
                out.push_str(key);
                out.push('=');
                push_java_string(out, values, value);
            }
            out.push('}');
        }
        (Kind::Struct(fields), Data::Struct(values)) => {
            out.push_str("Struct{");
            for (index, (field, value)) in non_null_fields(fields, values).enumerate() {
                out.push_str(if index > 0 { "," } else { "" });
                out.push_str(&field.name);
                out.push('=');
                push_java_string(out, &field.schema, value);
            }
            out.push('}');
        }
        (_, scalar) => push_scalar(out, scalar),
    }
}

/// Returns the non-null fields of a struct. `Struct.toString` omits null fields.
fn non_null_fields<'d>(
    fields: &'d [Field],
    values: &'d [Data],
) -> impl Iterator<Item = (&'d Field, &'d Data)> {
    let pairs = fields.iter().zip(values);
    pairs.filter(|(_, value)| !value.is_null())
}

fn push_scalar(out: &mut String, data: &Data) {
    match data {
        Data::Boolean(value) => out.push_str(if *value { "true" } else { "false" }),
        Data::Integer(value) => out.push_str(&value.to_string()),
        Data::Float32(value) => out.push_str(&java_float::format_float(*value)),
        Data::Float64(value) => out.push_str(&java_float::format_double(*value)),
        Data::Json(json) => out.push_str(json),
        // Unreachable: the other variants are not scalars, and values conform to their schemas.
        _ => {}
    }
}

/// Formats a Kafka Connect date or time like `java.util.Date.toString` in UTC, the time zone of the
/// Kafka Connect images.
fn format_java_date(schema: &Schema, number: i64) -> Option<String> {
    let date_time = to_date_time(schema, number)?;
    let date = date_time.format_date();
    let mut parts = date.rsplitn(3, '-');
    let (day, month, year) = (parts.next()?, parts.next()?, parts.next()?);
    let days = date_time.micros().div_euclid(calendar::MICROS_PER_DAY);
    const WEEKDAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];
    let weekday = WEEKDAYS.get(usize::try_from(days.rem_euclid(7)).ok()?)?;
    let month = MONTHS.get(month.parse::<usize>().ok()?.checked_sub(1)?)?;
    let time = date_time.format_time(Some(0));
    Some(format!("{weekday} {month} {day} {time} UTC {year}"))
}

/// Converts a value of a Kafka Connect logical type (`org.apache.kafka.connect.data.Date`, `Time`
/// or `Timestamp`) to a point in time.
fn to_date_time(schema: &Schema, number: i64) -> Option<UtcDateTime> {
    let name = schema.name.as_deref()?;
    match name.strip_prefix("org.apache.kafka.connect.data.")? {
        "Date" => UtcDateTime::from_days(number),
        "Time" | "Timestamp" => UtcDateTime::from_micros(number.checked_mul(1000)?),
        _ => None,
    }
}

/// Formats a non-null value like SimpleHeaderConverter.
pub(super) fn to_header(schema: &Schema, data: &Data) -> String {
    let mut out = String::new();
    match data {
        // Only nested strings are quoted.
        Data::Text(text) => out.push_str(text),
        data => push_header(&mut out, schema, data),
    }
    out
}

fn push_header(out: &mut String, schema: &Schema, data: &Data) {
    match (&schema.kind, data) {
        (_, Data::Null) => out.push_str("null"),
        (_, Data::Text(text)) => push_quoted(out, text),
        (_, Data::Bytes(bytes)) => out.push_str(&BASE64.encode(bytes)),
        (_, Data::Decimal(decimal)) => out.push_str(&decimal.to_string()),
        (_, Data::Integer(number)) => match format_header_date(schema, *number) {
            Some(date) => out.push_str(&date),
            None => out.push_str(&number.to_string()),
        },
        (Kind::Array(element), Data::Array(items)) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index > 0 { "," } else { "" });
                push_nested(out, element, item);
            }
            out.push(']');
        }
        (Kind::Map(_, values), Data::Map(entries)) => {
            out.push('{');
            for (index, (key, value)) in entries.iter().enumerate() {
                out.push_str(if index > 0 { "," } else { "" });
                push_quoted(out, key);
                out.push(':');
                push_nested(out, values, value);
            }
            out.push('}');
        }
        (Kind::Struct(fields), Data::Struct(values)) => {
            out.push('{');
            for (index, (field, value)) in fields.iter().zip(values).enumerate() {
                out.push_str(if index > 0 { "," } else { "" });
                push_quoted(out, &field.name);
                out.push(':');
                push_nested(out, &field.schema, value);
            }
            out.push('}');
        }
        (_, scalar) => push_scalar(out, scalar),
    }
}

fn push_nested(out: &mut String, schema: &Schema, data: &Data) {
    match data {
        Data::Bytes(bytes) => push_quoted(out, &BASE64.encode(bytes)),
        data => push_header(out, schema, data),
    }
}

/// Appends `text` in quotes, escaping only `"` and `\`.
fn push_quoted(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            out.push('\\');
        }
        out.push(c);
    }
    out.push('"');
}

/// Formats a Kafka Connect date or time according to `Values.dateFormatFor`, which selects the
/// format by the value and not by the type.
fn format_header_date(schema: &Schema, number: i64) -> Option<String> {
    let date_time = to_date_time(schema, number)?;
    let time = || date_time.format_time(Some(3));
    Some(match date_time.micros() {
        ..calendar::MICROS_PER_DAY => format!("{}Z", time()),
        micros if micros % calendar::MICROS_PER_DAY == 0 => date_time.format_date(),
        _ => format!("{}T{}Z", date_time.format_date(), time()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::Decimal;

    fn sample_struct() -> (Schema, Data) {
        let field = |name: &str, schema| Field {
            name: name.into(),
            schema,
        };
        let string_array = Schema::optional(Kind::Array(Schema::optional(Kind::String).into()));
        let map = Kind::Map(
            Schema::required(Kind::String).into(),
            Schema::optional(Kind::String).into(),
        );
        let fields = [
            field("t", Schema::text()),
            field("n", Schema::optional(Kind::Int32)),
            field("d", Schema::optional(Kind::Bytes)),
            field("f", Schema::optional(Kind::Float64)),
            field("a", string_array),
            field("m", Schema::optional(map)),
            field("b", Schema::optional(Kind::Bytes)),
        ];
        let decimal = Decimal {
            unscaled: 1250.into(),
            scale: 2,
        };
        let values = vec![
            "a\"b\\c".into(),
            Data::Null,
            Data::Decimal(decimal),
            Data::Float64(1e21),
            Data::Array(vec!["x".into(), Data::Null]),
            Data::Map(vec![("k".to_owned(), Data::Null)]),
            Data::Bytes(vec![0, 255]),
        ];
        (
            Schema::required(Kind::Struct(fields.into())),
            Data::Struct(values),
        )
    }

    #[test]
    fn to_string_matches_java() {
        let (schema, data) = sample_struct();
        assert_eq!(
            to_string(&schema, &data),
            "Struct{t=a\"b\\c,d=12.50,f=1.0E21,a=[x, null],m={k=null},b=java.nio.HeapByteBuffer[pos=0 lim=2 cap=2]}"
        );
    }

    #[test]
    fn headers_are_json_like_with_unquoted_top_level_strings() {
        let (schema, data) = sample_struct();
        assert_eq!(
            to_header(&schema, &data),
            r#"{"t":"a\"b\\c","n":null,"d":12.50,"f":1.0E21,"a":["x",null],"m":{"k":null},"b":"AP8="}"#
        );
        assert_eq!(to_header(&Schema::text(), &"a\"b".into()), "a\"b");
        let bytes = Schema::optional(Kind::Bytes);
        assert_eq!(to_header(&bytes, &Data::Bytes(vec![0, 255])), "AP8=");
    }

    #[test]
    fn logical_date_and_time_types_use_specific_formats() {
        for (name, number, header, java) in [
            ("Date", 18_295, "2020-02-03", "Mon Feb 03 00:00:00 UTC 2020"),
            (
                "Time",
                14_706_789,
                "04:05:06.789Z",
                "Thu Jan 01 04:05:06 UTC 1970",
            ),
            (
                "Timestamp",
                1_580_702_706_789,
                "2020-02-03T04:05:06.789Z",
                "Mon Feb 03 04:05:06 UTC 2020",
            ),
        ] {
            let name = format!("org.apache.kafka.connect.data.{name}");
            let schema = Schema::optional(Kind::Int64).named(&name, 1);
            assert_eq!(to_header(&schema, &Data::Integer(number)), header);
            assert_eq!(to_string(&schema, &Data::Integer(number)), java);
        }
    }
}
