//! Decodes file contents in the encodings that common editors and shells produce.

use std::io::ErrorKind;
use std::path::Path;

use encoding_rs::{UTF_16BE, UTF_16LE};

use super::limits::{self, check_lines};

/// The decoded contents of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DecodedText {
    pub(super) content: String,
    /// The first line that is not valid UTF-8. If set, the whole file was decoded as ISO-8859-1,
    /// which only Java `.properties` files use.
    pub(super) first_non_utf8_line: Option<usize>,
}

/// Reads a file that accompanies a configuration, such as an env file.
pub(super) fn read_text(path: &Path) -> std::io::Result<String> {
    let text = decode(limits::read_file(path)?).filter(|it| it.first_non_utf8_line.is_none());
    let invalid = || std::io::Error::new(ErrorKind::InvalidData, "the file is not UTF-8 text");
    let text = normalise_line_endings(text.ok_or_else(invalid)?.content);
    check_lines(&text).map_err(|limit| std::io::Error::new(ErrorKind::FileTooLarge, limit))?;
    Ok(text)
}

/// Returns whether a value is enclosed in quotes, as some formats require and others keep.
pub(super) fn is_quoted(value: &str) -> bool {
    let value = value.trim();
    let is_enclosed_in =
        |quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    is_enclosed_in('"') || is_enclosed_in('\'')
}

/// Returns whether the character looks like a space or like nothing, but is neither.
pub(super) const fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{a0}' | '\u{2000}'..='\u{200d}' | '\u{202f}' | '\u{2060}' | '\u{3000}' | '\u{feff}'
    )
}

/// Describes the first invisible character in the text, and how to fix it.
pub(super) fn describe_invisible(text: &str) -> Option<(String, &'static str)> {
    let c = text.chars().find(|c| is_invisible(*c))?;
    let name = match c {
        '\u{a0}' => "a no-break space",
        _ => "an invisible character",
    };
    Some((
        format!("the line contains {name} (U+{:04X})", u32::from(c)),
        "replace these characters, which often come from web pages, with ordinary spaces",
    ))
}

/// Converts all line endings to LF, as the readers expect.
pub(super) fn normalise_line_endings(text: String) -> String {
    match text.contains('\r') {
        true => text.replace("\r\n", "\n").replace('\r', "\n"),
        false => text,
    }
}

/// Decodes UTF-8 or UTF-16, with or without a byte order mark, falling back to ISO-8859-1. Returns
/// `None` for binary data.
pub(super) fn decode(bytes: Vec<u8>) -> Option<DecodedText> {
    let unicode = |content| DecodedText {
        content,
        first_non_utf8_line: None,
    };
    if let Some(content) = decode_utf16(&bytes) {
        return content.map(unicode);
    }
    if bytes.contains(&0) {
        return None;
    }
    let text = match String::from_utf8(bytes) {
        Ok(mut content) => {
            if content.starts_with('\u{feff}') {
                content.remove(0);
            }
            unicode(content)
        }
        Err(error) => {
            let valid_len = error.utf8_error().valid_up_to();
            let bytes = error.into_bytes();
            let before = bytes.get(..valid_len).unwrap_or_default();
            let before = String::from_utf8_lossy(before).into_owned();
            let lines = normalise_line_endings(before).matches('\n').count();
            DecodedText {
                content: bytes.into_iter().map(char::from).collect(),
                first_non_utf8_line: Some(lines + 1),
            }
        }
    };
    Some(text)
}

/// Decodes UTF-16, detected by its byte order mark or by alternating zero bytes at the start, as in
/// ASCII text. Returns `Some(None)` for invalid UTF-16.
fn decode_utf16(bytes: &[u8]) -> Option<Option<String>> {
    let (encoding, content) = match bytes {
        [0xff, 0xfe, content @ ..] => (UTF_16LE, content),
        [0xfe, 0xff, content @ ..] => (UTF_16BE, content),
        [a, 0, b, 0, ..] if *a > 0 && *b > 0 => (UTF_16LE, bytes),
        [0, a, 0, b, ..] if *a > 0 && *b > 0 => (UTF_16BE, bytes),
        _ => return None,
    };
    let text = encoding.decode_without_bom_handling_and_without_replacement(content);
    Some(text.filter(|text| !text.contains('\0')).map(String::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_decode_to_the_same_text() {
        let text = "a=ä😀\r\n";
        let little_endian: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let with_bom = |bom: &[u8], bytes: &[u8]| [bom, bytes].concat();
        for bytes in [
            text.as_bytes().to_vec(),
            with_bom(&[0xef, 0xbb, 0xbf], text.as_bytes()),
            with_bom(&[0xff, 0xfe], &little_endian),
            with_bom(&[0xfe, 0xff], &big_endian),
            little_endian,
            big_endian,
        ] {
            let decoded = decode(bytes).unwrap();
            assert_eq!(
                (decoded.content.as_str(), decoded.first_non_utf8_line),
                (text, None)
            );
        }
    }

    #[test]
    fn first_non_utf8_line_is_recorded() {
        let decoded = decode(b"# a\nb=\xe4\n".to_vec()).unwrap();
        assert_eq!(
            (decoded.content.as_str(), decoded.first_non_utf8_line),
            ("# a\nb=ä\n", Some(2))
        );
        for binary in [&b"\x7fELF\x02\0\0\0"[..], b"\xff\xfea", b"\xff\xfe\0\xd8"] {
            assert_eq!(decode(binary.to_vec()), None, "{binary:?}");
        }
    }
}
