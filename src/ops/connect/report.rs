//! Determines a connector's state, offset and topics, and which replica's view of them applies.

use std::collections::BTreeMap;

use super::idle_state;
use crate::ops::health::ConnectorHealthState;
use crate::ops::reports::{ConnectorReport, Involvement, ReportBoard, ReportedState};
use crate::ops::{ConnectorStatus, IdleState, Monitor, Registration};

impl Monitor {
    /// Returns this replica's view of each registered connector, if it has a status topic.
    pub(crate) fn own_reports(&self) -> BTreeMap<String, ConnectorReport> {
        let connectors = self.connectors().into_iter();
        let report = |connector: ConnectorStatus| {
            let (_, report) = self.shared_report(&connector)?;
            Some((connector.name().to_owned(), report))
        };
        connectors.filter_map(report).collect()
    }

    /// Returns the report of the replica that speaks for the connector, unless that is this one.
    pub(crate) fn foreign_report(&self, connector: &ConnectorStatus) -> Option<ConnectorReport> {
        let (board, own) = self.shared_report(connector)?;
        // The author of an earlier report may be this replica's dead predecessor.
        let has_failed = own.task.as_ref().is_some_and(|task| task.state == "FAILED");
        if has_failed && board.predates_start(connector.name()) {
            return None;
        }

        let foreign = board.foreign(connector.name(), own.version);
        foreign.filter(|foreign| foreign.involvement >= own.involvement)
    }

    /// Returns what the API says about a connector. `listener` names a process without a status topic.
    pub(crate) fn report_on(&self, connector: &ConnectorStatus, listener: &str) -> ConnectorReport {
        let own = || Some(self.shared_report(connector)?.1);
        let shared = self.foreign_report(connector).or_else(own);
        shared.unwrap_or_else(|| connector.to_report(listener))
    }

    /// Returns this replica's report, if the connector is one on which the replicas exchange them.
    fn shared_report(
        &self,
        connector: &ConnectorStatus,
    ) -> Option<(&ReportBoard, ConnectorReport)> {
        let board = self.worker()?.reports();
        let mut report = connector.to_report(&board.worker_id()?);
        report.version?;
        board.complete_topics(connector.name(), &mut report);
        Some((board, report))
    }
}

impl ConnectorStatus {
    pub(super) fn to_report(&self, worker_id: &str) -> ConnectorReport {
        let state = self.health().state();
        let idle = idle_state(self);
        let failure = self.task_failure();
        let (connector_state, task_state) = match &state {
            _ if idle == Some(IdleState::Stopped) => ("STOPPED", "STOPPED"),
            _ if idle == Some(IdleState::Unassigned) => ("UNASSIGNED", "UNASSIGNED"),
            _ if idle == Some(IdleState::Failed) => ("FAILED", "FAILED"),
            // As in Connect, the connector keeps running when its task fails.
            ConnectorHealthState::Failed(_) => ("RUNNING", "FAILED"),
            ConnectorHealthState::Paused => ("PAUSED", "PAUSED"),
            _ if failure.is_some() => ("RUNNING", "FAILED"),
            ConnectorHealthState::Starting(_) => ("RUNNING", "UNASSIGNED"),
            // As in Debezium, a transient error is not reported as a failure.
            ConnectorHealthState::Waiting(_)
            | ConnectorHealthState::Standby(_)
            | ConnectorHealthState::Streaming
            | ConnectorHealthState::Degraded(_)
            | ConnectorHealthState::Finishing(_) => ("RUNNING", "RUNNING"),
        };
        let problem = failure.as_ref().or(state.problem());
        let trace = problem.map(ToString::to_string);

        let version = match self.registration() {
            Some(Registration::Stored { version, .. }) => Some(*version),
            _ => None,
        };
        ConnectorReport {
            worker_id: worker_id.to_owned(),
            version,
            involvement: self.involvement_in(&state),
            connector: ReportedState {
                state: connector_state.to_owned(),
                trace: idle.and(trace.clone()),
            },
            task: (idle != Some(IdleState::Stopped)).then(|| ReportedState {
                state: task_state.to_owned(),
                trace,
            }),
            lsn: self.confirmed_lsn(),
            topics: self.topics_since_reset(),
        }
    }

    pub(crate) fn involvement(&self) -> Involvement {
        self.involvement_in(&self.health().state())
    }

    fn involvement_in(&self, state: &ConnectorHealthState) -> Involvement {
        let is_left = matches!(
            self.registration(),
            Some(Registration::Stored { is_left: true, .. })
        );
        match state {
            _ if is_left || self.is_on_standby() => Involvement::Absent,
            _ if state.is_reading() => Involvement::Reading,
            ConnectorHealthState::Starting(_) if self.counters().is_snapshot_running() => {
                Involvement::Reading
            }
            ConnectorHealthState::Starting(None) if self.task_failure().is_none() => {
                Involvement::Starting
            }
            _ => Involvement::Halted,
        }
    }

    /// Returns the LSN confirmed by this process, falling back to the slot's confirmed LSN.
    fn confirmed_lsn(&self) -> Option<u64> {
        let slot = self.slot_watch().view().map(|view| view.confirmed_flush);
        let last_confirmed = match self.registration() {
            Some(Registration::Stored { last_confirmed, .. }) => *last_confirmed,
            _ => None,
        };
        let confirmed = self.confirmed().or(slot.flatten()).or(last_confirmed);

        // Other sources use internal transaction numbers and have no LSN to show.
        let has_slot = !self.info().slot.is_empty();
        confirmed.filter(|_| has_slot).map(|lsn| lsn.offset())
    }

    fn topics_since_reset(&self) -> Vec<String> {
        let topics = self.events_by_topic().into_iter();
        let unchanged = self.reset_topics();
        let used = topics.filter(|topic| !unchanged.contains(topic));
        used.map(|(topic, _)| topic).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::model::{Cause, Problem};
    use crate::ops::{ConnectorInfo, Monitor};

    #[test]
    fn task_runs_only_if_no_person_is_needed() {
        let connector = Monitor::new("test").connector(ConnectorInfo::named("claims"));
        let task_state = || connector.to_report("worker").task.unwrap().state;
        for (cause, expected) in [
            (Cause::AuthenticationFailed, "FAILED"),
            (Cause::BrokerUnavailable, "RUNNING"),
            (Cause::DestinationUnavailable, "FAILED"),
            (Cause::SourceInUse, "FAILED"),
            (Cause::DatabaseUnavailable, "RUNNING"),
        ] {
            connector.report_waiting(Problem::new(cause, "detail"));
            assert_eq!(task_state(), expected, "{cause}");
        }

        connector.report_streaming(None);
        connector.set_standstill(Some(Problem::new(Cause::PrimaryMoved, "detail")));
        assert_eq!(task_state(), "FAILED");
    }
}
