//! Reads the inputs, and applies each step of the layering in order.

use std::path::Path;

use super::{
    RawConfig, admission, credentials, effect, old_names, overrides, references,
    resource_credentials, worker_settings,
};
use crate::config::dialect::KeyConvention;
use crate::config::entry::Entries;
use crate::config::environment::Environment;
use crate::config::forms::ConnectorInput;
use crate::config::origin::{Layer, Origin};
use crate::config::report::ConfigReport;
use crate::config::{forms, options};
use crate::model::{SubmittedConfig, registered_argument};

/// Collects the keys and values from all inputs.
pub(in crate::config) fn load_raw(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
    report: &mut ConfigReport,
) -> Option<RawConfig> {
    report.start_connector();
    let worker_file = worker.map(|worker| forms::worker(worker, environment, report));
    let input = forms::connector(connector, environment, report);
    let mut override_entries = overrides::read(overrides, environment, report);
    // Stop if a file is unreadable; otherwise all of its keys would be reported as missing.
    let worker_file = match worker_file {
        Some(None) => return None,
        Some(input) => input,
        None => None,
    };
    let mut input = input?;
    let has_other_input = worker_file.is_some()
        || override_entries
            .iter()
            .any(|(key, _)| key == "topic.prefix");
    if input.connector.is_empty() && !has_other_input {
        let file = Origin::file(Layer::Connector, &connector.to_string_lossy().into());
        let remedy = "add the connector settings";
        report.problem(&file, "", "the file contains no settings", remedy);
        return None;
    }
    if let Some(worker_file) = worker_file {
        input.add_worker(worker_file);
    }
    if input.dialect == KeyConvention::Server {
        overrides::accept_server_keys(&mut override_entries);
    }
    let written = input.written();
    input.add_variables(&override_entries, environment, report);
    let mut raw = layer(connector, input, override_entries, environment, report);
    raw.written = written;
    Some(raw)
}

fn layer(
    connector: &Path,
    mut input: ConnectorInput,
    overrides: Entries,
    environment: &Environment,
    report: &mut ConfigReport,
) -> RawConfig {
    resource_credentials::apply(&mut input, &overrides, environment, report);
    let mut raw = RawConfig::merge(connector, input, overrides, environment, report);
    references::expand(&mut raw, environment, report);
    old_names::apply_debezium_aliases(&mut raw, report);
    old_names::apply_cosmos_aliases(&mut raw);
    report_invalid(&mut raw, report);
    raw
}

/// The trusted inputs of a distributed worker, which each registration is layered between.
pub(in crate::config) struct WorkerLayers {
    worker: Entries,
    overrides: Entries,
    environment: Environment,
}

impl WorkerLayers {
    /// Reads the worker's file or else its variables. Returns `None` if they are unusable, or do not
    /// describe a distributed worker.
    pub(in crate::config) fn read(
        file: Option<&Path>,
        overrides: &[String],
        environment: &Environment,
        report: &mut ConfigReport,
    ) -> Option<Self> {
        let worker = match file {
            Some(file) => forms::worker(file, environment, report)?.entries,
            None => forms::worker_variables(environment, report),
        };
        let mut keys = worker.iter().map(|(key, _)| key);
        keys.find(|key| *key == options::names::CONFIG_TOPIC)?;
        Some(Self {
            worker,
            overrides: overrides::read(overrides, environment, report),
            environment: environment.clone(),
        })
    }

    /// Returns the worker's own settings. Those of its producers are for events only.
    pub(in crate::config) fn for_worker(&self, report: &mut ConfigReport) -> RawConfig {
        let mut worker = self.worker.clone();
        worker.retain(|(key, _)| !key.starts_with("producer."));
        let input = ConnectorInput::submitted(Entries::new(), worker);
        let (name, overrides) = (Path::new("the worker"), self.overrides.clone());
        layer(name, input, overrides, &self.environment, report)
    }

    /// Returns a registered connector's settings, or `None` if it exceeds its permissions. Nothing
    /// may then resolve them, because that reads files.
    pub(in crate::config) fn for_connector(
        &self,
        name: &str,
        config: &SubmittedConfig,
        report: &mut ConfigReport,
    ) -> Option<RawConfig> {
        let argument = registered_argument(name);
        let entries = admission::admit(&argument, config, &self.worker, report);
        let input = ConnectorInput::submitted(entries, self.worker.clone());
        let (overrides, environment) = (self.overrides.clone(), &self.environment);
        let raw = layer(&argument, input, overrides, environment, report);
        admission::check_values(&raw, report);
        credentials::check(&raw, report);
        report.problems().is_empty().then_some(raw)
    }
}

/// Reports invalid values, except those overridden by another input, and unknown or assumed
/// values of options that have an effect. Removes the keys that are assumed not to be set.
fn report_invalid(raw: &mut RawConfig, report: &mut ConfigReport) {
    for (key, entry) in &raw.entries {
        let is_needed = || {
            options::is_essential(key, entry.origin().layer())
                && !effect::is_unused_avro_option(raw, key)
        };
        if entry.is_uncertain() && !key.starts_with("outboxd.") && !is_needed() {
            continue;
        }
        if let Some((message, remedy)) = &entry.error {
            report.problem(entry.origin(), &raw.display_key(key), message, remedy);
        } else if let Some((message, remedy)) = &entry.assumption {
            let value = match entry.is_unset() {
                true => "that the option is not set".to_owned(),
                false => entry.display_value(),
            };
            let display_key = raw.display_key(key);
            report.assumption(entry.origin(), &display_key, message, &value, remedy);
            let is_converter = matches!(key.as_str(), "key.converter" | "value.converter");
            if is_converter && !entry.is_unset() && worker_settings::sends_to_kafka(raw) {
                report.mark_guess();
            }
        }
    }
    raw.entries.retain(|_, entry| !entry.is_unset());
}
