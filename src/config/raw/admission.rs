//! Admits the options of a registration, which is untrusted.

use std::path::Path;

use super::RawConfig;
use crate::config::entry::{Entries, Entry};
use crate::config::limits;
use crate::config::options::names::SINK_TYPE;
use crate::config::options::{self, Admission};
use crate::config::origin::{Layer, Origin};
use crate::config::report::ConfigReport;
use crate::model::SubmittedConfig;

const OVERRIDE_POLICY: &str = "connector.client.config.override.policy";
const OVERRIDE_ALLOW_LIST: &str = "connector.client.config.override.allowlist";
/// The options that the policy `Principal` allows.
const PRINCIPAL_OPTIONS: &str = "security.protocol,sasl.mechanism,sasl.jaas.config";
/// The other sinks would discard events, or write them to the worker's log.
const BROKER_SINKS: [&str; 3] = ["kafka", "rabbitmq", "servicebus"];
const ASK_OPERATOR: &str = "remove it, or have the worker's operator set it with --set";

/// Returns the entries for the options that a registration may set, and reports the others.
pub(super) fn admit(
    argument: &Path,
    config: &SubmittedConfig,
    worker: &Entries,
    report: &mut ConfigReport,
) -> Entries {
    let origin = Origin::file(Layer::Connector, &argument.to_string_lossy().into());
    let mut entries = Entries::new();
    for (key, text) in config {
        if let Err(limit) = limits::check_property(key, text) {
            report.problem(&origin, "", limit.to_string(), limit.fix());
            continue;
        }
        match options::admission(key) {
            Admission::Refused => {
                let message = "a registered connector cannot set this option";
                report.problem(&origin, key, message, ASK_OPERATOR);
            }
            Admission::Ignored => {
                let message = "has no effect in a registered connector, as in Kafka Connect";
                report.warning(&origin, key, message, "set it in the worker instead");
            }
            _ if !is_allowed_by_policy(key, worker) => {
                let message = format!("the worker's {OVERRIDE_POLICY} does not allow this option");
                report.problem(&origin, key, message, "remove it, or change that policy");
            }
            Admission::Allowed | Admission::NamesFiles => {
                let mut entry = Entry::new(key, text.clone(), origin.clone());
                entry.is_submitted = true;
                entries.push((key.clone(), entry));
            }
        }
    }
    entries
}

/// Applies Kafka Connect's policy for client options. An unknown policy allows none.
pub(super) fn is_allowed_by_policy(key: &str, worker: &Entries) -> bool {
    let Some(name) = key.strip_prefix("producer.override.") else {
        return true;
    };
    let setting = |wanted: &str| {
        let entry = worker.iter().rfind(|(key, _)| key == wanted);
        entry.map(|(_, entry)| entry.text().trim())
    };
    let class = setting(OVERRIDE_POLICY).unwrap_or("All");
    let policy = class.rsplit('.').next().unwrap_or(class);
    let allowed = match policy.trim_end_matches("ConnectorClientConfigOverridePolicy") {
        "All" => return true,
        "Principal" => PRINCIPAL_OPTIONS,
        "Allowlist" => setting(OVERRIDE_ALLOW_LIST).unwrap_or_default(),
        _ => "",
    };
    allowed.split(',').any(|allowed| allowed.trim() == name)
}

/// Checks the submitted values, once their references have been expanded.
pub(super) fn check_values(raw: &RawConfig, report: &mut ConfigReport) {
    let grants = raw.grants();
    let entries = raw
        .iter()
        .filter(|(_, it)| it.is_submitted && it.is_usable());
    for (key, entry) in entries {
        let text = entry.text().trim();
        let is_sink = |name: &&str| name.eq_ignore_ascii_case(text);
        if key == SINK_TYPE && !BROKER_SINKS.iter().any(is_sink) {
            let message = "a registered connector cannot use this sink";
            let fix = format!("use {}", BROKER_SINKS.join(" or "));
            report.problem(entry.origin(), key, message, fix);
        }
        let names_files = options::admission(key) == Admission::NamesFiles
            && !matches!(text, "" | "system")
            && !text.starts_with("-----BEGIN ");
        // Some of these options take a list.
        let mut files = text.split(',').map(str::trim).chain([text]);
        if names_files && !files.all(|file| grants.exposes(file)) {
            let message = "a registered connector can name only a file that one of the worker's \
                           config providers exposes";
            let fix = "enable a DirectoryConfigProvider in the worker's config.providers, with the \
                       file's directory in its param.allowed.paths";
            report.problem(entry.origin(), key, message, fix);
        }
    }
}
