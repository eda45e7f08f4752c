//! The start of exactly-once delivery, and the decision to fall back to at least once.
//!
//! Only the holder of the slot, or of the locks of all polled tables, fences earlier producers. The
//! producer ends with its database connection, and every failure leads back to this step. The
//! position in Kafka only prevents duplicates: no event is lost if it is deleted, stale, or from
//! another database (rule R7).

use std::sync::Arc;

use foldhash::HashSet;

use super::limit::SizeLimit;
use super::transactions::Transactions;
use super::{
    ExactlyOnce, NoJournal, WriterIdentity, is_own_position, namesake_warning, refusal, restart,
};
use crate::config::{PollConfig, PostgresSettings, Settings, SourceSettings};
use crate::relay::delivery::lifecycle::OpenSink;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::sink::{
    PositionTopic, Reports, SinkDriver, SinkError, StoredValue, TransactionControl,
    TransactionOptions, TransactionSetupError, TransactionalSink,
};

/// A connector's request for exactly-once delivery, with the state that outlives its producers.
#[derive(Clone)]
pub(crate) struct Guarantee {
    pub(crate) options: TransactionOptions,
    pub(crate) topic: PositionTopic,
    pub(crate) writer: WriterIdentity,
    /// Whether a transactional producer has started in this process, which rules out a fallback.
    has_started: bool,
    /// Whether the source remembers that an earlier process has delivered exactly once.
    pub(in crate::relay::delivery) was_provided: bool,
    /// Whether the next producer tries each topic on its own, to find the one that is refused.
    pub(in crate::relay::delivery) distrusts_topics: bool,
    /// The limit with which the next producer starts.
    pub(super) limit: SizeLimit,
}

impl Guarantee {
    /// Returns the request of a connector that reads the WAL, if it has one. The key is Debezium's.
    pub(crate) fn for_wal(config: &PostgresSettings) -> Option<Self> {
        let source = format!("{} {}", config.location(), config.source.slot);
        Self::requested(
            config,
            "server",
            WriterIdentity::new(&config.identity(), &source),
        )
    }

    /// Returns the request of a polling connector, if it has one.
    pub(crate) fn for_polling(config: PollConfig<'_>) -> Option<Self> {
        let writer = WriterIdentity::new(&config.identity(), &config.source.location());
        Self::requested(config.common, "outboxd_poll", writer)
    }

    fn requested(config: &Settings, field: &str, writer: WriterIdentity) -> Option<Self> {
        let options = config.transactions.clone()?;
        Some(Self {
            limit: SizeLimit::new(options.timeout),
            options,
            topic: PositionTopic {
                name: config.offsets.position_topic().to_owned(),
                key: config.offset_key(field).into_bytes(),
            },
            writer,
            has_started: false,
            was_provided: false,
            distrusts_topics: false,
        })
    }

    pub(in crate::relay::delivery) fn has_started(&self) -> bool {
        self.has_started
    }

    /// Fences earlier producers and reads the position. The caller must hold the source's slot or
    /// lock. Returns `None` if events are to be delivered at least once from now on.
    ///
    /// # Errors
    /// Fails on a transient error, and on a refusal that permits no fallback.
    pub(in crate::relay::delivery) async fn start(
        &mut self,
        options: &Arc<dyn SinkDriver>,
    ) -> Result<Option<OpenSink>, Failure> {
        let Ok(broker) = options.transactions() else {
            return Ok(None);
        };
        options.ready().await?;
        let mut outcome = self.open(broker).await?;
        if outcome.as_ref().is_err_and(|error| !is_transient(error)) {
            // The client also reports a missing feature if it loses a connection at the wrong time.
            outcome = self.open(broker).await?;
        }
        match outcome {
            Ok(sink) => {
                let (id, topic) = (&self.options.id, &self.topic.name);
                if !std::mem::replace(&mut self.has_started, true) {
                    tracing::info!(
                        "Delivering exactly once, with transactional ID {id} and the position in topic {topic}."
                    );
                }
                let position = sink
                    .exactly_once
                    .as_ref()
                    .and_then(|it| it.stored.value.as_deref());
                if position.is_some_and(|it| self.writer.is_foreign(it)) {
                    tracing::warn!("{}.", namesake_warning(topic, id));
                }
                if self.was_provided && position.is_none() {
                    tracing::info!(
                        "Topic {topic} has no position for this connector. If one was deleted, the events \
                         since the slot's position will be duplicated."
                    );
                }
                Ok(Some(sink))
            }
            Err(error) if is_transient(&error) => Err(transient(&error)),
            Err(error) => self.fall_back(broker, &error).await.map(|()| None),
        }
    }

