//! Arbitrary-precision decimals that are formatted like Java's `BigDecimal`.

use num_bigint::{BigInt, Sign};

/// A decimal number, `unscaled × 10^-scale` (`java.math.BigDecimal`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decimal {
    /// The digits, without the decimal point.
    pub unscaled: BigInt,
    /// The number of digits after the decimal point. A negative scale implies trailing zeros.
    pub scale: i32,
}

impl Decimal {
    /// Returns the same number with its scale increased to at least `scale`.
    #[must_use]
    pub fn with_scale(self, scale: i32) -> Self {
        let extra_digits = scale.saturating_sub(self.scale).max(0).unsigned_abs();
        Self {
            unscaled: self.unscaled * BigInt::from(10).pow(extra_digits),
            scale: self.scale.max(scale),
        }
    }

    /// Returns the same number without trailing zeros in the fractional part.
    #[must_use]
    pub fn without_trailing_zeros(self) -> Self {
        let (sign, digits) = self.sign_and_digits();
        let zeros = digits.len() - digits.trim_end_matches('0').len();
        let max_zeros = usize::try_from(self.scale).unwrap_or_default();
        if self.unscaled.sign() == Sign::NoSign {
            return Self {
                unscaled: self.unscaled,
                scale: 0,
            };
        }
        let zeros_to_strip = zeros.min(max_zeros);
        let remaining_digits = digits
            .get(..digits.len() - zeros_to_strip)
            .unwrap_or_default();
        Self {
            unscaled: format!("{sign}{remaining_digits}")
                .parse()
                .unwrap_or(self.unscaled),
            scale: self.scale - i32::try_from(zeros_to_strip).unwrap_or_default(),
        }
    }

    /// Formats the number without an exponent (`BigDecimal.toPlainString`).
    pub fn to_plain_string(&self) -> String {
        let (sign, digits) = self.sign_and_digits();
        let Ok(scale) = usize::try_from(self.scale) else {
            let zeros = self.scale.unsigned_abs() as usize;
            return format!("{sign}{digits}{}", "0".repeat(zeros));
        };
        if scale == 0 {
            return format!("{sign}{digits}");
        }
        let padded = format!("{digits:0>width$}", width = scale + 1);
        let (whole, fraction) = padded.split_at(padded.len() - scale);
        format!("{sign}{whole}.{fraction}")
    }

    fn sign_and_digits(&self) -> (&'static str, String) {
        let sign = match self.unscaled.sign() {
            Sign::Minus => "-",
            Sign::NoSign | Sign::Plus => "",
        };
        (sign, self.unscaled.magnitude().to_string())
    }
}

/// Uses scientific notation if the number is very small or has a negative scale
/// (`BigDecimal.toString`).
impl std::fmt::Display for Decimal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (sign, digits) = self.sign_and_digits();
        let exponent = digits.len() as i64 - 1 - i64::from(self.scale);
        if self.scale >= 0 && exponent >= -6 {
            return f.write_str(&self.to_plain_string());
        }
        let (first, rest) = digits.split_at(1);
        let point = if rest.is_empty() { "" } else { "." };
        write!(f, "{sign}{first}{point}{rest}")?;
        match exponent {
            0 => Ok(()),
            exponent => write!(f, "E{exponent:+}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn decimal(unscaled: i64, scale: i32) -> Decimal {
        Decimal {
            unscaled: unscaled.into(),
            scale,
        }
    }

    #[test]
    fn formatting_matches_java() {
        for (number, text, plain) in [
            (decimal(125_050, 2), "1250.50", "1250.50"),
            (decimal(-5, 1), "-0.5", "-0.5"),
            (decimal(1, 6), "0.000001", "0.000001"),
            (decimal(1, 7), "1E-7", "0.0000001"),
            (decimal(-12, 9), "-1.2E-8", "-0.000000012"),
            (decimal(0, 2), "0.00", "0.00"),
            (decimal(12, -3), "1.2E+4", "12000"),
        ] {
            assert_eq!(number.to_string(), text);
            assert_eq!(number.to_plain_string(), plain);
        }
    }

    #[test]
    fn only_fractional_trailing_zeros_are_stripped() {
        for (number, expected) in [
            (decimal(1_234_500, 4), decimal(12_345, 2)),
            (decimal(100, 0), decimal(100, 0)),
            (decimal(-1000, 1), decimal(-100, 0)),
            (decimal(0, 3), decimal(0, 0)),
        ] {
            assert_eq!(number.without_trailing_zeros(), expected);
        }
    }

    proptest! {
        #[test]
        fn decimals_round_trip_without_loss(unscaled in any::<i64>(), scale in 0i32..40) {
            let number = decimal(unscaled, scale);
            let parsed: Decimal = number.to_plain_string().parse().unwrap();
            prop_assert_eq!(&parsed, &number);
            let normalized = number.clone().without_trailing_zeros();
            prop_assert_eq!(normalized.with_scale(scale), number.with_scale(scale));
        }
    }
}
