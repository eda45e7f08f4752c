//! The start of exactly-once delivery.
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
    ExactlyOnce, NoJournal, WriterIdentity, is_exactly_once_position, namesake_warning, refusal,
    restart,
};
use crate::config::{PollConfig, PostgresSettings, Settings, SourceSettings};
use crate::relay::delivery::connection::SinkConnection;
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
    /// Whether a transactional producer has started in this process.
    has_started: bool,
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
            distrusts_topics: false,
        })
    }

    pub(in crate::relay::delivery) fn has_started(&self) -> bool {
        self.has_started
    }

    /// Fences earlier producers and reads the position. The caller must hold the source's slot or
    /// lock.
    ///
    /// # Errors
    /// Fails on a transient error, and if the brokers refuse transactions.
    pub(in crate::relay::delivery) async fn start(
        &mut self,
        driver: &Arc<dyn SinkDriver>,
    ) -> Result<SinkConnection, Failure> {
        let transactions = driver.transactions();
        let broker = transactions.map_err(|lack| refusal(lack.reason.to_string()))?;
        driver.ready().await?;

        let mut outcome = self.open(driver, broker).await?;
        if outcome.as_ref().is_err_and(|error| !is_transient(error)) {
            // The client also reports a missing feature if it loses a connection at the wrong time.
            outcome = self.open(driver, broker).await?;
        }

        match outcome {
            Ok(connection) => {
                self.log_start(&connection);
                self.has_started = true;
                Ok(connection)
            }
            Err(error) if is_transient(&error) => Err(transient(&error)),
            Err(error) => Err(refusal(error.to_string())),
        }
    }

    /// Logs the first start, and anything unexpected about the stored position.
    fn log_start(&self, connection: &SinkConnection) {
        let id = &self.options.id;
        let topic = &self.topic.name;
        if !self.has_started {
            tracing::info!(
                "Delivering exactly once, with transactional ID {id} and the position in topic {topic}."
            );
        }

        let exactly_once = connection.exactly_once.as_ref();
        let position = exactly_once.and_then(|state| state.stored.value.as_deref());
        if position.is_some_and(|position| self.writer.is_foreign(position)) {
            tracing::warn!("{}.", namesake_warning(topic, id));
        }
    }

    /// Makes one attempt to open a transactional producer. The outer error means that no client
    /// could be created. The inner one comes from setting up transactions.
    async fn open(
        &self,
        driver: &Arc<dyn SinkDriver>,
        broker: &dyn TransactionalSink,
    ) -> Result<Result<SinkConnection, TransactionSetupError>, SinkError> {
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
        Ok(Ok(SinkConnection::new(
            driver,
            sink,
            reports,
            Some(exactly_once),
        )))
    }

    /// Fences earlier producers, and returns the known topics and the stored position.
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
}

fn has_own_position(stored: &StoredValue) -> bool {
    stored
        .value
        .as_deref()
        .is_some_and(is_exactly_once_position)
}

fn is_transient(error: &TransactionSetupError) -> bool {
    matches!(error, TransactionSetupError::Transient(_))
}

fn transient(error: &TransactionSetupError) -> Failure {
    SinkError::Refused(restart(error.to_string())).into()
}
