//! Logs a lasting problem when it appears or changes, at a low rate.

use std::time::{Duration, Instant};

use crate::clock;
use crate::model::finding::Finding;
use crate::model::{TableName, scale_interval};

const MIN_INTERVAL: Duration = Duration::from_secs(60);

/// The last logged finding about the number of a table's dead or stranded rows.
#[derive(Default)]
pub(super) struct CountLog {
    logged: Option<Finding>,
    quiet_until: Option<Instant>,
}

impl CountLog {
    /// Logs the finding about a table's rows of this kind, or that it no longer applies.
    pub(super) fn report(&mut self, table: &TableName, kind: &str, finding: Option<Finding>) {
        if self.accept(finding, clock::now()) {
            match &self.logged {
                Some(finding) => tracing::warn!("{finding}."),
                None => tracing::info!("Table {table} no longer has {kind} rows."),
            }
        }
    }

    fn accept(&mut self, finding: Option<Finding>, now: Instant) -> bool {
        let is_due = finding != self.logged && self.quiet_until.is_none_or(|until| now >= until);
        if is_due {
            self.logged = finding;
            self.quiet_until = Some(now + scale_interval(MIN_INTERVAL));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_logged_and_once_a_minute() {
        let (mut log, start) = (CountLog::default(), Instant::now());
        for (text, minutes, expected) in [
            (None, 0, false),
            (Some("a"), 0, true),
            (Some("b"), 0, false),
            (Some("b"), 1, true),
            (Some("b"), 9, false),
            (None, 9, true),
        ] {
            let now = start + MIN_INTERVAL * minutes;
            assert_eq!(log.accept(text.map(Finding::ok), now), expected);
        }
    }
}
