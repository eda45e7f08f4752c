//! The connector's position, in the source's own store or in Kafka Connect's offsets topic (rule R7).
//!
//! Every stored position follows the acknowledgement of all earlier events. A write that arrives
//! late, or a position from a former store, can therefore cause duplicates, but no loss.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::config::{OffsetStore, Settings};
use crate::model::finding::{Finding, Severity};
use crate::model::own_offset::is_own;
use crate::model::{Cause, advice};
use crate::relay::error::{Failure, PreflightError};
use crate::relay::offsets;
use crate::relay::state::topic::{
    TopicRequest, missing_topic, open_topic, read_former, source_partition,
};
use crate::sink::{OffsetTopic, TransactionSetupError};
use crate::source::advisory::advise;
use crate::source::changes::{ChangeSession, ChangeSource, IDLE_STORE_INTERVAL, SourcePosition};

/// The field that tells two connectors with the same key apart.
pub(super) const LOCATION_FIELD: &str = "outboxd_source";

/// The access to one connector's position. It outlives the sessions.
#[derive(Clone)]
pub(super) struct Positions<'c> {
    settings: &'c Settings,
    location: String,
    /// Debezium's source partition.
    partition: Value,
    topic_name: String,
    /// `None` if the sink has no such topic.
    topic: Option<Arc<dyn OffsetTopic>>,
    /// The same topic under Debezium's key, if that is spelt differently.
    debezium_topic: Option<Arc<dyn OffsetTopic>>,
    /// Whether the connector is to run, so that no store may remain unread.
    is_delivering: bool,
    /// Whether the topic is known to exist and to be writable.
    is_prepared: bool,
    /// Whether the topic has been created or inspected.
    is_inspected: bool,
    /// The description of a topic whose first records have expired.
    expiry: Option<String>,
    /// Whether the last load has found a position in the topic.
    is_in_topic: bool,
    /// Whether it has found one in the source's table.
    pub(super) is_in_table: bool,
    /// Whether it has found one that outboxd has stored, as opposed to none or Debezium's.
    pub(super) has_own_position: bool,
}

impl<'c> Positions<'c> {
    /// Creates the access for a command that stores nothing.
    pub(super) fn for_command(settings: &'c Settings, source: &dyn ChangeSource) -> Self {
        let partition = source_partition(settings, source.offset_partition());
        let topic_name = settings.offsets.position_topic().to_owned();
        let topic = open_position(settings, &topic_name, &partition);
        Self {
            settings,
            location: source.location(),
            partition,
            topic_name,
            topic,
            debezium_topic: None,
            is_delivering: false,
            is_prepared: false,
            is_inspected: false,
            expiry: None,
            is_in_topic: false,
            is_in_table: false,
            has_own_position: false,
        }
    }

    pub(super) fn for_delivery(settings: &'c Settings, source: &dyn ChangeSource) -> Self {
        Self {
            is_delivering: true,
            ..Self::for_command(settings, source)
        }
    }

    /// Returns the topic that is the connector's store.
    fn own_topic(&self) -> Result<Arc<dyn OffsetTopic>, Failure> {
        self.topic
            .clone()
            .ok_or_else(|| missing_topic(self.settings))
    }

