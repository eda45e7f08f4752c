//! Error classes (rule R9).

/// The relay's response to an error (rule R9). Every error type that reaches the supervisor has a
/// `class()` method, and the supervisor acts on the class alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// A transient failure, such as a server restart or a network outage. Retry with backoff.
    Retry,
    /// The producer or the stream is unusable, but no data is lost. Restart both from the slot's
    /// confirmed position.
    Rewind,
    /// A single event can never be sent in its current form.
    Poison,
    /// An operator must intervene. The message explains the fix.
    Fatal,
}

impl ErrorClass {
    /// Returns the lowercase name of the class.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Rewind => "rewind",
            Self::Poison => "poison",
            Self::Fatal => "fatal",
        }
    }
}

impl ErrorClass {
    /// Returns whether a retry can succeed.
    pub(crate) const fn is_transient(self) -> bool {
        matches!(self, Self::Retry | Self::Rewind)
    }
}
