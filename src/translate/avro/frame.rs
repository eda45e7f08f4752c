//! The placement of a schema ID in a record, and the readable form of a value.

use serde_json::Value;

use crate::model::{AvroConverter, Framing, Header};

const MAGIC_BYTE: u8 = 0;
/// The prefix of the readable form. It is not UTF-8, so no text or JSON can be mistaken for it.
const READABLE_PREFIX: &[u8] = b"\xffavro ";

/// Appends the bytes that precede a body. Returns the ID instead if it belongs in a header.
pub(super) fn write_prefix(
    converter: &AvroConverter,
    id: i64,
    out: &mut Vec<u8>,
) -> Option<[u8; 8]> {
    let bytes @ [_, _, _, _, low_bytes @ ..] = id.to_be_bytes();
    let id: &[u8] = match converter.framing {
        Framing::Headers => return Some(bytes),
        Framing::FourBytes => &low_bytes,
        Framing::EightBytes => &bytes,
    };
    out.push(MAGIC_BYTE);
    out.extend_from_slice(id);
    None
}

/// Returns Apicurio's headers for a schema ID.
pub(super) fn headers<'h>(converter: &AvroConverter, id: &'h [u8; 8]) -> [Header<'h>; 2] {
    let encoding_header = match converter.is_key {
        true => "apicurio.key.encoding",
        false => "apicurio.value.encoding",
    };
    [
        (id_header(converter), &id[..]),
        (encoding_header, b"BINARY"),
    ]
    .map(|(name, value)| Header {
        name,
        value: Some(value),
    })
}

fn id_header(converter: &AvroConverter) -> &'static str {
    match (converter.is_key, converter.uses_content_id) {
        (true, false) => "apicurio.key.globalId",
        (true, true) => "apicurio.key.contentId",
        (false, false) => "apicurio.value.globalId",
        (false, true) => "apicurio.value.contentId",
    }
}

/// Returns the schema ID and body of a key or value, or `None` if it lacks the converter's framing.
pub(crate) fn split_frame<'b, 'h>(
    converter: &AvroConverter,
    bytes: &'b [u8],
    headers: impl Iterator<Item = (&'h str, Option<&'h [u8]>)>,
) -> Option<(i64, &'b [u8])> {
    let framed = bytes.strip_prefix(&[MAGIC_BYTE]);
    Some(match converter.framing {
        Framing::FourBytes => {
            let (id, body) = framed?.split_first_chunk()?;
            (i32::from_be_bytes(*id).into(), body)
        }
        Framing::EightBytes => {
            let (id, body) = framed?.split_first_chunk()?;
            (i64::from_be_bytes(*id), body)
        }
        Framing::Headers => {
            let ids = headers.filter(|(name, _)| *name == id_header(converter));
            (i64::from_be_bytes(ids.last()?.1?.try_into().ok()?), bytes)
        }
    })
}

/// Returns the form in which an Avro value is shown, and compared with another. It is the same for
/// a row and for its record, whatever the schema's ID.
pub(crate) fn to_readable(value: &Value) -> Vec<u8> {
    [READABLE_PREFIX, value.to_string().as_bytes()].concat()
}

/// Returns the JSON text of a value in the readable form, or `None` for any other bytes.
pub(crate) fn readable_text(bytes: &[u8]) -> Option<&[u8]> {
    bytes.strip_prefix(READABLE_PREFIX)
}
