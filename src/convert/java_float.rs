//! Float formatting that matches Java 18 and earlier.
//!
//! `Double.toString` and `Float.toString` use `jdk.internal.math.FloatingDecimal`, which does not
//! always produce the shortest representation. The Kafka Connect images run on Java 17.

use std::cmp::Ordering;

use num_bigint::BigUint;

/// Formats `value` like `Double.toString`.
pub(super) fn format_double(value: f64) -> String {
    let bits = value.to_bits();
    let exponent = (bits >> 52 & 0x7ff) as i32;
    let fraction = bits & FRACTION_MASK;
    if let Some(text) = format_special(value) {
        return text;
    }
    let (fraction, exponent, significant_bits) = if exponent == 0 {
        let zeros = fraction.leading_zeros() as i32;
        let shift = zeros - 11;
        (fraction << shift, 1 - shift, 64 - zeros)
    } else {
        (fraction | HIDDEN_BIT, exponent, 53)
    };
    let digits = Digits::new(exponent - 1023, fraction, significant_bits);
    digits.format(value.is_sign_negative())
}

/// Formats `value` like `Float.toString`.
pub(super) fn format_float(value: f32) -> String {
    let bits = value.to_bits();
    let exponent = (bits >> 23 & 0xff) as i32;
    let fraction = u64::from(bits & 0x007f_ffff);
    if let Some(text) = format_special(value.into()) {
        return text;
    }
    let (fraction, exponent, significant_bits) = if exponent == 0 {
        let zeros = (fraction as u32).leading_zeros() as i32;
        let shift = zeros - 8;
        (fraction << shift, 1 - shift, 32 - zeros)
    } else {
        (fraction | 0x0080_0000, exponent, 24)
    };
    let digits = Digits::new(exponent - 127, fraction << 29, significant_bits);
    digits.format(value.is_sign_negative())
}

const FRACTION_MASK: u64 = (1 << 52) - 1;
const HIDDEN_BIT: u64 = 1 << 52;

fn format_special(value: f64) -> Option<String> {
    let text = match value {
        value if value.is_nan() => "NaN",
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        value if value == 0.0 && value.is_sign_negative() => "-0.0",
        0.0 => "0.0",
        _ => return None,
    };
    Some(text.to_owned())
}

/// The digits of a number, `0.d₁d₂d₃… × 10^exponent`.
struct Digits {
    digits: Vec<u8>,
    exponent: i32,
}

impl Digits {
    /// Port of `FloatingDecimal.BinaryToASCIIBuffer.dtoa`. `fraction` is 53 bits wide, with the
    /// binary point after the first bit.
    fn new(exponent: i32, fraction: u64, significant_bits: i32) -> Self {
        let trailing_zeros = fraction.trailing_zeros() as i32;
        let fraction_bits = 53 - trailing_zeros;
        let tiny_bits = (fraction_bits - exponent - 1).max(0);
        if (-21..=62).contains(&exponent) && tiny_bits == 0 {
            return Self::from_integer(exponent, fraction, significant_bits);
        }
        let mut decimal_exponent = estimate_decimal_exponent(exponent, fraction);
        let pow5 = (-decimal_exponent).max(0);
        let mut pow2 = pow5 + tiny_bits + exponent;
        let scale_pow5 = decimal_exponent.max(0);
        let mut scale_pow2 = scale_pow5 + tiny_bits;
        let mut margin_pow2 = pow2 - significant_bits;
        let fraction = fraction >> trailing_zeros;
        pow2 -= fraction_bits - 1;
        let common_pow2 = pow2.min(scale_pow2);
        pow2 -= common_pow2;
        scale_pow2 -= common_pow2;
        margin_pow2 -= common_pow2;
        // The gap below a power of two is half the size of the gap above it.
        if fraction_bits == 1 {
            margin_pow2 -= 1;
        }
        if margin_pow2 < 0 {
            pow2 -= margin_pow2;
            scale_pow2 -= margin_pow2;
            margin_pow2 = 0;
        }
        let bits = fraction_bits + pow2 + power_of_five_bits(pow5);
        let scale_bits = scale_pow2 + 1 + power_of_five_bits(scale_pow5 + 1);
        let width = IntWidth::from_bits(bits.max(scale_bits));

        let power = |pow5: i32, pow2: i32| BigUint::from(5u8).pow(pow5.unsigned_abs()) << pow2;
        let mut remainder = BigUint::from(fraction) * power(pow5, pow2);
        let scale = power(scale_pow5, scale_pow2);
        let ten_scale = &scale * 10u8;
        let mut margin = power(pow5, margin_pow2);
        let mut digits = Vec::new();
        let next_digit = |remainder: &mut BigUint, margin: &mut BigUint| {
            let quotient = &*remainder / &scale;
            *remainder = (&*remainder - &quotient * &scale) * 10u8;
            *margin *= 10u8;
            let low = width.is_less(remainder, margin);
            let sum = &*remainder + &*margin;
            let high = match width {
                IntWidth::Unbounded => sum >= ten_scale,
                width => width.is_less(&ten_scale, &sum),
            };
            let digit = quotient.iter_u32_digits().next().unwrap_or_default();
            (digit as u8, low, high)
        };
        let (digit, mut low, mut high) = next_digit(&mut remainder, &mut margin);
        if digit == 0 && !high {
            decimal_exponent -= 1;
        } else {
            digits.push(digit);
        }
        // Scientific notation has at least one digit after the decimal point.
        if !(-3..8).contains(&decimal_exponent) {
            (low, high) = (false, false);
        }
        while !low && !high {
            let digit;
            (digit, low, high) = next_digit(&mut remainder, &mut margin);
            // The margin overflowed, so it exceeds any remainder.
            if width != IntWidth::Unbounded && width.truncate(&margin) <= 0 {
                (low, high) = (true, true);
            }
            digits.push(digit);
        }
        let mut result = Self {
            digits,
            exponent: decimal_exponent + 1,
        };
        let should_round_up = match (low, high) {
            (true, true) => match width.cmp_doubled(&remainder, &ten_scale) {
                Ordering::Less => false,
                Ordering::Equal => result.digits.last().is_some_and(|digit| digit % 2 == 1),
                Ordering::Greater => true,
            },
            (_, high) => high,
        };
        if should_round_up {
            result.round_up();
        }
        result
    }

