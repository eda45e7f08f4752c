//! The released sink options, and their conversion to and from a driver.
//!
//! They have no field for the transaction settings, so [`KafkaOptions::properties`] carries those.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use crate::sink::kafka::TRANSACTION_PROPERTIES;
use crate::sink::null::Null;
use crate::sink::stdout::Stdout;
use crate::sink::{
    DeliveryFailure, KafkaOptions, ServiceBusOptions, SinkDriver, SinkError, TransactionOptions,
};
use crate::token::Tokens;

/// The sink type and its options (`outboxd.sink.type`).
#[derive(Debug, Clone)]
pub enum SinkOptions {
    /// Kafka or a Kafka-compatible broker.
    Kafka(KafkaOptions),
    /// Azure Service Bus queues and topics.
    ServiceBus(ServiceBusOptions),
    /// Human-readable lines on standard output. A printed event counts as delivered.
    Stdout,
    /// A sink that acknowledges and discards records, for benchmarking the rest of the pipeline.
    Null,
}

impl SinkOptions {
    /// Converts a driver. Returns `None` for a sink that is newer than this type.
    pub(crate) fn from_driver(
        driver: &dyn SinkDriver,
        transactions: Option<&TransactionOptions>,
    ) -> Option<Self> {
        let driver: &dyn Any = driver;
        if let Some(kafka) = driver.downcast_ref::<KafkaOptions>() {
            let mut kafka = kafka.clone();
            if let Some(options) = transactions {
                let values = [
                    options.id.clone(),
                    options.timeout.as_millis().to_string(),
                    options.commit_interval.as_millis().to_string(),
                    options.is_event_hubs.to_string(),
                ];
                let names = TRANSACTION_PROPERTIES.map(str::to_owned);
                kafka.properties.extend(names.into_iter().zip(values));
            }
            Some(Self::Kafka(kafka))
        } else if let Some(bus) = driver.downcast_ref::<ServiceBusOptions>() {
            Some(Self::ServiceBus(bus.clone()))
        } else if driver.is::<Stdout>() {
            Some(Self::Stdout)
        } else {
            driver.is::<Null>().then_some(Self::Null)
        }
    }

    /// Returns the driver, and the transaction settings if exactly-once delivery is requested.
    pub(crate) fn to_driver(&self) -> (Arc<dyn SinkDriver>, Option<TransactionOptions>) {
        match self {
            Self::Kafka(kafka) => {
                let mut kafka = kafka.clone();
                let transactions = take_transactions(&mut kafka.properties);
                (Arc::new(kafka), transactions)
            }
            Self::ServiceBus(bus) => (Arc::new(bus.clone()), None),
            Self::Stdout => (Arc::new(Stdout), None),
            Self::Null => (Arc::new(Null), None),
        }
    }

    pub(super) fn driver(&self) -> &dyn SinkDriver {
        match self {
            Self::Kafka(kafka) => kafka,
            Self::ServiceBus(bus) => bus,
            Self::Stdout => &Stdout,
            Self::Null => &Null,
        }
    }

    /// Waits until the sink can be opened, which requires an access token if the Kafka client uses
    /// one.
    ///
    /// # Errors
    /// Returns an error if no token can be obtained.
    pub async fn ready(&self) -> Result<(), SinkError> {
        self.driver().ready().await
    }

    /// Returns the source of access tokens, if any.
    pub fn tokens(&self) -> Option<&Tokens> {
        self.driver().tokens()
    }

    /// Reduces the batch size for future sinks if `failure` reports a batch that exceeded its
    /// topic's limit. Returns the topic and its limit in bytes if the batch size changed.
    ///
    /// Queries the brokers, which takes at most a few seconds. If that gives no limit, half of the
    /// rejected batch takes its place.
    pub async fn reduce_batch_size(
        &mut self,
        failure: &DeliveryFailure,
    ) -> Option<(String, usize)> {
        let topic = failure.destination.clone()?;
        if failure.next_batch_bytes.is_none() && !failure.is_too_large() {
            return None;
        }

        let limit = self.driver().size_limit(&topic).await;
        let bytes = limit.or(failure.next_batch_bytes.map(|bytes| bytes as usize))?;
        let smaller = self.driver().with_smaller_batches(bytes)?;
        *self = Self::from_driver(&*smaller, None)?;
        Some((topic, bytes))
    }
}

/// Removes the transaction settings from a producer's properties.
fn take_transactions(properties: &mut Vec<(String, String)>) -> Option<TransactionOptions> {
    let [id, timeout, interval, event_hubs] = TRANSACTION_PROPERTIES.map(|wanted| {
        let taken = properties.extract_if(.., |(name, _)| name == wanted);
        taken.last().map(|(_, value)| value)
    });
    let duration = |millis: Option<String>| millis?.parse().ok().map(Duration::from_millis);
    Some(TransactionOptions {
        id: id?,
        timeout: duration(timeout).unwrap_or(TransactionOptions::DEFAULT_TIMEOUT),
        commit_interval: duration(interval).unwrap_or_default(),
        is_event_hubs: event_hubs.as_deref() == Some("true"),
    })
}

/// Describes the destination for log messages.
impl std::fmt::Display for SinkOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.driver().endpoint().description)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{self, AnyConfig, Connector, Environment};

    #[test]
    fn edited_configuration_keeps_its_transactions() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("shop.properties");
        let text = "connector.class=PostgresConnector\nname=shop\n\
            database.hostname=db\ndatabase.user=u\ndatabase.dbname=d\n\
            table.include.list=public.outbox\noutboxd.source.mode=log\nbootstrap.servers=old:9092\n\
            exactly.once.support=required\n\
            producer.override.transaction.timeout.ms=7000\n\
            outboxd.exactly.once.commit.interval.ms=300\noutboxd.kafka.preset=event-hubs\n";
        std::fs::write(&file, text).unwrap();
        let loaded = config::load(&file, None, &[], &Environment::default()).unwrap();
        let mut config = loaded.config.into_postgres().unwrap();
        let SinkOptions::Kafka(kafka) = &mut config.sink else {
            panic!("not Kafka")
        };
        kafka.bootstrap_servers = "new:9092".to_owned();
        let connector = Connector::from(&AnyConfig::from(config));
        assert_eq!(connector.sink.signature(), "new:9092");
        let expected = TransactionOptions {
            id: "outboxd-shop-0".to_owned(),
            timeout: Duration::from_secs(7),
            commit_interval: Duration::from_millis(300),
            is_event_hubs: true,
        };
        assert_eq!(connector.transactions, Some(expected));
    }
}
