//! Float formatting that matches `Double.toString` and `Float.toString` of Java 19 and later.

use std::fmt::LowerExp;
use std::str::FromStr;

/// Formats `value` like `Double.toString`.
pub(super) fn format_double(value: f64) -> String {
    format_like_java(value)
}

/// Formats `value` like `Float.toString`.
pub(super) fn format_float(value: f32) -> String {
    format_like_java(value)
}

fn format_like_java<F>(value: F) -> String
where
    F: Copy + PartialEq + LowerExp + FromStr,
{
    let scientific = to_scientific(value);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.replace("inf", "Infinity");
    };

    let sign = if mantissa.starts_with('-') { "-" } else { "" };
    let digits = mantissa.replace(['-', '.'], "");
    let digits = digits.trim_end_matches('0');

    match exponent.parse::<isize>().unwrap_or_default() {
        exponent @ -3..0 => {
            let zeros = "0".repeat(exponent.unsigned_abs() - 1);
            format!("{sign}0.{zeros}{digits}")
        }
        exponent @ 0..7 => format!(
            "{sign}{}",
            insert_point(digits, exponent.unsigned_abs() + 1)
        ),
        exponent => format!("{sign}{}E{exponent}", insert_point(digits, 1)),
    }
}

/// Returns Java's digits in Rust's scientific notation.
///
/// Both print as few digits as identify the value, but Java prints at least two (`4.9E-324`, not
/// `5E-324`), and prefers the even last digit if two are equally near.
fn to_scientific<F>(value: F) -> String
where
    F: Copy + PartialEq + LowerExp + FromStr,
{
    let shortest = format!("{value:e}");
    let mantissa = shortest.bytes().take_while(|byte| *byte != b'e');
    let precision = mantissa.filter(u8::is_ascii_digit).count().max(2) - 1;

    // Just below a power of two, the nearest decimal of this length can belong to another float.
    let nearest = format!("{value:.precision$e}");
    if nearest.parse().ok() == Some(value) {
        nearest
    } else {
        shortest
    }
}

/// Puts the point after `whole_length` digits, and adds zeros until a digit follows it.
fn insert_point(digits: &str, whole_length: usize) -> String {
    let mut text = format!("{digits:0<width$}", width = whole_length + 1);
    text.insert(whole_length, '.');
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Recorded from Java 25.
    #[test]
    fn formatting_matches_java() {
        for (value, text) in [
            (1e308, "1.0E308"),
            (5e-324, "4.9E-324"),
            (1e-323, "9.9E-324"),
            (0.0, "0.0"),
            (-0.0, "-0.0"),
            (0.1, "0.1"),
            (100.0, "100.0"),
            (123_456_789.125, "1.23456789125E8"),
            (1e-5, "1.0E-5"),
            (9.9e-4, "9.9E-4"),
            (1e-3, "0.001"),
            (2.0e-3, "0.002"),
            (1e7, "1.0E7"),
            (9_999_999.0, "9999999.0"),
            (-1250.5, "-1250.5"),
            (1e23, "1.0E23"),
            (2e23, "2.0E23"),
            (8.41e21, "8.41E21"),
            (2f64.powi(-44), "5.684341886080802E-14"),
            (2f64.powi(50) + 0.25, "1.1258999068426242E15"),
            (f64::MAX, "1.7976931348623157E308"),
            (f64::MIN_POSITIVE, "2.2250738585072014E-308"),
            (f64::INFINITY, "Infinity"),
            (f64::NEG_INFINITY, "-Infinity"),
            (f64::NAN, "NaN"),
        ] {
            assert_eq!(format_double(value), text);
        }
        for (value, text) in [
            (1e38, "1.0E38"),
            (1e-45, "1.4E-45"),
            (-0.0, "-0.0"),
            (0.1, "0.1"),
            (16_777_216.0, "1.6777216E7"),
            (1.234_568e9, "1.234568E9"),
            (2_097_152.0 + 0.25, "2097152.2"),
            (0.001, "0.001"),
            (1e7, "1.0E7"),
            (f32::MAX, "3.4028235E38"),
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
