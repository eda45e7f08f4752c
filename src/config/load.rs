//! Runs the loading stages for one connector.

use std::path::Path;

use super::connector::Connector;
use super::environment::Environment;
use super::memory::MemorySettings;
use super::origin::{Layer, Origin};
use super::raw::{self, RawConfig};
use super::reader::ConfigReader;
use super::report::{ConfigErrors, ConfigFinding, ConfigReport};
use super::transforms::Transforms;
use super::{forms, inputs, provider, resolve, worker_settings};

/// The result of [`load_connector`].
#[derive(Debug, Clone)]
pub(crate) struct LoadedConnector {
    /// The configuration.
    pub(crate) config: Connector,
    /// Warnings about settings that do not have their expected effect, sorted by origin.
    pub(crate) warnings: Vec<ConfigFinding>,
}

/// Loads one connector from the Connect worker's file, the connector's file and the `--set`
/// arguments (`key=value`), in increasing order of precedence. `${env:NAME}` is looked up in
/// `environment`. An empty path selects a Debezium Server configured only by environment variables.
///
/// # Errors
/// Returns all problems together; see [`ConfigErrors`].
pub(crate) fn load_connector(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
) -> Result<LoadedConnector, ConfigErrors> {
    let report = ConfigReport::default();
    load_into(connector, worker, overrides, environment, report)
}

/// Like [`load_connector`], but refuses a value that cannot be verified instead of assuming it.
///
/// # Errors
/// Returns all problems together.
pub(crate) fn load_verified(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
) -> Result<LoadedConnector, ConfigErrors> {
    let report = ConfigReport::refusing_assumptions();
    load_into(connector, worker, overrides, environment, report)
}

fn load_into(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
    mut report: ConfigReport,
) -> Result<LoadedConnector, ConfigErrors> {
    let loaded = load_with_memory(connector, worker, overrides, environment, &mut report);
    let config = loaded.map(|(config, _)| config);
    let (config, warnings) = report.finish(config)?;
    Ok(LoadedConnector { config, warnings })
}

/// Runs both loading stages. Returns `None` only if a problem has been reported.
pub(super) fn load_with_memory(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
    report: &mut ConfigReport,
) -> Option<(Connector, MemorySettings)> {
    let raw = load_raw(connector, worker, overrides, environment, report)?;
    let config = resolve_raw(&raw, connector, worker, report).1?;
    let memory = MemorySettings::read(&mut ConfigReader::new(&raw, report))?;
    Some((config, memory))
}

/// Runs the second loading stage. The configuration is `None` only if a problem was reported.
pub(super) fn resolve_raw(
    raw: &RawConfig,
    connector: &Path,
    worker: Option<&Path>,
    report: &mut ConfigReport,
) -> (Transforms, Option<Connector>) {
    let transforms = Transforms::read(&mut ConfigReader::new(raw, report));
    let config = resolve::resolve(raw, &transforms, connector, worker, report);
    (transforms, config)
}

/// Runs the first loading stage, which collects the keys and values from all inputs.
pub(super) fn load_raw(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
    report: &mut ConfigReport,
) -> Option<RawConfig> {
    let worker_file = worker.map(|worker| forms::worker(worker, environment, report));
    let input = forms::connector(connector, environment, report);
    // Command-line arguments take precedence over environment variables.
    let mut override_entries = inputs::read_variables(environment);
    override_entries.extend(inputs::read_overrides(overrides, report));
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
    input.add_variables(&override_entries, environment, report);
    let mut raw = RawConfig::merge(connector, input, override_entries, environment, report);
    provider::resolve(&mut raw, environment, report);
    raw::old_names::apply_debezium_aliases(&mut raw, report);
    raw::old_names::apply_cosmos_aliases(&mut raw);
    raw.report_invalid(report);
    worker_settings::warn_if_missing(&raw, report);
    Some(raw)
}
