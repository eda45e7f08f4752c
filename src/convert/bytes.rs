//! Conversion of `bytea` values to bytes and to Base64.

use smallvec::SmallVec;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::ConvertError;
use crate::model::bytea;

/// The number of bytes to base64-encode at a time. It is a multiple of 3 so that only the last
/// chunk is padded.
const BASE64_CHUNK_BYTES: usize = 96;

/// Decodes a `bytea` in hex format, such as `\x00ff`.
pub(super) fn decode_bytea(text: &[u8]) -> Result<Vec<u8>, ConvertError> {
    bytea::decode(text).ok_or(ConvertError::NotHex)
}

pub(super) fn push_bytes(arena: &mut Vec<u8>, text: &[u8]) -> Result<(), ConvertError> {
    bytea::decode_into(arena, text).ok_or(ConvertError::NotHex)
}

pub(super) fn push_base64(arena: &mut Vec<u8>, text: &[u8]) -> Result<(), ConvertError> {
    let pairs = bytea::hex_pairs(text).ok_or(ConvertError::NotHex)?;
    for chunk in pairs.chunks(BASE64_CHUNK_BYTES) {
        let bytes: SmallVec<[u8; BASE64_CHUNK_BYTES]> = chunk
            .iter()
            .map(|pair| bytea::decode_pair(*pair))
            .collect::<Option<_>>()
            .ok_or(ConvertError::NotHex)?;
        let start = arena.len();
        arena.resize(start + bytes.len().div_ceil(3) * 4, 0);
        let (_, output) = arena.split_at_mut(start);
        BASE64
            .encode_slice(&bytes, output)
            .expect("the buffer has 4 bytes for each group of up to 3 input bytes");
    }
    Ok(())
}
