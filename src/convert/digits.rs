//! Writes integers without the formatting machinery, which would dominate the time to write a
//! change event.

use core::fmt::NumBuffer;

/// Appends a number in decimal.
pub(crate) fn push_integer(out: &mut Vec<u8>, number: i64) {
    out.extend_from_slice(number.format_into(&mut NumBuffer::new()).as_bytes());
}

/// Appends a number with leading zeros up to `width` digits.
pub(super) fn push_padded(out: &mut Vec<u8>, number: u64, width: usize) {
    let mut buffer = NumBuffer::new();
    let digits = number.format_into(&mut buffer);
    out.resize(out.len() + width.saturating_sub(digits.len()), b'0');
    out.extend_from_slice(digits.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_equal_those_of_the_standard_library() {
        for number in (-1100..1100).chain([i64::MIN, i64::MAX, 1_000_000_007]) {
            let unsigned = number.cast_unsigned();
            let mut out = Vec::new();
            push_integer(&mut out, number);
            push_padded(&mut out, unsigned, 3);
            assert_eq!(out, format!("{number}{unsigned:03}").as_bytes());
        }
    }
}
