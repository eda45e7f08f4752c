//! The first loading stage: every key with its unparsed value and origin.

pub(super) mod effect;
pub(super) mod entry;
pub(super) mod old_names;

use std::collections::BTreeMap;
use std::collections::btree_map;
use std::path::Path;

use super::environment::Environment;
use super::forms::{ConnectorInput, Dialect};
use super::options::{self, PropertyStatus, Section, Status};
use super::origin::{Layer, Origin};
use super::report::ConfigReport;
use super::resolve::polling::MODE;
use crate::model::{ConnectorClass, DatabaseKind, SourceKind};
use entry::{Entries, Entry};

/// The effective settings, merged from the worker file, the connector file and `--set`, in
/// increasing order of precedence.
pub(super) struct RawConfig {
    entries: BTreeMap<String, Entry>,
    connector: Origin,
    has_worker: bool,
    worker_description: Option<String>,
    form: &'static str,
    dialect: Dialect,
    ignored_entries: Vec<IgnoredEntry>,
    /// The environment variables, through which platforms can supply values for some keys.
    environment: Environment,
}

/// A configured key that was ignored or overridden while merging the inputs.
pub(super) struct IgnoredEntry {
    pub(super) key: String,
    pub(super) entry: Entry,
    pub(super) status: PropertyStatus,
    pub(super) reason: String,
}

impl RawConfig {
    /// Merges the inputs. As in Kafka Connect (`Worker.startTask`), converters are overridden as a
    /// unit: a connector that specifies a converter inherits none of the worker's settings for it.
    pub(super) fn merge(
        connector_file: &Path,
        input: ConnectorInput,
        overrides: Entries,
        environment: &Environment,
        report: &mut ConfigReport,
    ) -> Self {
        let ConnectorInput {
            form,
            dialect,
            mut connector,
            worker,
            worker_description,
        } = input;
        let has_worker = worker.is_some();
        let mut ignored_entries = Vec::new();
        let mut ignore = |(key, entry), status, reason: String| {
            ignored_entries.push(IgnoredEntry {
                key,
                entry,
                status,
                reason,
            });
        };
        let mut worker = worker.unwrap_or_default();
        for misplaced_entry in
            worker.extract_if(.., |(key, entry)| is_misplaced(key, entry, report))
        {
            let reason = "this option belongs in the connector file, not the worker file";
            ignore(misplaced_entry, PropertyStatus::NoEffect, reason.to_owned());
        }
        for worker_entry in worker.extract_if(.., |(key, _)| is_worker_specific(key)) {
            let reason = "in a worker file, this option configures the worker itself";
            ignore(worker_entry, PropertyStatus::NoEffect, reason.to_owned());
        }
        let is_replaced = |(key, entry): &mut (String, Entry)| {
            entry.is_uncertain()
                && is_client_option_replaced(key, connector.iter().chain(&overrides))
        };
        for unknown_entry in worker.extract_if(.., is_replaced) {
            let reason = "the connector does not use the worker's value".to_owned();
            ignore(unknown_entry, PropertyStatus::Overridden, reason);
        }
        for role in options::ROLES {
            let class = format!("{role}.converter");
            let has_class = |entries: &Entries| entries.iter().any(|(key, _)| *key == class);
            if has_class(&connector) || has_class(&overrides) {
                for unused_entry in worker.extract_if(.., |(key, _)| has_key_prefix(key, &class)) {
                    let reason = "the connector specifies its own converter".to_owned();
                    ignore(unused_entry, PropertyStatus::NoEffect, reason);
                }
                continue;
            }
            for unused_entry in connector.extract_if(.., |(key, _)| has_key_prefix(key, &class)) {
                let (key, entry) = &unused_entry;
                if options::find(key, Layer::Connector, None).is_some() {
                    report.warning(
                        entry.origin(),
                        key,
                        "has no effect because the connector does not specify the converter",
                        format!("set {class} as well, or remove this option"),
                    );
                }
                let reason = "the connector does not specify the converter".to_owned();
                ignore(unused_entry, PropertyStatus::NoEffect, reason);
            }
        }
        let mut entries: BTreeMap<String, Entry> = BTreeMap::new();
        for (key, entry) in worker.into_iter().chain(connector).chain(overrides) {
            let origin = entry.origin().clone();
            if let Some(previous) = entries.insert(key.clone(), entry) {
                let reason = format!("also set by {origin}");
                ignore((key, previous), PropertyStatus::Overridden, reason);
            }
        }
        let connector = match connector_file.to_string_lossy() {
            name if name.is_empty() => "the environment".into(),
            name => name.into(),
        };
        let connector = Origin::file(Layer::Connector, &connector);
        Self {
            entries,
            connector,
            has_worker,
            worker_description,
            form,
            dialect,
            ignored_entries,
            environment: environment.clone(),
        }
    }

    /// Reports invalid values, except those overridden by another input, and unknown or assumed
    /// values of options that have an effect. Removes the keys that are assumed not to be set.
    pub(super) fn report_invalid(&mut self, report: &mut ConfigReport) {
        for (key, entry) in &self.entries {
            let is_needed = || {
                options::is_essential(key, entry.origin().layer())
                    && !effect::is_unused_avro_option(self, key)
            };
            if entry.is_uncertain() && !key.starts_with("outboxd.") && !is_needed() {
                continue;
            }
            if let Some((message, remedy)) = &entry.error {
                report.problem(entry.origin(), &self.display_key(key), message, remedy);
            } else if let Some((message, remedy)) = &entry.assumption {
                let value = match entry.is_unset() {
                    true => "that the option is not set".to_owned(),
                    false => entry.display_value(),
                };
                let key = self.display_key(key);
                report.assumption(entry.origin(), &key, message, &value, remedy);
            }
        }
        self.entries.retain(|_, entry| !entry.is_unset());
    }

