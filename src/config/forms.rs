//! Readers for the supported configuration file formats.
//!
//! Each format has its own module. Every reader returns the same structure: the connector's
//! properties and, optionally, the worker's, each with its line number. Code outside this module
//! does not depend on the source format.

mod choice;
mod container;
mod document;
mod env_file;
mod excerpt;
mod expression;
mod file;
mod json;
mod manifest;
pub mod properties;
mod readers;
mod script;
mod server;
mod shell;
mod text;
mod validation;
mod variables;
mod worker;
mod yaml;

use std::path::Path;

use super::dialect::{KeyConvention, Notation};
use super::entry::{Entries, Entry};
use super::environment::Environment;
use super::origin::{Layer, Origin};
use super::report::ConfigReport;
use crate::model::SubmittedConfig;
use crate::spelling::Syntax;
pub(super) use container::FACT_PREFIX;
#[cfg(feature = "internals")]
use document::CandidateFile;
use file::{File, WorkerInput};
#[cfg(feature = "internals")]
use readers::parse_document;

/// The path used for a connector that is configured only through environment variables.
const ENVIRONMENT_ONLY_PATH: &str = "";

/// The properties read from a connector file.
pub(super) struct ConnectorInput {
    /// A human-readable description of the file format.
    pub(super) form: &'static str,
    pub(super) dialect: KeyConvention,
    pub(super) notation: Notation,
    pub(super) connector: Entries,
    /// The Connect worker properties, if the file contains any.
    pub(super) worker: Option<Entries>,
    /// The service, container or resource that is the worker, and its location.
    pub(super) worker_description: Option<String>,
}

impl ConnectorInput {
    /// Creates the input for a registration, whose keys are always those of Kafka Connect.
    pub(super) fn submitted(connector: Entries, worker: Entries) -> Self {
        Self {
            form: "a registered connector",
            dialect: KeyConvention::Connect,
            notation: Notation::Keys(Syntax::Json),
            connector,
            worker: Some(worker),
            worker_description: None,
        }
    }

    /// Returns the connector's options as the file states them.
    pub(super) fn written(&self) -> SubmittedConfig {
        let options = self
            .connector
            .iter()
            .filter(|(key, _)| !key.starts_with(FACT_PREFIX));
        options
            .map(|(key, entry)| (key.clone(), entry.text().to_owned()))
            .collect()
    }

    /// Adds the `--worker` file, which takes precedence over a worker in the connector's file.
    pub(super) fn add_worker(&mut self, worker: WorkerInput) {
        let entries = self.worker.get_or_insert_default();
        entries.retain(|(_, entry)| !entry.is_uncertain());
        entries.extend(worker.entries);
        self.worker_description = worker.description.or(self.worker_description.take());
    }

    /// Adds the Connect worker properties from the process environment, unless a worker is already
    /// configured. If no other source specifies the brokers, falls back to `BOOTSTRAP_SERVERS`,
    /// which other applications also use.
    pub(super) fn add_variables(
        &mut self,
        overrides: &Entries,
        environment: &Environment,
        report: &mut ConfigReport,
    ) {
        if self.dialect != KeyConvention::Connect {
            return;
        }
        let entries = |layer, properties, report: &mut ConfigReport| {
            let file = File::new(Path::new(""), layer);
            file.entries(properties, report)
        };
        if self.worker.is_none() {
            let properties = env_file::worker_from_env(environment);
            self.worker = properties.map(|properties| entries(Layer::Worker, properties, report));
        }
        let worker = self.worker.iter().flatten();
        let worker = worker.filter(|(_, entry)| entry.is_usable());
        let keys = self.connector.iter().chain(worker).chain(overrides);
        let mut keys = keys.map(|(key, _)| key.as_str());
        let is_sink_key = |key: &str| {
            let names = ["bootstrap.servers", "producer.override.bootstrap.servers"];
            names.contains(&key) || key == "outboxd.sink.type"
        };
        if !keys.any(is_sink_key)
            && let Some(property) = env_file::brokers_from_env(environment)
        {
            let brokers = entries(Layer::Connector, vec![property], report);
            self.connector.extend(brokers);
        }
    }
}

