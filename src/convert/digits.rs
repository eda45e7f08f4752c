//! Writes integers without the formatting machinery, which would dominate the time to write a
//! change event.

/// The numbers from 00 to 99.
const PAIRS: &str = "00010203040506070809101112131415161718192021222324252627282930313233343536373839\
                     40414243444546474849505152535455565758596061626364656667686970717273747576777879\
                     8081828384858687888990919293949596979899";
const MAX_DIGITS: usize = 20;

/// Appends a number in decimal.
pub(crate) fn push_integer(out: &mut Vec<u8>, number: i64) {
    if number < 0 {
        out.push(b'-');
    }
    push_padded(out, number.unsigned_abs(), 1);
}

/// Appends a number with leading zeros up to `width` digits.
#[expect(
    clippy::indexing_slicing,
    reason = "a u64 has at most ten pairs of digits"
)]
pub(super) fn push_padded(out: &mut Vec<u8>, mut number: u64, width: usize) {
    let pairs = PAIRS.as_bytes();
    let mut digits = [b'0'; MAX_DIGITS];
    let mut start = MAX_DIGITS;
    while number >= 10 {
        let pair = (number % 100) as usize * 2;
        number /= 100;
        start -= 2;
        digits[start] = pairs[pair];
        digits[start + 1] = pairs[pair + 1];
    }
    if number > 0 {
        start -= 1;
        digits[start] = b'0' + number as u8;
    }

    out.extend_from_slice(&digits[start.min(MAX_DIGITS.saturating_sub(width))..]);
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
