//! The meaning of a status value, as far as its name tells.

use crate::infer::words::{
    ACKNOWLEDGED, DELETED, DELIVERED, EXHAUSTED, FAILED, IN_PROGRESS, INITIAL, NEGATION, PENDING,
    RETRY, WITHDRAWN, Words,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Meaning {
    Pending,
    /// Failed, and to be sent again.
    Retry,
    InProgress,
    Delivered,
    /// Failed, and left alone unless there is evidence of retries.
    Failed,
    /// Failed for the last time.
    Exhausted,
    Withdrawn,
    Unknown,
}

impl Meaning {
    pub(super) fn of(value: &str) -> Self {
        let words = Words::of(value);
        let has = |list| words.has(list);
        if has(EXHAUSTED) || has(RETRY) && has("non not no max") || has("retries") && has("max") {
            Self::Exhausted
        } else if has(RETRY) {
            Self::Retry
        } else if has(FAILED) {
            Self::Failed
        } else if has(WITHDRAWN) || has(DELETED) {
            Self::Withdrawn
        } else if has(NEGATION) && (has(DELIVERED) || has("started")) {
            Self::Pending
        } else if has(PENDING) || words.starts_with("to") {
            // A row that waits for an acknowledgement or an approval is not ready to be sent.
            match has("ack confirm confirmation approval review response") {
                true => Self::Unknown,
                false => Self::Pending,
            }
        } else if has(DELIVERED) || has(ACKNOWLEDGED) || has("ok complete") {
            Self::Delivered
        } else if has(IN_PROGRESS) || has("started") || has("in") && has("process") {
            Self::InProgress
        } else if has(INITIAL) {
            Self::Pending
        } else {
            Self::Unknown
        }
    }
}
