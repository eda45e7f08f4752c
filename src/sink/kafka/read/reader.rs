//! Reads of whole topics, behind an asynchronous and cancellable interface.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use rdkafka::ClientConfig;

use super::cursor::PartitionCursor;
use super::error::{ReadError, grant_command};
use super::fetch::fetch;
use super::group::GroupQuery;
use super::latest::{Isolation, latest_records};
use super::lookup::Operation;
use super::shared;
use crate::sink::kafka::admin::{self, FetchMode, ResourceSettings};
use crate::sink::kafka::blocking::run_blocking;
use crate::sink::kafka::inspect::cancellable_metadata;
use crate::sink::kafka::working_login::WorkingLogin;
use crate::sink::{
    BrokerError, BrokerErrorKind, ConfigRecord, ConfigTail, ConsumedRecord, KafkaOptions,
    LatestRecords, Offsets, RecordRange, RecordSource, TimeWindow, TopicState, Visitor,
};

/// A reader of any number of topics. It has a client only during a read.
pub(crate) struct KafkaReader {
    login: WorkingLogin,
    /// The settings that name the login in advice.
    config: ClientConfig,
    mode: FetchMode,
    timeout: Duration,
}

/// A topic's compaction setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compaction {
    Disabled,
    /// Records can be compacted away once they are `min_lag` old.
    Enabled {
        min_lag: Duration,
        /// The size and the age at which a segment ends, if known. Only then is it compacted.
        segment: Option<(u64, Duration)>,
    },
    /// The broker withheld the topic's settings, as it does without the DescribeConfigs permission.
    Withheld,
}

impl KafkaReader {
    /// Connects to the brokers. `timeout` limits each later wait for them, not a whole read.
    pub(crate) async fn open(
        options: &KafkaOptions,
        timeout: Duration,
    ) -> Result<Self, BrokerError> {
        Self::open_with(WorkingLogin::new(options), timeout).await
    }

    pub(in crate::sink::kafka) async fn open_with(
        login: WorkingLogin,
        timeout: Duration,
    ) -> Result<Self, BrokerError> {
        let settings = login.settings().await?;
        let config = settings.config.clone();
        run_blocking(move |is_cancelled| {
            // This fails at once without brokers, where a read would wait for them.
            let started_at = Instant::now();
            let connect = || cancellable_metadata(&settings, timeout, is_cancelled);
            connect().or_else(|error| match error.kind {
                // One reset connection must not make an audit's result unknown.
                BrokerErrorKind::Unreachable if started_at.elapsed() < timeout => connect(),
                _ => Err(error),
            })
        })
        .await?
        .inspect_err(|_| login.on_failure())?;

        Ok(Self {
            login,
            config,
            mode: FetchMode::default(),
            timeout,
        })
    }

    /// Makes the reader read past open transactions, and visit their records.
    pub(crate) fn uncommitted(mut self) -> Self {
        self.mode.is_uncommitted = true;
        self
    }

    /// Makes the reader fetch much more at a time.
    pub(crate) fn for_search(mut self) -> Self {
        self.mode.is_search = true;
        self
    }

