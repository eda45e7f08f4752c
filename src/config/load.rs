//! Runs the loading stages for one connector.

use std::path::Path;

use super::environment::Environment;
use super::memory::MemorySettings;
use super::raw::worker_settings::warn_if_missing;
use super::raw::{RawConfig, load_raw};
use super::reader::ConfigReader;
use super::report::{ConfigErrors, ConfigFinding, ConfigReport};
use super::resolve;
use super::source::Connector;
use super::transforms::Transforms;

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

/// Runs all loading stages. Returns `None` only if a problem has been reported.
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

/// Runs the last loading stage. The configuration is `None` only if a problem was reported.
pub(super) fn resolve_raw(
    raw: &RawConfig,
    connector: &Path,
    worker: Option<&Path>,
    report: &mut ConfigReport,
) -> (Transforms, Option<Connector>) {
    let transforms = Transforms::read(&mut ConfigReader::new(raw, report));
    warn_if_missing(raw, transforms.sends_changes(), report);
    report.set_spelling(&raw.spelling(transforms.router_alias()));
    let config = resolve::resolve(raw, &transforms, connector, worker, report);
    (transforms, config)
}
