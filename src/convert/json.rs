//! JSON serialisation that matches Kafka Connect's JsonConverter byte for byte.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::{ConvertError, Data, Decimal, DecimalFormat, Kind, Schema, java_float, push_integer};

/// The suffix that follows the value when schemas are enabled.
pub(super) const ENVELOPE_END: &[u8] = b"}";

/// The JsonConverter options that affect how values are serialised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct JsonStyle {
    /// `decimal.format`.
    pub(super) decimal: DecimalFormat,
    /// `replace.null.with.default`.
    pub(super) replace_nulls: bool,
    /// `schemas.enable`.
    pub(super) has_schemas: bool,
}

/// Returns the prefix that precedes the value when schemas are enabled
/// (`JsonConverter.fromConnectData`). The matching suffix is [`ENVELOPE_END`].
pub(super) fn envelope_start(schema: &Schema, style: JsonStyle) -> Vec<u8> {
    let mut out = Vec::new();
    push_envelope_start(&mut out, schema, style);
    out
}

pub(super) fn push_envelope_start(out: &mut Vec<u8>, schema: &Schema, style: JsonStyle) {
    out.extend_from_slice(br#"{"schema":"#);
    push_schema(out, schema, None, style);
    out.extend_from_slice(br#","payload":"#);
}

/// Appends a schema, with members in Kafka Connect's order (`JsonConverter.asJsonSchema`).
fn push_schema(out: &mut Vec<u8>, schema: &Schema, field: Option<&str>, style: JsonStyle) {
    // Writing to a Vec cannot fail.
    let _ = write!(out, r#"{{"type":"{}""#, schema.kind.json_name());
    match &schema.kind {
        Kind::Array(items) => {
            out.extend_from_slice(br#","items":"#);
            push_schema(out, items, None, style);
        }
        Kind::Map(keys, values) => {
            out.extend_from_slice(br#","keys":"#);
            push_schema(out, keys, None, style);
            out.extend_from_slice(br#","values":"#);
            push_schema(out, values, None, style);
        }
        Kind::Struct(fields) => {
            out.extend_from_slice(br#","fields":["#);
            for (index, field) in fields.iter().enumerate() {
                push_separator(out, index);
                push_schema(out, &field.schema, Some(&field.name), style);
            }
            out.push(b']');
        }
        _ => {}
    }
    let _ = write!(out, r#","optional":{}"#, schema.optional);
    if let Some(name) = &schema.name {
        out.extend_from_slice(br#","name":"#);
        push_string(out, name);
    }
    if let Some(version) = schema.version {
        let _ = write!(out, r#","version":{version}"#);
    }
    if let Some(doc) = schema.doc {
        out.extend_from_slice(br#","doc":"#);
        push_string(out, doc);
    }
    if !schema.parameters.is_empty() {
        out.extend_from_slice(br#","parameters":{"#);
        for (index, (name, value)) in schema.parameters.iter().enumerate() {
            push_separator(out, index);
            push_string(out, name);
            out.push(b':');
            push_string(out, value);
        }
        out.push(b'}');
    }
    if let Some(default) = &schema.default {
        out.extend_from_slice(br#","default":"#);
        // A default always conforms to its schema, so this cannot fail.
        let _ = push_data(out, schema, default, style);
    }
    if let Some(field) = field {
        out.extend_from_slice(br#","field":"#);
        push_string(out, field);
    }
    out.push(b'}');
}

pub(super) fn push_separator(out: &mut Vec<u8>, index: usize) {
    if index > 0 {
        out.push(b',');
    }
}

/// Appends a value (`JsonConverter.convertToJson`).
///
/// # Errors
/// Returns an error if the value is null and the schema does not allow it.
pub(super) fn push_data(
    out: &mut Vec<u8>,
    schema: &Schema,
    data: &Data,
    style: JsonStyle,
) -> Result<(), ConvertError> {
    match (&schema.kind, data) {
        (_, Data::Null) => match &schema.default {
            Some(default) if style.replace_nulls => push_data(out, schema, default, style)?,
            _ if schema.optional => out.extend_from_slice(b"null"),
            _ => return Err(ConvertError::NullInRequired),
        },
        (_, Data::Boolean(true)) => out.extend_from_slice(b"true"),
        (_, Data::Boolean(false)) => out.extend_from_slice(b"false"),
        (_, Data::Integer(value)) => push_integer(out, *value),
        (_, Data::Float32(value)) => push_float(out, &java_float::format_float(*value)),
        (_, Data::Float64(value)) => push_float(out, &java_float::format_double(*value)),
        (Kind::Int64, Data::Decimal(value)) => push_decimal(out, value, DecimalFormat::Numeric),
        (_, Data::Decimal(value)) => push_decimal(out, value, style.decimal),
        (_, Data::Text(text)) => push_string(out, text),
        (Kind::String, Data::Json(json)) if style.has_schemas => push_string(out, json),
        (_, Data::Json(json)) => out.extend_from_slice(json.as_bytes()),
        (_, Data::Bytes(bytes)) => push_bytes(out, bytes),
        (Kind::Array(element), Data::Array(items)) => {
            out.push(b'[');
            for (index, item) in items.iter().enumerate() {
                push_separator(out, index);
                push_data(out, element, item, style)?;
            }
            out.push(b']');
        }
        (Kind::Map(_, values), Data::Map(entries)) => {
            out.push(b'{');
            for (index, (key, value)) in entries.iter().enumerate() {
                push_separator(out, index);
                push_string(out, key);
                out.push(b':');
                push_data(out, values, value, style)?;
            }
            out.push(b'}');
        }
        (Kind::Struct(fields), Data::Struct(values)) => {
            out.push(b'{');
            for (index, (field, value)) in fields.iter().zip(values).enumerate() {
                push_separator(out, index);
                push_string(out, &field.name);
                out.push(b':');
                push_data(out, &field.schema, value, style)?;
            }
            out.push(b'}');
        }
        (_, Data::Array(_) | Data::Map(_) | Data::Struct(_)) => {
            return Err(ConvertError::invalid_format("instance of its schema"));
        }
    }
    Ok(())
}

/// Appends a float, quoting NaN and infinities (Jackson's `QUOTE_NON_NUMERIC_NUMBERS`).
pub(super) fn push_float(out: &mut Vec<u8>, text: &str) {
    let is_number = text.ends_with(|c: char| c.is_ascii_digit());
    let quote: &[u8] = if is_number { b"" } else { b"\"" };
    for part in [quote, text.as_bytes(), quote] {
        out.extend_from_slice(part);
    }
}

fn push_decimal(out: &mut Vec<u8>, decimal: &Decimal, format: DecimalFormat) {
    match format {
        DecimalFormat::Base64 => push_bytes(out, &decimal.unscaled.to_signed_bytes_be()),
        DecimalFormat::Numeric => {
            let _ = write!(out, "{decimal}");
        }
    }
}

fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    out.extend_from_slice(BASE64.encode(bytes).as_bytes());
    out.push(b'"');
}

/// Appends a map of strings and nulls as a JSON object, as Jackson does.
pub(super) fn push_text_map(out: &mut Vec<u8>, entries: &[(String, Data)]) {
    out.push(b'{');
    for (index, (key, value)) in entries.iter().enumerate() {
        push_separator(out, index);
        push_string(out, key);
        out.push(b':');
        match value {
            Data::Text(text) => push_string(out, text),
            _ => out.extend_from_slice(b"null"),
        }
    }
    out.push(b'}');
}

/// Appends `text` as a JSON string, escaped exactly like JsonConverter (Jackson's UTF-8 generator).
///
/// Control characters use short escapes or upper-case escapes such as `\u001F`. Characters outside
/// the Basic Multilingual Plane use surrogate pairs such as `\uD83D\uDE00`. Apart from `"` and `\`,
/// all other characters are written unchanged.
pub(super) fn push_string(out: &mut Vec<u8>, text: &str) {
    push_string_escaping(out, text, true);
}

/// Like [`push_string`], in which the surrogate pairs are optional.
#[expect(
    clippy::indexing_slicing,
    reason = "the offsets ascend, and each is that of a character of the text"
)]
pub(super) fn push_string_escaping(out: &mut Vec<u8>, text: &str, has_surrogate_pairs: bool) {
    let bytes = text.as_bytes();
    let mut written = 0;
    let mut offset = 0;

    out.push(b'"');
    while offset < bytes.len() {
        let mut escapes = find_escapes(first_word(&bytes[offset..]), has_surrogate_pairs);
        while escapes != 0 {
            let index = offset + escapes.trailing_zeros() as usize / 8;
            escapes &= escapes - 1;

            out.extend_from_slice(&bytes[written..index]);
            written = index;
            if matches!(bytes[index], b'"' | b'\\') {
                out.push(b'\\');
            } else if let Some(c) = text[index..].chars().next() {
                push_escaped(out, c);
                written += c.len_utf8();
            }
        }
        offset += 8;
    }
    out.extend_from_slice(&bytes[written..]);
    out.push(b'"');
}

/// The word in which each byte is 1.
const ONES: u64 = u64::MAX / 0xff;

/// Returns the first eight bytes as a little-endian word, padded with spaces.
#[inline]
fn first_word(mut bytes: &[u8]) -> u64 {
    if let [a, b, c, d, e, f, g, h, ..] = *bytes {
        return u64::from_le_bytes([a, b, c, d, e, f, g, h]);
    }

    let mut word = ONES * 0x20;
    while let [rest @ .., last] = bytes {
        word = (word << 8) | u64::from(*last);
        bytes = rest;
    }
    word
}

/// Sets the high bit of each byte that starts a character which needs an escape. The sums cannot
/// carry into the next byte, so each compares all eight bytes at once.
#[inline]
const fn find_escapes(word: u64, has_surrogate_pairs: bool) -> u64 {
    let low = word & (ONES * 0x7f);
    let no_quote = (low ^ (ONES * b'"' as u64)) + ONES * 0x7f;
    let no_backslash = (low ^ (ONES * b'\\' as u64)) + ONES * 0x7f;
    let no_control = low + ONES * (0x80 - 0x20);
    let mut escapes = !word & !(no_quote & no_backslash & no_control);

    // A character outside the Basic Multilingual Plane starts with 0xf0 or more.
    if has_surrogate_pairs {
        escapes |= word & (low + ONES * 0x10);
    }
    escapes & (ONES * 0x80)
}

fn push_escaped(out: &mut Vec<u8>, c: char) {
    let escape_char = match c {
        '\u{8}' => b'b',
        '\t' => b't',
        '\n' => b'n',
        '\u{c}' => b'f',
        '\r' => b'r',
        _ => {
            for unit in c.encode_utf16(&mut [0; 2]) {
                // Writing to a Vec cannot fail.
                let _ = write!(out, "\\u{unit:04X}");
            }
            return;
        }
    };
    out.extend_from_slice(&[b'\\', escape_char]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn escape(text: &str) -> String {
        let mut out = Vec::new();
        push_string(&mut out, text);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn escaping_matches_jackson() {
        for (text, expected) in [
            ("", r#""""#),
            ("plain", r#""plain""#),
            (r#"a"b\c/d"#, r#""a\"b\\c/d""#),
            ("\u{8}\t\n\u{c}\r", r#""\b\t\n\f\r""#),
            ("\u{0}\u{b}\u{1b}\u{1f}", r#""\u0000\u000B\u001B\u001F""#),
            (
                "\u{7f}\u{85}\u{2028}é日\u{ffff}",
                "\"\u{7f}\u{85}\u{2028}é日\u{ffff}\"",
            ),
            ("x😀y", r#""x\uD83D\uDE00y""#),
            ("\u{10000}\u{10ffff}", r#""\uD800\uDC00\uDBFF\uDFFF""#),
        ] {
            assert_eq!(escape(text), expected);
        }
    }

    #[test]
    fn schema_member_order_matches_kafka_connect() {
        let style = JsonStyle {
            decimal: DecimalFormat::Base64,
            replace_nulls: true,
            has_schemas: true,
        };
        let envelope_start =
            |schema| String::from_utf8(super::envelope_start(schema, style)).unwrap();
        let uuid = Schema::optional(Kind::String).named("io.debezium.data.Uuid", 1);
        assert_eq!(
            envelope_start(&uuid),
            r#"{"schema":{"type":"string","optional":true,"name":"io.debezium.data.Uuid","version":1},"payload":"#
        );
        assert_eq!(
            envelope_start(&Schema::text()),
            r#"{"schema":{"type":"string","optional":false},"payload":"#
        );
    }

    /// Parses a JSON string with a minimal reference implementation.
    fn unescape(json: &str) -> Option<String> {
        let mut units = Vec::new();
        let mut chars = json.strip_prefix('"')?.strip_suffix('"')?.chars();
        while let Some(c) = chars.next() {
            if c != '\\' {
                units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
                continue;
            }
            units.push(match chars.next()? {
                'u' => u16::from_str_radix(&chars.by_ref().take(4).collect::<String>(), 16).ok()?,
                'b' => 8,
                't' => 9,
                'n' => 10,
                'f' => 12,
                'r' => 13,
                c @ ('"' | '\\') => u16::try_from(u32::from(c)).ok()?,
                _ => return None,
            });
        }
        String::from_utf16(&units).ok()
    }

    proptest! {
        #[test]
        fn strings_round_trip(text in any::<String>()) {
            let json = escape(&text);
            prop_assert_eq!(unescape(&json), Some(text));
            prop_assert!(json.bytes().all(|byte| (0x20..0xf0).contains(&byte)));
        }
    }
}
