//! Findings about Kafka brokers and topics.

use crate::model::finding::{Finding, FindingSubject};
use crate::model::{TopicName, advice};
use crate::sink::{BrokerError, BrokerErrorKind, ClusterInfo};

/// Checks the brokers and the known destination topics.
pub(crate) fn check_broker(
    result: &Result<ClusterInfo, BrokerError>,
    topics: &[TopicName],
) -> Vec<Finding> {
    match result {
        Ok(facts) => {
            let mut findings = check_connection(facts, topics);
            findings.extend(check_automatic_creation(facts, topics));
            findings
        }
        Err(error) => vec![broker_error_finding(error)],
    }
}

/// Reports the brokers that have responded, and the topics that exist.
pub(super) fn check_connection(facts: &ClusterInfo, topics: &[TopicName]) -> Vec<Finding> {
    let mut findings = vec![Finding::ok(format!(
        "Kafka is reachable: {}.",
        facts.brokers.join(", ")
    ))];
    if !facts.troubles.is_empty() {
        findings.push(Finding::warning(
            format!(
                "Errors while connecting to Kafka: {}.",
                facts.troubles.join("; ")
            ),
            advice(
                "check the host names in bootstrap.servers and make sure that each broker is running",
            ),
        ));
    }

    let exists = |topic: &&TopicName| facts.topics.contains_key(topic.as_str());
    let existing_topics = Vec::from_iter(topics.iter().filter(exists));
    if !existing_topics.is_empty() {
        findings.push(Finding::ok(format!(
            "Existing topics: {}.",
            join_topics(&existing_topics)
        )));
    }
    findings
}

/// Reports whether the brokers will create the topics that are missing.
pub(super) fn check_automatic_creation(
    facts: &ClusterInfo,
    topics: &[TopicName],
) -> Option<Finding> {
    if topics.is_empty() {
        return Some(unknown_topics_finding(facts.creates_topics).omit_after_failure());
    }

    let is_missing = |topic: &&TopicName| !facts.topics.contains_key(topic.as_str());
    let missing = Vec::from_iter(topics.iter().filter(is_missing));
    (!missing.is_empty())
        .then(|| missing_topics_finding(&join_topics(&missing), facts.creates_topics))
}

fn missing_topics_finding(topics: &str, auto_creates: Option<bool>) -> Finding {
    match auto_creates {
        Some(true) => Finding::unknown(
            format!(
                "Missing topics: {topics}; the broker will create them with its default settings on the first write."
            ),
            advice("make sure that your consumers read topics with these names"),
        ),
        Some(false) => Finding::wait(
            format!(
                "Missing topics: {topics}; the broker does not create topics automatically \
                 (auto.create.topics.enable=false), so events for these topics would block all later events."
            ),
            advice(
                "create them with kafka-topics.sh --create --topic …, specifying the partition count and replication factor",
            ),
        ),
        None => Finding::warning(
            format!(
                "Missing topics: {topics}; could not determine whether the broker creates topics \
                 automatically."
            ),
            advice("create them in advance; Event Hubs and other services may require this"),
        ),
    }
}

/// Returns the finding for an empty outbox, whose destination topics are not yet known.
fn unknown_topics_finding(auto_creates: Option<bool>) -> Finding {
    const UNKNOWN_TOPICS: &str = "The destination topics are unknown until the outbox has rows";
    match auto_creates {
        Some(true) => Finding::ok(
            "The broker will create missing topics with its default settings on the first write.",
        ),
        Some(false) => Finding::warning(
            format!(
                "{UNKNOWN_TOPICS}; the broker does not create topics automatically (auto.create.topics.enable=false)."
            ),
            advice("create each topic before any event is sent to it"),
        ),
        None => Finding::warning(
            format!(
                "{UNKNOWN_TOPICS}; could not determine whether the broker creates topics automatically."
            ),
            advice("create each topic before any event is sent to it"),
        ),
    }
}