    /// Handles the special case of an integer that fits in 63 bits.
    fn from_integer(exponent: i32, fraction: u64, significant_bits: i32) -> Self {
        let mut number = match exponent - 52 {
            shift @ 0.. => fraction << shift,
            shift => fraction >> -shift,
        };
        let mut dropped_digits = insignificant_digits(exponent - significant_bits - 1);
        if dropped_digits > 0 {
            let power = 10u64.pow(dropped_digits.unsigned_abs());
            let remainder = number % power;
            number /= power;
            if remainder >= power / 2 {
                number += 1;
            }
        }
        while number.is_multiple_of(10) && number > 0 {
            number /= 10;
            dropped_digits += 1;
        }
        let digits: Vec<u8> = number
            .to_string()
            .bytes()
            .map(|digit| digit - b'0')
            .collect();
        Self {
            exponent: dropped_digits + digits.len() as i32,
            digits,
        }
    }

    fn round_up(&mut self) {
        for digit in self.digits.iter_mut().rev() {
            if *digit < 9 {
                *digit += 1;
                return;
            }
            *digit = 0;
        }
        self.digits.insert(0, 1);
        self.digits.pop();
        self.exponent += 1;
    }

    /// Formats the digits like `BinaryToASCIIBuffer.getChars`.
    fn format(&self, is_negative: bool) -> String {
        let mut digits: String = self
            .digits
            .iter()
            .map(|digit| char::from(b'0' + digit))
            .collect();
        let sign = if is_negative { "-" } else { "" };
        let or_zero = |digits: &str| if digits.is_empty() { "0" } else { digits }.to_owned();
        match self.exponent {
            exponent @ 1..8 => {
                let whole = exponent.unsigned_abs() as usize;
                while digits.len() < whole {
                    digits.push('0');
                }
                let (whole, fraction) = digits.split_at(whole);
                format!("{sign}{whole}.{}", or_zero(fraction))
            }
            exponent @ -2..=0 => {
                let zeros = "0".repeat(exponent.unsigned_abs() as usize);
                format!("{sign}0.{zeros}{digits}")
            }
            exponent => {
                let (first, rest) = digits.split_at(1);
                format!("{sign}{first}.{}E{}", or_zero(rest), exponent - 1)
            }
        }
    }
}

/// The integer width that Java uses for the calculation. Java prefers 32-bit or 64-bit integers,
/// which can overflow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IntWidth {
    Int,
    Long,
    Unbounded,
}

impl IntWidth {
    fn from_bits(bits: i32) -> Self {
        match bits {
            ..32 => Self::Int,
            32..64 => Self::Long,
            _ => Self::Unbounded,
        }
    }

    /// Truncates `number` to this width, as Java does.
    fn truncate(self, number: &BigUint) -> i64 {
        let low = number.iter_u64_digits().next().unwrap_or_default();
        match self {
            Self::Int => i64::from(low as i32),
            Self::Long | Self::Unbounded => low as i64,
        }
    }

