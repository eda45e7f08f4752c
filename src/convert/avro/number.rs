//! Numbers in decimal notation, and their conversions without loss.

use std::fmt::{self, LowerExp};
use std::str::FromStr;

use num_bigint::BigInt;

use crate::convert::expand::is_short;

/// The limit on a decimal's digits, which a short exponent could otherwise make huge.
const MAX_DIGITS: usize = 20_000;
const MAX_LONG_DIGITS: usize = 19;
/// The number of zeros up to which an integer is printed without an exponent.
const MAX_PRINTED_ZEROS: usize = 32;

/// The number `digits × 10^exponent`. Equal numbers have equal fields.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Number {
    is_negative: bool,
    /// The digits without leading or trailing zeros, so none for zero.
    digits: String,
    exponent: i64,
}

impl Number {
    /// Parses digits with an optional sign, fraction and exponent.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent: i32 = exponent.parse().ok()?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all_digits = [whole, fraction].concat();
        if all_digits.is_empty() || !all_digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let leading = all_digits.trim_end_matches('0');
        if leading.is_empty() {
            return Some(Self::default());
        }
        let shift = i64::try_from(leading.len()).ok()? - i64::try_from(whole.len()).ok()?;
        Some(Self {
            is_negative: text.starts_with('-'),
            digits: leading.trim_start_matches('0').to_owned(),
            exponent: i64::from(exponent) - shift,
        })
    }

    /// Returns the number multiplied by `10^scale`, if that is an integer of at most `precision`
    /// digits.
    pub(super) fn to_unscaled(&self, precision: Option<usize>, scale: u16) -> Option<BigInt> {
        if self.digits.is_empty() {
            return Some(BigInt::ZERO);
        }
        let zeros = usize::try_from(self.exponent + i64::from(scale)).ok()?;
        if self.digits.len() + zeros > precision.unwrap_or(MAX_DIGITS).min(MAX_DIGITS) {
            return None;
        }
        let text = [self.sign(), &self.digits, &"0".repeat(zeros)].concat();
        text.parse().ok()
    }

    pub(super) fn to_integer(&self) -> Option<i64> {
        i64::try_from(self.to_unscaled(Some(MAX_LONG_DIGITS), 0)?).ok()
    }

    fn sign(&self) -> &'static str {
        if self.is_negative { "-" } else { "" }
    }
}

/// Prints a JSON number that is the same for equal numbers.
impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (self.sign(), &self.digits);
        match usize::try_from(self.exponent) {
            _ if digits.is_empty() => f.write_str("0"),
            Ok(zeros @ ..=MAX_PRINTED_ZEROS) => write!(f, "{sign}{digits}{}", "0".repeat(zeros)),
            _ => write!(f, "{sign}{digits}e{}", self.exponent),
        }
    }
}

/// Returns whether the double that is nearest to a number preserves all of its digits.
pub(super) fn fits_double(text: &str) -> bool {
    is_short(text) || parse_float::<f64>(text).is_some()
}

/// Returns the float that is nearest to a number, provided that it preserves all of its digits.
/// No float equals 0.1, but one is printed as 0.1.
pub(super) fn parse_float<F: FromStr + LowerExp>(text: &str) -> Option<F> {
    let (number, float) = (Number::parse(text)?, text.parse::<F>().ok()?);
    let is_equal = |printed: String| Number::parse(&printed).as_ref() == Some(&number);
    let precision = number.digits.len().saturating_sub(1).min(MAX_DIGITS);
    (is_equal(format!("{float:e}")) || is_equal(format!("{float:.precision$e}"))).then_some(float)
}
