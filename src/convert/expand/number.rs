//! The types that Jackson gives to JSON numbers, and whether a double keeps a number's value.

use super::ExpansionError;
use crate::convert::comparison::json::normalise_number;
use crate::convert::java_float;

/// A limit of Jackson's parser (`StreamReadConstraints`).
const MAX_NUMBER_LENGTH: usize = 1000;

/// A JSON number, typed as Jackson parses it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::convert) enum JsonNumber {
    Int32(i64),
    Int64(i64),
    /// The nearest double, which may have lost digits.
    Float64(f64),
}

impl JsonNumber {
    /// Fails if the number is beyond the range of every type.
    pub(in crate::convert) fn parse(text: &str) -> Result<Self, ExpansionError> {
        if text.len() > MAX_NUMBER_LENGTH {
            return Err(ExpansionError::NoJson);
        }

        if text.contains(['.', 'e', 'E']) {
            return match text.parse::<f64>() {
                Ok(number) if number.is_finite() => Ok(Self::Float64(number)),
                _ => Err(ExpansionError::HugeInteger),
            };
        }

        let number: i64 = text.parse().map_err(|_| ExpansionError::HugeInteger)?;
        Ok(match i32::try_from(number) {
            Ok(_) => Self::Int32(number),
            Err(_) => Self::Int64(number),
        })
    }
}

/// Returns whether a number has so few digits that a double is certain to keep them.
pub(in crate::convert) fn is_short(written: &str) -> bool {
    written.len() <= f64::DIGITS as usize && !written.contains(['e', 'E'])
}

/// Returns Java's text for the double that is nearest to a number, unless that is another number.
pub(super) fn format_unrounded(value: f64, written: &str) -> Option<String> {
    let printed = java_float::format_double(value);
    let is_unrounded = printed == written
        || is_short(written)
        || normalise_number(&printed) == normalise_number(written);
    is_unrounded.then_some(printed)
}