    fn is_less(self, left: &BigUint, right: &BigUint) -> bool {
        match self {
            Self::Unbounded => left < right,
            width => width.truncate(left) < width.truncate(right),
        }
    }

    /// Compares `2 * number` with `other`.
    fn cmp_doubled(self, number: &BigUint, other: &BigUint) -> Ordering {
        let doubled = number << 1u8;
        match self {
            Self::Unbounded => doubled.cmp(other),
            Self::Long => self
                .truncate(&doubled)
                .wrapping_sub(self.truncate(other))
                .cmp(&0),
            Self::Int => {
                let difference = self.truncate(&doubled) - self.truncate(other);
                (difference as i32).cmp(&0)
            }
        }
    }
}

/// Estimates the decimal exponent (`FloatingDecimal.estimateDecExp`). The result may be one too
/// high.
fn estimate_decimal_exponent(exponent: i32, fraction: u64) -> i32 {
    // Java's constant is less precise than the one in the standard library.
    #[expect(clippy::approx_constant, reason = "must match Java's constant")]
    const LOG10_2: f64 = 0.301_029_995_663_981;
    let mantissa = f64::from_bits(1023 << 52 | (fraction & FRACTION_MASK));
    let estimate = (mantissa - 1.5) * 0.289_529_654 + 0.176_091_259 + f64::from(exponent) * LOG10_2;
    estimate.floor() as i32
}

/// Returns the bit length of `5^power`. Java uses an estimate for powers above 26 (`N_5_BITS`).
fn power_of_five_bits(power: i32) -> i32 {
    match power {
        0 => 0,
        1..27 => 64 - 5u64.pow(power.unsigned_abs()).leading_zeros() as i32,
        power => power * 3,
    }
}

/// Returns the number of decimal digits that `bits` insignificant bits affect
/// (`insignificantDigitsNumber`).
fn insignificant_digits(bits: i32) -> i32 {
    const DIGIT_COUNTS: [u8; 64] = [
        0, 0, 0, 0, 1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 4, 4, 4, 5, 5, 5, 6, 6, 6, 6, 7, 7, 7, 8, 8, 8,
        9, 9, 9, 9, 10, 10, 10, 11, 11, 11, 12, 12, 12, 12, 13, 13, 13, 14, 14, 14, 15, 15, 15, 15,
        16, 16, 16, 17, 17, 17, 18, 18, 18, 19,
    ];
    match usize::try_from(bits) {
        Ok(bits) if bits > 1 => DIGIT_COUNTS.get(bits).copied().unwrap_or_default().into(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Recorded from Java 17.
    #[test]
    fn formatting_matches_java_17() {
        for (value, text) in [
            (1e308, "1.0E308"),
            (5e-324, "4.9E-324"),
            (-0.0, "-0.0"),
            (0.1, "0.1"),
            (100.0, "100.0"),
            (1e21, "1.0E21"),
            (123_456_789.125, "1.23456789125E8"),
            (1e-5, "1.0E-5"),
            (1e-3, "0.001"),
            (1e7, "1.0E7"),
            (9_999_999.0, "9999999.0"),
            (1250.5, "1250.5"),
            (2.0e-3, "0.002"),
            // Not the shortest form: JDK-4511638.
            (1e23, "9.999999999999999E22"),
            (2e23, "1.9999999999999998E23"),
            (8.41e21, "8.409999999999999E21"),
            (2f64.powi(-44), "5.6843418860808015E-14"),
            (3.2499999999999995e25, "3.2499999999999995E25"),
            (9_007_199_254_740_993.0, "9.007199254740992E15"),
            (f64::MAX, "1.7976931348623157E308"),
            (f64::MIN_POSITIVE, "2.2250738585072014E-308"),
            (f64::INFINITY, "Infinity"),
        ] {
            assert_eq!(format_double(value), text);
        }
        for (value, text) in [
            (1e38, "1.0E38"),
            (1e-45, "1.4E-45"),
            (-0.0, "-0.0"),
            (0.1, "0.1"),
            (16_777_216.0, "1.6777216E7"),
            (1e10, "1.0E10"),
            (0.001, "0.001"),
            (1e7, "1.0E7"),
            (1.1, "1.1"),
            (3.4028235e38, "3.4028235E38"),
        ] {
            assert_eq!(format_float(value), text);
        }
    }

    proptest! {
        #[test]
        fn formatted_floats_round_trip(bits in any::<u64>(), float_bits in any::<u32>()) {
            let value = f64::from_bits(bits);
            let parsed: f64 = format_double(value).parse().unwrap();
            prop_assert!(parsed == value || value.is_nan());
            let value = f32::from_bits(float_bits);
            let parsed: f32 = format_float(value).parse().unwrap();
            prop_assert!(parsed == value || value.is_nan());
        }
    }
}
