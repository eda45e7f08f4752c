//! The health check's requests on the connections of extra clients.

use std::sync::{Arc, Weak};
use std::time::Duration;

use rdkafka::metadata::Metadata;
use rdkafka::producer::{BaseProducer, Partitioner, Producer, ProducerContext};

use crate::sink::kafka::KafkaProducer;
use crate::sink::kafka::context::DeliveryContext;
use crate::sink::kafka::leaders::{partition_by_leader, reach_leader};

/// The requests that any of a producer's clients can make, until it is closed.
trait Requests {
    fn metadata(&self, topic: &str, timeout: Duration) -> Option<Metadata>;

    fn reaches_leader(&self, topic: &str, partition: i32, timeout: Duration) -> bool;
}

impl<C: ProducerContext<P>, P: Partitioner> Requests for Weak<BaseProducer<C, P>> {
    fn metadata(&self, topic: &str, timeout: Duration) -> Option<Metadata> {
        self.upgrade()?
            .client()
            .fetch_metadata(Some(topic), timeout)
            .ok()
    }

    fn reaches_leader(&self, topic: &str, partition: i32, timeout: Duration) -> bool {
        self.upgrade()
            .is_some_and(|it| reach_leader(it.client(), topic, partition, timeout).is_ok())
    }
}

/// Sends a request through each extra client, so that no firewall drops its idle connection
/// unnoticed. Does not wait for the responses.
pub(in crate::sink::kafka) fn keep_alive(context: &DeliveryContext) {
    let extra_clients = context.extra_clients.lock().clone();
    if let Some(topic) = context.topic() {
        for client in extra_clients {
            client.metadata(topic, Duration::ZERO);
        }
    }
}

/// Returns whether a producer has several clients, which between them reach every leader of `topic`.
/// If a new client cannot, they have used up a limit on connections, and a producer that starts with
/// one client would work in their place. Blocks.
pub(in crate::sink::kafka) fn holds_working_connections(
    first: &Weak<KafkaProducer>,
    topic: Option<&str>,
    timeout: Duration,
) -> bool {
    let Some(context) = first.upgrade().map(|it| Arc::clone(it.context())) else {
        return false;
    };
    let extra_clients = context.extra_clients.lock().clone();
    // These connections could not be opened again.
    if extra_clients.is_empty() || context.auth.is_rejected() {
        return false;
    }

    let mut clients: Vec<&dyn Requests> = vec![first];
    clients.extend(extra_clients.iter().map(|it| it as &dyn Requests));
    let timeout = timeout / u32::try_from(clients.len()).unwrap_or(u32::MAX);

    let Some(name) = topic.or(context.topic()) else {
        return false;
    };
    let metadata = clients.iter().find_map(|it| it.metadata(name, timeout));
    let topic = metadata.as_ref().and_then(|it| it.topics().first());
    let Some(topic) = topic.filter(|topic| topic.error().is_none()) else {
        return false;
    };

    partition_by_leader(topic)
        .into_iter()
        .all(|(leader, partition)| {
            leader >= 0
                && clients
                    .iter()
                    .any(|it| it.reaches_leader(name, partition, timeout))
        })
}
