//! The released API that reports problems as text, from which a cause has to be inferred.

use crate::model::{Cause, ErrorClass, Problem};
use crate::ops::{ConnectorStatus, Runbook};

impl ConnectorStatus {
    /// Reports that the connector is disconnected because of a transient error and will retry.
    #[deprecated(note = "a running connector reports its own state")]
    pub fn set_waiting(&self, reason: &str) {
        self.report_waiting(to_problem(reason, Cause::Other));
    }

    /// Reports that another instance is delivering and this one will take over when it stops.
    #[deprecated(note = "a running connector reports its own state")]
    pub fn set_standby(&self, reason: &str) {
        self.report_standby(to_problem(reason, Cause::Standby));
    }

    /// Reports that the connector is streaming. If `problem` is set, the connector is degraded.
    #[deprecated(note = "a running connector reports its own state")]
    pub fn set_streaming(&self, problem: Option<&str>) {
        self.report_streaming(problem.map(to_stall));
    }

    /// Reports that the connector is delivering only the events written before an error occurred.
    #[deprecated(note = "a running connector reports its own state")]
    pub fn set_finishing(&self, reason: &str) {
        self.report_finishing(to_problem(reason, Cause::TableNotCaptured));
    }

    /// Reports that the connector cannot deliver. Has no effect while it is waiting, on standby,
    /// failed or paused.
    #[deprecated(note = "a running connector reports its own state")]
    pub fn set_degraded(&self, reason: &str) {
        self.report_degraded(to_stall(reason));
    }

    /// Reports an error that requires manual intervention.
    #[deprecated(note = "a running connector reports its own state")]
    pub fn set_failed(&self, reason: &str) {
        self.report_failed(to_problem(reason, Cause::Other));
    }

    /// Records an error that interrupted delivery. The message is exposed over HTTP, so it must not
    /// contain secrets or payloads.
    #[deprecated(note = "a running connector records its own errors")]
    pub fn record_error(&self, class: ErrorClass, message: &str) {
        self.record_problem(class, &to_problem(message, Cause::Other));
    }
}

impl Runbook {
    /// A possible reason why a polled database is not responding.
    #[deprecated(note = "health responses have the cause `table_locked`")]
    pub const TABLE_LOCKED: &str = "another session may have locked the outbox table";

    /// Selects the runbook for a connector that is connected but not delivering.
    #[deprecated(note = "health responses name the runbook")]
    pub fn select_for_reason(reason: &str) -> &'static str {
        const PHRASES: [(&str, &str); 9] = [
            (Runbook::TABLE_LOCKED, "polling-behind"),
            ("outboxd.poll.pending", "polling-behind"),
            ("the schema registry", "schema-registry"),
            ("PostgreSQL is not responding", "database-unavailable"),
            ("is throttling this client", "throttling"),
            ("cannot deliver exactly once", "exactly-once"),
            ("transactional ID", "exactly-once"),
            ("create the topic", "topic-missing"),
            ("Write and Describe", "topic-missing"),
        ];
        let entry = PHRASES.iter().find(|(phrase, _)| reason.contains(phrase));
        entry.map_or("broker-away", |(_, runbook)| runbook)
    }
}

impl Cause {
    /// Returns the first cause with this runbook.
    pub(super) fn for_runbook(page: &str) -> Option<Self> {
        let mut causes = Self::ALL.iter().copied();
        causes.find(|cause| cause.runbook() == Some(page))
    }
}

/// Takes the cause from the text's last runbook reference, if it has one.
fn to_problem(reason: &str, default: Cause) -> Problem {
    let cause = || {
        let (_, rest) = reason.rsplit_once("`outboxd runbook ")?;
        let (name, _) = rest.split_once('`')?;
        Cause::for_runbook(Runbook::find(Some(name))?.name())
    };
    Problem::new(cause().unwrap_or(default), reason)
}

fn to_stall(reason: &str) -> Problem {
    let cause = Cause::for_runbook(Runbook::select_for_reason(reason));
    to_problem(reason, cause.unwrap_or(Cause::Other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_selects_the_same_runbook_as_in_earlier_releases() {
        for (reason, runbook) in [
            ("anything", "broker-away"),
            ("x; create the topic", "topic-missing"),
            ("PostgreSQL is not responding", "database-unavailable"),
            ("create the topic (see `outboxd runbook lag`)", "behind"),
            ("`outboxd runbook none`", "broker-away"),
        ] {
            assert_eq!(to_stall(reason).cause.runbook(), Some(runbook), "{reason}");
        }
        assert_eq!(to_problem("anything", Cause::Other).cause.runbook(), None);
    }
}
