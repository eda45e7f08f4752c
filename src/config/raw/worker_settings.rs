//! Warns about settings that normally come from the Connect worker, if nothing specifies them.
//!
//! Without these settings, records may be serialised differently or sent to the wrong brokers.

use super::RawConfig;
use crate::config::dialect::KeyConvention;
use crate::config::options::names::{MODE, SINK_TYPE, uses_worker_brokers};
use crate::config::report::ConfigReport;

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

/// Returns whether the sink is the only one to which Kafka Connect can have written.
pub(super) fn sends_to_kafka(raw: &RawConfig) -> bool {
    let sink = raw.get(SINK_TYPE);
    sink.is_none_or(|sink| uses_worker_brokers(sink.text()))
}

/// Warns if neither the connector nor a worker specifies the converters or the brokers.
pub(in crate::config) fn warn_if_missing(
    raw: &RawConfig,
    sends_changes: bool,
    report: &mut ConfigReport,
) {
    if raw.dialect() != KeyConvention::Connect {
        return;
    }
    let worker = match raw.has_worker() {
        true => "by the connector or the Connect worker",
        false => "and the Connect worker's settings are unknown",
    };
    let is_kafka = sends_to_kafka(raw);
    let is_set = |key: &str| raw.get(key).is_some();
    let is_native_config = is_set(MODE);
    let missing = |key: &str| !is_native_config && !is_set(key);
    let missing = (missing("key.converter"), missing("value.converter"));
    let (key, record_parts, missing_keys) = match missing {
        (true, true) => (
            "key.converter",
            "keys and values",
            "key.converter and value.converter",
        ),
        (true, false) => ("key.converter", "keys", "key.converter"),
        (false, true) => ("value.converter", "values", "value.converter"),
        (false, false) => ("", "", ""),
    };
    if !key.is_empty() {
        let format = if sends_changes {
            "with JsonConverter, as in Debezium's image"
        } else {
            "as plain text, without the quotes or schemas that JsonConverter adds"
        };
        let message =
            format!("no converter is specified {worker}: {record_parts} will be sent {format}");
        let remedy = format!("set {missing_keys} here, or pass the worker file with --worker FILE");
        report.warning(raw.connector(), key, message, remedy);
        if is_kafka {
            report.mark_guess();
        }
    }
    let has_brokers = raw.iter().any(|(key, _)| {
        let key = key.strip_prefix("producer.override.").unwrap_or(key);
        key.strip_prefix("producer.").unwrap_or(key) == BOOTSTRAP_SERVERS
    });
    if !has_brokers && is_kafka {
        let message =
            format!("no brokers are specified {worker}: events will be sent to localhost:9092");
        let remedy =
            format!("set {BOOTSTRAP_SERVERS} here, or pass the worker file with --worker FILE");
        report.warning(raw.connector(), BOOTSTRAP_SERVERS, message, remedy);
    }
}
