//! The configuration of a distributed worker, and of the connectors that are registered with it.

use std::path::{Path, PathBuf};

use super::environment::Environment;
use super::explain::{Explanation, explain_raw};
use super::load::{LoadedConnector, resolve_raw};
use super::memory::{Budget, MemorySettings};
use super::options::names::MODE;
use super::options::{self, Admission};
use super::raw::WorkerLayers;
use super::raw::overrides::is_secret_override;
use super::reader::ConfigReader;
use super::report::{ConfigErrors, ConfigFinding, ConfigReport};
use super::resolve::worker::{self, WorkerSettings};
use super::settings::DeliveryOptions;
use super::source::Connector;
use crate::model::{
    ConnectorClass, DatabaseKind, HIDDEN_VALUE, SubmittedConfig, registered_argument,
};

const DROP_ON_STOP: &str = "slot.drop.on.stop";
/// Options that Kafka Connect defines for every connector, and that are never secret.
const FRAMEWORK_OPTIONS: [&str; 7] = [
    "name",
    ConnectorClass::KEY,
    "tasks.max",
    "topics",
    "key.converter",
    "value.converter",
    "header.converter",
];

/// The settings that a worker was started with.
pub(crate) struct WorkerConfig {
    pub(crate) settings: WorkerSettings,
    pub(crate) warnings: Vec<ConfigFinding>,
    file: Option<PathBuf>,
    layers: WorkerLayers,
    budget: Budget,
}

impl WorkerConfig {
    /// Loads the worker's file or else its variables. Returns `None` unless they name a config topic.
    ///
    /// # Errors
    /// Returns all problems together.
    pub(crate) fn load(
        file: Option<&Path>,
        overrides: &[String],
        environment: &Environment,
    ) -> Result<Option<Self>, ConfigErrors> {
        let mut report = ConfigReport::default();
        let Some(layers) = WorkerLayers::read(file, overrides, environment, &mut report) else {
            return report.finish(Some(())).map(|_| None);
        };
        let raw = layers.for_worker(&mut report);
        let reader = &mut ConfigReader::new(&raw, &mut report);
        let parts = worker::settings(reader).zip(MemorySettings::read(reader));
        let ((settings, memory), warnings) = report.finish(parts)?;
        Ok(Some(Self {
            settings,
            warnings,
            file: file.map(Path::to_owned),
            layers,
            budget: memory.budget,
        }))
    }

    /// Loads a registered connector, whose options are untrusted. May read files.
    ///
    /// # Errors
    /// Returns all problems together.
    pub(crate) fn load_connector(
        &self,
        name: &str,
        submitted: &SubmittedConfig,
    ) -> Result<LoadedConnector, ConfigErrors> {
        let mut report = ConfigReport::default();
        let raw = self.layers.for_connector(name, submitted, &mut report);
        let (argument, file) = (registered_argument(name), self.file.as_deref());
        let config = raw.and_then(|raw| resolve_raw(&raw, &argument, file, &mut report).1);
        let (mut config, mut warnings) = report.finish(config)?;
        for warning in warnings.iter_mut().filter(|it| it.key == DROP_ON_STOP) {
            "has no effect because a worker keeps every slot".clone_into(&mut warning.what);
            "remove this option".clone_into(&mut warning.remedy);
        }
        let common = config.common_mut();
        name.clone_into(&mut common.name);
        common.http.clone_from(&self.settings.http);
        self.lend_client(&mut config);
        Ok(LoadedConnector { config, warnings })
    }

    /// Lets a connector use the worker's login for the worker's offsets topic.
    pub(crate) fn lend_client(&self, connector: &mut Connector) {
        connector.common_mut().worker_client = Some(self.settings.client.clone());
    }

    /// Explains how each option of a registered connector is interpreted.
    pub(crate) fn explain(&self, name: &str, submitted: &SubmittedConfig) -> Explanation {
        let mut report = ConfigReport::default();
        let raw = self.layers.for_connector(name, submitted, &mut report);
        let (argument, file) = (registered_argument(name), self.file.as_deref());
        explain_raw(raw, &argument, file, report)
    }

    /// Returns the connector as the worker starts it: within one of `shares` shares of the memory
    /// budget, and keeping its slot when it stops, because an update or a restart also stops it.
    pub(crate) fn fit(&self, connector: &Connector, shares: usize) -> Connector {
        let mut fitted = connector.clone();
        fitted.common_mut().delivery = self.limits(connector, shares);
        fitted.keep_slot();
        fitted
    }

    /// Returns the connector's limits within one of `shares` shares of the memory budget.
    pub(crate) fn limits(&self, connector: &Connector, shares: usize) -> DeliveryOptions {
        let mut limits = connector.delivery;
        self.budget.enforce(shares, &mut limits);
        limits
    }
}

/// Returns whether a registered connector can set this option.
pub(crate) fn is_registrable(key: &str) -> bool {
    matches!(
        options::admission(key),
        Admission::Allowed | Admission::NamesFiles
    )
}

/// Returns a connector that has only this one's server and replication slot, if it may have a slot.
pub(crate) fn reduce_to_slot(config: &SubmittedConfig) -> Option<SubmittedConfig> {
    class_of(config).filter(|class| class.name == DatabaseKind::Postgres.class().name)?;

    let mut reduced = config.clone();
    let kept = [
        ConnectorClass::KEY,
        MODE,
        "slot.name",
        "database.",
        "driver.",
    ];
    reduced.retain(|key, _| kept.iter().any(|prefix| key.starts_with(prefix)));
    reduced.entry(MODE.to_owned()).or_insert("log".to_owned());
    Some(reduced)
}

/// Returns the connector's class, unless it is another product's.
fn class_of(config: &SubmittedConfig) -> Option<ConnectorClass> {
    ConnectorClass::find(config.get(ConnectorClass::KEY)?.trim())
}

/// Replaces each value that may be a secret. A reference to a config provider is not one.
pub(crate) fn mask_secrets(config: &SubmittedConfig) -> SubmittedConfig {
    let is_foreign = class_of(config).is_none();
    let mask = |(key, text): (&String, &String)| {
        // Any option of another product may be a secret, and so may one of an unknown transform.
        let may_be_secret = is_foreign && !FRAMEWORK_OPTIONS.contains(&key.as_str())
            || options::is_secret_variable(key);
        let is_secret =
            is_secret_override(key, text) || may_be_secret && is_secret_override("password", text);
        let text = if is_secret { HIDDEN_VALUE } else { text };
        (key.clone(), text.to_owned())
    };
    config.iter().map(mask).collect()
}