    /// Returns a copy with the given entries replaced.
    pub(super) fn with_entries(
        &self,
        replacements: impl IntoIterator<Item = (String, Entry)>,
    ) -> Self {
        let mut entries = self.entries.clone();
        entries.extend(replacements);
        Self {
            entries,
            connector: self.connector.clone(),
            has_worker: self.has_worker,
            worker_description: self.worker_description.clone(),
            form: self.form,
            dialect: self.dialect,
            ignored_entries: Vec::new(),
            environment: self.environment.clone(),
        }
    }

    /// Returns the value of an environment variable.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.environment.get(name)
    }

    pub(super) fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Returns the connector's effective keys and values. Secrets are replaced with `[hidden]`, as
    /// in Kafka's `Password`.
    pub(super) fn settings(&self) -> BTreeMap<String, String> {
        let is_connector_entry = |(_, entry): &(&String, &Entry)| {
            entry.is_usable() && entry.origin().layer() != Layer::Worker
        };
        let mask = |(key, entry): (&String, &Entry)| {
            let text = match entry.is_hidden() {
                true => "[hidden]",
                false => entry.text(),
            };
            (key.clone(), text.to_owned())
        };
        let entries = self.entries.iter().filter(is_connector_entry);
        entries.map(mask).collect()
    }

    /// Returns the keys that were ignored or overridden.
    pub(super) fn ignored_entries(&self) -> &[IgnoredEntry] {
        &self.ignored_entries
    }

    /// Returns the source selected by the connector class and mode. An unknown class is treated as
    /// PostgreSQL.
    pub(super) fn source(&self) -> SourceKind {
        let text = |key| self.get(key).map(|entry| entry.text().trim());
        let class = text(ConnectorClass::KEY).and_then(ConnectorClass::find);
        let database = class.map_or(DatabaseKind::Postgres, |class| class.database);
        database.source(text(MODE).is_some_and(|mode| mode.eq_ignore_ascii_case("poll")))
    }

    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub(super) fn iter(&self) -> btree_map::Iter<'_, String, Entry> {
        self.entries.iter()
    }

    pub(super) fn iter_mut(&mut self) -> btree_map::IterMut<'_, String, Entry> {
        self.entries.iter_mut()
    }

    /// Renames a key and returns its entry. Returns `None` if `old` is absent or `new` is already
    /// set.
    pub(super) fn rename(&mut self, old_key: &str, new_key: &str) -> Option<&Entry> {
        if self.entries.contains_key(new_key) {
            return None;
        }
        let mut entry = self.entries.remove(old_key)?;
        entry.original_key.get_or_insert_with(|| old_key.to_owned());
        self.entries.insert(new_key.to_owned(), entry);
        self.get(new_key)
    }

    /// Inserts a key that is implied by another key, unless it is already set.
    pub(super) fn insert_implied(&mut self, key: &str, entry: Entry) {
        self.entries.entry(key.to_owned()).or_insert(entry);
    }

    /// Returns the origin of the connector's file, used to report missing keys.
    pub(super) fn connector(&self) -> &Origin {
        &self.connector
    }

    /// Returns the key as the user specified it, or would need to specify it.
    pub(super) fn display_key(&self, key: &str) -> String {
        let original_key = self.get(key).and_then(Entry::original_key);
        original_key.map_or_else(|| self.dialect.spell_key(key), str::to_owned)
    }

    /// Returns a human-readable description of the connector file's format.
    pub(super) fn form(&self) -> &'static str {
        self.form
    }

    /// Returns the naming convention of the connector's keys.
    pub(super) fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Returns the service, container or resource that is the worker, and its location.
    pub(super) fn worker_description(&self) -> Option<&str> {
        self.worker_description.as_deref()
    }

    /// Returns whether worker properties were supplied.
    pub(super) fn has_worker(&self) -> bool {
        self.has_worker
    }
}

/// Returns whether the connector replaces a worker's Kafka client option, or does not use Kafka.
fn is_client_option_replaced<'a>(
    key: &str,
    mut connector: impl Iterator<Item = &'a (String, Entry)>,
) -> bool {
    let Some(name) = options::client_name(key, Layer::Worker) else {
        return false;
    };
    connector.any(|(key, entry)| match key.as_str() {
        "outboxd.sink.type" => entry.text().trim() != "kafka",
        key => options::client_name(key, entry.origin().layer()) == Some(name),
    })
}

fn has_key_prefix(key: &str, class: &str) -> bool {
    key.strip_prefix(class)
        .is_some_and(|rest| rest.starts_with('.'))
}

/// Returns whether a key in the worker's file belongs in the connector's file, and warns if so.
fn is_misplaced(key: &str, entry: &Entry, report: &mut ConfigReport) -> bool {
    let section = options::find(key, Layer::Worker, None).map(|option| option.section);
    let is_connector_option = matches!(section, Some(Section::Connector | Section::Router));
    if is_connector_option {
        report.warning(
            entry.origin(),
            key,
            "this option has no effect in a worker file",
            "move it to the connector file",
        );
    }
    is_connector_option
}

/// Returns whether the key has different meanings in a worker's file and a connector's file.
fn is_worker_specific(key: &str) -> bool {
    let find_in = |layer| options::find(key, layer, None);
    let is_worker_option = find_in(Layer::Worker).is_some_and(|option| {
        option.section == Section::Worker && matches!(option.status, Status::NoEffect(_))
    });
    is_worker_option
        && find_in(Layer::Connector).is_some_and(|option| option.section == Section::Connector)
}
