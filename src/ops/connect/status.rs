//! Connector and task status in Kafka Connect's format.

use serde::Serialize;

use super::{VERSION, connector_type, idle_state};
use crate::ops::health::ConnectorHealthState;
use crate::ops::{ConnectorStatus, IdleState};

/// The status of a connector and its task.
#[derive(Serialize)]
pub(super) struct StatusResponse {
    name: String,
    connector: InstanceState,
    pub(super) tasks: Vec<TaskState>,
    #[serde(rename = "type")]
    kind: &'static str,
}

#[derive(Serialize)]
struct InstanceState {
    state: &'static str,
    worker_id: String,
    version: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<String>,
}

#[derive(Serialize)]
pub(super) struct TaskState {
    id: u32,
    #[serde(flatten)]
    part: InstanceState,
}

impl StatusResponse {
    pub(super) fn new(connector: &ConnectorStatus, worker: &str) -> Self {
        let state = connector.health().state();
        let instance_state = |state, trace| InstanceState {
            state,
            trace,
            worker_id: worker.to_owned(),
            version: VERSION,
        };
        let idle = idle_state(connector);
        let failure = connector.task_failure();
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
        let trace = failure
            .as_ref()
            .or(state.problem())
            .map(ToString::to_string);
        let task = (idle != Some(IdleState::Stopped)).then(|| TaskState {
            id: 0,
            part: instance_state(task_state, trace.clone()),
        });
        Self {
            name: connector.info().name.clone(),
            connector: instance_state(connector_state, idle.and(trace)),
            tasks: Vec::from_iter(task),
            kind: connector_type(connector),
        }
    }

    /// Marks the connector and its task as restarting.
    pub(super) fn restarting(mut self) -> Self {
        self.connector.state = "RESTARTING";
        self.connector.trace = None;
        for task in &mut self.tasks {
            task.part.state = "RESTARTING";
            task.part.trace = None;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Cause, Problem};
    use crate::ops::{ConnectorInfo, Monitor};

    #[test]
    fn task_runs_only_if_no_person_is_needed() {
        let connector = Monitor::new("test").connector(ConnectorInfo::named("claims"));
        let task_state = || {
            StatusResponse::new(&connector, "worker").tasks[0]
                .part
                .state
        };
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
