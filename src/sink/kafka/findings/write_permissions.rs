//! Findings about the permission to write. The brokers are only asked, so no record is stored.

use std::collections::{BTreeMap, BTreeSet};

use super::producer_id;
use crate::model::finding::Finding;
use crate::model::{TopicName, advice, list_names};
use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::admin::{self, TopicAccess};
use crate::sink::{CheckScope, KafkaOptions};

/// What the brokers say about the topics to which a connector writes.
pub(super) struct WritePermissions {
    topics: BTreeMap<String, TopicAccess>,
    is_producer_id_denied: bool,
}

impl WritePermissions {
    pub(super) async fn fetch(kafka: &KafkaOptions, scope: &CheckScope) -> Self {
        let names = scope.topics.iter().chain(&scope.heartbeat_topic);
        let names = names
            .chain(&scope.dead_letter_topic)
            .map(ToString::to_string);
        let names = Vec::from_iter(BTreeSet::from_iter(names));

        let settings = KafkaClientSettings::load(kafka);
        let (answers, is_producer_id_denied) = tokio::join!(
            admin::allowed_operations(&settings, &names, CHECK_TIMEOUT),
            producer_id::is_denied(&settings)
        );

        let unanswered = names.into_iter().map(|name| (name, TopicAccess::Unknown));
        let mut topics = BTreeMap::from_iter(unanswered);
        topics.extend(answers.unwrap_or_default());
        Self {
            topics,
            is_producer_id_denied,
        }
    }

    /// Returns whether the client may not even know whether the topic exists.
    pub(super) fn is_hidden(&self, topic: &TopicName) -> bool {
        matches!(self.topics.get(topic.as_str()), Some(TopicAccess::Denied))
    }

    pub(super) fn to_findings(&self, kafka: &KafkaOptions) -> Vec<Finding> {
        let mut findings = Vec::new();

        let denied = self.select(Some(false));
        if !denied.is_empty() {
            findings.push(Finding::wait(
                format!(
                    "The Kafka client may not write to {}, so a record for such a topic would block later events.",
                    list_names(&denied)
                ),
                advice(kafka.grant_command(&["Write"], "topic", &denied)),
            ));
        } else if self.is_producer_id_denied {
            return vec![Finding::wait(
                "The Kafka client may not write to any topic: the brokers refuse it a producer ID.",
                advice(
                    "grant it Write on the connector's topics; brokers older than Kafka 2.8 also require \
                     IdempotentWrite on the cluster, and MSK requires WriteDataIdempotently",
                ),
            )];
        }

        let allowed = self.select(Some(true));
        if !allowed.is_empty() {
            let topics = list_names(&allowed);
            findings.push(Finding::ok(format!(
                "The Kafka client may write to {topics}."
            )));
        }

        let untested = self.select(None);
        if !untested.is_empty() {
            findings.push(untested_write(&list_names(&untested)));
        }
        findings
    }

    fn select(&self, can_write: Option<bool>) -> Vec<&str> {
        let topics = self.topics.iter();
        let selected = topics.filter(|(_, access)| access.can_write() == can_write);
        selected.map(|(name, _)| name.as_str()).collect()
    }
}

/// Returns the finding for topics about which the brokers have not answered.
pub(in crate::sink::kafka) fn untested_write(topics: &str) -> Finding {
    let finding = Finding::unknown(
        format!("Could not test whether the Kafka client may write to {topics}."),
        advice(
            "make sure that it has Write; brokers tell that only for a topic that exists, and some never do",
        ),
    );
    finding.omit_after_failure()
}
