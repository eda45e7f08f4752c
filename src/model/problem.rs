//! Typed reasons why a connector is not delivering or needs attention.
//!
//! Whoever observes a problem names its [`Cause`]. The cause alone selects the runbook and the
//! severity, and decides which of several problems is reported. The detail is for people, and no
//! decision reads it. Causes describe what an operator must look at, not which product failed, so a
//! new sink or source uses the existing ones.

use std::fmt;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::clock;
use crate::spelling::spell;

/// How urgently a problem needs a person. The names are those of the alerts' `severity` label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ProblemSeverity {
    /// An expected state.
    Info,
    /// Somebody should look during working hours.
    Warn,
    /// Delivery has stopped, or events or the database are at risk.
    Page,
}

impl ProblemSeverity {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Page => "page",
        }
    }
}

macro_rules! causes {
    ($($variant:ident: $name:literal, $severity:ident, $runbook:expr;)+) => {
        /// The kind of a problem, in order of precedence. docs/causes.md describes each one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Cause {
            $($variant,)+
        }

        impl Cause {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)+];

            const fn row(self) -> (&'static str, ProblemSeverity, Option<&'static str>) {
                match self {
                    $(Self::$variant => ($name, ProblemSeverity::$severity, $runbook),)+
                }
            }
        }
    };
}

// A cause precedes those that it can produce or hide: an unreachable broker also makes a
// destination look unavailable. What stops all events precedes what stops some.
causes! {
    RelayStalled: "relay_stalled", Page, Some("restart");
    PositionLost: "position_lost", Page, Some("slot-lost");
    ChangesExpired: "changes_expired", Page, Some("change-tables");
    DatabaseUnavailable: "database_unavailable", Page, Some("database-unavailable");
    DatabaseThrottling: "database_throttling", Page, Some("request-units");
    AuthenticationFailed: "authentication_failed", Page, Some("credentials");
    BrokerUnavailable: "broker_unavailable", Page, Some("broker-away");
    BrokerThrottling: "broker_throttling", Page, Some("throttling");
    RegistryUnavailable: "registry_unavailable", Page, Some("schema-registry");
    SchemaRejected: "schema_rejected", Page, Some("schema-registry");
    DestinationUnavailable: "destination_unavailable", Page, Some("topic-missing");
    EventRejected: "event_rejected", Page, Some("poison-event");
    ExactlyOnceFailed: "exactly_once_failed", Page, Some("exactly-once");
    ProducerFailed: "producer_failed", Page, Some("broker-away");
    Unacknowledged: "unacknowledged", Page, Some("behind");
    ReplicaLagging: "replica_lagging", Page, Some("failover");
    SourceInUse: "source_in_use", Page, Some("two-relays");
    StartBlocked: "start_blocked", Page, None;
    TableLocked: "table_locked", Page, Some("polling-behind");
    TableNotCaptured: "table_not_captured", Page, Some("publish-again");
    TableUnusable: "table_unusable", Page, Some("table-unusable");
    InstanceFrozen: "instance_frozen", Page, Some("instance-frozen");
    RowStateUnclear: "row_state_unclear", Page, Some("polling-behind");
    InvalidConfiguration: "invalid_configuration", Page, None;
    RequirementUnmet: "requirement_unmet", Page, None;
    Other: "other", Page, None;
    PausedRetainingLog: "paused_retaining_log", Page, Some("slot-inactive");
    Paused: "paused", Page, Some("polling-behind");
    CaptureStopped: "capture_stopped", Page, Some("change-tables");
    GapOpen: "gap_open", Page, Some("gap");
    LogRetention: "log_retention", Page, Some("disk-filling");
    ChangesExpiring: "changes_expiring", Page, Some("change-tables");
    TokenExpiring: "token_expiring", Page, Some("credentials");
    RowsLate: "rows_late", Page, Some("polling-behind");
    LogGrowing: "log_growing", Warn, Some("disk-filling");
    RowsDead: "rows_dead", Warn, Some("dead-rows");
    RowsRejected: "rows_rejected", Warn, Some("dead-rows");
    RowsStranded: "rows_stranded", Warn, Some("dead-rows");
    TableAtRisk: "table_at_risk", Warn, Some("table-unusable");
    ExactlyOnceFallback: "exactly_once_fallback", Warn, Some("exactly-once");
    CheckFailing: "check_failing", Warn, None;
    GapUnverified: "gap_unverified", Warn, Some("gap");
    Standby: "standby", Info, Some("two-relays");
    Starting: "starting", Info, None;
}

