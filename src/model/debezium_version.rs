//! The version of Debezium whose records a connector reproduces.

use std::fmt;
use std::str::FromStr;

/// A release series of Debezium. Its patch releases send the same records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DebeziumVersion {
    pub(crate) major: u8,
    pub(crate) minor: u8,
}

impl DebeziumVersion {
    pub(crate) const OPTION: &str = "outboxd.debezium.version";
    /// The oldest version whose records are known.
    pub(crate) const OLDEST: Self = Self::new(1, 9);
    /// The newest version whose records are known.
    pub(crate) const LATEST: Self = Self::new(3, 8);
    /// The version that applies unless one is set. It is part of the envelope, so it must not change.
    pub(crate) const DEFAULT: Self = Self::new(3, 6);

    pub(crate) const fn new(major: u8, minor: u8) -> Self {
        Self { major, minor }
    }

    /// Returns whether the context headers include the run's ID. Versions before 3.2 have no such
    /// headers, so a file that enables them for one gets all four.
    pub(crate) const fn has_run_id(self) -> bool {
        !matches!((self.major, self.minor), (3, 2 | 3))
    }
}

impl Default for DebeziumVersion {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl FromStr for DebeziumVersion {
    type Err = &'static str;

    /// Parses a version such as `2.5` or `2.5.4.Final`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut numbers = text.split(['.', '-']).map(str::parse);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Ok(Self::new(major, minor)),
            _ => Err("the records depend on both the major and the minor version"),
        }
    }
}

impl fmt::Display for DebeziumVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}
