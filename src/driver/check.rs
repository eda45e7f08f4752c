//! Combines the findings about a connector's source and sink.

use std::time::Duration;

use super::{Output, select};
use crate::config::{Connector, PoisonPolicy, Settings};
use crate::model::TopicName;
use crate::relay::findings::{self, Finding};
use crate::sink::{self, ServiceBusOptions, SinkOptions};

/// Timeout for broker requests.
const BROKER_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks the database and the broker independently, so that one failure does not hide another.
pub(crate) async fn check_connector(config: &Connector, output: &dyn Output) -> Vec<Finding> {
    let driver = select(config);
    let (mut findings, guarantee) = tokio::join!(
        check_with_sink(config, driver.cleanup_after(), driver.check(output)),
        Box::pin(findings::check_exactly_once(config.mode()))
    );
    findings.extend(guarantee.findings);
    findings
}

/// Runs the `database` check concurrently with the broker check and merges their findings.
pub(crate) async fn check_with_broker(
    config: &Settings,
    database: impl Future<Output = (Vec<Finding>, Vec<String>)>,
) -> Vec<Finding> {
    check_with_sink(config, None, database).await
}

/// Checks like [`check_with_broker`], and also checks the topics for cleanup if it is enabled.
async fn check_with_sink(
    config: &Settings,
    cleanup_after: Option<Duration>,
    database: impl Future<Output = (Vec<Finding>, Vec<String>)>,
) -> Vec<Finding> {
    let brokers = async {
        match &config.sink {
            SinkOptions::Kafka(kafka) => Some(sink::inspect_kafka(kafka, BROKER_TIMEOUT).await),
            SinkOptions::ServiceBus(_) | SinkOptions::Stdout | SinkOptions::Null => None,
        }
    };
    let ((mut findings, route_values), brokers) = tokio::join!(database, brokers);
    let has_topics = brokers.is_some() || matches!(config.sink, SinkOptions::ServiceBus(_));
    let (topics, routing_findings) = findings::topics(&config.router, &route_values);
    findings.extend(findings::check_registries(config, &topics).await);
    if !has_topics {
        return findings;
    }
    findings.extend(routing_findings);
    if let Some(inspection) = brokers {
        findings.extend(findings::check_broker(&inspection, &topics));
        if let (SinkOptions::Kafka(kafka), Ok(cluster)) = (&config.sink, &inspection) {
            let check = findings::check_read_permissions(
                kafka,
                cluster,
                &topics,
                cleanup_after,
                BROKER_TIMEOUT,
            );
            findings.extend(check.await);
        }
    }
    if let SinkOptions::ServiceBus(bus) = &config.sink {
        findings.extend(check_service_bus(bus, config, &topics).await);
    }
    findings
}

/// Checks each Service Bus queue and topic individually, which requires the routed topic names.
async fn check_service_bus(
    bus: &ServiceBusOptions,
    config: &Settings,
    topics: &[TopicName],
) -> Vec<Finding> {
    let mut entities: Vec<String> = match &bus.entity {
        Some(entity) => vec![entity.clone()],
        None => topics.iter().map(ToString::to_string).collect(),
    };
    if let PoisonPolicy::DeadLetter(topic) = &config.poison {
        entities.push(topic.to_string());
    }
    let inspection = sink::inspect_service_bus(bus, &entities, BROKER_TIMEOUT).await;
    findings::check_service_bus(&bus.host, bus.max_retry_delay(), &inspection)
}
