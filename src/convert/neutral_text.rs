//! Removes the differences between the two texts that MySQL gives a JSON document or a timestamp.
//!
//! A record from the binlog has compact JSON and long expansions of doubles, and one from a snapshot
//! or a replay has the server's text. Neither can be derived from the other, so both are reduced.
//! The reduction ignores the value's structure, because a document can be nested in it as a string.
//! It therefore also equates texts that differ only in a space after a comma or a colon, or in the
//! spelling of a fraction.

use std::io::Write as _;

/// The most digits that a double always preserves.
const EXACT_DIGITS: usize = 15;

pub(crate) fn to_neutral_text(value: &[u8]) -> Vec<u8> {
    let (mut neutral, mut rest) = (Vec::with_capacity(value.len()), value);
    loop {
        rest = match rest {
            [] => return neutral,
            [separator @ (b',' | b':'), b' ', rest @ ..] => {
                neutral.push(*separator);
                rest
            }
            [b'\\', b'u', b'0', b'0', high, low, rest @ ..] => {
                neutral.extend([b'\\', b'u', b'0', b'0', *high, low.to_ascii_lowercase()]);
                rest
            }
            [b'0'..=b'9', ..] => push_number(&mut neutral, rest),
            [byte, after @ ..] => after_opaque_prefix(rest).unwrap_or_else(|| {
                neutral.push(*byte);
                after
            }),
        };
    }
}

/// Skips what the server writes before a binary member of a document, such as `base64:type15:`.
fn after_opaque_prefix(text: &[u8]) -> Option<&[u8]> {
    let code = text.strip_prefix(b"base64:type")?;
    code.get(count_digits(code)..)?.strip_prefix(b":")
}

fn count_digits(text: &[u8]) -> usize {
    text.iter().take_while(|it| it.is_ascii_digit()).count()
}

/// Writes the number with which `text` starts, and returns what follows it.
fn push_number<'t>(neutral: &mut Vec<u8>, text: &'t [u8]) -> &'t [u8] {
    let whole = count_digits(text);
    let (_, rest) = text.split_at(whole);
    let fraction = rest.strip_prefix(b".").map_or(0, count_digits);
    let (mantissa, rest) = text.split_at(whole + fraction + usize::from(fraction > 0));
    // The letter is common in hexadecimal text, where it starts no exponent.
    let can_start = matches!(
        neutral.last(),
        None | Some(b'[' | b',' | b':' | b'-' | b'"')
    );
    let exponent = exponent_length(rest).filter(|_| can_start && whole == 1);
    if exponent.is_some() || fraction > 0 && whole + fraction > EXACT_DIGITS {
        let (number, rest) = text.split_at(mantissa.len() + exponent.unwrap_or(0));
        let double = str::from_utf8(number).ok().and_then(|it| it.parse().ok());
        let _ = match double.filter(|it: &f64| it.is_finite()) {
            Some(double) if double.fract() == 0.0 => write!(neutral, "{double:.0}"),
            Some(double) => write!(neutral, "{double}"),
            None => neutral.write_all(number),
        };
        return rest;
    }
    let zeros = mantissa.iter().rev().take_while(|it| **it == b'0').count();
    let length = match fraction <= zeros {
        true => whole,
        false => mantissa.len() - zeros,
    };
    neutral.extend(mantissa.iter().take(length));
    rest
}

/// Returns the length of the exponent with which `text` starts, if a JSON number can end there.
fn exponent_length(text: &[u8]) -> Option<usize> {
    let ([b'e' | b'E', b'-', digits @ ..] | [b'e' | b'E', digits @ ..]) = text else {
        return None;
    };
    let (digits, rest) = digits.split_at(count_digits(digits));
    let is_end = matches!(rest.first(), None | Some(b',' | b']' | b'}' | b'"'));
    (is_end && !digits.is_empty()).then_some(text.len() - rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the values of a recording whose rows were sent by the snapshot and by the binlog.
    fn recorded_pairs(name: &str) -> Vec<(String, String)> {
        let path = format!(
            "{}/tests/data/golden/mysql/{name}.json",
            env!("CARGO_MANIFEST_DIR")
        );
        let text = std::fs::read_to_string(path).unwrap();
        let recording: serde_json::Value = serde_json::from_str(&text).unwrap();
        let records = recording["records"].as_array().unwrap();
        let values = records.iter().filter_map(|it| it["value_text"].as_str());
        let mut snapshot: Vec<String> = values.map(str::to_owned).collect();
        let binlog = snapshot.split_off(snapshot.len() / 2);
        snapshot.into_iter().zip(binlog).collect()
    }

    #[test]
    fn both_texts_of_a_document_are_equal_also_as_strings() {
        let mut pairs = recorded_pairs("json-scalars");
        // Only the snapshot gives the times in this one a fraction.
        pairs.pop();
        pairs.extend(recorded_pairs("json-text"));
        pairs.extend(recorded_pairs("json-text-3.6.1"));
        let times = ["2024-03-03T20:06:07.12Z", "2024-03-03T20:06:07.120000Z"];
        let whole_times = ["2024-03-03T20:06:00Z", "2024-03-03T20:06:00.000Z"];
        let expanded = ["[1.0E7,1.5E-7]", "[10000000,1.5E-7]"];
        pairs.extend([times, whole_times, expanded].map(|[a, b]| (a.into(), b.into())));
        assert_eq!(pairs.len(), 21);
        let neutral = |text: &str| String::from_utf8(to_neutral_text(text.as_bytes())).unwrap();
        for (snapshot, binlog) in pairs {
            assert_eq!(neutral(&snapshot), neutral(&binlog));
            let nested = |text| neutral(&serde_json::json!({ "payload": text }).to_string());
            assert_eq!(nested(snapshot), nested(binlog));
        }
    }

    #[test]
    fn other_differences_remain() {
        for (a, b) in [
            ("100", "10"),
            ("1.05", "1.5"),
            ("10.0", "1"),
            ("9223372036854775807", "9223372036854775806"),
            ("0.1", "0.100000000000001"),
            (r#""a b""#, r#""ab""#),
            (r#""A""#, r#""a""#),
            (r#""550e8400-e29b""#, r#""550e8401-e29b""#),
            (r#""1e400""#, r#""1e401""#),
            (r#""a1e1""#, r#""a10""#),
        ] {
            assert_ne!(
                to_neutral_text(a.as_bytes()),
                to_neutral_text(b.as_bytes()),
                "{a}"
            );
        }
    }
}
