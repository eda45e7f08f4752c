//! Reads a configuration file and converts its properties to entries.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::document::{
    CandidateFile, Diagnostic, Document, DocumentValue, RawProperty, WorkerCandidate,
};
use super::readers::parse_document;
use super::{choice, text, validation, worker};
use crate::config::entry::{Entries, Entry};
use crate::config::environment::Environment;
use crate::config::origin::{Layer, Origin};
use crate::config::report::ConfigReport;

/// The properties read from a worker file.
pub(in crate::config) struct WorkerInput {
    pub(in crate::config) entries: Entries,
    /// The service, container or resource that is the worker, and its location.
    pub(super) description: Option<String>,
}

/// A user-specified file, with an optional selector (`connectors.json#orders`).
pub(super) struct File {
    path: PathBuf,
    name: Arc<str>,
    /// The name or line number of the selected connector, or the name of the selected worker.
    selector: Option<String>,
    layer: Layer,
}

impl File {
    pub(super) fn new(path: &Path, layer: Layer) -> Self {
        let argument = path.to_string_lossy();
        let (name, selector) = match argument.rsplit_once('#') {
            Some((name, selector)) if !path.exists() => (name, Some(selector.to_owned())),
            _ => (&*argument, None),
        };
        Self {
            path: match selector {
                Some(_) => PathBuf::from(name),
                None => path.to_owned(),
            },
            name: name.into(),
            selector,
            layer,
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn line(&self, line: usize) -> Origin {
        Origin::line(self.layer, &self.name, line)
    }

    /// Reads and parses the file, adding any errors and warnings to `report`.
    pub(super) fn read(
        &self,
        environment: &Environment,
        report: &mut ConfigReport,
    ) -> Option<Document> {
        let result = text::read_file(&self.path).and_then(|text| {
            let input = CandidateFile {
                text: &text,
                path: &self.path,
                environment,
            };
            parse_document(&input).and_then(validation::check)
        });
        match result {
            Ok(document) => {
                self.report_warnings(&document.warnings, report);
                Some(document)
            }
            Err(error) => {
                self.report_error(error, report);
                None
            }
        }
    }

    fn report_warnings(&self, warnings: &[Diagnostic], report: &mut ConfigReport) {
        for warning in warnings {
            let origin = self.line(warning.line);
            report.warning(&origin, &warning.key, &warning.message, &warning.fix);
        }
    }

    /// Returns the selected connector.
    pub(super) fn select_connector(
        &self,
        document: &mut Document,
        report: &mut ConfigReport,
    ) -> Option<Vec<RawProperty>> {
        let connectors = std::mem::take(&mut document.connectors);
        let selector = self.selector.as_deref();
        choice::select_connector(connectors, &document.container_names, selector)
            .map_err(|error| self.report_error(error, report))
            .ok()
    }

    /// Returns the settings of the selected worker, or `None` if there is none.
    ///
    /// # Errors
    /// Fails if the selector matches no worker, or if the worker cannot be read.
    pub(super) fn select_worker(
        &self,
        document: &mut Document,
        report: &mut ConfigReport,
    ) -> Result<Option<WorkerInput>, Diagnostic> {
        let workers = std::mem::take(&mut document.workers);
        let mut properties = document.worker.take();
        let has_worker = !workers.is_empty() || properties.is_some();
        let selector = self.selector.as_deref().filter(|_| has_worker);
        let mut description = None;
        if let Some(selected) = worker::select(workers, &self.name, selector)? {
            self.report_warnings(&selected.warnings, report);
            description = Some(self.describe(&selected));
            properties = Some(worker::combine(
                properties.unwrap_or_default(),
                selected.settings,
            ));
        }
        Ok(properties.map(|properties| WorkerInput {
            entries: self.entries(properties, report),
            description,
        }))
    }

    fn describe(&self, worker: &WorkerCandidate) -> String {
        format!("{} ({})", worker.describe(), self.line(worker.line))
    }

    /// Returns the same file as a source of worker settings, without its connector selector.
    pub(super) fn as_worker_file(&self) -> Self {
        Self {
            path: self.path.clone(),
            name: Arc::clone(&self.name),
            selector: None,
            layer: Layer::Worker,
        }
    }

    /// Converts properties to entries with their origins. For a duplicate key the last value wins,
    /// but both entries are kept, because the earlier one must also be accounted for.
    pub(super) fn entries(
        &self,
        properties: Vec<RawProperty>,
        report: &mut ConfigReport,
    ) -> Entries {
        let mut entries: Vec<Option<(String, Entry)>> = Vec::new();
        let mut indexes: HashMap<String, Vec<usize>> = HashMap::new();
        for RawProperty {
            key,
            value,
            line,
            file,
        } in properties
        {
            let origin = match &file {
                Some(file) => Origin::line(self.layer, file, line),
                None => self.line(line),
            };
            let earlier = indexes.entry(key.clone()).or_default();
            if let Some(Some((_, first))) = earlier.last().and_then(|index| entries.get(*index)) {
                let message = format!(
                    "duplicate key, first set at {}; the last value is used",
                    first.origin()
                );
                report.warning(&origin, &key, message, "remove one of them");
            }
            let Some(entry) = to_entry(&key, value, origin) else {
                for index in earlier.drain(..) {
                    entries.get_mut(index).and_then(Option::take);
                }
                continue;
            };
            earlier.push(entries.len());
            entries.push(Some((key, entry)));
        }
        entries.into_iter().flatten().collect()
    }

    pub(super) fn report_error(&self, error: Diagnostic, report: &mut ConfigReport) {
        let Diagnostic {
            line,
            key,
            message,
            fix,
        } = error;
        report.problem(&self.line(line), &key, message, fix);
    }
}

/// Returns the entry for a value, or `None` if the value is null.
fn to_entry(key: &str, value: DocumentValue, origin: Origin) -> Option<Entry> {
    Some(match value {
        DocumentValue::Null => return None,
        DocumentValue::Text(text) => Entry::new(key, text, origin),
        DocumentValue::External(text) => {
            let mut entry = Entry::new(key, text, origin);
            entry.mark_external();
            entry
        }
        DocumentValue::Secret(text) => {
            let mut entry = Entry::new(key, text, origin);
            entry.hide();
            entry
        }
        DocumentValue::Nested => Entry::invalid(
            origin,
            "the value is an object or a list",
            "use a string, a number, true or false",
        ),
        DocumentValue::Unknown { message, fix } => Entry::unknown(origin, &message, &fix),
        DocumentValue::Assumed {
            value,
            message,
            fix,
        } => {
            let entry = match value {
                Some(value) => to_entry(key, *value, origin)?,
                None => Entry::unset(origin),
            };
            entry.assumed(message, fix)
        }
    })
}
