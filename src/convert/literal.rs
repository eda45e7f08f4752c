//! Type inference for literals in connector configuration.

use super::{Data, Kind, Schema};

/// Parses a configuration literal like Kafka Connect's `Values.parseString`. Integers and booleans
/// are recognised; any other value is treated as a string.
pub fn literal(text: &str) -> (Schema, Data) {
    if let "true" | "false" = text {
        return (
            Schema::required(Kind::Boolean),
            Data::Boolean(text == "true"),
        );
    }
    let is_integer = text.strip_prefix('-').unwrap_or(text);
    let is_integer = !is_integer.is_empty() && is_integer.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse::<i64>() {
        Ok(number) if is_integer => {
            let kind = if i8::try_from(number).is_ok() {
                Kind::Int8
            } else if i16::try_from(number).is_ok() {
                Kind::Int16
            } else if i32::try_from(number).is_ok() {
                Kind::Int32
            } else {
                Kind::Int64
            };
            (Schema::required(kind), Data::Integer(number))
        }
        _ => (Schema::text(), text.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_types_match_kafka_connect() {
        for (text, kind) in [
            ("relay", Kind::String),
            ("true", Kind::Boolean),
            ("7", Kind::Int8),
            ("-129", Kind::Int16),
            ("40000", Kind::Int32),
            ("3000000000", Kind::Int64),
            ("v1", Kind::String),
            ("-", Kind::String),
        ] {
            assert_eq!(literal(text).0.kind, kind, "{text}");
        }
    }
}
