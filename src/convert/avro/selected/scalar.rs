//! Writes a single value, provided that its type can hold it exactly.

use std::fmt::LowerExp;
use std::str::FromStr;

use num_bigint::Sign;
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use super::datum::Datum;
use super::temporal;
use crate::convert::avro::binary::{push_bytes, push_length, push_long};
use crate::convert::avro::logical::Logical;
use crate::convert::avro::number::{Number, parse_float};
use crate::convert::avro::parsed::ParsedType;

/// The limit on the size of a decimal's `fixed` type, which is filled whatever the value.
const MAX_FIXED_DECIMAL_BYTES: usize = 64 * 1024;

/// Appends a value, or returns the reason that it does not fit, which never quotes the value.
pub(super) fn push(
    out: &mut Vec<u8>,
    (target, logical): (&ParsedType, Option<Logical>),
    datum: &Datum<'_>,
) -> Result<(), String> {
    let wrong_kind = || format!("it expects {}, not {}", target.name(), datum.kind_name());
    let inexact = || match datum.number_text() {
        Some(_) => format!("its type {} cannot hold the number exactly", target.name()),
        None => wrong_kind(),
    };
    match (target, logical, datum) {
        (ParsedType::Null, _, Datum::Null) => {}
        (_, _, Datum::Null) => return Err(wrong_kind()),
        (ParsedType::Boolean, _, Datum::Boolean(value)) => out.push(u8::from(*value)),
        (ParsedType::Int | ParsedType::Long, ..) => {
            let value = match logical {
                Some(Logical::Temporal(target)) => {
                    temporal::convert(datum, to_integer(datum), target)?
                }
                _ => to_integer(datum).ok_or_else(inexact)?,
            };
            if matches!(target, ParsedType::Int) && i32::try_from(value).is_err() {
                return Err("the value is outside the range of an int".to_owned());
            }
            push_long(out, value);
        }
        (ParsedType::Float, ..) => out.extend(to_float(datum).ok_or_else(inexact)?.to_le_bytes()),
        (ParsedType::Double, ..) => out.extend(to_double(datum).ok_or_else(inexact)?.to_le_bytes()),
        (_, Some(Logical::Decimal { precision, scale }), _) => {
            push_decimal(out, target, (precision, scale), datum)?;
        }
        (_, Some(Logical::Uuid), Datum::Text(text)) => {
            let uuid = Some(&**text).filter(|text| text.len() == Hyphenated::LENGTH);
            let uuid = uuid.and_then(|text| Uuid::try_parse(text).ok());
            let uuid = uuid.ok_or("it expects a UUID with hyphens")?;
            match target {
                ParsedType::String => push_bytes(out, text.as_bytes()),
                _ => out.extend(uuid.as_bytes()),
            }
        }
        (ParsedType::Enum(symbols), _, Datum::Text(text)) => {
            let index = symbols.iter().position(|symbol| symbol == text);
            push_length(out, index.ok_or("the string is not a symbol of its enum")?);
        }
        (ParsedType::String, _, Datum::Text(text)) => push_bytes(out, text.as_bytes()),
        (ParsedType::Bytes | ParsedType::Fixed(_), _, Datum::Bytes(bytes)) => {
            push_binary(out, target, bytes)?
        }
        (ParsedType::Bytes | ParsedType::Fixed(_), None, Datum::Text(text)) => {
            push_binary(out, target, text.as_bytes())?;
        }
        // As with the converters, consumers must know the column's scale.
        (ParsedType::Bytes, None, Datum::Decimal(value)) => {
            push_bytes(out, &value.unscaled.to_signed_bytes_be());
        }
        (_, Some(Logical::Opaque), _) => {
            return Err("its logical type can only be written from a binary column".to_owned());
        }
        _ => return Err(wrong_kind()),
    }
    Ok(())
}

fn push_binary(out: &mut Vec<u8>, target: &ParsedType, bytes: &[u8]) -> Result<(), String> {
    match target {
        ParsedType::Fixed(size) if *size == bytes.len() => out.extend_from_slice(bytes),
        ParsedType::Fixed(size) => return Err(format!("it expects exactly {size} bytes")),
        _ => push_bytes(out, bytes),
    }
    Ok(())
}

fn push_decimal(
    out: &mut Vec<u8>,
    target: &ParsedType,
    (precision, scale): (Option<usize>, u16),
    datum: &Datum<'_>,
) -> Result<(), String> {
    let number = match datum {
        Datum::Text(text) => Number::parse(text),
        datum => datum.number_text().and_then(|text| Number::parse(&text)),
    };
    let number = number.ok_or("it expects a decimal, as a number or a string of digits")?;
    let unscaled = number.to_unscaled(precision, scale);
    let unscaled = unscaled.ok_or_else(|| match precision {
        Some(precision) => {
            format!("a decimal of precision {precision} and scale {scale} cannot hold the number")
        }
        None => format!("a decimal of scale {scale} cannot hold the number"),
    })?;
    let mut bytes = unscaled.to_signed_bytes_be();
    if let ParsedType::Fixed(size @ ..=MAX_FIXED_DECIMAL_BYTES) = *target {
        let sign = if unscaled.sign() == Sign::Minus {
            0xff
        } else {
            0
        };
        let padding = std::iter::repeat_n(sign, size.saturating_sub(bytes.len()));
        bytes = padding.chain(bytes).collect();
    }
    push_binary(out, target, &bytes)
}

fn to_integer(datum: &Datum<'_>) -> Option<i64> {
    let from_float = |value: f64| {
        i64::try_from(value as i128)
            .ok()
            .filter(|_| value.fract() == 0.0)
    };
    match datum {
        Datum::Integer { value, .. } | Datum::Temporal { value, .. } => Some(*value),
        Datum::Float(value) => from_float((*value).into()),
        Datum::Double(value) => from_float(*value),
        datum => Number::parse(&datum.number_text()?)?.to_integer(),
    }
}

fn to_float(datum: &Datum<'_>) -> Option<f32> {
    match *datum {
        Datum::Integer { value, .. } | Datum::Temporal { value, .. } => {
            Some(value as f32).filter(|float| *float as i128 == i128::from(value))
        }
        Datum::Float(value) => Some(value),
        Datum::Double(value) if value.is_nan() || f64::from(value as f32) == value => {
            Some(value as f32)
        }
        _ => from_digits(datum),
    }
}

fn to_double(datum: &Datum<'_>) -> Option<f64> {
    match *datum {
        Datum::Integer { value, .. } | Datum::Temporal { value, .. } => {
            Some(value as f64).filter(|double| *double as i128 == i128::from(value))
        }
        Datum::Float(value) => Some(value.into()),
        Datum::Double(value) => Some(value),
        _ => from_digits(datum),
    }
}

fn from_digits<F: FromStr + LowerExp>(datum: &Datum<'_>) -> Option<F> {
    parse_float(&datum.number_text()?)
}
