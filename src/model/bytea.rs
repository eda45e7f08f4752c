//! The text of `bytea` values. See "bytea Hex Format" in the PostgreSQL documentation.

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

/// Appends the hex format of `bytes`.
pub(crate) fn encode_into(text: &mut String, bytes: &[u8]) {
    const CHUNK_BYTES: usize = 128;
    text.reserve(2 + 2 * bytes.len());
    text.push_str(r"\x");
    let mut buffer = [0; 2 * CHUNK_BYTES];
    for chunk in bytes.chunks(CHUNK_BYTES) {
        let (digits, _) = buffer.split_at_mut(2 * chunk.len());
        hex::encode_to_slice(chunk, digits).expect("there are two digits for each byte");
        text.push_str(str::from_utf8(digits).expect("hexadecimal digits are ASCII"));
    }
}
