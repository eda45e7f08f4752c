//! Delivery failures that terminate a producer.

use crate::model::{Cause, ErrorClass, Problem};

/// A failure that terminates a producer: a permanently rejected record or a fatal client error.
///
/// The class is never [`ErrorClass::Retry`], because the same producer must not send the records
/// queued after the failure (rule R3). A transient failure causes a rewind with a long
/// [`RetryDelay`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{summary}: {reason}{hint}")]
pub struct DeliveryFailure {
    pub(super) summary: String,
    pub(super) reason: String,
    pub(super) hint: &'static str,
    pub(super) class: ErrorClass,
    pub(super) cause: Cause,
    pub(super) is_event_specific: bool,
    pub(super) pause: RetryDelay,
    pub(super) rank: FailureRank,
    pub(super) is_too_large: bool,
    /// The batch size with which the next producer may succeed, if a batch was too large.
    pub(crate) next_batch_bytes: Option<u32>,
    /// Known for a size limit, and once the failure has been traced to one record.
    pub(crate) destination: Option<String>,
}

/// The backoff before the next producer retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryDelay {
    /// A short backoff, as after a dropped connection.
    Short,
    /// A backoff of at least a few seconds, for errors that the cluster or an operator must fix.
    Long,
}

/// How informative a failure is. If several failures occur, the highest-ranked one is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FailureRank {
    /// A side effect of an earlier failure.
    Consequence,
    /// A fatal client error. It is often caused by a record, whose own report is more specific.
    Producer,
    /// An error specific to a record or its topic.
    Cause,
}

impl DeliveryFailure {
    /// Creates a failure that no event has caused, and after which a new producer must start.
    pub(crate) fn unrelated_to_events(
        summary: &str,
        reason: String,
        class: ErrorClass,
        cause: Cause,
    ) -> Self {
        Self {
            summary: summary.to_owned(),
            reason,
            hint: "",
            class,
            cause,
            is_event_specific: false,
            pause: RetryDelay::Short,
            rank: FailureRank::Cause,
            destination: None,
            is_too_large: false,
            next_batch_bytes: None,
        }
    }

    /// Returns `true` if the record was rejected because of its size.
    pub fn is_too_large(&self) -> bool {
        self.is_too_large
    }

    /// Returns the topic whose size limit the record exceeded.
    pub(super) fn size_limited_topic(&self) -> Option<&str> {
        self.destination.as_deref().filter(|_| self.is_too_large)
    }

    /// Returns the error class, which determines how the relay handles the failure (rule R9).
    pub fn class(&self) -> ErrorClass {
        self.class
    }

    /// Returns `true` if the event itself is rejected and can only be skipped by dead-lettering it.
    /// Other failures, such as a missing topic, can be fixed externally while the event waits.
    pub fn is_event_specific(&self) -> bool {
        self.is_event_specific
    }

    /// Returns the backoff to apply before retrying.
    pub fn pause(&self) -> RetryDelay {
        self.pause
    }

    pub(crate) fn to_problem(&self) -> Problem {
        Problem::new(self.cause, self.to_string())
    }

    pub(crate) fn cause(&self) -> Cause {
        self.cause
    }

    pub(super) fn rank(&self) -> FailureRank {
        self.rank
    }
}
