//! Decoding of `bytea` values in PostgreSQL's hex format.

use smallvec::SmallVec;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::ConvertError;

/// The number of bytes to base64-encode at a time. It is a multiple of 3 so that only the last
/// chunk is padded.
const BASE64_CHUNK_BYTES: usize = 96;

/// Decodes a `bytea` in hex format, such as `\x00ff`.
pub(super) fn decode_bytea(text: &[u8]) -> Result<Vec<u8>, ConvertError> {
    let mut bytes = Vec::new();
    push_bytes(&mut bytes, text)?;
    Ok(bytes)
}

pub(super) fn push_bytes(arena: &mut Vec<u8>, text: &[u8]) -> Result<(), ConvertError> {
    let pairs = split_hex_pairs(text)?;
    arena.reserve(pairs.len());
    for pair in pairs {
        arena.push(decode_hex_pair(*pair)?);
    }
    Ok(())
}

pub(super) fn push_base64(arena: &mut Vec<u8>, text: &[u8]) -> Result<(), ConvertError> {
    for chunk in split_hex_pairs(text)?.chunks(BASE64_CHUNK_BYTES) {
        let bytes: SmallVec<[u8; BASE64_CHUNK_BYTES]> = chunk
            .iter()
            .map(|pair| decode_hex_pair(*pair))
            .collect::<Result<_, _>>()?;
        let start = arena.len();
        arena.resize(start + bytes.len().div_ceil(3) * 4, 0);
        let (_, output) = arena.split_at_mut(start);
        BASE64
            .encode_slice(&bytes, output)
            .expect("the buffer has 4 bytes for each group of up to 3 input bytes");
    }
    Ok(())
}

/// Splits a `bytea` in hex format, such as `\x00ff`, into digit pairs. See "bytea Hex Format" in
/// the PostgreSQL documentation.
fn split_hex_pairs(text: &[u8]) -> Result<&[[u8; 2]], ConvertError> {
    let digits = text.strip_prefix(br"\x").ok_or(ConvertError::NotHex)?;
    match digits.as_chunks::<2>() {
        (pairs, []) => Ok(pairs),
        _ => Err(ConvertError::NotHex),
    }
}

fn decode_hex_pair([high, low]: [u8; 2]) -> Result<u8, ConvertError> {
    let nibble = |digit: u8| match digit {
        b'0'..=b'9' => Ok(digit - b'0'),
        b'a'..=b'f' => Ok(digit - b'a' + 10),
        _ => Err(ConvertError::NotHex),
    };
    Ok(nibble(high)? << 4 | nibble(low)?)
}
