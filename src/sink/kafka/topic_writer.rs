//! Writes to the config and offsets topics, on a producer that callers with equal settings share.

use std::time::Duration;

use futures_util::future::try_join_all;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::util::AsyncRuntime;

use super::access::{KafkaClientSettings, QuietContext};
use super::blocking::run_blocking;
use super::pool::{IDLE_TIME, Lease, Pool};
use super::working_login::WorkingLogin;
use crate::sink::{BrokerError, ConfigRecord};

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

type StateProducer = FutureProducer<QuietContext, Tokio>;

static PRODUCERS: Pool<StateProducer> = Pool::new(IDLE_TIME);

#[derive(Debug, thiserror::Error)]
pub(super) enum TopicWriteError {
    /// No client could be tried, as without a token.
    #[error(transparent)]
    Setup(#[from] BrokerError),
    #[error(transparent)]
    Client(#[from] KafkaError),
}

/// Writes records in order, placed as Kafka Connect does, and returns the last one's offset. A failure
/// or a cancellation closes the producer, so that it does not retry them after a later write.
pub(super) async fn write(
    login: &WorkingLogin,
    topic: &str,
    records: &[ConfigRecord],
) -> Result<i64, TopicWriteError> {
    let settings = login.settings().await?;
    let name = topic.to_owned();
    let producer = run_blocking(move |_| lease(&settings, &name)).await?;
    let producer = producer.inspect_err(|_| login.on_failure())?;

    let offset = send(&producer, topic, records).await;
    let offset = offset.inspect_err(|_| login.on_failure())?;
    tokio::task::spawn_blocking(move || producer.give_back());
    Ok(offset)
}

/// Returns a producer that has the topic's current partitions, as a reader of the key will. Blocks.
fn lease(settings: &KafkaClientSettings, topic: &str) -> KafkaResult<Lease<StateProducer>> {
    let refresh = |producer: &StateProducer| {
        let client = producer.client();
        client
            .fetch_metadata(Some(topic), WRITE_TIMEOUT / 4)
            .is_ok()
    };

    let mut producer = PRODUCERS.lease(settings, || open(settings))?;
    if producer.is_reused() {
        if refresh(&producer) {
            return Ok(producer);
        }
        drop(producer);
        producer = PRODUCERS.lease_new(settings, || open(settings))?;
    }

    // A new client asks for its producer ID every 500 ms, or after a response with metadata. The first
    // response may be a bootstrap server's, whose connection then closes. The write reports any failure.
    if refresh(&producer) {
        refresh(&producer);
    }
    Ok(producer)
}

fn open(settings: &KafkaClientSettings) -> KafkaResult<StateProducer> {
    let mut config = settings.config.clone();
    config.set("message.timeout.ms", WRITE_TIMEOUT.as_millis().to_string());
    config.set("partitioner", "murmur2");
    config.create_with_context(settings.quiet_context())
}

async fn send(producer: &StateProducer, topic: &str, records: &[ConfigRecord]) -> KafkaResult<i64> {
    let enqueue = |record: &ConfigRecord| {
        let mut message = FutureRecord::<String, [u8]>::to(topic);
        message.key = Some(&record.key);
        message.payload = record.value.as_deref();
        producer.send_result(message).map_err(|(error, _)| error)
    };
    let deliveries: KafkaResult<Vec<_>> = records.iter().map(enqueue).collect();
    let reports = try_join_all(deliveries?).await;

    let mut offset = 0;
    for report in reports.map_err(|_| KafkaError::Canceled)? {
        offset = report.map_err(|(error, _)| error)?.offset;
    }
    Ok(offset)
}

/// The runtime that rdkafka's producer requires, without the feature that provides one.
struct Tokio;

impl AsyncRuntime for Tokio {
    type Delay = tokio::time::Sleep;

    fn spawn<T: Future<Output = ()> + Send + 'static>(task: T) {
        tokio::spawn(task);
    }

    fn delay_for(duration: Duration) -> Self::Delay {
        tokio::time::sleep(duration)
    }
}