    async fn open(
        &self,
        broker: &dyn TransactionalSink,
    ) -> Result<Result<OpenSink, TransactionSetupError>, SinkError> {
        let reports = Arc::new(Reports::default());
        let (sink, mut client) = broker.open_transactional(&self.options, reports.clone())?;
        let (mut topics, stored) = match self.prepare(&mut *client).await {
            Ok(prepared) => prepared,
            Err(error) => {
                client.abort().await;
                sink.close().await;
                return Ok(Err(error));
            }
        };
        if self.distrusts_topics {
            topics.clear();
        }
        let exactly_once = Box::new(ExactlyOnce {
            transactions: Transactions::new(
                topics,
                client.max_record_bytes(),
                self.limit,
                self.options.commit_interval,
            ),
            control: client,
            guarantee: Self {
                has_started: true,
                ..self.clone()
            },
            stored,
            sealed: Vec::new(),
            journal: Box::new(NoJournal),
        });
        Ok(Ok(OpenSink {
            sink,
            reports,
            exactly_once: Some(exactly_once),
        }))
    }

    async fn prepare(
        &self,
        client: &mut dyn TransactionControl,
    ) -> Result<(HashSet<String>, StoredValue), TransactionSetupError> {
        let topics = client.fence().await?;
        failpoint::maybe_crash(CrashPoint::AfterFence);
        let stored = client.load_position(&self.topic).await?;
        if !self.has_started && !has_own_position(&stored) {
            client.rewrite_position(&self.topic, &stored).await?;
        }
        Ok((topics, stored))
    }

    /// Warns that the guarantee is not provided, or fails if it has to be.
    async fn fall_back(
        &self,
        broker: &dyn TransactionalSink,
        cause: &TransactionSetupError,
    ) -> Result<(), Failure> {
        let (option, topic) = (TransactionOptions::FALLBACK, &self.topic.name);
        if !self.options.may_fall_back {
            return Err(refusal(format!("{cause}; {option} is none")));
        }
        let (has_position, doubt) = match broker.read_position(&self.topic).await {
            _ if self.has_started => (true, String::new()),
            Ok(stored) => (stored.as_ref().is_some_and(has_own_position), String::new()),
            Err(error) if is_transient(&error) => return Err(transient(&error)),
            Err(_) if self.was_provided => (true, String::new()),
            Err(_) => (
                false,
                format!(
                    " Whether this connector has delivered exactly once before is unknown, because topic \
                     {topic} cannot be read."
                ),
            ),
        };
        if has_position {
            return Err(refusal(format!(
                "{cause}. This connector has delivered exactly once, so it does not fall back; to give up \
                 the guarantee, remove exactly.once.support and exactly.once.source.support"
            )));
        }
        tracing::warn!(
            "Exactly-once delivery is unavailable, so events are delivered at least once and a crash can \
             cause duplicates: {cause}. Then restart outboxd.{doubt} To refuse to start instead, set \
             {option}=none."
        );
        Ok(())
    }
}

fn has_own_position(stored: &StoredValue) -> bool {
    stored.value.as_deref().is_some_and(is_own_position)
}

fn is_transient(error: &TransactionSetupError) -> bool {
    matches!(error, TransactionSetupError::Transient(_))
}

fn transient(error: &TransactionSetupError) -> Failure {
    SinkError::Refused(restart(error.to_string())).into()
}
