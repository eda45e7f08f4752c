//! Fuzzes the `.properties` parser, with the `java-properties` crate as an oracle.
//!
//! Parsed properties must also survive a round trip through the `java.util.Properties.store`
//! format.

use std::fmt::Write as _;

use outboxd::internals::config::{Property, parse};

pub fn target(input: &[u8]) {
    let text = &*String::from_utf8_lossy(input);
    let lines = text.split(['\n', '\r']).count();
    let properties = match parse(text) {
        Ok(properties) => properties,
        Err(error) => {
            assert!((1..=lines).contains(&error.line));
            assert!(text.contains("\\u"));
            return;
        }
    };
    let start_lines: Vec<usize> = properties.iter().map(|property| property.line).collect();
    assert!(start_lines.iter().all(|line| (1..=lines).contains(line)));
    assert!(start_lines.is_sorted_by(|line, next| line < next));

    let mut stored = String::new();
    for Property { key, value, .. } in &properties {
        store(key, &mut stored);
        stored.push('=');
        store(value, &mut stored);
        stored.push('\n');
    }
    let reparsed = parse(&stored).expect("the stored text is well-formed");
    assert_eq!(pairs(&reparsed), pairs(&properties));
    let lines: Vec<usize> = reparsed.iter().map(|property| property.line).collect();
    assert_eq!(lines, Vec::from_iter(1..=properties.len()));

    compare_with_oracle(text);
}

fn pairs(properties: &[Property]) -> Vec<(&str, &str)> {
    let pairs = properties
        .iter()
        .map(|p| (p.key.as_str(), p.value.as_str()));
    pairs.collect()
}

/// Escapes every special character, using `\u` for anything but printable ASCII.
fn store(text: &str, out: &mut String) {
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(c @ (b' ' | b'=' | b':' | b'#' | b'!' | b'\\')) => {
                out.push('\\');
                out.push(c.into());
            }
            Ok(c @ b'!'..=b'~') => out.push(c.into()),
            _ => write!(out, "\\u{unit:04x}").unwrap(),
        }
    }
}

/// Asserts that both parsers agree on text that both accept. Skips input on which the oracle
/// differs from Java.
fn compare_with_oracle(text: &str) {
    let is_blank = |c: char| matches!(c, ' ' | '\t' | '\x0c');
    // The oracle reads Latin-1.
    if !text.is_ascii()
        // The oracle treats a vertical tab as whitespace.
        || text.contains('\x0b')
        // The oracle continues a comment that follows a line containing only a backslash.
        || text.split(['\n', '\r']).any(|line| line.trim_matches(is_blank) == "\\")
    {
        return;
    }
    // The oracle drops the last property if the file ends with a backslash.
    let text = format!("{text}\nz=z");
    let mut expected = Vec::new();
    let read = java_properties::PropertiesIter::new(text.as_bytes())
        .read_into(|key, value| expected.push((key, value)));
    let actual = parse(&text);
    if let (Ok(()), Ok(actual)) = (read, actual) {
        let expected = expected.iter().map(|(key, value)| (&**key, &**value));
        assert_eq!(pairs(&actual), Vec::from_iter(expected));
    }
}
