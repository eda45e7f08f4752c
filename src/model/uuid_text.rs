//! The spellings of a UUID.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

/// Returns a UUID as PostgreSQL prints it, or `None` if PostgreSQL would reject the text. It accepts
/// either case, surrounding braces, and a hyphen after any group of four digits but the last.
pub(crate) fn canonical_uuid(text: &str) -> Option<String> {
    let digits = match text.strip_prefix('{') {
        Some(rest) => rest.strip_suffix('}')?,
        None => text,
    };
    let is_group = |group: &str| !group.is_empty() && group.len().is_multiple_of(4);
    let is_valid = digits.split('-').all(is_group);
    let digits = digits.replace('-', "");
    if !is_valid || digits.len() != 32 {
        return None;
    }
    Some(uuid::Uuid::try_parse(&digits).ok()?.to_string())
}

/// Returns the 16 bytes of an id that is written as a UUID, as a `bytea`, or as any
/// `binary.handling.mode` puts it into a header.
pub(crate) fn parse_binary_id(id: &[u8]) -> Option<[u8; 16]> {
    match id.len() {
        16 => id.try_into().ok(),
        24 if id.ends_with(b"==") => {
            let bytes = STANDARD.decode(id).or_else(|_| URL_SAFE.decode(id));
            bytes.ok()?.try_into().ok()
        }
        32 | 34 | 36 => {
            let digits = id.strip_prefix(br"\x").unwrap_or(id);
            Some(uuid::Uuid::try_parse_ascii(digits).ok()?.into_bytes())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_the_same_spellings_as_postgres() {
        let canonical = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
        for text in [
            canonical,
            "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11",
            "a0eebc999c0b4ef8bb6d6bb9bd380a11",
            "a0ee-bc99-9c0b-4ef8-bb6d-6bb9-bd38-0a11",
            "{a0eebc99-9c0b4ef8-bb6d6bb9-bd380a11}",
        ] {
            assert_eq!(canonical_uuid(text).as_deref(), Some(canonical), "{text}");
        }
        for text in [
            "",
            "{a0eebc999c0b4ef8bb6d6bb9bd380a11",
            "a0eebc999c0b4ef8bb6d6bb9bd380a11-",
            "a0-eebc999c0b4ef8bb6d6bb9bd380a11",
            "g0eebc999c0b4ef8bb6d6bb9bd380a11",
            "urn:uuid:a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
        ] {
            assert_eq!(canonical_uuid(text), None, "{text}");
        }
    }
}
