//! One client's time in the replicas' group, on a thread of its own.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::types::RDKafkaRespErr;
use rdkafka::{ClientContext, Offset, TopicPartitionList};
use tokio_util::sync::CancellationToken;

use crate::model::scale_interval;
use crate::sink::kafka::access::{KafkaClientSettings, QuietContext};
use crate::sink::kafka::admin::FetchMode;
use crate::sink::{BrokerError, GroupView, KafkaOptions};

const GROUP_SETTINGS: [(&str, &str); 5] = [
    ("group.protocol", "classic"),
    ("partition.assignment.strategy", "roundrobin"),
    // The time after which a dead replica's connectors move. It is Kafka Connect's.
    ("session.timeout.ms", "10000"),
    // A member learns of a rebalance from its next heartbeat.
    ("heartbeat.interval.ms", "500"),
    ("max.poll.interval.ms", "60000"),
];
/// The interval at which the notes are written and read.
const EXCHANGE_INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The age at which a view is void. A rebalance can take as long as a session lasts.
const MAX_VIEW_AGE: Duration = Duration::from_secs(15);
/// The time without an exchange after which the client is replaced, with the current credentials.
const MAX_SILENCE: Duration = Duration::from_secs(30);
/// The age at which the note of a worker that has stopped publishing is withdrawn.
const MAX_NOTE_AGE: Duration = Duration::from_secs(60);

pub(super) type GroupConsumer = BaseConsumer<GroupContext>;

/// What the worker shares with the session's thread.
pub(super) struct Membership {
    pub(super) client: KafkaOptions,
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) leaving: CancellationToken,
    /// The start of this process's notes. They remain on a lost partition until its owner commits.
    signature: String,
    note: Mutex<Option<(String, Instant)>>,
    view: Mutex<Option<(GroupView, Instant)>>,
    /// Whether a failure has been logged since the last exchange.
    has_failed: AtomicBool,
}

/// The result of one rebalance.
struct GroupAssignment {
    owned: BTreeSet<usize>,
    /// The number of the topic's partitions, once it is known.
    partitions: Option<usize>,
    committed_note: Option<String>,
}

impl Membership {
    pub(super) fn new(client: KafkaOptions, group: String, topic: &str) -> Self {
        Self {
            client,
            group,
            topic: topic.to_owned(),
            leaving: CancellationToken::new(),
            signature: uuid::Uuid::new_v4().to_string(),
            note: Mutex::default(),
            view: Mutex::default(),
            has_failed: AtomicBool::new(false),
        }
    }

    pub(super) fn view(&self) -> Option<GroupView> {
        let (view, seen_at) = self.view.lock().clone()?;
        (seen_at.elapsed() < MAX_VIEW_AGE).then_some(view)
    }

    pub(super) fn set_note(&self, note: String) {
        *self.note.lock() = Some((note, Instant::now()));
    }

