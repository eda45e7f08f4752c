//! A gap in the stream as shown to operators, and the settings for auditing it.

use std::fmt;

use serde::{Serialize, Serializer};

use super::Cause;

/// The settings of the audits that `run` starts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GapAuditOptions {
    /// The amount that an audit reads from the tables, and again from the topics. 0 disables it.
    pub(crate) max_bytes: u64,
}

impl GapAuditOptions {
    pub(crate) const MAX_BYTES: &str = "outboxd.gaps.audit.max.bytes";
}

impl Default for GapAuditOptions {
    fn default() -> Self {
        Self { max_bytes: 2 << 30 }
    }
}

/// A period in which events may have been written without reaching the stream.
///
/// Scripts depend on the JSON form, which `outboxd status` and the HTTP API share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct GapView {
    pub(crate) id: u64,
    pub(crate) state: GapState,
    /// The number of events that are known to be missing.
    pub(crate) missing: u64,
    /// The cause, the result, the runbook and the next step, as complete sentences.
    pub(crate) description: String,
    #[serde(flatten)]
    pub(crate) period: GapPeriod,
}

/// The times between which a gap's events were committed, as far as they are known.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct GapPeriod {
    pub(crate) since: Option<String>,
    pub(crate) until: Option<String>,
    pub(crate) detected: Option<String>,
}

impl fmt::Display for GapPeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = self.since.as_deref().unwrap_or("an unknown time");
        match (&self.until, &self.detected) {
            (Some(until), _) => write!(f, "from {since} to {until}"),
            (None, Some(detected)) => write!(f, "from {since}, detected at {detected}"),
            (None, None) => write!(f, "from {since}"),
        }
    }
}

/// What is known about the events of an open gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapState {
    /// The gap has not been audited yet.
    Checking,
    Missing,
    /// No event is known to be missing, but delivery cannot be proven.
    Unknown,
    /// No bypass was observed, but delivery is not proven. This is only a warning.
    Unverified,
}

impl GapState {
    pub(crate) const ALL: [Self; 4] = [
        Self::Checking,
        Self::Missing,
        Self::Unknown,
        Self::Unverified,
    ];

    pub(crate) const fn cause(self) -> Cause {
        match self {
            Self::Missing | Self::Unknown => Cause::GapOpen,
            // The audit may be about to close the gap.
            Self::Checking | Self::Unverified => Cause::GapUnverified,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Checking => "checking",
            Self::Missing => "missing",
            Self::Unknown => "unknown",
            Self::Unverified => "unverified",
        }
    }
}

impl Serialize for GapState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}
