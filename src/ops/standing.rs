//! What a connector's state in one replica means for the other replicas of a worker.

use super::ConnectorStatus;
use super::health::ConnectorHealthState;
use crate::clock;
use crate::model::Cause;

/// How a replica stands towards a connector that it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Delivering,
    /// It is sending a snapshot.
    Snapshot,
    /// Another replica has the source, and this one could take over.
    Standby,
    Paused,
    /// It is starting, or has a problem from which it has not recovered.
    Unable,
}

impl ConnectorStatus {
    pub(crate) fn standing(&self) -> Standing {
        let state = self.health().state();
        if state == ConnectorHealthState::Paused {
            return Standing::Paused;
        }

        let has_error = self.progress().unresolved().is_some();
        if has_error || self.task_failure().is_some() {
            return Standing::Unable;
        }

        let stoppage = self.health().check_ready(clock::now()).err();
        let has_reached_brokers = self.health().standby_problem().is_none();
        match stoppage.map(|problem| problem.cause) {
            None | Some(Cause::Starting) if self.counters().is_snapshot_running() => {
                Standing::Snapshot
            }
            None if self.is_on_standby() => Standing::Standby,
            None => Standing::Delivering,
            Some(Cause::Standby) if has_reached_brokers => Standing::Standby,
            Some(_) => Standing::Unable,
        }
    }

    /// Returns whether an unavailable database is what keeps the connector from delivering.
    pub(crate) fn is_awaiting_database(&self) -> bool {
        let stoppage = self.verdict(clock::now()).stoppage;
        stoppage.is_some_and(|problem| problem.cause == Cause::DatabaseUnavailable)
    }

    /// Returns whether another instance has the log, or all polled tables.
    pub(crate) fn is_on_standby(&self) -> bool {
        let verdict = self.verdict(clock::now());
        let mut problems = verdict.stoppage.iter().chain(&verdict.others);
        problems.any(|problem| problem.cause == Cause::Standby)
    }
}
