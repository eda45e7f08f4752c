//! W3C Baggage, in the form in which Debezium passes it on.
//!
//! Debezium has OpenTelemetry's Java library parse the value and write it again, so the header can
//! differ from what the application stored. `tests/data/golden/baggage.json` records the results.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The header with the application's own names and values. They can be personal data, so they must
/// not be logged.
pub(crate) const BAGGAGE_HEADER: &str = "baggage";

const MAX_BAGGAGE_BYTES: usize = 8192;
const MAX_BAGGAGE_MEMBERS: usize = 64;
const BLANKS: [char; 2] = [' ', '\t'];
const ESCAPED_IN_VALUES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'-')
    .remove(b'.')
    .remove(b':')
    .remove(b'@')
    .remove(b'_')
    .remove(b'~');

/// Returns the header's value: the valid members that fit, sorted by name. Of several members with
/// one name, the last is used. Returns `None` if no member remains.
pub(crate) fn normalise_baggage(text: &str) -> Option<String> {
    if text.len() > MAX_BAGGAGE_BYTES {
        return None;
    }

    let valid_members = text.split(',').filter_map(normalise_member);
    let members = BTreeMap::from_iter(valid_members.take(MAX_BAGGAGE_MEMBERS));

    // Escapes can make the header longer than the stored text.
    let mut header = String::new();
    for member in members.values() {
        let separator = if header.is_empty() { "" } else { "," };
        if header.len() + separator.len() + member.len() <= MAX_BAGGAGE_BYTES {
            header.extend([separator, member.as_str()]);
        }
    }
    (!header.is_empty()).then_some(header)
}

/// Returns the name and the new text of `name=value;properties`, or `None` if it is invalid.
fn normalise_member(member: &str) -> Option<(&str, String)> {
    let (name, rest) = member.split_once('=')?;
    let (value, properties) = rest.split_once(';').unwrap_or((rest, ""));
    let [name, value, properties] = [name, value, properties].map(|part| part.trim_matches(BLANKS));

    let is_value_char = |c: char| c.is_ascii_graphic() && !matches!(c, '"' | '\\');
    let is_name_char = |c: char| is_value_char(c) && !"()/:<>?@[]{}".contains(c);
    let is_property_char = |c: char| is_value_char(c) || BLANKS.contains(&c);
    let is_valid = !name.is_empty()
        && name.chars().all(is_name_char)
        && value.chars().all(is_value_char)
        && properties.chars().all(is_property_char);
    if !is_valid {
        return None;
    }

    let decoded = percent_decode_str(check_escapes(value)?).decode_utf8_lossy();
    let value = utf8_percent_encode(&decoded, ESCAPED_IN_VALUES);
    let separator = if properties.is_empty() { "" } else { ";" };
    Some((name, format!("{name}={value}{separator}{properties}")))
}

/// Returns the value without an unfinished escape at its end, or `None` if an escape is invalid.
fn check_escapes(value: &str) -> Option<&str> {
    for (start, _) in value.match_indices('%') {
        let digits = value.bytes().skip(start + 1).take(2);
        if !digits.clone().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }
        if digits.len() < 2 {
            return value.get(..start);
        }
    }
    Some(value)
}
