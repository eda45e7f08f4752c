//! Log sequence numbers (LSNs) in the SQL Server transaction log.

use std::fmt;
use std::str::FromStr;

/// A position in the SQL Server transaction log (`binary(10)`), such as a commit LSN. Displayed in
/// Debezium's format: `00000027:00000758:0005`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition([u8; 10]);

impl LogPosition {
    /// The zero position. The server returns it if no position exists or the user lacks privileges.
    pub const NONE: Self = Self([0; 10]);

    /// Returns whether this is the zero position.
    pub fn is_none(self) -> bool {
        self == Self::NONE
    }

    /// Returns the immediately following position.
    #[must_use]
    pub fn next(self) -> Self {
        Self::from_u128(self.to_u128().saturating_add(1))
    }

    /// Returns the immediately preceding position.
    #[must_use]
    pub fn previous(self) -> Self {
        Self::from_u128(self.to_u128().saturating_sub(1))
    }

    fn to_u128(self) -> u128 {
        self.0
            .iter()
            .fold(0, |number, byte| number << 8 | u128::from(*byte))
    }

    fn from_u128(number: u128) -> Self {
        let mut bytes = [0; 10];
        let be_bytes = number.to_be_bytes();
        for (byte, source_byte) in bytes.iter_mut().rev().zip(be_bytes.iter().rev()) {
            *byte = *source_byte;
        }
        Self(bytes)
    }

    /// Formats the position as a SQL binary literal (`0x` followed by hex digits).
    pub fn literal(self) -> String {
        format!("0x{:020X}", self.to_u128())
    }

    /// Parses hex digits prefixed with `0x`, or with `\x` as in PostgreSQL's `bytea` format.
    pub(super) fn from_hex(text: &str) -> Option<Self> {
        let digits = text
            .strip_prefix("0x")
            .or_else(|| text.strip_prefix("\\x"))?;
        hex::FromHex::from_hex(digits).ok().map(Self)
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = self.to_u128();
        let (block, slot) = (number >> 16, number & 0xffff);
        write!(
            f,
            "{:08x}:{:08x}:{slot:04x}",
            block >> 32,
            block & 0xffff_ffff
        )
    }
}

impl fmt::Debug for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error returned when a string is not a valid [`LogPosition`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a SQL Server transaction log position such as 00000027:00000758:0005")]
pub struct ParseLogPositionError;

impl FromStr for LogPosition {
    type Err = ParseLogPositionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts: Vec<&str> = text.split(':').collect();
        let [first, second, third] = parts.as_slice() else {
            return Err(ParseLogPositionError);
        };
        if (first.len(), second.len(), third.len()) != (8, 8, 4) {
            return Err(ParseLogPositionError);
        }
        Self::from_hex(&format!("0x{first}{second}{third}")).ok_or(ParseLogPositionError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Positions in ascending order.
    const POSITIONS: [&str; 8] = [
        "00000000:00000000:0000",
        "0000000a:00000758:0005",
        "00000027:00000758:0005",
        "00000027:00000758:0006",
        "00000027:00000760:0001",
        "00000028:00000010:0001",
        "00000080:00000001:0001",
        "000000a0:00000001:0001",
    ];

    fn parse(text: &str) -> LogPosition {
        text.parse().unwrap()
    }

    #[test]
    fn positions_round_trip_and_sort_like_their_text() {
        let positions = POSITIONS.map(parse);
        assert!(positions.is_sorted());
        assert_eq!(positions.map(|position| position.to_string()), POSITIONS);
        assert_eq!(positions[2].literal(), "0x00000027000007580005");
        assert_eq!(
            LogPosition::from_hex("\\x00000027000007580005"),
            Some(positions[2])
        );
        for text in [
            "",
            "27:758:5",
            "00000027:00000758:000g",
            "0x00000027000007580005",
        ] {
            assert_eq!(
                text.parse::<LogPosition>(),
                Err(ParseLogPositionError),
                "{text}"
            );
        }
    }

    #[test]
    fn next_and_previous_carry_between_fields() {
        for (before, after) in [
            ("00000027:00000758:ffff", "00000027:00000759:0000"),
            ("00000027:ffffffff:ffff", "00000028:00000000:0000"),
            ("0000007f:ffffffff:ffff", "00000080:00000000:0000"),
        ] {
            assert_eq!(parse(before).next(), parse(after));
            assert_eq!(parse(after).previous(), parse(before));
        }
    }
}
