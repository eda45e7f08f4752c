//! A bounded history of a connector's errors.

use std::collections::VecDeque;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;

use crate::model::{ErrorClass, Problem};

/// Maximum number of errors kept.
const MAX_ERRORS: usize = 10;

/// The most recent errors of a connector. Repeated errors are merged into one entry.
#[derive(Debug, Default)]
pub(super) struct RecentErrors {
    errors: VecDeque<RecentError>,
}

/// An error that interrupted delivery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct RecentError {
    /// The first and last occurrence, in Unix seconds.
    first: u64,
    last: u64,
    times: u64,
    class: &'static str,
    cause: &'static str,
    error: String,
}

impl RecentErrors {
    pub(super) fn add(&mut self, class: ErrorClass, problem: &Problem, now: SystemTime) {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if let Some(existing) = self
            .errors
            .iter_mut()
            .find(|existing| existing.error == problem.detail)
        {
            existing.last = now;
            existing.times += 1;
            return;
        }
        if self.errors.len() == MAX_ERRORS {
            self.errors.pop_front();
        }
        self.errors.push_back(RecentError {
            first: now,
            last: now,
            times: 1,
            class: class.name(),
            cause: problem.cause.name(),
            error: problem.detail.clone(),
        });
    }

    pub(super) fn all(&self) -> Vec<RecentError> {
        self.errors.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::model::Cause;

    #[test]
    fn keeps_latest_errors_and_counts_repeats() {
        let mut recent_errors = RecentErrors::default();
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let error = |number| Problem::new(Cause::Other, format!("error {number}"));
        for number in 0..12 {
            recent_errors.add(ErrorClass::Retry, &error(number), at(number));
        }
        recent_errors.add(ErrorClass::Retry, &error(11), at(99));
        let errors = recent_errors.all();
        assert_eq!(errors.len(), MAX_ERRORS);
        assert_eq!(errors[0].error, "error 2");
        let last = &errors[9];
        assert_eq!((last.first, last.last, last.times), (11, 99, 2));
    }
}
