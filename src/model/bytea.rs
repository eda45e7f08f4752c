//! Decoding of `bytea` values. See "bytea Hex Format" in the PostgreSQL documentation.

/// Returns the digit pairs of a value such as `\x00ff`.
pub(crate) fn hex_pairs(text: &[u8]) -> Option<&[[u8; 2]]> {
    match text.strip_prefix(br"\x")?.as_chunks::<2>() {
        (pairs, []) => Some(pairs),
        _ => None,
    }
}

/// Decodes two lowercase hexadecimal digits.
pub(crate) fn decode_pair([high, low]: [u8; 2]) -> Option<u8> {
    let nibble = |digit: u8| match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    };
    Some(nibble(high)? << 4 | nibble(low)?)
}

/// Appends the decoded value. Returns `None` if it is not in hex format.
pub(crate) fn decode_into(bytes: &mut Vec<u8>, text: &[u8]) -> Option<()> {
    let pairs = hex_pairs(text)?;
    bytes.reserve(pairs.len());
    for pair in pairs {
        bytes.push(decode_pair(*pair)?);
    }
    Some(())
}

pub(crate) fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    decode_into(&mut bytes, text).map(|()| bytes)
}
