//! Digests of JSON documents that ignore spacing, the order of members, and the spelling of strings
//! and numbers.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;
use serde_json::value::RawValue;

/// The depth from which values are compared as they are written, which limits the recursion.
const MAX_DEPTH: usize = 32;

/// A part of a document.
pub(crate) enum Node<'j> {
    /// An object or an array. The document itself has depth 0.
    Container {
        digest: u64,
        depth: usize,
        is_empty: bool,
    },
    /// The content of a string, or a number as it is written.
    Scalar(&'j str),
}

pub(crate) fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

/// Returns whether both are JSON documents with the same content.
pub(crate) fn is_equal(first: &[u8], second: &[u8]) -> bool {
    // This spares most of the candidates that `init` tries the parser.
    let is_object = |json: &[u8]| json.trim_ascii_start().starts_with(b"{");
    if is_object(first) != is_object(second) {
        return false;
    }

    let digest = |json| walk(json, &mut |_| {});
    digest(first).is_some_and(|first| Some(first) == digest(second))
}

/// Passes each part to `visit` and returns the document's digest, or `None` if it is not JSON.
pub(crate) fn walk(json: &[u8], visit: &mut dyn FnMut(Node<'_>)) -> Option<u64> {
    let document: &RawValue = serde_json::from_slice(json).ok()?;
    Some(digest(document.get(), 0, visit))
}

fn digest(text: &str, depth: usize, visit: &mut dyn FnMut(Node<'_>)) -> u64 {
    digest_content(text, depth, visit).unwrap_or_else(|| hash(text))
}

fn digest_content(text: &str, depth: usize, visit: &mut dyn FnMut(Node<'_>)) -> Option<u64> {
    let first = *text.as_bytes().first().filter(|_| depth < MAX_DEPTH)?;
    let mut inner = |value: &RawValue| digest(value.get(), depth + 1, visit);
    let parts: Vec<u64> = match first {
        b'{' => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            let members = members.into_iter();
            members.map(|(name, it)| hash((name, inner(it)))).collect()
        }
        b'[' => {
            let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            elements.into_iter().map(inner).collect()
        }
        b'"' => {
            let content: String = serde_json::from_str(text).ok()?;
            visit(Node::Scalar(&content));
            return Some(hash((first, content)));
        }
        b'-' | b'0'..=b'9' => {
            visit(Node::Scalar(text));
            return normalise_number(text).map(hash);
        }
        _ => return None,
    };
    let (is_empty, digest) = (parts.is_empty(), hash((first, parts)));
    visit(Node::Container {
        digest,
        depth,
        is_empty,
    });
    Some(digest)
}

/// Returns a number's sign, significant digits and exponent, without rounding it.
pub(in crate::convert) fn normalise_number(text: &str) -> Option<(bool, String, i64)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{}{fraction}", whole.trim_start_matches('-'));
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some((false, String::new(), 0));
    }
    let zeros = digits.len() - digits.trim_end_matches('0').len();
    let shift = i64::try_from(zeros).ok()? - i64::try_from(fraction.len()).ok()?;
    let exponent = exponent.parse::<i64>().ok()?.checked_add(shift)?;
    Some((whole.starts_with('-'), significant.to_owned(), exponent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equality_ignores_spelling_but_not_content() {
        for (first, second, expected) in [
            (r#"{"a":1,"b":"é"}"#, r#" {"b": "\u00e9", "a": 1}"#, true),
            ("[1.50, 100, -0]", "[1.5, 1e2, 0.0]", true),
            ("[1, 2]", "[2, 1]", false),
            ("[10]", "[1]", false),
            ("[-1]", "[1]", false),
            ("9007199254740993", "9007199254740992", false),
            (r#"{"a":1}"#, r#"{"a":"1"}"#, false),
            (r#"{"a":null}"#, "{}", false),
            ("{}", "[]", false),
            ("not JSON", "not JSON", false),
        ] {
            let result = is_equal(first.as_bytes(), second.as_bytes());
            assert_eq!(result, expected, "{first} and {second}");
        }
        let deep = "[".repeat(10_000) + &"]".repeat(10_000);
        assert!(is_equal(deep.as_bytes(), deep.as_bytes()));
    }
}
