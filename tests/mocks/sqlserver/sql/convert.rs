//! Converts and compares values.

use std::cmp::Ordering;

use super::super::value::{DataType, SqlType, Value, parse_decimal, parse_ticks};
use super::{Result, fail};

pub fn parse_hex(digits: &str) -> Option<Value> {
    let starts = (0..digits.len()).step_by(2);
    let bytes = starts.map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok());
    bytes.collect::<Option<_>>().map(Value::Binary)
}

pub fn to_bytes(value: &Value) -> Vec<u8> {
    match value {
        Value::Binary(bytes) => bytes.clone(),
        value => value
            .to_string()
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect(),
    }
}

/// Converts a value as `CONVERT` does. Text is truncated to the target's length.
pub fn convert(value: &Value, target: SqlType, style: i64) -> Result<Value> {
    Ok(match (coerce(value, target.kind, style)?, target.length) {
        (Value::Text(text), Some(length)) if text.chars().count() > length => {
            if !matches!(value, Value::Text(_)) {
                return fail(
                    8115,
                    "Arithmetic overflow error converting expression to data type nvarchar.".into(),
                );
            }
            Value::Text(text.chars().take(length).collect())
        }
        (value, _) => value,
    })
}

pub fn coerce(value: &Value, kind: DataType, style: i64) -> Result<Value> {
    let converted = match (value, kind) {
        (Value::Time(_), DataType::ZonedTime) => Some(value.clone()),
        _ if value.kind().is_none_or(|own| own == kind) => Some(value.clone()),
        (Value::Binary(_), DataType::Text) if style == 1 => Some(Value::Text(format!("0x{value}"))),
        (_, DataType::Text) => Some(Value::Text(value.to_string())),
        (Value::Text(text), DataType::Number) => text.trim().parse().ok().map(Value::Number),
        (Value::Text(_) | Value::Number(_) | Value::Decimal(..), DataType::Decimal(scale)) => {
            parse_decimal(&value.to_string(), scale)
        }
        (Value::Text(text), DataType::Flag) => match text.to_lowercase().as_str() {
            "true" | "1" => Some(Value::Flag(true)),
            "false" | "0" => Some(Value::Flag(false)),
            _ => None,
        },
        (Value::Text(text), DataType::Id) => text.parse().ok().map(Value::Id),
        (Value::Text(text), DataType::Time | DataType::ZonedTime) => {
            parse_ticks(text, kind).map(Value::Time)
        }
        (Value::Text(text), DataType::Binary) if style == 1 => {
            text.strip_prefix("0x").and_then(parse_hex)
        }
        (Value::Text(text), DataType::Binary) if style == 2 => parse_hex(text),
        (Value::Flag(flag), DataType::Number) => Some(Value::Number((*flag).into())),
        (Value::Number(number), DataType::Flag) => Some(Value::Flag(*number != 0)),
        (Value::Binary(bytes), DataType::Number) => Some(Value::Number(
            bytes
                .iter()
                .fold(0, |number, byte| number << 8 | i64::from(*byte)),
        )),
        _ => return fail(206, "Operand type clash.".into()),
    };
    let number = match kind {
        DataType::Id => 8169,
        DataType::Time | DataType::ZonedTime => 241,
        _ => 245,
    };
    converted.map_or_else(
        || {
            fail(
                number,
                "Conversion failed when converting from a character string.".into(),
            )
        },
        Ok,
    )
}

/// Compares two values after converting the one whose type has the lower precedence. Returns `None`
/// if either is NULL.
pub fn compare(left: &Value, right: &Value) -> Result<Option<Ordering>> {
    let (Some(left_kind), Some(right_kind)) = (left.kind(), right.kind()) else {
        return Ok(None);
    };
    Ok(Some(match left_kind.cmp(&right_kind) {
        Ordering::Equal => sort_order(left, right),
        Ordering::Less => sort_order(&coerce(left, right_kind, 0)?, right),
        Ordering::Greater => sort_order(left, &coerce(right, left_kind, 0)?),
    }))
}

/// Returns a value as a login whose language puts the day first reads it, if it is compared with a
/// `datetime`: text such as `2026-03-04 05:06` is then 3 April.
pub fn read_day_first(value: Value, other: &Value) -> Value {
    let (Value::Text(text), Value::Time(_)) = (&value, other) else {
        return value;
    };
    let (date, time) = text.split_at(text.find(' ').unwrap_or(text.len()));
    match date.split('-').collect::<Vec<_>>()[..] {
        [year, day, month] if month.len() == 2 => {
            Value::Text(format!("{year}-{month}-{day}{time}"))
        }
        _ => value,
    }
}

/// Orders values of one type. NULL is lowest.
pub fn sort_order(left: &Value, right: &Value) -> Ordering {
    // The groups of a `uniqueidentifier` are compared from last to first, each as it is stored.
    let id_key = |id: &uuid::Uuid| {
        let bytes = id.to_bytes_le();
        [10, 11, 12, 13, 14, 15, 8, 9, 6, 7, 4, 5, 0, 1, 2, 3].map(|index| bytes[index])
    };
    let text_key = |text: &str| text.trim_end_matches(' ').to_lowercase();
    match (left, right) {
        (Value::Id(left), Value::Id(right)) if left != right => id_key(left).cmp(&id_key(right)),
        (Value::Text(left), Value::Text(right)) => text_key(left).cmp(&text_key(right)),
        _ => left.cmp(right),
    }
}

pub fn sort_order_of_rows(left: &[Value], right: &[Value]) -> Ordering {
    let mut orders = left.iter().zip(right).map(|(a, b)| sort_order(a, b));
    orders
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}
