//! The records of Kafka Connect's status topic (`KafkaStatusBackingStore`).
//!
//! A connector's record also has the whole report, in a field that Connect ignores.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::ops::{ConnectorReport, ReportedState};
use crate::sink::ConfigRecord;

const CONNECTOR: &str = "status-connector-";
const TASK: &str = "status-task-";

#[derive(Deserialize)]
struct Extension {
    outboxd: ConnectorReport,
}

/// Returns the connector's record, which is a tombstone without a report.
pub(super) fn encode_connector(name: &str, report: Option<&ConnectorReport>) -> ConfigRecord {
    let value = report.map(|report| {
        let mut value = encode_state(&report.connector, report);
        if let Some(fields) = value.as_object_mut() {
            fields.insert("outboxd".to_owned(), json!(report));
        }
        value
    });
    to_record(format!("{CONNECTOR}{name}"), value)
}

/// Returns the record of the only task, which is a tombstone if there is none.
pub(super) fn encode_task(name: &str, report: Option<&ConnectorReport>) -> ConfigRecord {
    let value = report.and_then(|report| Some(encode_state(report.task.as_ref()?, report)));
    to_record(format!("{TASK}{name}-0"), value)
}

/// Returns the name in a connector's record, and its report if outboxd has written one.
pub(super) fn decode(record: &ConfigRecord) -> Option<(&str, Option<ConnectorReport>)> {
    let name = record.key.strip_prefix(CONNECTOR)?;
    let value = record.value.as_deref().unwrap_or_default();
    let extension = serde_json::from_slice::<Extension>(value).ok();
    Some((name, extension.map(|extension| extension.outboxd)))
}

fn encode_state(state: &ReportedState, report: &ConnectorReport) -> Value {
    json!({
        "state": state.state,
        "trace": state.trace,
        "worker_id": report.worker_id,
        // Connect does not replace a status whose generation is higher than its own.
        "generation": 0,
    })
}

fn to_record(key: String, value: Option<Value>) -> ConfigRecord {
    ConfigRecord {
        key,
        value: value.map(|value| value.to_string().into_bytes()),
    }
}
