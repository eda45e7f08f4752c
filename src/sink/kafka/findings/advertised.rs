//! Tries the addresses that Kafka advertises, which a client uses instead of the bootstrap servers.

use std::io::ErrorKind;

use futures_util::future::join_all;
use tokio::net::TcpStream;

use crate::model::finding::Finding;
use crate::model::{Cause, advice};
use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::kafka::inspect::learn_advertised;
use crate::sink::{BrokerError, BrokerErrorKind, ClusterInfo, KafkaOptions};

/// Returns a finding for each advertised address that accepts no connection.
pub(super) async fn check(
    kafka: &KafkaOptions,
    inspection: &Result<ClusterInfo, BrokerError>,
) -> Vec<Finding> {
    let addresses = match inspection.as_ref().map_err(|error| &error.kind) {
        Ok(cluster) => cluster.brokers.clone(),
        Err(BrokerErrorKind::Unreachable | BrokerErrorKind::Name) => learn_advertised(kafka).await,
        Err(_) => Vec::new(),
    };

    let attempts = addresses
        .into_iter()
        .map(|address| try_address(&kafka.bootstrap_servers, address));
    join_all(attempts).await.into_iter().flatten().collect()
}

async fn try_address(bootstrap: &str, address: String) -> Option<Finding> {
    let connection = TcpStream::connect(address.as_str());
    let problem = match tokio::time::timeout(CHECK_TIMEOUT, connection).await {
        Ok(Ok(_)) => return None,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            "refuses connections".to_owned()
        }
        Ok(Err(error)) => format!("cannot be reached: {error}"),
        Err(_) => "does not answer".to_owned(),
    };

    let finding = Finding::wait(
        format!("Kafka at {bootstrap} answers, but advertises {address}, which {problem}."),
        advice(
            "if that broker is running, set the broker's advertised.listeners to an address that this host can reach; `run` will keep retrying",
        ),
    );
    Some(finding.with_cause(Cause::BrokerUnavailable))
}

#[cfg(test)]
mod tests {
    use rdkafka::mocking::MockCluster;

    use super::*;
    use crate::sink::kafka::inspect::inspect;

    #[tokio::test]
    async fn closed_advertised_port_is_named() {
        let cluster = MockCluster::new(1).unwrap();
        let bootstrap = cluster.bootstrap_servers();
        let kafka = KafkaOptions {
            bootstrap_servers: bootstrap.clone(),
            properties: Vec::new(),
            creation: None,
            tokens: None,
            placement: None,
            renewal: None,
        };
        assert_eq!(learn_advertised(&kafka).await, [bootstrap.as_str()]);

        // The port is reserved, but nothing listens on it.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let closed = socket.local_addr().unwrap();
        let mut facts = inspect(&kafka, CHECK_TIMEOUT).await.unwrap();
        facts.brokers.push(closed.to_string());

        let findings = check(&kafka, &Ok(facts)).await;
        assert_eq!(findings.len(), 1, "{findings:?}");
        let text = findings[0].to_string();
        let expected = format!("{bootstrap} answers, but advertises {closed}, which refuses");
        assert!(text.contains(&expected), "{text}");
        assert!(text.contains("advertised.listeners"), "{text}");
    }
}
