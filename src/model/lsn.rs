//! WAL positions and confirmed positions.

use std::fmt;
use std::str::FromStr;

/// A position in PostgreSQL's write-ahead log, expressed as a byte offset.
///
/// Displayed in the server's format, as two hexadecimal numbers: `16/B374D848`
/// (PostgreSQL documentation, "pg_lsn Type").
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(u64);

impl Lsn {
    /// `0/0`, PostgreSQL's invalid LSN, which means "no position".
    pub const ZERO: Self = Self(0);

    /// Creates the LSN that is `offset` bytes from the start of the WAL.
    pub const fn new(offset: u64) -> Self {
        Self(offset)
    }

    /// Returns the byte offset from the start of the WAL, as used in the wire protocol.
    pub const fn offset(self) -> u64 {
        self.0
    }

    /// Returns the number of WAL bytes between `earlier` and this position, saturating at 0.
    pub const fn bytes_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the position of the next byte.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the position of the previous byte.
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & 0xffff_ffff)
    }
}

impl fmt::Debug for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error returned when a string is not an LSN of the form `16/B374D848`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid LSN '{0}': expected a value such as 16/B374D848")]
pub struct ParseLsnError(String);

impl FromStr for Lsn {
    type Err = ParseLsnError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse_half = |part: &str| {
            let is_hex = !part.is_empty() && part.bytes().all(|b| b.is_ascii_hexdigit());
            is_hex.then(|| u32::from_str_radix(part, 16).ok()).flatten()
        };
        let halves = text
            .split_once('/')
            .and_then(|(high, low)| Some((parse_half(high)?, parse_half(low)?)));
        match halves {
            Some((high, low)) => Ok(Self(u64::from(high) << 32 | u64::from(low))),
            None => Err(ParseLsnError(text.to_owned())),
        }
    }
}

/// A position before which the source may discard everything, because the broker has acknowledged
/// every earlier event (rule R1).
///
/// Only the ack window creates these values, either from the end of a completed transaction or from
/// a position at which nothing was in flight. `tests/project/architecture.rs` enforces this.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Confirmed<P>(P);

/// A position that may be reported to PostgreSQL as flushed.
pub type ConfirmedLsn = Confirmed<Lsn>;

impl<P: Copy + Ord> Confirmed<P> {
    /// Declares that everything before `position` is acknowledged. Only the ack window calls this.
    pub(crate) const fn everything_before(position: P) -> Self {
        Self(position)
    }

    /// Returns the earlier of this position and `limit`. Any position before a confirmed position
    /// is also confirmed.
    pub fn at_most(self, limit: P) -> Self {
        Self(self.0.min(limit))
    }

    /// Returns the underlying position.
    pub const fn position(self) -> P {
        self.0
    }
}

impl ConfirmedLsn {
    /// The value before anything is confirmed: the server retains all of its WAL.
    pub const NONE: Self = Self(Lsn::ZERO);

    /// Returns the underlying LSN.
    pub const fn lsn(self) -> Lsn {
        self.0
    }
}

impl<P: fmt::Display> fmt::Display for Confirmed<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parses_and_displays_in_postgresql_format() {
        assert_eq!("16/B374D848".parse(), Ok(Lsn::new(0x16_b374_d848)));
        assert_eq!(Lsn::new(0x16_b374_d848).to_string(), "16/B374D848");
        assert_eq!(Lsn::ZERO.to_string(), "0/0");
    }

    #[test]
    fn rejects_invalid_lsn() {
        for text in [
            "",
            "/",
            "0",
            "0/",
            "/0",
            "+1/0",
            "0/ 1",
            "0/123456789",
            "G/0",
            "0/0/0",
        ] {
            assert!(text.parse::<Lsn>().is_err(), "{text}");
        }
    }

    #[test]
    fn distance_never_wraps() {
        assert_eq!(Lsn::new(7).bytes_since(Lsn::new(5)), 2);
        assert_eq!(Lsn::new(5).bytes_since(Lsn::new(7)), 0);
    }

    proptest! {
        #[test]
        fn text_form_round_trips(offset: u64) {
            let lsn = Lsn::new(offset);
            prop_assert_eq!(lsn.to_string().parse::<Lsn>(), Ok(lsn));
        }
    }
}
