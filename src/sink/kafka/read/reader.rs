//! The clients that read topics, behind an asynchronous and cancellable interface.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rdkafka::admin::{AdminClient, AdminOptions, ConfigResource};
use rdkafka::admin::{OwnedResourceSpecifier, ResourceSpecifier};

use super::error::{ReadError, grant_command};
use super::fetch::fetch;
use super::lookup::{Consumers, Operation};
use super::{ConsumedRecord, ReadLimits, Span, TopicState};
use crate::sink::kafka::access::{KafkaClientSettings, QuietContext};
use crate::sink::kafka::blocking::run_blocking;
use crate::sink::kafka::inspect::{cancellable_metadata, wait_for_token};
use crate::sink::{BrokerError, BrokerErrorKind, KafkaOptions};

/// A reader of any number of topics. Clones share its clients, and their reads take turns.
#[derive(Clone)]
pub(crate) struct TopicReader(Arc<Clients>);

struct Clients {
    settings: KafkaClientSettings,
    timeout: Duration,
    limits: Option<ReadLimits>,
    bytes_read: AtomicU64,
    /// `None` before the first read and after a failed one: a consumer reports some errors only
    /// once, so it is not used again.
    consumers: Mutex<Option<Consumers>>,
    /// `None` with access tokens: rdkafka's admin client never serves the token callback, so its
    /// requests could only time out.
    admin: Option<AdminClient<QuietContext>>,
}

/// A topic's compaction setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compaction {
    Disabled,
    /// Records can be compacted away once they are `min_lag` old.
    Enabled {
        min_lag: Duration,
    },
    /// The broker withheld the topic's settings, as it does without the DescribeConfigs permission.
    Withheld,
}

impl TopicReader {
    /// Connects to the brokers. `timeout` limits each later wait for them, not a whole read.
    pub(crate) async fn open(
        options: &KafkaOptions,
        timeout: Duration,
    ) -> Result<Self, BrokerError> {
        Self::open_with(options, timeout, None).await
    }

    /// Like [`Self::open`]. With limits, a read is complete only if the reader is not
    /// [exhausted](Self::is_exhausted) afterwards.
    pub(crate) async fn open_with(
        options: &KafkaOptions,
        timeout: Duration,
        limits: Option<ReadLimits>,
    ) -> Result<Self, BrokerError> {
        let settings = KafkaClientSettings::load(options);
        wait_for_token(&settings).await?;
        run_blocking(move |is_cancelled| {
            // This reports why a connection fails, where a consumer would only time out.
            let started_at = Instant::now();
            let connect = || cancellable_metadata(&settings, timeout, is_cancelled);
            connect().or_else(|error| match error.kind {
                // One reset connection must not make an audit's result unknown.
                BrokerErrorKind::Unreachable if started_at.elapsed() < timeout => connect(),
                _ => Err(error),
            })?;
            let admin = settings.tokens.is_none().then(|| settings.admin_client());
            Ok(Self(Arc::new(Clients {
                admin: admin.and_then(Result::ok),
                consumers: Mutex::new(None),
                settings,
                timeout,
                limits,
                bytes_read: AtomicU64::new(0),
            })))
        })
        .await?
    }

    /// Passes `state` and each committed record in the spans to `visit` until it returns `Break`.
    /// The records of a partition are visited in order. Each topic may be listed only once.
    ///
    /// Returns the state of each topic that exists. A topic that the client may not describe or
    /// read is an error. Dropping the future stops the read.
    pub(crate) async fn read<S: Send + 'static>(
        &self,
        spans: Vec<(String, Span)>,
        mut state: S,
        visit: fn(&mut S, &ConsumedRecord<'_>) -> ControlFlow<()>,
    ) -> Result<(S, BTreeMap<String, TopicState>), BrokerError> {
        let mut topics = BTreeMap::<String, TopicState>::new();
        if spans.is_empty() {
            return Ok((state, topics));
        }
        let reader = self.clone();
        let read = self.run(move |operation| {
            let mut cursors = operation.plan(&spans.into_iter().collect())?;
            fetch(operation, &mut cursors, &mut |record| {
                if reader.0.limits.is_some() {
                    reader
                        .0
                        .bytes_read
                        .fetch_add(record.size() as u64, Ordering::Relaxed);
                }
                match reader.is_exhausted() {
                    true => ControlFlow::Break(()),
                    false => visit(&mut state, record),
                }
            })?;
            Ok((state, cursors))
        });
        let (state, cursors) = read.await?.map_err(|error| self.explain(&error))?;
        for cursor in cursors {
            let (topic, number) = cursor.partition;
            let partitions = &mut topics.entry(topic).or_default().partitions;
            partitions.insert(number, cursor.state);
        }
        let names: Vec<String> = topics.keys().cloned().collect();
        let compaction = self.compaction(&names).await;
        for (name, topic) in &mut topics {
            topic.is_compacted = match compaction.get(name) {
                Some(Compaction::Disabled) => Some(false),
                Some(Compaction::Enabled { .. }) => Some(true),
                Some(Compaction::Withheld) | None => None,
            };
        }
        Ok((state, topics))
    }

