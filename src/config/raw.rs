//! The layered configuration: every key with its unparsed value and origin.

mod admin;
mod admission;
pub(super) mod credentials;
pub(super) mod effect;
mod load;
mod merge;
pub(super) mod old_names;
pub(super) mod overrides;
mod references;
mod resource_credentials;
mod spelling;
pub(super) mod tls_signs;
pub(super) mod worker_settings;

use std::collections::BTreeMap;
use std::collections::btree_map;

pub(super) use load::{WorkerLayers, load_raw};

use super::dialect::{KeyConvention, Notation};
use super::entry::Entry;
use super::environment::Environment;
use super::options::PropertyStatus;
use super::options::names::MODE;
use super::origin::{Layer, Origin};
use super::provider::grants::Grants;
use crate::model::{ConnectorClass, DatabaseKind, HIDDEN_VALUE, SourceKind, SubmittedConfig};

/// The effective settings, merged from the worker file, the connector file and `--set`, in
/// increasing order of precedence.
pub(super) struct RawConfig {
    entries: BTreeMap<String, Entry>,
    connector: Origin,
    has_worker: bool,
    worker_description: Option<String>,
    form: &'static str,
    dialect: KeyConvention,
    notation: Notation,
    ignored_entries: Vec<IgnoredEntry>,
    /// The environment variables, through which platforms can supply values for some keys.
    environment: Environment,
    /// What the files say about Debezium's container: its `image`, and some of its variables.
    container: Environment,
    /// The options as the connector's file states them.
    written: SubmittedConfig,
}

/// A configured key that was ignored or overridden while merging the inputs.
pub(super) struct IgnoredEntry {
    pub(super) key: String,
    pub(super) entry: Entry,
    pub(super) status: PropertyStatus,
    pub(super) reason: String,
}

impl RawConfig {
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
            notation: self.notation,
            ignored_entries: Vec::new(),
            environment: self.environment.clone(),
            container: self.container.clone(),
            written: SubmittedConfig::new(),
        }
    }

    /// Returns the value of an environment variable.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.environment.get(name)
    }

    pub(super) fn container(&self) -> &Environment {
        &self.container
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
                true => HIDDEN_VALUE,
                false => entry.text(),
            };
            (key.clone(), text.to_owned())
        };
        let entries = self.entries.iter().filter(is_connector_entry);
        entries.map(mask).collect()
    }

    pub(super) fn written(&self) -> &SubmittedConfig {
        &self.written
    }

    /// Returns whether the key's value comes from a registration.
    pub(super) fn is_submitted(&self, key: &str) -> bool {
        self.get(key).is_some_and(|entry| entry.is_submitted)
    }

    /// Returns the config providers that the worker enables for a registration.
    fn grants(&self) -> Grants {
        Grants::read(|key| self.get(key).filter(|it| !it.is_submitted).map(Entry::text))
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
    pub(super) fn dialect(&self) -> KeyConvention {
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
