//! Decodes the user's files, and finds the characters in them that were not meant.

use std::io::ErrorKind;
use std::path::Path;

use super::limits::{self, check_lines};

pub(super) const INVALID_UTF8: &str =
    "this line is not valid UTF-8; the file may use an encoding such as Windows-1252";
pub(super) const ENCODING_FIX: &str = "save the file as UTF-8";

/// Decodes UTF-8, or the UTF-16 that a byte order mark announces. Returns `None` if the text has a
/// zero character, as binary data and UTF-16 without a mark do.
///
/// An invalid byte becomes U+FFFD, so that it is harmless in a comment. The caller must refuse a key
/// or value for which [`has_invalid_byte`] holds.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let (text, _, _) = encoding_rs::UTF_8.decode(bytes);
    (!text.contains('\0')).then(|| text.into_owned())
}

/// Returns whether [`decode`], or an editor before it, has replaced a byte of this text.
pub(super) fn has_invalid_byte(text: &str) -> bool {
    text.contains(char::REPLACEMENT_CHARACTER)
}

/// Reads a file that accompanies a configuration, such as an env file.
pub(super) fn read_text(path: &Path) -> std::io::Result<String> {
    let text = decode(&limits::read_file(path)?)
        .ok_or_else(|| std::io::Error::new(ErrorKind::InvalidData, "the file is not UTF-8 text"))?;
    let text = normalise_line_endings(text);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_marked_utf16_decode_to_the_same_text() {
        let text = "a=ä😀\r\n";
        let little_endian: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let with_bom = |bom: &[u8], bytes: &[u8]| [bom, bytes].concat();
        for bytes in [
            text.as_bytes().to_vec(),
            with_bom(&[0xef, 0xbb, 0xbf], text.as_bytes()),
            with_bom(&[0xff, 0xfe], &little_endian),
            with_bom(&[0xfe, 0xff], &big_endian),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Some(text));
        }
        assert_eq!(decode(&little_endian), None);
        assert_eq!(decode(&big_endian), None);
        assert_eq!(decode(b"\x7fELF\x02\0\0\0"), None);
    }

    #[test]
    fn invalid_bytes_can_be_found_after_decoding() {
        for bytes in [&b"b=\xe4\n"[..], b"\xff\xfea", b"\xff\xfe\0\xd8"] {
            assert!(has_invalid_byte(&decode(bytes).unwrap()), "{bytes:?}");
        }
    }
}
