//! What the records of a config topic mean, stated without the worker's code.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::model::{HIDDEN_VALUE, SubmittedConfig, TargetState};
use crate::ops::{ConnectorChange, Refusal};
use crate::sink::{ConfigRecord, ConfigTail};

/// The name and the slot of the connector that each replica has from a file.
pub(super) const FILE: &str = "file";
/// A database server that rejects every login.
pub(super) const LOCKED_SERVER: &str = "locked";
const INVALID: Refusal = Refusal::Invalid(Vec::new());

/// Returns the configuration of a connector that reads a slot. All have one publication and table.
pub(super) fn config(name: &str, slot: &str) -> SubmittedConfig {
    let options = [
        ("name", name),
        ("connector.class", "PostgresConnector"),
        ("outboxd.source.mode", "log"),
        ("database.hostname", "db"),
        ("database.user", "relay"),
        ("database.password", "secret"),
        ("database.dbname", "claims"),
        ("table.include.list", "public.outbox"),
        ("topic.prefix", "claims"),
        ("max.queue.size.in.bytes", "1000000000"),
        ("slot.drop.on.stop", "true"),
        ("slot.name", slot),
    ];
    options.map(|(key, text)| (key.into(), text.into())).into()
}

/// Returns the server and the name of the connector's slot.
pub(super) fn slot(config: &SubmittedConfig) -> Option<[&String; 2]> {
    let is_wal = config["outboxd.source.mode"] == "log" && is_loadable(config);
    is_wal.then(|| [&config["database.hostname"], &config["slot.name"]])
}

pub(super) fn has_same_slot(config: &SubmittedConfig, other: &SubmittedConfig) -> bool {
    slot(config).is_some() && slot(config) == slot(other)
}

fn is_loadable(config: &SubmittedConfig) -> bool {
    config["connector.class"] == "PostgresConnector"
}

/// A connector's configuration and target state.
pub(super) type Entry = (SubmittedConfig, TargetState);

/// The records that one reader has received.
#[derive(Clone, Default)]
pub(super) struct View {
    pub(super) end: i64,
    /// Each configuration with its offset. The file's precedes all records.
    pub(super) configs: BTreeMap<String, (i64, SubmittedConfig)>,
    targets: BTreeMap<String, TargetState>,
    /// The offset of the latest restart request, by connector and by whether it is `only-failed`.
    restarts: BTreeMap<(String, bool), i64>,
}

impl View {
    pub(super) fn new() -> Self {
        Self {
            configs: [(FILE.to_owned(), (-1, config(FILE, FILE)))].into(),
            ..Self::default()
        }
    }

    /// Returns whether any of the records was new.
    pub(super) fn extend(&mut self, tail: &ConfigTail) -> bool {
        let start = std::mem::replace(&mut self.end, tail.end);
        let news = tail.records.iter().filter(|(offset, _)| *offset >= start);
        for (offset, record) in news.clone() {
            self.apply(*offset, record);
        }
        news.count() > 0
    }

    pub(super) fn apply(&mut self, offset: i64, record: &ConfigRecord) {
        let (kind, name) = record.key.rsplit_once('-').unwrap();
        let value = record.value.as_deref().unwrap_or(b"null");
        let value: Value = serde_json::from_slice(value).unwrap();

        match kind {
            _ if name == FILE => {}
            "connector" if value.is_null() => drop(self.configs.remove(name)),
            "connector" => {
                let config = serde_json::from_value(value["properties"].clone()).unwrap();
                self.configs.insert(name.to_owned(), (offset, config));
            }
            "target-state" => {
                let target = match value["state.v2"].as_str() {
                    Some("STOPPED") => TargetState::Stopped,
                    Some("PAUSED") => TargetState::Paused,
                    _ => TargetState::Started,
                };
                self.targets.insert(name.to_owned(), target);
            }
            "restart-connector" => {
                let key = (name.to_owned(), value["only-failed"] == true);
                self.restarts.insert(key, offset);
            }
            _ => {}
        }
    }

