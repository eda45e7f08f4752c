//! The names of binlog files.

use std::fmt;
use std::sync::Arc;

/// A name such as `binlog.000003`. The number orders the files that have the same base name, also
/// once it has seven digits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BinlogFile {
    name: Arc<str>,
    number: u64,
}

impl BinlogFile {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (_, digits) = name.rsplit_once('.')?;
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        Some(Self {
            number: digits.parse().ok().filter(|_| is_number)?,
            name: name.into(),
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) const fn number(&self) -> u64 {
        self.number
    }

    /// Returns whether the names differ only in their numbers. A server that is restarted with
    /// another `log-bin` keeps its files, but numbers the new ones from 1.
    pub(crate) fn has_same_base(&self, other: &Self) -> bool {
        self.base() == other.base()
    }

    fn base(&self) -> &str {
        self.name.rsplit_once('.').map_or("", |(base, _)| base)
    }
}

impl fmt::Display for BinlogFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
