//! Tests whether `topic.creation.*` can create the missing topics. It creates none.

use crate::model::finding::Finding;
use crate::model::{TopicName, advice};
use crate::sink::driver::CHECK_TIMEOUT;
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::blocking::run_blocking;
use crate::sink::kafka::new_topic::{CreationError, NewTopic};
use crate::sink::{ClusterInfo, KafkaOptions, TopicCreation};

pub(super) async fn check(
    kafka: &KafkaOptions,
    rules: &TopicCreation,
    cluster: &ClusterInfo,
    topics: &[TopicName],
) -> Vec<Finding> {
    if topics.is_empty() {
        let finding = Finding::unknown(
            "The destination topics are unknown until the outbox has rows, so topic.creation.* is untested.",
            advice("check again once it has some"),
        );
        return vec![finding.omit_after_failure()];
    }

    let mut findings = Vec::new();
    for topic in topics {
        let topic = topic.as_str();
        if cluster.topics.contains_key(topic) {
            continue;
        }

        let client = KafkaClientSettings::load(kafka);
        let name = topic.to_owned();
        let settings = rules.settings(topic).clone();
        let test = run_blocking(move |is_cancelled| {
            let topic = NewTopic {
                name: &name,
                settings: &settings,
                is_dry_run: true,
            };
            topic.create(&client, CHECK_TIMEOUT, is_cancelled)
        });
        let outcome = test.await.unwrap_or_else(|error| Err(error.into()));

        findings.extend(match &outcome {
            Ok(true) => Some(Finding::ok(format!(
                "Topic {topic} will be created with topic.creation.*."
            ))),
            // It has been created since the listing.
            Ok(false) => None,
            Err(error) => Some(Finding::wait(
                format!("Topic {topic} is missing and cannot be created: {error}."),
                advice(error.fix()),
            )),
        });
        if matches!(outcome, Err(CreationError::Unanswered(_))) {
            break;
        }
    }
    findings
}