    /// Returns the size of the records that have counted towards the limit.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.0.bytes_read.load(Ordering::Relaxed)
    }

    /// Returns whether a read has ended early because of the limit.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.0
            .limits
            .is_some_and(|limits| self.bytes_read() > limits.max_bytes)
    }

    /// Returns whether the client has the permission to read a topic that exists.
    pub(crate) async fn can_read(&self, topic: &str) -> Result<bool, BrokerError> {
        let topic = topic.to_owned();
        let probe = self.run(move |operation| {
            let mut cursors = operation.plan_probe(&topic)?;
            fetch(operation, &mut cursors, &mut |_| ControlFlow::Break(()))
        });
        match probe.await? {
            Ok(()) => Ok(true),
            Err(ReadError::Denied(_)) => Ok(false),
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// Returns the compaction setting of each topic, or of none if the request fails.
    pub(crate) async fn compaction(&self, topics: &[String]) -> BTreeMap<String, Compaction> {
        let Some(admin) = self.0.admin.as_ref().filter(|_| !topics.is_empty()) else {
            return BTreeMap::new();
        };
        let resources = topics.iter().map(|topic| ResourceSpecifier::Topic(topic));
        let resources: Vec<_> = resources.collect();
        let options = AdminOptions::new().request_timeout(Some(self.0.timeout));
        let results = admin.describe_configs(&resources, &options).await;
        let results = results.inspect_err(|error| {
            tracing::debug!("Cannot read the settings of the topics: {error}");
        });
        let configs = results.into_iter().flatten().flatten();
        let settings = configs.filter_map(|config| match &config.specifier {
            OwnedResourceSpecifier::Topic(topic) => Some((topic.clone(), compaction_of(&config))),
            _ => None,
        });
        settings.collect()
    }

    /// Returns the `kafka-acls` command that allows this client to read these topics.
    pub(crate) fn grant_command(&self, topics: &[String]) -> String {
        grant_command(&self.0.settings.config, topics)
    }

    fn explain(&self, error: &ReadError) -> BrokerError {
        error.explain(&self.0.settings.config)
    }

    /// Runs `call` with exclusive use of the consumers.
    async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Operation<'_>) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<Result<T, ReadError>, BrokerError> {
        wait_for_token(&self.0.settings).await?;
        let clients = Arc::clone(&self.0);
        run_blocking(move |is_cancelled| {
            let slot = clients.consumers.lock();
            let mut slot = slot.unwrap_or_else(PoisonError::into_inner);
            let consumers = match slot.take() {
                Some(consumers) => consumers,
                None => Consumers::open_with(&clients.settings, clients.limits)?,
            };
            let result = call(&Operation {
                consumers: &consumers,
                timeout: clients.timeout,
                is_cancelled,
            })?;
            *slot = Some(consumers);
            Ok(result)
        })
        .await
    }
}

fn compaction_of(config: &ConfigResource) -> Compaction {
    let setting = |name| config.get(name).and_then(|entry| entry.value.as_deref());
    match setting("cleanup.policy") {
        // rdkafka reports a denied resource as one without settings.
        None => Compaction::Withheld,
        Some(policy) if policy.contains("compact") => {
            let millis = setting("min.compaction.lag.ms").and_then(|text| text.parse().ok());
            let min_lag = Duration::from_millis(millis.unwrap_or(0));
            Compaction::Enabled { min_lag }
        }
        Some(_) => Compaction::Disabled,
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        // Closing a client blocks, which would delay delivery on the connector's thread.
        let consumers = self.consumers.get_mut().ok().and_then(Option::take);
        let clients = (consumers, self.admin.take());
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(clients));
        }
    }
}
