//! A gap in the stream, as shown to operators.

/// A period in which events may have been written without reaching the stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GapView {
    pub(crate) id: u64,
    pub(crate) state: GapState,
    /// The number of events that are known to be missing.
    pub(crate) missing: u64,
    /// The cause, the result and the next step, as complete sentences.
    pub(crate) description: String,
}

/// What is known about the events of an open gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapState {
    /// The gap has not been audited yet.
    Checking,
    Missing,
    /// No event is known to be missing, but delivery cannot be proven.
    Unknown,
}

impl GapState {
    pub(crate) const ALL: [Self; 3] = [Self::Checking, Self::Missing, Self::Unknown];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Checking => "checking",
            Self::Missing => "missing",
            Self::Unknown => "unknown",
        }
    }
}