/// Reads a connector file. Returns `None` if the file is unusable.
pub(super) fn connector(
    path: &Path,
    environment: &Environment,
    report: &mut ConfigReport,
) -> Option<ConnectorInput> {
    if path == ENVIRONMENT_ONLY_PATH {
        let mut connector = server::translate(Entries::new(), environment);
        if !connector.iter().any(|(key, _)| key == "name") {
            let name = Entry::new("name", "debezium-server".to_owned(), Origin::default());
            connector.insert(0, ("name".to_owned(), name));
        }
        return Some(ConnectorInput {
            form: "Debezium Server environment variables",
            dialect: KeyConvention::Server,
            notation: Notation::Variables,
            connector,
            worker: None,
            worker_description: None,
        });
    }
    let file = File::new(path, Layer::Connector);
    let mut document = file.read(environment, report)?;
    let properties = file.select_connector(&mut document, report)?;
    let error = choice::check_worker_file(&properties);
    if let Some(error) = error.or_else(|| choice::check_unrelated_file(&properties)) {
        file.report_error(error, report);
        return None;
    }
    let entries = file.entries(properties, report);
    let dialect = KeyConvention::detect(&entries, environment);
    let (connector, worker) = match dialect {
        KeyConvention::Connect => {
            // Another container in the connector's file may well be an application.
            for worker in document.workers.iter_mut().filter(|it| it.is_doubtful) {
                worker.settings.retain(|_, it| !it.value.is_uncertain());
            }
            let worker = file.as_worker_file().select_worker(&mut document, report);
            let worker = worker.map_err(|error| file.report_error(error, report));
            (entries, worker.ok()?)
        }
        KeyConvention::Server => {
            let entries = server::apply_layers(&file, entries, environment, report);
            (server::translate(entries, environment), None)
        }
    };
    let (worker, description) = worker.map(|it| (it.entries, it.description)).unzip();
    Some(ConnectorInput {
        form: document.form,
        dialect,
        notation: document.notation,
        connector,
        worker,
        worker_description: description.flatten(),
    })
}

/// Reads a Connect worker file. Returns its worker section, or all of its properties if it has no
/// such section, or `None` if the file is unusable.
pub(super) fn worker(
    path: &Path,
    environment: &Environment,
    report: &mut ConfigReport,
) -> Option<WorkerInput> {
    let file = File::new(path, Layer::Worker);
    let mut document = file.read(environment, report)?;
    let worker = file.select_worker(&mut document, report);
    let worker = worker.map_err(|error| file.report_error(error, report));
    worker.ok()?.or_else(|| {
        let mut properties = file.select_connector(&mut document, report)?;
        worker::reject_unrelated(&mut properties);
        Some(WorkerInput {
            entries: file.entries(properties, report),
            description: None,
        })
    })
}

/// Reads the settings that the variables of the process would give a Connect worker.
pub(super) fn worker_variables(environment: &Environment, report: &mut ConfigReport) -> Entries {
    let properties = env_file::worker_properties(environment);
    File::new(Path::new(""), Layer::Worker).entries(properties, report)
}

/// Parses `bytes` as a configuration file and returns each key with its line number. On error,
/// returns the offending line number, where 0 refers to the whole file.
#[cfg(feature = "internals")]
pub fn parse_keys(bytes: Vec<u8>) -> Result<Vec<(String, usize)>, usize> {
    let text = text::from_bytes(&bytes).map_err(|error| error.line)?;
    let document = parse_document(&CandidateFile {
        text: &text,
        path: Path::new("-"),
        environment: &Environment::default(),
    });
    let properties = document.and_then(|parsed| {
        choice::select_connector(parsed.connectors, &parsed.container_names, None)
    });
    let properties = properties.map_err(|error| error.line)?;
    Ok(properties
        .into_iter()
        .map(|property| (property.key, property.line))
        .collect())
}

/// Returns whether the file is a text file that mentions a PostgreSQL connector.
pub fn mentions_connector(path: &Path) -> bool {
    text::read_file(path).is_ok_and(|text| text.contains("PostgresConnector"))
}
