//! Reads the server's binary `DECIMAL`.
//!
//! Each side of the point is stored in big-endian groups of nine digits, with a shorter group at its
//! outer end. The highest bit is set for a positive number, and a negative one is inverted.

use super::value::big_endian;
use crate::source::mysql::binlog::fields::Fields;
use crate::source::mysql::values::text::push_digits;

const GROUP_DIGITS: u8 = 9;

/// Returns the number of bytes that hold this many digits.
const fn bytes_for(digits: u8) -> usize {
    (digits / GROUP_DIGITS * 4 + (digits % GROUP_DIGITS).div_ceil(2)) as usize
}

pub(super) const fn size(precision: u8, scale: u8) -> usize {
    bytes_for(precision.saturating_sub(scale)) + bytes_for(scale)
}

/// Writes a number with all digits of its scale. Returns `None` if it is invalid.
pub(super) fn write(text: &mut String, bytes: &[u8], precision: u8, scale: u8) -> Option<()> {
    let is_negative = bytes.first()? & 0x80 == 0;
    let mut fields = Fields(bytes);
    let mut group = |digits: u8| {
        let is_first = fields.0.len() == bytes.len();
        let group = fields.take(bytes_for(digits))?;
        let all_bits = (1_u64 << (8 * group.len())) - 1;
        let sign_bit = if is_first { all_bits.div_ceil(2) } else { 0 };
        let number = big_endian(group) ^ sign_bit ^ if is_negative { all_bits } else { 0 };
        (number < 10_u64.pow(digits.into())).then_some(number)
    };
    if is_negative {
        text.push('-');
    }
    let (start, mut digits) = (text.len(), precision.checked_sub(scale)?);
    while digits > 0 {
        let width = (digits - 1) % GROUP_DIGITS + 1;
        match (group(width)?, text.len() == start) {
            (0, true) => {}
            (number, true) => push_digits(text, number, 1),
            (number, false) => push_digits(text, number, width.into()),
        }
        digits -= width;
    }
    if text.len() == start {
        text.push('0');
    }
    if scale > 0 {
        text.push('.');
    }
    digits = scale;
    while digits > 0 {
        let width = digits.min(GROUP_DIGITS);
        push_digits(text, group(width)?, width.into());
        digits -= width;
    }
    Some(())
}
