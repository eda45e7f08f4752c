//! The types that Jackson gives to JSON numbers.

use super::ExpansionError;

/// A limit of Jackson's parser (`StreamReadConstraints`).
const MAX_NUMBER_LENGTH: usize = 1000;

/// A JSON number, typed as Jackson parses it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::convert) enum JsonNumber {
    Int32(i64),
    Int64(i64),
    Float64(f64),
}

impl JsonNumber {
    pub(in crate::convert) fn parse(text: &str) -> Result<Self, ExpansionError> {
        if text.len() > MAX_NUMBER_LENGTH {
            return Err(ExpansionError::NoJson);
        }
        if text.contains(['.', 'e', 'E']) {
            return text
                .parse()
                .map(Self::Float64)
                .map_err(|_| ExpansionError::NoJson);
        }
        let number: i64 = text.parse().map_err(|_| ExpansionError::HugeInteger)?;
        Ok(match i32::try_from(number) {
            Ok(_) => Self::Int32(number),
            Err(_) => Self::Int64(number),
        })
    }
}
