//! Converts the server's binary JSON (`json_binary.h`) to the text that Debezium sends.
//!
//! That text has no spaces, and keeps the stored order of keys: by length, then by bytes.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::decimal;
use crate::source::mysql::binlog::fields::Fields;
use crate::source::mysql::options::JsonDoubles;
use crate::source::mysql::values::text::{DateTime, Inconvertible, push_digits, push_signed};

/// The server allows 100 levels.
const MAX_DEPTH: u8 = 128;

const SMALL_OBJECT: u8 = 0;
const LARGE_OBJECT: u8 = 1;
const SMALL_ARRAY: u8 = 2;
const LARGE_ARRAY: u8 = 3;
const LITERAL: u8 = 4;
const INT16: u8 = 5;
const UINT16: u8 = 6;
const INT32: u8 = 7;
const UINT32: u8 = 8;
const INT64: u8 = 9;
const UINT64: u8 = 10;
const DOUBLE: u8 = 11;
const STRING: u8 = 12;
/// A value of an SQL type that JSON lacks.
const OPAQUE: u8 = 15;

pub(super) fn write(
    text: &mut String,
    document: &[u8],
    doubles: JsonDoubles,
) -> Result<(), Inconvertible> {
    text.reserve(document.len());
    let mut writer = Writer {
        text,
        unread: document.len(),
        doubles,
    };
    let written = (document.split_first()).and_then(|(kind, value)| writer.value(*kind, value, 0));
    written.ok_or("it is not a valid JSON document in UTF-8")
}

struct Writer<'t> {
    text: &'t mut String,
    /// The number of bytes that may still be read. Offsets that refer to the same bytes again and
    /// again therefore cannot inflate a document.
    unread: usize,
    doubles: JsonDoubles,
}

impl Writer<'_> {
    /// Writes the value with which `bytes` starts.
    fn value(&mut self, kind: u8, bytes: &[u8], depth: u8) -> Option<()> {
        let (mut fields, text) = (Fields(bytes), &mut *self.text);
        match kind {
            STRING => self.string(take_sized(&mut fields)?)?,
            SMALL_OBJECT | LARGE_OBJECT | SMALL_ARRAY | LARGE_ARRAY if depth < MAX_DEPTH => {
                self.container(kind, bytes, depth + 1)?;
            }
            LITERAL => text.push_str(["null", "true", "false"].get(usize::from(fields.u8()?))?),
            INT16 => push_signed(text, fields.u16()?.cast_signed().into()),
            UINT16 => push_digits(text, fields.u16()?.into(), 1),
            INT32 => push_signed(text, fields.u32()?.cast_signed().into()),
            UINT32 => push_digits(text, fields.u32()?.into(), 1),
            INT64 => push_signed(text, i64::from_le_bytes(fields.array()?)),
            UINT64 => push_digits(text, u64::from_le_bytes(fields.array()?), 1),
            DOUBLE => push_double(text, f64::from_le_bytes(fields.array()?), self.doubles)?,
            OPAQUE => self.opaque(fields.u8()?, take_sized(&mut fields)?)?,
            _ => return None,
        }
        Some(())
    }

    /// Writes an object or an array. It has a count and a size, then an entry for each key and each
    /// value, and then what their offsets refer to.
    fn container(&mut self, kind: u8, bytes: &[u8], depth: u8) -> Option<()> {
        let is_object = matches!(kind, SMALL_OBJECT | LARGE_OBJECT);
        let is_large = matches!(kind, LARGE_OBJECT | LARGE_ARRAY);
        let offset = |fields: &mut Fields<'_>| match is_large {
            true => usize::try_from(fields.u32()?).ok(),
            false => fields.u16().map(usize::from),
        };
        let offset_bytes = if is_large { 4 } else { 2 };
        let mut header = Fields(bytes);
        let (count, size) = (offset(&mut header)?, offset(&mut header)?);
        let bytes = bytes.get(..size)?;
        let key_bytes = if is_object { offset_bytes + 2 } else { 0 };
        let mut keys = Fields(header.take(count.checked_mul(key_bytes)?)?);
        let mut values = Fields(header.take(count.checked_mul(offset_bytes + 1)?)?);
        self.count_as_read(values.0.len())?;
        self.text.push(if is_object { '{' } else { '[' });
        for index in 0..count {
            if index > 0 {
                self.text.push(',');
            }
            if is_object {
                let key = bytes.get(offset(&mut keys)?..)?;
                self.string(key.get(..usize::from(keys.u16()?))?)?;
                self.text.push(':');
            }
            let value = match values.u8()? {
                // A value that fits takes the place of its offset.
                kind @ (LITERAL | INT16 | UINT16) => (kind, values.take(offset_bytes)?),
                kind @ (INT32 | UINT32) if is_large => (kind, values.take(offset_bytes)?),
                kind => (kind, bytes.get(offset(&mut values)?..)?),
            };
            self.value(value.0, value.1, depth)?;
        }
        self.text.push(if is_object { '}' } else { ']' });
        Some(())
    }

    fn string(&mut self, bytes: &[u8]) -> Option<()> {
        self.count_as_read(bytes.len())?;
        let mut rest = str::from_utf8(bytes).ok()?;
        self.text.push('"');
        while let Some(index) = find_escaped(rest.as_bytes()) {
            self.text.push_str(rest.get(..index)?);
            match *rest.as_bytes().get(index)? {
                b'"' => self.text.push_str("\\\""),
                b'\\' => self.text.push_str("\\\\"),
                b'\n' => self.text.push_str("\\n"),
                b'\r' => self.text.push_str("\\r"),
                b'\t' => self.text.push_str("\\t"),
                0x08 => self.text.push_str("\\b"),
                0x0c => self.text.push_str("\\f"),
                control => write!(self.text, "\\u{control:04X}").ok()?,
            }
            rest = rest.get(index + 1..)?;
        }
        self.text.push_str(rest);
        self.text.push('"');
        Some(())
    }

    /// Writes a value with this SQL type code.
    fn opaque(&mut self, code: u8, bytes: &[u8]) -> Option<()> {
        self.count_as_read(bytes.len())?;
        let text = &mut *self.text;
        if let (246, [precision, scale, digits @ ..]) = (code, bytes) {
            return decimal::write(text, digits, *precision, *scale);
        }
        text.push('"');
        if let 7 | 10..=12 = code {
            let packed = i64::from_le_bytes(Fields(bytes).array()?);
            let (whole, micros) = (
                packed.unsigned_abs() >> 24,
                packed.unsigned_abs() & 0xff_ffff,
            );
            if packed < 0 {
                text.push('-');
            }
            match code {
                10 => DateTime::from_packed(whole, micros).push_date(text),
                11 => DateTime::from_packed_time(whole, micros).push_time(text, None),
                _ => DateTime::from_packed(whole, micros).push(text, None),
            }
        } else {
            BASE64.encode_string(bytes, text);
        }
        text.push('"');
        Some(())
    }

    fn count_as_read(&mut self, bytes: usize) -> Option<()> {
        self.unread = self.unread.checked_sub(bytes)?;
        Some(())
    }
}