impl Cause {
    /// Returns the value of the `cause` field in logs and HTTP responses. It never changes.
    pub(crate) const fn name(self) -> &'static str {
        self.row().0
    }

    pub(crate) const fn severity(self) -> ProblemSeverity {
        self.row().1
    }

    /// Returns the page in docs/runbooks, or `None` if the detail itself says what to do.
    pub(crate) const fn runbook(self) -> Option<&'static str> {
        self.row().2
    }

    pub(crate) fn find(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|cause| cause.name() == name)
    }

    /// Returns the first cause with this runbook. The released `Finding` can name only a runbook.
    pub(crate) fn for_runbook(page: &str) -> Option<Self> {
        let mut causes = Self::ALL.iter().copied();
        causes.find(|cause| cause.runbook() == Some(page))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A reason why a connector is not delivering or needs attention.
#[derive(Debug, Clone, Eq)]
pub(crate) struct Problem {
    pub(crate) cause: Cause,
    /// The time at which the cause was first observed.
    pub(crate) since: SystemTime,
    /// What happened, where, and what to do. It is served over HTTP, so it must not contain secrets
    /// or payloads.
    pub(crate) detail: String,
}

impl Problem {
    /// Creates a problem that is observed now, with its advice spelt for the connector's file.
    pub(crate) fn new(cause: Cause, detail: impl Into<String>) -> Self {
        Self {
            cause,
            since: clock::wall_time(),
            detail: spell(detail.into()),
        }
    }

    /// Moves the start time back, for a problem that is noticed only once it has lasted for `age`.
    pub(crate) fn backdate(mut self, age: Duration) -> Self {
        self.since = self.since.checked_sub(age).unwrap_or(self.since);
        self
    }

    /// Keeps the start time of the previous report if that had the same cause.
    pub(crate) fn continue_from(&mut self, previous: Option<&Self>) {
        if let Some(previous) = previous.filter(|previous| previous.cause == self.cause) {
            self.since = self.since.min(previous.since);
        }
    }

    /// Selects the problem to report, given what each reporter currently has. The cause that comes
    /// first in the table wins and, for the same cause, the first reporter.
    pub(crate) fn most_urgent(reports: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        let problems = reports.into_iter().flatten();
        problems.min_by_key(|problem| problem.cause)
    }
}

/// A repeated observation is the same problem, so the time is not compared.
impl PartialEq for Problem {
    fn eq(&self, other: &Self) -> bool {
        self.cause == other.cause && self.detail == other.detail
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn precedence_does_not_depend_on_the_order_of_reporters() {
        for (winner, loser) in [
            (Cause::DatabaseUnavailable, Cause::BrokerUnavailable),
            (Cause::BrokerUnavailable, Cause::DestinationUnavailable),
            (Cause::RegistryUnavailable, Cause::EventRejected),
            (Cause::EventRejected, Cause::Unacknowledged),
            (Cause::Unacknowledged, Cause::TableUnusable),
            (Cause::InstanceFrozen, Cause::RowsRejected),
        ] {
            for causes in [[winner, loser], [loser, winner]] {
                let reports = causes.map(|cause| Some(Problem::new(cause, "")));
                assert_eq!(Problem::most_urgent(reports).unwrap().cause, winner);
            }
        }
    }

    #[test]
    fn first_reporter_wins_for_the_same_cause() {
        let report = |detail| Some(Problem::new(Cause::TableUnusable, detail));
        let reports = [None, report("first"), report("second")];
        assert_eq!(Problem::most_urgent(reports), report("first"));
        assert_eq!(Problem::most_urgent([None, None]), None);
    }

    #[test]
    fn warning_never_hides_a_page() {
        let severities = Cause::ALL.iter().map(|cause| cause.severity());
        assert!(severities.rev().is_sorted());
    }

    #[test]
    fn start_time_is_kept_only_for_the_same_cause() {
        let previous = Problem {
            since: UNIX_EPOCH,
            ..Problem::new(Cause::BrokerUnavailable, "refused")
        };
        for (cause, is_kept) in [(Cause::BrokerUnavailable, true), (Cause::Other, false)] {
            let mut problem = Problem::new(cause, "timed out");
            problem.continue_from(Some(&previous));
            assert_eq!(problem.since == UNIX_EPOCH, is_kept);
        }
    }
}
