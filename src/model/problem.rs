//! Typed reasons why a connector is not delivering or needs attention.
//!
//! Whoever observes a problem names its [`Cause`]. The cause alone selects the runbook and the
//! severity, and decides which of several problems is reported. The detail is for people, and no
//! decision reads it. Causes describe what an operator must look at, not which product failed, so a
//! new sink or source uses the existing ones.

use std::fmt;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::Blocker;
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
    ($($(#[doc = $meaning:literal])+ $variant:ident: $name:literal, $severity:ident, $runbook:expr;)+) => {
        /// The kind of a problem, in order of precedence.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Cause {
            $($(#[doc = $meaning])+ $variant,)+
        }

        impl Cause {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the lines of the variant's doc comment.
            #[cfg(test)]
            pub(crate) const fn meaning(self) -> &'static [&'static str] {
                match self {
                    $(Self::$variant => &[$($meaning),+],)+
                }
            }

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
// `make docs` copies each row and its comment to docs/reference/alerts.md.
causes! {
    /// The connector's loop has not run for 30 s.
    RelayStalled: "relay_stalled", Page, Some("restart");
    /// A bug in outboxd has ended the connector, which waits for a restart.
    RelayPanicked: "relay_panicked", Page, Some("restart");
    /// The connector cannot connect, and the process is at its limit of open files.
    OpenFilesExhausted: "open_files_exhausted", Page, Some("restart");
    /// The database no longer has the log from the connector's position, as when a slot is lost or
    /// missing.
    PositionLost: "position_lost", Page, Some("slot-lost");
    /// SQL Server's change tables do not continue from the position: changes expired or were not
    /// captured, or the table or the database was replaced.
    ChangesExpired: "changes_expired", Page, Some("behind#change-tables-are-lagging");
    /// MySQL's binlog does not continue from the connector's position: it was purged, damaged or
    /// reset, or belongs to another server.
    BinlogGap: "binlog_gap", Page, Some("binlog-gap");
    /// MySQL's binlog has a transaction whose events cannot be read.
    BinlogStopped: "binlog_stopped", Page, Some("binlog-gap#a-transaction-cannot-be-read");
    /// The database cannot be reached, is not responding, or is starting or shutting down.
    DatabaseUnavailable: "database_unavailable", Page, Some("database-unavailable");
    /// The database rejects requests because its provisioned throughput is exhausted.
    DatabaseThrottling: "database_throttling", Page, Some("database-unavailable#cosmos-db-is-throttling");
    /// The database or the broker rejects the credentials or certificate, or no token can be
    /// obtained.
    AuthenticationFailed: "authentication_failed", Page, Some("credentials");
    /// No broker responds, or the destination has no leader or too few replicas.
    BrokerUnavailable: "broker_unavailable", Page, Some("broker-away");
    /// The broker delays or rejects requests because of a quota, or a memory or disk alarm.
    BrokerThrottling: "broker_throttling", Page, Some("broker-away#the-broker-is-throttling");
    /// The schema registry cannot be reached, or refuses the request.
    RegistryUnavailable: "registry_unavailable", Page, Some("broker-away#the-schema-registry-fails");
    /// An event's schema is incompatible or not registered.
    SchemaRejected: "schema_rejected", Page, Some("broker-away#the-schema-registry-fails");
    /// A topic, queue or exchange is missing, full or disabled, or outboxd may not write to it.
    DestinationUnavailable: "destination_unavailable", Page, Some("broker-away#a-topic-is-missing-or-not-writable");
    /// No queue is bound to an event's exchange and routing key.
    Unroutable: "unroutable", Page, Some("broker-away#no-queue-receives-an-event");
    /// An event cannot be read, converted or sent in its current form.
    EventRejected: "event_rejected", Page, Some("poison-event");
    /// The broker's transactions cannot be used, or another producer has taken them over.
    ExactlyOnceFailed: "exactly_once_failed", Page, Some("broker-away#exactly-once-delivery-fails");
    /// The broker or its client reported another error. outboxd retries with a new producer.
    ProducerFailed: "producer_failed", Page, Some("broker-away");
    /// An event is overdue, and the broker has given no reason.
    Unacknowledged: "unacknowledged", Page, Some("behind");
    /// The database withholds events until one of its standbys has received them.
    ReplicaLagging: "replica_lagging", Page, Some("database-unavailable#failover");
    /// A prepared XA transaction with events has held up MySQL's binlog for 30 s.
    TransactionUndecided: "transaction_undecided", Page, Some("behind");
    /// Another connector, or a dead connection of this one, holds the slot or the table.
    SourceInUse: "source_in_use", Page, Some("two-relays");
    /// The start is waiting for a lock, a transaction or a free slot, or has taken two minutes
    /// without a snapshot; or a snapshot has sent no row for ten minutes.
    StartBlocked: "start_blocked", Page, None;
    /// A query on a polled table has not returned, usually because of a lock.
    TableLocked: "table_locked", Page, Some("behind#polling-is-lagging");
    /// A table's inserts do not reach the log that outboxd reads.
    TableNotCaptured: "table_not_captured", Page, Some("gap#republish-events");
    /// A table's columns, privileges or policies do not fit the configuration.
    TableUnusable: "table_unusable", Page, Some("poison-event#a-table-is-unusable");
    /// Another instance holds rows of a polled table, but has stopped working.
    InstanceFrozen: "instance_frozen", Page, Some("two-relays#an-instance-is-frozen");
    /// The mapping does not say whether a polled row is pending.
    RowStateUnclear: "row_state_unclear", Page, Some("behind#polling-is-lagging");
    /// The database cannot mark or evaluate a polled row, which holds back its key or its table.
    RowFailed: "row_failed", Page, Some("poison-event#dead-rows");
    /// The connector's file or one of its settings is invalid.
    InvalidConfiguration: "invalid_configuration", Page, None;
    /// The database does not meet a requirement. The reason gives the fix.
    RequirementUnmet: "requirement_unmet", Page, None;
    /// Any other error.
    Other: "other", Page, None;
    /// The connector is paused, and the database retains its log meanwhile.
    PausedRetainingLog: "paused_retaining_log", Page, Some("restart#the-slot-is-inactive");
    /// The connector is paused.
    Paused: "paused", Page, Some("behind#polling-is-lagging");
    /// SQL Server's capture job has seen no commit for 15 minutes.
    CaptureStopped: "capture_stopped", Page, Some("behind#change-tables-are-lagging");
    /// Events may have bypassed the stream. Delivery continues.
    GapOpen: "gap_open", Page, Some("gap");
    /// The connector has waited ten minutes for its first usable outbox. A name may be misspelt.
    TableMissing: "table_missing", Page, Some("poison-event#a-table-is-unusable");
    /// A table that is neither listed nor ignored receives inserts, and inherits from an outbox or has
    /// nearly a listed name. Delivery continues.
    TableUnlisted: "table_unlisted", Page, Some("poison-event#a-table-is-unusable");
    /// The slot was created after the position of a holding slot, which may
    /// have the only copy of some events. Delivery continues.
    HoldingSlotLeft: "holding_slot_left", Page, None;
    /// The brokers have deleted records of the topic that stores the connectors or a position.
    StateExpired: "state_expired", Page, None;
    /// The server receives no more events: it has stopped replicating, or its address leads to a new
    /// primary that lacks the connector's position.
    PrimaryMoved: "primary_moved", Page, Some("database-unavailable#failover");
    /// For ten minutes, a standby would have sent other events than the active instance, or sent them
    /// elsewhere.
    ReplicasConflict: "replicas_conflict", Page, Some("two-relays");
    /// The slot retains over 5 GiB of WAL, is near the server's limit, or holds back vacuum by 500
    /// million transactions.
    LogRetention: "log_retention", Page, Some("disk-filling");
    /// Undelivered changes are older than a day, or than half of their retention period.
    ChangesExpiring: "changes_expiring", Page, Some("behind#change-tables-are-lagging");
    /// The unread part of MySQL's binlog is older than a day, or than half of its retention period.
    BinlogExpiring: "binlog_expiring", Page, Some("behind#the-binlog-is-about-to-expire");
    /// A token expires within two minutes, and its renewal is overdue.
    TokenExpiring: "token_expiring", Page, Some("credentials");
    /// An event in a log has been pending for a minute since its commit.
    EventsLate: "events_late", Page, Some("behind");
    /// A polled row has been pending for a minute.
    RowsLate: "rows_late", Page, Some("behind#polling-is-lagging");
    /// The slot retains more WAL than `max_wal_size`, and the server has no limit.
    LogGrowing: "log_growing", Warn, Some("disk-filling");
    /// Polled rows were rejected too often, and are no longer retried.
    RowsDead: "rows_dead", Warn, Some("poison-event#dead-rows");
    /// Polled rows were rejected, and are being retried.
    RowsRejected: "rows_rejected", Warn, Some("poison-event#dead-rows");
    /// Polled rows are neither pending, delivered nor dead.
    RowsStranded: "rows_stranded", Warn, Some("poison-event#dead-rows");
    /// A new row of a polled table may look delivered, so no marked row is deleted.
    DefaultMark: "default_mark", Warn, Some("behind#polling-is-lagging");
    /// One of several outbox tables is unusable. Delivery continues until the stream contains a row
    /// of it. Or, without the event router, the publication omits wanted updates or deletes.
    TableAtRisk: "table_at_risk", Warn, Some("poison-event#a-table-is-unusable");
    /// A table that is neither listed nor ignored has older rows, and inherits from an outbox or has
    /// nearly its name.
    RowsUnlisted: "rows_unlisted", Warn, Some("poison-event#a-table-is-unusable");
    /// The connector has no usable outbox yet, and waits for the application to create one.
    TableAwaited: "table_awaited", Warn, Some("poison-event#a-table-is-unusable");
    /// The active instance sends other events than this standby would, or sends them elsewhere, as
    /// during a rollout.
    ReplicasDiffer: "replicas_differ", Warn, Some("two-relays");
    /// The server is read-only and does not replicate, so it receives no events.
    ServerReadOnly: "server_read_only", Warn, Some("database-unavailable#failover");
    /// A replication slot that the connector may have used under another `slot.name` retains WAL.
    SlotAbandoned: "slot_abandoned", Warn, Some("decommission");
    /// The connector's store refuses its position record and its gaps, or its name beside its position.
    StateNotStored: "state_not_stored", Warn, None;
    /// The periodic check of the log and the tables fails.
    CheckFailing: "check_failing", Warn, None;
    /// A gap has not been audited yet, or an audit could not rule out a suspected loss.
    GapUnverified: "gap_unverified", Warn, Some("gap");
    /// Another instance is delivering.
    Standby: "standby", Info, Some("two-relays");
    /// The connector is connecting, or sending its snapshot.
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

    /// Returns whether events wait until a person acts, as opposed to an outage or a mere risk.
    pub(crate) const fn needs_intervention(self) -> bool {
        matches!(
            self,
            Self::RelayPanicked
                | Self::OpenFilesExhausted
                | Self::PositionLost
                | Self::ChangesExpired
                | Self::BinlogGap
                | Self::BinlogStopped
                | Self::AuthenticationFailed
                | Self::SchemaRejected
                | Self::DestinationUnavailable
                | Self::Unroutable
                | Self::EventRejected
                | Self::SourceInUse
                | Self::TableNotCaptured
                | Self::TableUnusable
                | Self::RowStateUnclear
                | Self::RowFailed
                | Self::InvalidConfiguration
                | Self::RequirementUnmet
                | Self::CaptureStopped
                | Self::TableMissing
                | Self::PrimaryMoved
        )
    }

    pub(crate) fn find(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|cause| cause.name() == name)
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
    /// The event that the problem is about, if skipping it would release others.
    pub(crate) blocker: Option<Box<Blocker>>,
}

impl Problem {
    /// Creates a problem that is observed now, with its advice spelt for the connector's file.
    pub(crate) fn new(cause: Cause, detail: impl Into<String>) -> Self {
        Self {
            cause,
            since: clock::wall_time(),
            detail: spell(detail.into()),
            blocker: None,
        }
    }

    pub(crate) fn with_blocker(mut self, blocker: Blocker) -> Self {
        self.blocker = Some(Box::new(blocker));
        self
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
    /// first in the table wins and, for the same cause, one that names its blocker, or else the first.
    pub(crate) fn most_urgent(reports: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        let problems = reports.into_iter().flatten();
        problems.min_by_key(|problem| (problem.cause, problem.blocker.is_none()))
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
