//! Conversion of bit string, `point` and `hstore` columns.

use super::HstoreMode;
use crate::convert::{ConvertError, Data, Field, Kind, Schema, java_hash};

/// Returns the schema of `bit(n)` and `bit varying(n)` columns (`io.debezium.data.Bits`).
pub(super) fn bits_schema(modifier: i32) -> Schema {
    let length = if modifier < 0 { i32::MAX } else { modifier };
    let mut schema = Schema::optional(Kind::Bytes).named("io.debezium.data.Bits", 1);
    schema
        .parameters
        .push(("length".into(), length.to_string()));
    schema
}

/// Parses a bit string into bytes in little-endian order, without trailing zero bytes
/// (`BitSet.toByteArray`).
pub(super) fn parse_bits(text: &str) -> Result<Data, ConvertError> {
    let text = text.trim_start_matches('0');
    let mut bytes = vec![0; text.len().div_ceil(8)];
    for (index, bit) in text.bytes().rev().enumerate() {
        let bit_value = match bit {
            b'0' => 0,
            b'1' => 1,
            _ => return Err(ConvertError::invalid_format("bit string")),
        };
        if let Some(byte) = bytes.get_mut(index / 8) {
            *byte |= bit_value << (index % 8);
        }
    }
    Ok(Data::Bytes(bytes))
}

/// Returns the schema of a `point` column (`io.debezium.data.geometry.Point`).
pub(super) fn point_schema() -> Schema {
    let field = |name: &str, schema| Field {
        name: name.into(),
        schema,
    };
    let fields = [
        field("x", Schema::required(Kind::Float64)),
        field("y", Schema::required(Kind::Float64)),
        field("wkb", Schema::optional(Kind::Bytes)),
        field("srid", Schema::optional(Kind::Int32)),
    ];
    Schema::optional(Kind::Struct(fields.into()))
        .named("io.debezium.data.geometry.Point", 1)
        .with_doc("Geometry (POINT)")
}

/// Parses a point such as `(1,2)`.
pub(super) fn parse_point(text: &str) -> Result<Data, ConvertError> {
    let inner = text
        .strip_prefix('(')
        .and_then(|rest| rest.strip_suffix(')'));
    let (x, y) = inner
        .and_then(|inner| inner.split_once(','))
        .and_then(|(x, y)| Some((x.parse::<f64>().ok()?, y.parse::<f64>().ok()?)))
        .ok_or(ConvertError::invalid_format("point"))?;
    // Well-known binary header: little-endian byte order, geometry type Point.
    let mut wkb = vec![1, 1, 0, 0, 0];
    wkb.extend_from_slice(&x.to_le_bytes());
    wkb.extend_from_slice(&y.to_le_bytes());
    let fields = [
        Data::Float64(x),
        Data::Float64(y),
        Data::Bytes(wkb),
        Data::Null,
    ];
    Ok(Data::Struct(fields.into()))
}

pub(super) fn hstore_schema(mode: HstoreMode) -> Schema {
    match mode {
        HstoreMode::Json => Schema::optional(Kind::String).named("io.debezium.data.Json", 1),
        HstoreMode::Map => Schema::optional(Kind::Map(
            Schema::required(Kind::String).into(),
            Schema::optional(Kind::String).into(),
        )),
    }
}

/// Parses an `hstore` such as `"a"=>"1", "b"=>NULL`. Entries are ordered as in pgjdbc's `HashMap`.
pub(super) fn parse_hstore(text: &str, mode: HstoreMode) -> Result<Data, ConvertError> {
    let mut entries = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (key, value, remainder) =
            parse_entry(rest).ok_or(ConvertError::invalid_format("hstore"))?;
        entries.push((key, value.map_or(Data::Null, Data::Text)));
        rest = remainder.trim_start_matches([',', ' ']);
    }
    let entries = java_hash::sort_like_hash_map(entries, |(key, _)| key);
    if mode == HstoreMode::Map {
        return Ok(Data::Map(entries));
    }
    let mut json = Vec::new();
    crate::convert::json::push_text_map(&mut json, &entries);
    let json = String::from_utf8(json).map_err(|_| ConvertError::NotUtf8)?;
    Ok(Data::Text(json))
}

/// Parses the first entry and returns its key, its value and the remaining input.
fn parse_entry(text: &str) -> Option<(String, Option<String>, &str)> {
    let (key, remainder) = parse_quoted(text)?;
    let remainder = remainder.strip_prefix("=>")?;
    match remainder.strip_prefix("NULL") {
        Some(remainder) => Some((key, None, remainder)),
        None => {
            let (value, remainder) = parse_quoted(remainder)?;
            Some((key, Some(value), remainder))
        }
    }
}

/// Parses a leading quoted string and returns it with the remaining input.
fn parse_quoted(text: &str) -> Option<(String, &str)> {
    let text = text.strip_prefix('"')?;
    let mut unquoted = String::new();
    let mut chars = text.char_indices();
    while let Some((index, c)) = chars.next() {
        match c {
            '"' => return Some((unquoted, text.get(index + 1..)?)),
            '\\' => unquoted.push(chars.next()?.1),
            c => unquoted.push(c),
        }
    }
    None
}