    /// See [`GroupQuery::has_workers`].
    pub(crate) async fn has_workers(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<Option<bool>, BrokerError> {
        let query = GroupQuery {
            settings: self.login.settings().await?,
            group: group.to_owned(),
            topic: topic.to_owned(),
            timeout: self.timeout,
        };
        let outcome = self.run(move |operation| query.has_workers(operation));
        outcome.await.map_err(|error| self.explain(&error))
    }

    /// Returns whether the client has the permission to read a topic that exists.
    pub(crate) async fn can_read(&self, topic: &str) -> Result<bool, BrokerError> {
        let topic = topic.to_owned();
        let probe = self.run(move |operation| {
            let mut cursors = operation.plan_probe(&topic)?;
            fetch(operation, &mut cursors, &mut |_| ControlFlow::Break(()))
        });
        match probe.await {
            Ok(()) => Ok(true),
            Err(ReadError::Denied(_)) => Ok(false),
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// Returns the highest offset at which a partition starts, or `None` if the topic does not exist.
    pub(crate) async fn highest_start_offset(
        &self,
        topic: &str,
    ) -> Result<Option<i64>, BrokerError> {
        let topic = topic.to_owned();
        let starts = self.run(move |operation| operation.start_offsets(&topic));
        let starts = starts.await.map_err(|error| self.explain(&error))?;
        Ok(starts.into_values().max())
    }

    /// Reads a topic from an offset to its end. Returns `None` if it has several partitions.
    pub(crate) async fn read_tail(
        &self,
        topic: &str,
        from: i64,
    ) -> Result<Option<ConfigTail>, BrokerError> {
        let topic = topic.to_owned();
        let read = self.run(move |operation| {
            let partitions = operation.partitions([&topic].into_iter())?;
            let mut tail = ConfigTail {
                records: Vec::new(),
                end: 0,
                cluster_id: operation.connection.known_cluster_id(),
            };
            let partition = match &partitions[..] {
                [] => return Ok(Some(tail)),
                [partition] => partition.clone(),
                _ => return Ok(None),
            };
            let stored = operation.committed_range(&partition)?;
            tail.end = stored.end;
            if from < tail.end {
                let mut cursors = [PartitionCursor::new(
                    partition,
                    stored,
                    from..tail.end,
                    None,
                )];
                fetch(operation, &mut cursors, &mut |record| {
                    tail.records.push((record.offset(), copy_record(record)));
                    ControlFlow::Continue(())
                })?;
            }
            Ok(Some(tail))
        });
        read.await.map_err(|error| self.explain(&error))
    }

    /// Reads the records of a topic from both a time and an offset. Also returns the end offsets.
    pub(crate) async fn read_since(
        &self,
        topic: &str,
        since: i64,
        from: Offsets,
    ) -> Result<(Vec<ConfigRecord>, Offsets), BrokerError> {
        let window = TimeWindow {
            since: Some(since),
            ..TimeWindow::default()
        };
        let spans = BTreeMap::from([(topic.to_owned(), RecordRange::Time(window))]);
        let read = self.run(move |operation| {
            let mut cursors = operation.plan(&spans)?;
            let mut ends = Offsets::new();
            for cursor in &mut cursors {
                let (number, end) = (cursor.partition.1, cursor.state.end_offset);
                // An offset past the end is one of a topic that has been created again.
                let start = from.get(&number).filter(|start| **start <= end);
                cursor.skip_to(start.copied().unwrap_or_default());
                ends.insert(number, end);
            }

            let mut records = Vec::new();
            cursors.retain(|cursor| !cursor.is_finished);
            if !cursors.is_empty() {
                fetch(operation, &mut cursors, &mut |record| {
                    records.push(copy_record(record));
                    ControlFlow::Continue(())
                })?;
            }
            Ok((records, ends))
        });
        read.await.map_err(|error| self.explain(&error))
    }

    /// Returns the compaction setting of each topic, or of none if the request fails.
    pub(crate) async fn compaction(&self, topics: &[String]) -> BTreeMap<String, Compaction> {
        let configs = self.topic_settings(topics).await.into_iter();
        configs
            .map(|(topic, config)| (topic, compaction_of(&config)))
            .collect()
    }

    /// Returns the age at which each topic deletes its records, if it is known to have one.
    pub(crate) async fn expiry(&self, topics: &[String]) -> BTreeMap<String, Duration> {
        let configs = self.topic_settings(topics).await.into_iter();
        configs
            .filter_map(|(topic, config)| Some((topic, expiry_of(&config)?)))
            .collect()
    }

    /// Returns the settings of each topic, or of none if the request fails.
    async fn topic_settings(&self, topics: &[String]) -> BTreeMap<String, ResourceSettings> {
        let Ok(settings) = self.login.settings().await else {
            return BTreeMap::new();
        };

        let configs = admin::topic_settings(&settings, topics, self.timeout).await;
        configs
            .inspect_err(|error| tracing::debug!("Cannot read the settings of the topics: {error}"))
            .unwrap_or_default()
    }

    /// Returns the `kafka-acls` command that allows this client to read these topics.
    pub(crate) fn grant_command(&self, topics: &[String]) -> String {
        grant_command(&self.config, topics)
    }

    fn explain(&self, error: &ReadError) -> BrokerError {
        error.explain(&self.config)
    }

    /// See [`shared::run`].
    async fn run<T: Send + 'static>(
        &self,
        read: impl FnMut(&Operation<'_>) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let settings = self.login.settings().await?;
        let outcome = shared::run(settings, self.mode, self.timeout, read).await;
        outcome.inspect_err(|_| self.login.on_failure())
    }
}

#[async_trait]
impl RecordSource for KafkaReader {
    async fn read(
        &self,
        spans: Vec<(String, RecordRange)>,
        mut visit: Visitor,
    ) -> Result<BTreeMap<String, TopicState>, BrokerError> {
        let spans = BTreeMap::from_iter(spans);
        let mut cursors = Vec::<PartitionCursor>::new();
        let read = self.run(move |operation| {
            // A second client continues where the first has failed, so no record is visited twice.
            if !cursors.iter().any(|cursor| cursor.has_seen_record) {
                cursors = operation.plan(&spans)?;
            }
            fetch(operation, &mut cursors, &mut *visit)?;
            Ok(std::mem::take(&mut cursors))
        });

        let mut topics = BTreeMap::<String, TopicState>::new();
        for cursor in read.await.map_err(|error| self.explain(&error))? {
            let (topic, number) = cursor.partition;
            let partitions = &mut topics.entry(topic).or_default().partitions;
            partitions.insert(number, cursor.state);
        }

        let names: Vec<String> = topics.keys().cloned().collect();
        let mut configs = self.topic_settings(&names).await;
        for (name, topic) in &mut topics {
            let config = configs.remove(name).unwrap_or_default();
            topic.retention = retention_of(&config);
            topic.is_compacted = match compaction_of(&config) {
                Compaction::Disabled => Some(false),
                Compaction::Enabled { .. } => Some(true),
                Compaction::Withheld => None,
            };
        }
        Ok(topics)
    }

    async fn latest_records(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<String, LatestRecords>, BrokerError> {
        let isolation = if self.mode.is_uncommitted {
            Isolation::Uncommitted
        } else {
            Isolation::Committed
        };
        let settings = self.login.settings().await?;
        let latest = latest_records(settings, topics, isolation, self.timeout).await;
        let latest = latest.inspect_err(|_| self.login.on_failure());
        latest.map_err(|error| self.explain(&error))
    }
}

fn copy_record(record: &ConsumedRecord<'_>) -> ConfigRecord {
    ConfigRecord {
        key: String::from_utf8_lossy(record.key().unwrap_or_default()).into(),
        value: record.value().map(<[u8]>::to_vec),
    }
}

fn compaction_of(config: &ResourceSettings) -> Compaction {
    let setting = |name: &str| config.get(name);
    match setting("cleanup.policy") {
        None => Compaction::Withheld,
        Some(policy) if policy.contains("compact") => {
            let number = |name| setting(name).and_then(|text| text.parse::<u64>().ok());
            let ages = ["segment.ms", "max.compaction.lag.ms"].map(number);
            let age = ages.into_iter().flatten().min().map(Duration::from_millis);
            Compaction::Enabled {
                min_lag: Duration::from_millis(number("min.compaction.lag.ms").unwrap_or(0)),
                segment: number("segment.bytes").zip(age),
            }
        }
        Some(_) => Compaction::Disabled,
    }
}

fn expiry_of(config: &ResourceSettings) -> Option<Duration> {
    if !config.get("cleanup.policy")?.contains("delete") {
        return None;
    }

    // A negative number means that there is no limit.
    let millis = config.get("retention.ms")?.parse().ok()?;
    Some(Duration::from_millis(millis))
}

/// See [`TopicState::retention`]. In both settings, a negative number means that there is no limit.
fn retention_of(config: &ResourceSettings) -> Option<Duration> {
    let number = |name: &str| config.get(name)?.parse::<i64>().ok();
    if number("retention.bytes")? >= 0 {
        return None;
    }

    let millis = u64::try_from(number("retention.ms")?);
    Some(millis.map_or(Duration::MAX, Duration::from_millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_is_unknown_if_the_settings_are_denied() {
        let denied = ResourceSettings::new();
        assert_eq!(compaction_of(&denied), Compaction::Withheld);
    }

    #[test]
    fn retention_is_known_only_without_a_size_limit() {
        for (millis, bytes, expected) in [
            (Some("60000"), Some("-1"), Some(Duration::from_secs(60))),
            (Some("-1"), Some("-1"), Some(Duration::MAX)),
            (Some("60000"), Some("0"), None),
            (Some("-1"), Some("1048576"), None),
            (Some("60000"), None, None),
            (Some("a week"), Some("-1"), None),
            (None, Some("-1"), None),
            (None, None, None),
        ] {
            let config = [("retention.ms", millis), ("retention.bytes", bytes)]
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
            let retention = retention_of(&config.collect());
            assert_eq!(retention, expected, "{millis:?} {bytes:?}");
        }
    }
}