    pub(super) fn report_failure(&self, error: &BrokerError) {
        *self.view.lock() = None;
        if !self.has_failed.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "Cannot share the connectors through group {}: {error}. Until that works, this replica \
                 runs any connector that is free.",
                self.group
            );
        }
    }

    /// Creates a client, which has not joined yet.
    pub(super) fn open(&self, settings: &KafkaClientSettings) -> KafkaResult<GroupConsumer> {
        let mut config = FetchMode::default().apply(settings.config.clone());
        config.set("group.id", &self.group);
        for (name, value) in GROUP_SETTINGS {
            config.set(name, value);
        }
        config.create_with_context(GroupContext {
            quiet: settings.quiet_context(),
            assignment: Mutex::default(),
        })
    }

    /// Joins the group, and exchanges notes until the replica leaves. Blocks.
    pub(super) fn attend(
        &self,
        settings: &KafkaClientSettings,
        is_cancelled: &AtomicBool,
    ) -> Result<(), BrokerError> {
        let consumer = self.open(settings).map_err(BrokerError::unavailable)?;
        let subscription = consumer.subscribe(&[&self.topic]);
        subscription.map_err(BrokerError::unavailable)?;

        let mut exchanged_at = Instant::now();
        while !self.leaving.is_cancelled() && !is_cancelled.load(Ordering::Relaxed) {
            let event = consumer.poll(scale_interval(EXCHANGE_INTERVAL));
            let outcome = match event {
                Some(Err(error)) => Err(error),
                _ => self.exchange(&consumer),
            };

            match outcome {
                Ok(Some(view)) => {
                    exchanged_at = Instant::now();
                    *self.view.lock() = Some((view, exchanged_at));
                    self.has_failed.store(false, Ordering::Relaxed);
                }
                Ok(None) => {}
                Err(error) => match self.explain_refusal(&error) {
                    Some((what, fix)) => {
                        return Err(BrokerError::refusal(format!("{what}; {fix}")));
                    }
                    None => tracing::debug!("Group {}: {error}", self.group),
                },
            }
            if exchanged_at.elapsed() >= MAX_SILENCE {
                let reason = "its coordinator does not respond; check the brokers";
                return Err(BrokerError::unavailable(reason));
            }
        }
        Ok(())
    }

    /// Commits the note if it is new, and reads the others. Returns `None` during a rebalance.
    fn exchange(&self, consumer: &GroupConsumer) -> KafkaResult<Option<GroupView>> {
        // Only `poll` runs the callback that also takes this lock.
        let mut assignment = consumer.context().assignment.lock();
        let Some(assignment) = &mut *assignment else {
            return Ok(None);
        };
        let partitions = match assignment.partitions {
            Some(count) => count,
            None => self.count_partitions(consumer, &assignment.owned)?,
        };
        assignment.partitions = Some(partitions);

        let note = self.signed_note();
        if !assignment.owned.is_empty() && assignment.committed_note.as_ref() != Some(&note) {
            self.commit(consumer, assignment.owned.iter().copied(), &note)?;
            assignment.committed_note = Some(note);
        }

        let offsets = consumer.committed_offsets(self.list(0..partitions), REQUEST_TIMEOUT)?;
        let mut notes = BTreeSet::new();
        for offset in offsets.elements() {
            offset.error()?;
            let signed = offset.metadata().split_once(' ');
            let foreign = signed.filter(|(signature, _)| *signature != self.signature);
            notes.extend(foreign.map(|(_, note)| note.to_owned()));
        }
        Ok(Some(GroupView {
            partitions,
            owned: assignment.owned.clone(),
            notes,
        }))
    }

    /// Returns the number of partitions, and logs this replica's part of them.
    fn count_partitions(
        &self,
        consumer: &GroupConsumer,
        owned: &BTreeSet<usize>,
    ) -> KafkaResult<usize> {
        let Self { group, topic, .. } = self;
        let metadata = consumer.fetch_metadata(Some(topic), REQUEST_TIMEOUT)?;
        let entry = metadata.topics().first();
        if let Some(code) = entry.and_then(|entry| entry.error()) {
            return Err(KafkaError::MetadataFetch(code.into()));
        }

        let count = entry.map_or(0, |entry| entry.partitions().len());
        if owned.is_empty() {
            tracing::warn!(
                "This replica gets no connectors, because group {group} has more members than topic \
                 {topic} has partitions. Set outboxd.sharing.topic to a topic with more than {count}."
            );
        } else {
            let owned = owned.len();
            tracing::info!("This replica has {owned} of the {count} partitions in group {group}.");
        }
        Ok(count)
    }

    fn signed_note(&self) -> String {
        let note = self.note.lock().clone();
        let note = note.filter(|(_, published_at)| published_at.elapsed() < MAX_NOTE_AGE);
        let note = note.map(|(note, _)| note).unwrap_or_default();
        format!("{} {note}", self.signature)
    }

    pub(super) fn commit(
        &self,
        consumer: &GroupConsumer,
        partitions: impl Iterator<Item = usize>,
        note: &str,
    ) -> KafkaResult<()> {
        let mut offsets = self.list(partitions);
        offsets.set_all_offsets(Offset::Offset(0))?;
        for mut offset in offsets.elements() {
            offset.set_metadata(note);
        }
        consumer.commit(&offsets, CommitMode::Sync)
    }

    pub(super) fn list(&self, partitions: impl Iterator<Item = usize>) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        for partition in partitions.filter_map(|number| i32::try_from(number).ok()) {
            list.add_partition(&self.topic, partition);
        }
        list
    }

    /// Returns what has happened and what to do, if repeating the request cannot help.
    pub(super) fn explain_refusal(&self, error: &KafkaError) -> Option<(String, String)> {
        let Self { group, topic, .. } = self;
        let denial = |kind: &str, name: &String| {
            let grant = self.client.grant_command(&["Read"], kind, &[name]);
            let what = format!("the Kafka client may not read {kind} {name}");
            (what, format!("run: {grant}"))
        };

        match error.rdkafka_error_code()? {
            RDKafkaErrorCode::GroupAuthorizationFailed => Some(denial("group", group)),
            RDKafkaErrorCode::TopicAuthorizationFailed => Some(denial("topic", topic)),
            RDKafkaErrorCode::UnknownTopicOrPartition => Some((
                format!("topic {topic} does not exist"),
                "create it with 25 partitions, or correct outboxd.sharing.topic".to_owned(),
            )),
            _ => None,
        }
    }
}

/// A quiet client context that records each assignment.
pub(super) struct GroupContext {
    quiet: QuietContext,
    /// `None` during a rebalance.
    assignment: Mutex<Option<GroupAssignment>>,
}

impl ClientContext for GroupContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        self.quiet.log(level, facility, message);
    }

    fn stats_raw(&self, _: &[u8]) {}

    fn error(&self, error: KafkaError, reason: &str) {
        self.quiet.error(error, reason);
    }

    fn generate_oauth_token(
        &self,
        config: Option<&str>,
    ) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        self.quiet.generate_oauth_token(config)
    }
}

impl ConsumerContext for GroupContext {
    /// Completes the rebalance without giving the client a partition, so that it fetches nothing.
    fn rebalance(
        &self,
        consumer: &GroupConsumer,
        event: RDKafkaRespErr,
        partitions: &mut TopicPartitionList,
    ) {
        let is_assignment = event == RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS;
        let entries = partitions.elements();
        let numbers = entries.iter().map(|entry| entry.partition());
        *self.assignment.lock() = is_assignment.then(|| GroupAssignment {
            owned: numbers
                .filter_map(|number| number.try_into().ok())
                .collect(),
            partitions: None,
            committed_note: None,
        });

        let outcome = if is_assignment {
            consumer.assign(&TopicPartitionList::new())
        } else {
            consumer.unassign()
        };
        if let Err(error) = outcome {
            tracing::debug!("Cannot complete a rebalance: {error}");
        }
    }
}