    /// Returns the position, or `None` before the first start. If the selected store has none, the
    /// connector continues from any other.
    ///
    /// # Errors
    /// Fails if a store is unreadable, because a first start can skip events.
    pub(super) async fn load(
        &mut self,
        session: &mut dyn ChangeSession,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<SourcePosition>, Failure> {
        let offset = match session.position_store() {
            Some(store) => {
                let position = store.load(findings).await?;
                self.is_in_table = position.is_some();
                if self.is_in_table {
                    self.has_own_position = true;
                    return Ok(position);
                }

                let is_error = |finding: &Finding| finding.severity == Severity::Error;
                if findings.iter().any(is_error) {
                    return Ok(None);
                }

                let continues_debezium = store.continues_debezium();
                match session.former_offset().await? {
                    Some(offset) => Some(offset),
                    None => self.read_before_table(continues_debezium, findings).await?,
                }
            }
            None => self.load_from_topic(session, findings).await?,
        };
        let Some(offset) = offset else {
            return Ok(None);
        };

        self.has_own_position = is_own(&offset);
        findings.extend(self.check_writer(&offset));
        Ok(Some(session.decode_offset(&offset).await?))
    }

    /// Reads the connector's topic, and then the stores that it can have used before.
    async fn load_from_topic(
        &mut self,
        session: &mut dyn ChangeSession,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<Value>, Failure> {
        let topic = self.own_topic()?;
        let offset = self.read_topic(&self.topic_name, &*topic).await?;
        self.is_in_topic = offset.is_some();
        self.is_inspected &= self.is_in_topic;
        if self.is_in_topic {
            return Ok(offset);
        }

        match session.former_offset().await? {
            Some(offset) => Ok(Some(offset)),
            None => self.read_worker_store(findings).await,
        }
    }

    /// Returns whether any table or the topic has a position, for a connector that needs none now.
    ///
    /// # Errors
    /// Fails if a store is unreadable, because the connector may have had another login then.
    pub(super) async fn has_former(
        &self,
        session: &mut dyn ChangeSession,
    ) -> Result<bool, Failure> {
        if session.former_offset().await?.is_some() {
            return Ok(true);
        }
        let Some(topic) = &self.topic else {
            return Ok(false);
        };

        let name = &self.topic_name;
        match self.read_topic(name, &**topic).await {
            Ok(offset) => Ok(offset.is_some()),
            Err(TransactionSetupError::Transient(reason)) => Err(Failure::NotYet(reason)),
            Err(TransactionSetupError::Unsupported(reason)) => Err(Failure::Unusable(reason)),
            // The denial's own advice would also grant writes.
            Err(TransactionSetupError::Denied(_)) => Err(Failure::Unusable(format!(
                "the Kafka client is not authorised to read topic {name}"
            ))),
        }
    }

    /// Reads the stores that a connector can have used before it had a table.
    async fn read_before_table(
        &self,
        continues_debezium: bool,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<Value>, Failure> {
        match self.read_former_topic(&self.topic_name, findings).await? {
            Some(offset) => Ok(Some(offset).filter(|offset| continues_debezium || is_own(offset))),
            None if continues_debezium => self.read_worker_store(findings).await,
            None => Ok(None),
        }
    }

    async fn read_topic(
        &self,
        name: &str,
        topic: &dyn OffsetTopic,
    ) -> Result<Option<Value>, TransactionSetupError> {
        let value = match topic.read().await?.map(|stored| stored.value) {
            None => None,
            Some(Some(value)) => Some(value),
            // The key's partition changes when partitions are added.
            Some(None) => {
                let matches = |partition: &Value| self.matches(partition);
                let search = offsets::search_topic(self.settings, name, matches);
                search.await.map_err(|reason| {
                    TransactionSetupError::Transient(format!("cannot read the position: {reason}"))
                })?
            }
        };

        let offset = value.map(|value| serde_json::from_slice(&value));
        offset.transpose().map_err(|_| {
            TransactionSetupError::Unsupported(format!(
                "the connector's record in topic {name} is not JSON; if another connector has written it, give this one its own name"
            ))
        })
    }

    /// Reads a topic for a connector that has another store now.
    async fn read_former_topic(
        &self,
        name: &str,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<Value>, Failure> {
        let Some(topic) = open_position(self.settings, name, &self.partition) else {
            return Ok(None);
        };
        let read = self.read_topic(name, &*topic);
        if let Some(offset) = read_former(read, self.is_delivering).await? {
            return Ok(offset);
        }

        findings.push(Finding::unknown(
            format!("Cannot tell whether topic {name} has an earlier position of this connector."),
            advice("if it has, make the topic readable before the first start"),
        ));
        Ok(None)
    }

    /// Reads the store of Debezium's worker, if that is not the connector's topic.
    async fn read_worker_store(
        &self,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<Value>, Failure> {
        if let Some(settings) = self.settings.at_other_worker_brokers().map(Box::new) {
            let at_worker = Positions {
                settings: &settings,
                ..self.clone()
            };
            let read = at_worker.read_former_topic(settings.offsets.position_topic(), findings);
            if let Some(offset) = Box::pin(read).await? {
                return Ok(Some(offset));
            }
        }

        let unread = match &self.settings.worker_offsets {
            OffsetStore::Topic(name) if *name == self.topic_name => return Ok(None),
            OffsetStore::Topic(name) => return self.read_former_topic(name, findings).await,
            OffsetStore::File(path) if path.try_exists().is_ok_and(|exists| !exists) => {
                format!("{}, which does not exist", path.display())
            }
            OffsetStore::File(path) => {
                let offset =
                    offsets::search_file(self.settings, path, |partition| self.matches(partition));
                return offset.map_err(|reason| {
                    Failure::from(Finding::wait(
                        format!("Cannot read Debezium's offset: {reason}."),
                        advice("make the file readable, or restore it from a backup"),
                    ))
                });
            }
            OffsetStore::Elsewhere(name) => name.clone(),
        };
        findings.push(Finding::warning(
            format!(
                "Debezium's offset cannot be read from {unread}, so the connector starts as snapshot.mode says."
            ),
            advice("if Debezium has left events undelivered, find them with `outboxd audit FILE --all`"),
        ));
        Ok(None)
    }

    /// Returns whether a stored source partition is this connector's. Older versions of Debezium
    /// store fewer fields.
    fn matches(&self, stored: &Value) -> bool {
        let mut fields = self.partition.as_object().into_iter().flatten();
        fields.all(|(name, value)| {
            let texts = stored.get(name).and_then(Value::as_str).zip(value.as_str());
            texts.is_none_or(|(stored, own)| stored.eq_ignore_ascii_case(own))
        })
    }

    /// Warns about the position of a connector with the same key and another source (rule R17).
    fn check_writer(&self, offset: &Value) -> Option<Finding> {
        let location = offset.get(LOCATION_FIELD)?.as_str()?;
        (location != self.location).then(|| {
            Finding::warning(
                format!(
                    "The position in topic {} was stored by a connector that reads {location}, but this one \
                     reads {}.",
                    self.topic_name, self.location
                ),
                advice("unless the database has moved, give each connector its own name"),
            )
        })
    }

    /// Reports why positions cannot be stored, without writing one. A command can afford to ask
    /// the brokers, whereas delivery tests the topic with its first write.
    pub(super) async fn check_writable(
        &self,
        session: &mut dyn ChangeSession,
    ) -> Result<Vec<Finding>, Failure> {
        Ok(match (session.position_store(), &self.topic) {
            (Some(store), _) => advise(
                "the privileges on the position table",
                store.check_writable().await,
            )?,
            (None, Some(topic)) if !self.is_delivering => topic.check().await,
            (None, _) => Vec::new(),
        })
    }

    /// Records the position at which delivery starts, before any event is sent.
    pub(super) async fn initialise(
        &mut self,
        session: &mut dyn ChangeSession,
        start: &SourcePosition,
    ) -> Result<(), Failure> {
        if let Some(store) = session.position_store() {
            return Ok(store.initialise(start).await?);
        }
        if self.is_prepared && self.is_in_topic {
            return Ok(());
        }

        self.prepare_topic(session).await?;
        let topic = self.own_topic()?;

        // A broker that has just started can report an existing topic as missing.
        if !self.is_in_topic
            && topic
                .read()
                .await?
                .is_some_and(|stored| stored.value.is_some())
        {
            let name = &self.topic_name;
            let message = format!("topic {name} has a position after all; loading it again");
            return Err(Failure::NotYet(message));
        }

        self.debezium_topic = session.debezium_partition().and_then(|fields| {
            let partition = source_partition(self.settings, fields);
            open_position(self.settings, &self.topic_name, &partition)
        });

        self.start_store(session, start, start).await?.await?;
        tracing::info!("The position is stored in topic {}.", self.topic_name);
        self.is_prepared = true;
        self.is_in_topic = true;
        Ok(())
    }

    /// Creates the connector's topic, if that is its store. Returns a description if the topic has lost
    /// records, so that a missing position does not prove a first start.
    pub(super) async fn prepare_topic(
        &mut self,
        session: &mut dyn ChangeSession,
    ) -> Result<Option<String>, Failure> {
        if !self.is_inspected && session.position_store().is_none() {
            let finding = self.own_topic()?.prepare().await?;
            let finding = finding.inspect(|finding| tracing::warn!("{finding}"));
            let expiry = finding.filter(|finding| finding.cause == Some(Cause::StateExpired));
            self.expiry = expiry.map(|finding| format!("{finding} (then restart outboxd)"));
            self.is_inspected = true;
        }
        Ok(self.expiry.clone())
    }

    /// Replaces the position in the source's store, or returns the request to the topic. Only
    /// the [`Writer`](super::writer::Writer) may move it, because the gaps must be stored first.
    pub(super) async fn start_store(
        &self,
        session: &mut dyn ChangeSession,
        previous: &SourcePosition,
        position: &SourcePosition,
    ) -> Result<TopicRequest<()>, Failure> {
        if let Some(store) = session.position_store() {
            store.store(previous, position).await?;
            return Ok(Box::pin(ready(Ok(()))));
        }

        // The topic cannot compare positions, so only the claim keeps writers apart.
        session.ping().await?;

        let topic = self.own_topic()?;
        let mut offset = session.encode_offset(position)?;
        if let Some(fields) = offset.as_object_mut() {
            fields.insert(LOCATION_FIELD.to_owned(), json!(self.location));
        }
        let value = offset.to_string().into_bytes();

        let debezium_topic = self.debezium_topic.clone();
        Ok(Box::pin(async move {
            if let Some(debezium_topic) = debezium_topic {
                debezium_topic.write(value.clone()).await?;
            }
            topic.write(value).await
        }))
    }
}

/// Returns the interval at which a position is stored that has passed no events.
pub(super) fn idle_interval(session: &mut dyn ChangeSession) -> Duration {
    let store = session.position_store();
    store.map_or(IDLE_STORE_INTERVAL, |store| store.idle_interval())
}

fn open_position(
    settings: &Settings,
    name: &str,
    partition: &Value,
) -> Option<Arc<dyn OffsetTopic>> {
    open_topic(settings, name, &json!([settings.name, partition]))
}

impl From<Finding> for Failure {
    fn from(finding: Finding) -> Self {
        let error = PreflightError::from_findings(std::slice::from_ref(&finding));
        error.map_or_else(|| Self::NotYet(finding.to_string()), Self::Unfit)
    }
}

impl From<TransactionSetupError> for Failure {
    fn from(error: TransactionSetupError) -> Self {
        error.to_finding().into()
    }
}
