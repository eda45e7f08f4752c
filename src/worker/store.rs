//! The connectors that the config topic holds, as of the last read.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::records::{Malformed, Update};
use crate::model::{Cause, Problem, SubmittedConfig, TargetState};
use crate::sink::{BrokerError, BrokerErrorKind, ConfigTail, ConfigTopic};

/// A connector in the topic.
#[derive(Clone)]
pub(crate) struct StoredConnector {
    pub(crate) config: SubmittedConfig,
    /// The offset of the configuration's record.
    pub(super) version: i64,
    pub(super) target: TargetState,
    pub(super) restarts: Restarts,
}

/// The offsets of the latest restart requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Restarts {
    pub(super) always: Option<i64>,
    pub(super) if_failed: Option<i64>,
}

#[derive(Clone)]
pub(crate) struct ConfigStore {
    pub(super) topic: Arc<dyn ConfigTopic>,
    /// The offset of the next record.
    position: i64,
    /// Whether the topic has ended before the position, and has not proved to be intact since.
    has_lost_records: bool,
    pub(super) cluster_id: Option<String>,
    connectors: BTreeMap<String, StoredConnector>,
    /// The target states that precede their connector, as a new connector's does, and as any can
    /// after compaction.
    early_targets: BTreeMap<String, TargetState>,
}

impl ConfigStore {
    pub(crate) fn new(topic: Arc<dyn ConfigTopic>) -> Self {
        Self {
            topic,
            position: 0,
            has_lost_records: false,
            cluster_id: None,
            connectors: BTreeMap::new(),
            early_targets: BTreeMap::new(),
        }
    }

    pub(crate) fn connectors(&self) -> &BTreeMap<String, StoredConnector> {
        &self.connectors
    }

    /// Returns the state in which a new connector with this name would start.
    pub(super) fn early_target(&self, name: &str) -> TargetState {
        self.early_targets.get(name).copied().unwrap_or_default()
    }

    pub(super) fn has_read(&self, offset: i64) -> bool {
        offset < self.position
    }

    /// Reads the topic to its end. Returns whether there were new records.
    pub(crate) async fn read(&mut self) -> Result<bool, Problem> {
        let tail = self.topic.read(self.next_read()).await.map_err(|error| {
            let what = format!("Cannot read config topic {}", self.topic.name());
            to_problem(&what, &error)
        })?;
        self.accept(&tail)
    }

    /// Returns the offset at which the next read must start.
    pub(super) fn next_read(&self) -> i64 {
        if self.has_lost_records {
            0
        } else {
            self.position
        }
    }

    /// Applies the result of a read, unless records are missing: only a tombstone deletes a connector.
    pub(super) fn accept(&mut self, tail: &ConfigTail) -> Result<bool, Problem> {
        self.has_lost_records =
            tail.end < self.position || self.has_lost_records && !self.is_continued_by(tail);
        if self.has_lost_records {
            let detail = format!(
                "Config topic {} has been deleted or has lost records. Running connectors continue, \
                 but would not survive a restart. Save GET /connectors?expand=info, restart outboxd, \
                 and register the missing connectors again.",
                self.topic.name()
            );
            return Err(Problem::new(Cause::DestinationUnavailable, detail));
        }

        self.advance(tail);
        Ok(!tail.records.is_empty())
    }

    /// Returns whether reading on gives the same connectors as a restart would. A topic that has been
    /// created again can grow past the position, so its length proves nothing.
    fn is_continued_by(&self, whole_topic: &ConfigTail) -> bool {
        let stores = [self.clone(), Self::new(Arc::clone(&self.topic))];
        let [continued, restarted] = stores.map(|mut store| {
            store.advance(whole_topic);
            let connectors = store.connectors.into_iter();
            Vec::from_iter(connectors.map(|(name, stored)| (name, stored.config, stored.target)))
        });
        continued == restarted
    }

    fn advance(&mut self, tail: &ConfigTail) {
        let start = std::mem::replace(&mut self.position, tail.end);
        self.cluster_id.clone_from(&tail.cluster_id);

        for (offset, record) in tail.records.iter().filter(|(offset, _)| *offset >= start) {
            match Update::decode(record) {
                Ok(Some((connector, update))) => self.apply(connector, update, *offset),
                Ok(None) => {}
                Err(Malformed) => tracing::warn!(
                    "Skipping the record at offset {offset} of config topic {}, as Kafka Connect \
                     does: the value of key {:?} is not in Connect's format.",
                    self.topic.name(),
                    record.key
                ),
            }
        }
    }

    fn apply(&mut self, name: &str, update: Update, offset: i64) {
        match (update, self.connectors.get_mut(name)) {
            (Update::Config(Some(config)), Some(stored)) => {
                (stored.config, stored.version) = (config, offset);
            }
            (Update::Config(Some(config)), None) => {
                let stored = StoredConnector {
                    config,
                    version: offset,
                    target: self.early_targets.remove(name).unwrap_or_default(),
                    restarts: Restarts::default(),
                };
                self.connectors.insert(name.to_owned(), stored);
            }
            // The target state stays in the topic until its own tombstone.
            (Update::Config(None), _) => {
                let removed = self.connectors.remove(name);
                self.early_targets
                    .extend(removed.map(|it| (name.to_owned(), it.target)));
            }
            (Update::Target(state), Some(stored)) => stored.target = state.unwrap_or_default(),
            (Update::Target(Some(state)), None) => {
                self.early_targets.insert(name.to_owned(), state);
            }
            (Update::Target(None), None) => {
                self.early_targets.remove(name);
            }
            (Update::Restart { only_failed }, Some(stored)) => match only_failed {
                true => stored.restarts.if_failed = Some(offset),
                false => stored.restarts.always = Some(offset),
            },
            (Update::Restart { .. }, None) | (Update::NoTasks, _) => {}
        }
    }

    /// Succeeds only if no Kafka Connect worker is known to use the topic.
    pub(super) async fn check_group(&self) -> Result<(), Problem> {
        let group = self.topic.group();
        match self.topic.is_connect_active().await {
            Ok(false) => Ok(()),
            Ok(true) => Err(Problem::new(
                Cause::SourceInUse,
                format!(
                    "A Kafka Connect worker is active in group {group}, so outboxd stores and starts no \
                     connector. It takes over once that worker stops. To run both, give outboxd its own \
                     group.id and config.storage.topic."
                ),
            )),
            Err(error) => {
                let what = format!(
                    "Cannot tell whether a Kafka Connect worker is active in group {group}, so outboxd \
                     stores and starts no connector"
                );
                Err(to_problem(&what, &error))
            }
        }
    }

    /// Writes updates without applying them. Returns the last one's offset.
    pub(super) async fn append(&self, name: &str, updates: &[Update]) -> Result<i64, Problem> {
        let records = updates.iter().map(|update| update.encode(name)).collect();
        let what = format!("Cannot write to config topic {}", self.topic.name());
        self.topic
            .append(records)
            .await
            .map_err(|error| to_problem(&what, &error))
    }
}

fn to_problem(what: &str, error: &BrokerError) -> Problem {
    let cause = match error.kind {
        BrokerErrorKind::Settings => Cause::InvalidConfiguration,
        BrokerErrorKind::Tls | BrokerErrorKind::Sasl => Cause::AuthenticationFailed,
        BrokerErrorKind::Name | BrokerErrorKind::Unreachable => Cause::BrokerUnavailable,
        BrokerErrorKind::Refused => Cause::DestinationUnavailable,
    };
    Problem::new(cause, format!("{what}: {error}"))
}