fn broker_error_finding(error: &BrokerError) -> Finding {
    let wait_finding = |problem: &str, fix: &str| {
        Finding::wait(
            format!("{problem}: {error}."),
            advice(format!("{fix}; `run` will keep retrying")),
        )
    };
    // The client has read another protocol's answer as a length, and would advise a higher limit.
    if let Some((address, rest)) = error
        .reasons
        .split_once(": Receive failed: Invalid response size")
        && rest.contains("APIVERSION_QUERY")
    {
        return Finding::wait(
            format!(
                "The server at {address} answers, but is not a Kafka listener for this client."
            ),
            advice(
                "check the port in bootstrap.servers, and that security.protocol matches the broker's listener; `run` will keep retrying",
            ),
        );
    }
    match error.kind {
        BrokerErrorKind::Settings => Finding::error(
            format!("The Kafka client rejected its settings: {error}."),
            advice("correct bootstrap.servers and the Kafka producer's other options"),
        ),
        BrokerErrorKind::Name => wait_finding(
            "Could not resolve the host name of a Kafka broker",
            "check bootstrap.servers, and that the brokers' advertised names (advertised.listeners) resolve from this host",
        )
        .about(FindingSubject::UnreachableBroker),
        BrokerErrorKind::Tls => wait_finding(
            "TLS with Kafka failed",
            "check security.protocol, ssl.truststore.location (or ssl.ca.location), and that the broker's port uses TLS",
        ),
        BrokerErrorKind::Sasl => wait_finding(
            "SASL authentication with Kafka failed",
            "check sasl.mechanism and sasl.jaas.config (or sasl.username and sasl.password)",
        ),
        BrokerErrorKind::Unreachable => wait_finding(
            "Kafka is unreachable",
            "check that a broker is running at bootstrap.servers and that security.protocol matches the broker's listener",
        )
        .about(FindingSubject::UnreachableBroker),
        BrokerErrorKind::Refused => wait_finding(
            "Kafka rejected the request",
            "check the client's permissions (Write on the topics, and before Kafka 2.8, IdempotentWrite on the cluster)",
        ),
    }
}

fn join_topics(topics: &[&TopicName]) -> String {
    let names: Vec<&str> = topics.iter().map(|topic| topic.as_str()).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::finding::Severity;

    fn severities(creates_topics: Option<bool>, topics: &[&str]) -> Vec<Severity> {
        let facts = ClusterInfo {
            brokers: vec!["b:9092".to_owned()],
            topics: [("claims.claim.events".to_owned(), 3)].into(),
            creates_topics,
            troubles: Vec::new(),
        };
        let topics: Vec<TopicName> = topics
            .iter()
            .map(|name| TopicName::new(*name).unwrap())
            .collect();
        let findings = check_broker(&Ok(facts), &topics);
        findings.iter().map(|finding| finding.severity).collect()
    }

    #[test]
    fn missing_topic_severity_depends_on_auto_creation() {
        use Severity::{Ok, Unknown, Wait, Warning};
        let topics = ["claims.claim.events", "claims.policy.events"];
        assert_eq!(severities(Some(true), &topics), [Ok, Ok, Unknown]);
        assert_eq!(severities(Some(false), &topics), [Ok, Ok, Wait]);
        assert_eq!(severities(None, &topics), [Ok, Ok, Warning]);
        assert_eq!(severities(Some(false), &topics[..1]), [Ok, Ok]);
        assert_eq!(severities(Some(false), &[]), [Ok, Warning]);
    }

    #[test]
    fn only_invalid_settings_are_an_error() {
        let max_severity = |kind| {
            let reasons = "why".to_owned();
            let error = BrokerError { kind, reasons };
            let findings = check_broker(&Err(error), &[]);
            findings.iter().map(|finding| finding.severity).max()
        };
        assert_eq!(
            max_severity(BrokerErrorKind::Settings),
            Some(Severity::Error)
        );
        assert_eq!(max_severity(BrokerErrorKind::Tls), Some(Severity::Wait));
    }
}
