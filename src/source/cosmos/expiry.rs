//! Warns of events whose own time to live defeats their delivery or their retention period.

use std::sync::atomic::{AtomicBool, Ordering};

use super::mapping::TTL;
use super::sample::SampleEnd;
use super::{CosmosError, Database, EventDocument};
use crate::model::advice;
use crate::model::finding::Finding;

/// The time to live of a document that never expires.
const NEVER: i64 = -1;

/// The warnings that a session has given.
#[derive(Default)]
pub(super) struct ExpiryWarnings {
    has_reported_loss: AtomicBool,
    has_reported_retention: AtomicBool,
}

impl Database {
    /// Searches for pending events that have their own time to live.
    pub(super) async fn check_expiry(&self) -> Result<Vec<Finding>, CosmosError> {
        let (mapping, mut findings) = (self.outbox().mapping(), Vec::new());
        for (test, example) in [("> 0", 1), ("< 0", NEVER)] {
            let Some(warning) = self.expiry_warning(example) else {
                continue;
            };
            let condition = format!("{} AND c.{TTL} {test}", mapping.pending_sql());
            let read_ttl = |document| self.outbox().parse_event(&document)?.target.ttl;
            let sample = self
                .container()
                .sample(&condition, (SampleEnd::Oldest, 1), read_ttl);
            if let Some(ttl) = sample.await?.items.into_iter().min() {
                warning.store(true, Ordering::Relaxed);
                findings.push(self.report_expiry(ttl));
            }
        }
        Ok(findings)
    }

    /// Logs each of the warnings for the first event to which it applies.
    pub(super) fn warn_of_expiry<'e>(&self, events: impl Iterator<Item = &'e EventDocument>) {
        for ttl in events.filter_map(|event| event.target.ttl) {
            let warning = self.expiry_warning(ttl);
            if warning.is_some_and(|it| !it.swap(true, Ordering::Relaxed)) {
                tracing::warn!("{}.", self.report_expiry(ttl));
            }
        }
    }

    /// Returns the state of the warning that an event with this time to live deserves, if any.
    fn expiry_warning(&self, ttl: i64) -> Option<&AtomicBool> {
        self.settings().ttl?;
        match ttl {
            1.. => Some(&self.expiry.has_reported_loss),
            NEVER if self.outbox().mapping().expires_by_retention() => {
                Some(&self.expiry.has_reported_retention)
            }
            _ => None,
        }
    }

    fn report_expiry(&self, ttl: i64) -> Finding {
        let name = format!("{}/{}", self.options().database, self.options().container);
        match ttl {
            NEVER => Finding::warning(
                format!(
                    "Published events in container {name} will be kept indefinitely despite outboxd.poll.keep.days, because a pending event has its own time to live of -1."
                ),
                advice(
                    "write events without ttl, assign c.ttl in outboxd.poll.on.delivered, or set outboxd.poll.keep.days=forever",
                ),
            ),
            seconds => Finding::warning(
                format!(
                    "Events in container {name} will be lost if they are not published in time: a pending event has its own time to live of {seconds} s."
                ),
                advice(
                    "write events without ttl, and let them expire after delivery with outboxd.poll.keep.days",
                ),
            ),
        }
    }
}
