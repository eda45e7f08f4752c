//! Recognises times and random IDs among the values of records.

/// Returns whether the value, without any quotes, starts like `pattern`, in which 0 is any digit.
fn starts_like(value: &[u8], pattern: &str) -> bool {
    let value = value.strip_prefix(b"\"").unwrap_or(value);
    let is_like = |(byte, like): (&u8, u8)| *byte == like || like == b'0' && byte.is_ascii_digit();
    value.len() >= pattern.len() && value.iter().zip(pattern.bytes()).all(is_like)
}

/// Returns whether the value is a date with a time.
pub(super) fn is_time(value: &[u8]) -> bool {
    starts_like(value, "0000-00-00T00:00") || starts_like(value, "0000-00-00 00:00")
}

/// Returns whether the value may be the seconds or milliseconds since 1970 of a recent time.
pub(super) fn is_epoch(value: &[u8]) -> bool {
    let value = value.strip_prefix(b"\"").unwrap_or(value);
    let digits = value.iter().take_while(|it| it.is_ascii_digit()).count();
    let is_number = value
        .iter()
        .all(|it| it.is_ascii_digit() || b".\"".contains(it));
    is_number && matches!(digits, 10 | 13) && matches!(value, [b'1', b'5'..=b'9', ..] | [b'2', ..])
}

/// Returns whether the value is a time in any usual form. Jackson can write one as an array.
pub(super) fn is_any_time(value: &[u8]) -> bool {
    is_time(value) || is_epoch(value) || starts_like(value, "[2000,")
}

pub(super) fn is_uuid(value: &[u8]) -> bool {
    let text = String::from_utf8_lossy(value);
    uuid::Uuid::try_parse(text.trim_matches('"')).is_ok()
}

/// Returns whether a value that `count` records share must be expected to differ in others. A whole
/// batch can have one time of sending.
pub(super) fn is_volatile(value: &[u8], count: usize) -> bool {
    is_any_time(value) || count == 1 && is_uuid(value)
}