    pub(super) fn target(&self, name: &str) -> TargetState {
        self.targets.get(name).copied().unwrap_or_default()
    }

    pub(super) fn entry(&self, name: &str) -> Option<Entry> {
        let (_, config) = self.configs.get(name)?;
        Some((config.clone(), self.target(name)))
    }

    pub(super) fn has_restart(&self, name: &str, only_failed: bool, from: i64) -> bool {
        let latest = self.restarts.get(&(name.to_owned(), only_failed));
        latest.is_some_and(|offset| *offset >= from)
    }

    /// Returns the connectors that are neither stopped nor invalid.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (&String, &(i64, SubmittedConfig))> {
        self.configs.iter().filter(|(name, (_, config))| {
            is_loadable(config) && self.target(name) != TargetState::Stopped
        })
    }

    /// Returns the version of each connector that should run. A slot belongs to the oldest version.
    pub(super) fn expected_runs(&self) -> BTreeMap<String, i64> {
        let mut owners = Vec::from_iter(self.candidates());
        owners.sort_by_key(|(_, (version, _))| *version);

        let mut taken = BTreeSet::new();
        owners.retain(|&(_, (_, config))| slot(config).is_none_or(|slot| taken.insert(slot)));
        owners
            .into_iter()
            .map(|(name, (version, _))| (name.clone(), *version))
            .collect()
    }

    /// Returns what a request asks the connector to become.
    pub(super) fn requested(
        &self,
        name: &str,
        change: &ConnectorChange,
    ) -> Result<Option<Entry>, Refusal> {
        let old = self.entry(name);
        let (mut config, target) = match (change, old.clone()) {
            (ConnectorChange::Create(..), Some(_)) => return Err(Refusal::Exists),
            (ConnectorChange::Create(config, target), None) => {
                (config.clone(), target.unwrap_or_default())
            }
            (ConnectorChange::Replace(config), None) => (config.clone(), TargetState::Started),
            (ConnectorChange::Replace(config), Some((_, target))) => (config.clone(), target),
            (_, None) => return Err(Refusal::NotFound),
            (ConnectorChange::Delete, _) => return Ok(None),
            (ConnectorChange::Restart { .. }, old) => return Ok(old),
            (ConnectorChange::SetTarget(target), Some((config, _))) => {
                return Ok(Some((config, *target)));
            }
            (ConnectorChange::Patch(patch), Some((mut config, target))) => {
                for (key, text) in patch {
                    match text {
                        Some(text) => config.insert(key.clone(), text.clone()),
                        None => config.remove(key),
                    };
                }
                (config, target)
            }
        };

        config.insert("name".to_owned(), name.to_owned());
        for (key, text) in config.iter_mut().filter(|(_, text)| *text == HIDDEN_VALUE) {
            text.clone_from(&old.as_ref().ok_or(INVALID)?.0[key]);
        }

        if !is_loadable(&config) || config["database.hostname"] == LOCKED_SERVER {
            return Err(INVALID);
        }
        Ok(Some((config, target)))
    }

    /// Returns the reason that a request must not be written.
    pub(super) fn refusal(&self, name: &str, change: &ConnectorChange) -> Option<Refusal> {
        let (config, target) = match self.requested(name, change) {
            Ok(entry) => entry?,
            Err(refusal) => return Some(refusal),
        };

        let claims_slot = match change {
            ConnectorChange::Restart { .. } => false,
            ConnectorChange::SetTarget(_) => self.target(name) == TargetState::Stopped,
            _ => true,
        };
        let mut others = self.candidates().filter(|(other, _)| *other != name);
        let is_taken = others.any(|(_, (_, other))| has_same_slot(&config, other));
        (claims_slot && is_taken && target != TargetState::Stopped).then_some(INVALID)
    }
}
