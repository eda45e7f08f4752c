//! The records of Kafka Connect's status topic (`KafkaStatusBackingStore`).
//!
//! A connector's record also has the whole report, in a field that Connect ignores.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::clock;
use crate::ops::{ConnectorReport, ReportedState};
use crate::sink::ConfigRecord;

const CONNECTOR: &str = "status-connector-";
const TASK: &str = "status-task-";

#[derive(Deserialize)]
struct Extension {
    outboxd: DatedReport,
}

#[derive(Serialize, Deserialize)]
pub(super) struct DatedReport {
    #[serde(flatten)]
    pub(super) report: ConnectorReport,
    /// The Unix time of the write, in milliseconds.
    written_at: u64,
    /// The random ID of the process that has written it. Releases up to 0.1.5 write none.
    pub(super) process: Option<String>,
}

impl DatedReport {
    pub(super) const fn written_at(&self) -> Duration {
        Duration::from_millis(self.written_at)
    }
}

/// Returns the connector's record, which is a tombstone without a report.
pub(super) fn encode_connector(
    name: &str,
    report: Option<&ConnectorReport>,
    process: &str,
) -> ConfigRecord {
    let value = report.map(|report| {
        let mut value = encode_state(&report.connector, report);
        if let Some(fields) = value.as_object_mut() {
            let dated = DatedReport {
                report: report.clone(),
                written_at: u64::try_from(clock::unix_time().as_millis()).unwrap_or_default(),
                process: Some(process.to_owned()),
            };
            fields.insert("outboxd".to_owned(), json!(dated));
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

/// Returns the name in a connector's record, and its report if outboxd has written it.
pub(super) fn decode(record: &ConfigRecord) -> Option<(&str, Option<DatedReport>)> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::stored_formats::{assert_preserved, read_sample};

    #[test]
    fn status_of_format_6_opens_whole() {
        let text = read_sample("format-6-status.json");
        let mut value: Value = serde_json::from_str(&text).unwrap();
        let record = to_record("status-connector-claims".to_owned(), Some(value.clone()));

        let Some(("claims", Some(dated))) = decode(&record) else {
            panic!("the record has no report");
        };
        assert_eq!(dated.process, None);
        assert_eq!(dated.written_at(), Duration::from_secs(1_798_800_101));

        // A new record has a new time.
        value["outboxd"]["written_at"].take();
        let rewritten = encode_connector("claims", Some(&dated.report), "process");
        let mut rewritten: Value = serde_json::from_slice(&rewritten.value.unwrap()).unwrap();
        rewritten["outboxd"]["written_at"].take();
        assert_preserved(&value.to_string(), &rewritten.to_string());
    }
}