/// Reads a length of seven bits per byte, and as many bytes.
fn take_sized<'a>(fields: &mut Fields<'a>) -> Option<&'a [u8]> {
    let mut length = 0_u64;
    for shift in [0, 7, 14, 21, 28] {
        let byte = fields.u8()?;
        length |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return fields.take(length.try_into().ok()?);
        }
    }
    None
}

/// Returns the index of the first byte that must be escaped. Eight bytes are tested at once.
fn find_escaped(bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // Sets the high bit of the first byte that is below the limit, and of no earlier one.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES * 0x80);
    let (words, rest) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let found = below(word, 0x20) | equal(b'"') | equal(b'\\');
        if found != 0 {
            return Some(8 * index + found.trailing_zeros() as usize / 8);
        }
    }
    let index = rest
        .iter()
        .position(|it| matches!(it, ..0x20 | b'"' | b'\\'))?;
    Some(8 * words.len() + index)
}

/// Writes a double as Java does. Where Java would use an exponent, `doubles` decides.
fn push_double(text: &mut String, number: f64, doubles: JsonDoubles) -> Option<()> {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return push_shortest(text, number);
    }
    number.is_finite().then_some(())?;

    if doubles != JsonDoubles::Exact {
        if number.fract() != 0.0 {
            return write!(text, "{number}").ok();
        }
        if number.abs() < 1e15 {
            return write!(text, "{number:.1}").ok();
        }
        if doubles == JsonDoubles::Shortest {
            return write!(text, "{number:e}").ok();
        }
    }

    // A fraction has as many decimal digits as binary ones.
    let exponent = (number.to_bits() >> 52 & 0x7ff).max(1);
    let zeros = u64::from(number.to_bits().trailing_zeros().min(52));
    let digits = 1075_u64.saturating_sub(exponent + zeros) as usize;
    write!(text, "{number:.digits$}").ok()
}

/// Writes the fewest digits that identify a double, with at least one after the point.
fn push_shortest(text: &mut String, number: f64) -> Option<()> {
    // Most numbers in events are amounts, which need no search for their digits.
    let cents = (number.abs() * 100.0 + 0.5) as u64;
    if cents as f64 / 100.0 == number.abs() {
        text.push_str(if number.is_sign_negative() { "-" } else { "" });
        push_digits(text, cents / 100, 1);
        text.push('.');
        match cents % 10 {
            0 => push_digits(text, cents % 100 / 10, 1),
            _ => push_digits(text, cents % 100, 2),
        }
        return Some(());
    }
    let start = text.len();
    write!(text, "{number}").ok()?;
    let (whole, fraction) = text.get(start..)?.split_once('.')?;
    let digits = fraction.len();
    // Between two equally close texts, Java chooses the even one. Rust does so only here.
    if whole.len() + digits > 15 {
        text.truncate(start);
        write!(text, "{number:.digits$}").ok()?;
    }
    Some(())
}
