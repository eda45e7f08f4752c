//! Validation and scrubbing of Avro names.

use std::borrow::Cow;
use std::sync::LazyLock;

use fancy_regex::Regex;

use super::AvroEncodingOptions;

pub(super) const PRIMITIVE_TYPES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];
pub(super) const COMPLEX_TYPES: [&str; 6] = ["record", "enum", "array", "map", "union", "fixed"];

/// Returns the name of a field or the last part of a record's name, or `None` if it is invalid.
pub(super) fn valid_name<'n>(name: &'n str, options: &AvroEncodingOptions) -> Option<Cow<'n, str>> {
    Some(scrub(name, options)).filter(|name| is_valid(name))
}

/// Returns the namespace and name of a record, or `None` if the name is invalid. The Java library
/// does not validate namespaces.
pub(super) fn split_record_name(
    full_name: &str,
    options: &AvroEncodingOptions,
) -> Option<(String, String)> {
    let (namespace, name) = full_name.rsplit_once('.').unwrap_or(("", full_name));
    let parts: Vec<_> = (namespace.split('.').map(|part| scrub(part, options))).collect();
    let name = valid_name(name, options)?;
    let is_reserved = namespace.is_empty() && PRIMITIVE_TYPES.contains(&&*name);
    (!is_reserved).then(|| (parts.join("."), name.into_owned()))
}

/// Returns whether the Java library accepts a name (`NameValidator.UTF_VALIDATOR`). Unlike the
/// specification, it allows all letters and digits of the Basic Multilingual Plane.
fn is_valid(name: &str) -> bool {
    static UNICODE_NAME: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\A[\p{L}_][\p{L}\p{Nd}_]*\z").expect("the pattern is valid"));
    if name.is_ascii() {
        return is_valid_ascii(name);
    }
    name.chars().all(|c| c.len_utf16() == 1) && UNICODE_NAME.is_match(name).unwrap_or(false)
}

fn is_valid_ascii(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.bytes().all(is_name_byte)
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// Applies `scrub.invalid.names`, which URL-encodes a name and replaces the remaining invalid
/// characters with underscores (`AvroData.doScrubName`).
pub(super) fn scrub<'n>(name: &'n str, options: &AvroEncodingOptions) -> Cow<'n, str> {
    if !options.is_scrubbing_names || name.is_empty() || is_valid_ascii(name) {
        return name.into();
    }
    let encoded: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
    let prefix = name
        .starts_with(|c: char| c.is_ascii_digit())
        .then_some('x');
    let replaced = encoded.bytes().map(|byte| match is_name_byte(byte) {
        true => char::from(byte),
        false => '_',
    });
    Cow::Owned(prefix.into_iter().chain(replaced).collect())
}
