//! Connector and task status in Kafka Connect's format.

use serde::Serialize;

use super::{VERSION, connector_type};
use crate::ops::{ConnectorReport, ConnectorStatus, ReportedState};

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
    state: String,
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
    pub(super) fn new(connector: &ConnectorStatus, report: ConnectorReport) -> Self {
        let instance_state = |ReportedState { state, trace }| InstanceState {
            state,
            trace,
            worker_id: report.worker_id.clone(),
            version: VERSION,
        };
        let task = report.task.map(|task| TaskState {
            id: 0,
            part: instance_state(task),
        });

        Self {
            name: connector.info().name.clone(),
            connector: instance_state(report.connector),
            tasks: Vec::from_iter(task),
            kind: connector_type(connector),
        }
    }

    pub(super) fn has_failed_task(&self) -> bool {
        self.tasks.iter().any(|task| task.part.state == "FAILED")
    }

    /// Marks the connector and its task as restarting.
    pub(super) fn restarting(mut self) -> Self {
        "RESTARTING".clone_into(&mut self.connector.state);
        self.connector.trace = None;
        for task in &mut self.tasks {
            "RESTARTING".clone_into(&mut task.part.state);
            task.part.trace = None;
        }
        self
    }
}
