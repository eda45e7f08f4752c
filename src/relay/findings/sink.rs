//! The check of a connector's sink, for the topics that its rows are routed to.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::oneshot;

use super::check_registries;
use crate::config::{PoisonPolicy, Settings};
use crate::model::finding::Finding;
use crate::model::{TopicName, advice};
use crate::router;
use crate::sink::CheckScope;

/// What a database shows about the topics that a connector sends to.
#[derive(Default)]
pub(crate) struct TopicSample {
    /// A sample of the route column's values.
    pub(crate) route_values: Vec<String>,
    /// The topics of the tables without the event router, after all transforms.
    pub(crate) table_topics: Vec<TopicName>,
}

impl From<Vec<String>> for TopicSample {
    fn from(route_values: Vec<String>) -> Self {
        Self {
            route_values,
            table_topics: Vec::new(),
        }
    }
}

/// Runs the `database` check, which also samples the routing values, concurrently with the sink's,
/// and merges their findings. `cleanup_after` is set if cleanup will read the topics.
pub(crate) async fn check_with_sink(
    config: &Settings,
    cleanup_after: Option<Duration>,
    database: impl Future<Output = (Vec<Finding>, TopicSample)>,
) -> Vec<Finding> {
    let (scope_tx, scope_rx) = oneshot::channel();
    let source = async {
        let (mut findings, sample) = database.await;
        let (topics, routing_findings) =
            route_values_to_topics(&config.router, &sample.route_values);
        // A sink without destinations does not wait for the scope.
        let _ = scope_tx.send(CheckScope {
            topics: [topics.as_slice(), sample.table_topics.as_slice()].concat(),
            dead_letter_topic: match &config.poison {
                PoisonPolicy::DeadLetter(topic) => Some(topic.clone()),
                PoisonPolicy::Stop => None,
            },
            heartbeat_topic: config
                .heartbeat
                .as_ref()
                .map(|heartbeat| heartbeat.topic.clone()),
            cleanup_after,
        });
        findings.extend(check_registries(config, &topics, &sample.table_topics).await);
        if config.sink.capabilities().has_destinations {
            findings.extend(routing_findings);
        }
        findings
    };
    let scope = Box::pin(async { scope_rx.await.unwrap_or_default() });
    let (mut findings, sink_findings) = tokio::join!(source, config.sink.check(scope));
    findings.extend(sink_findings);
    findings.extend(config.sink.capabilities().consumption_warning());
    findings
}

/// Returns the topics for these routing values, and a finding for each value that cannot be routed.
/// A fixed topic needs no values.
pub(crate) fn route_values_to_topics(
    router: &router::RouterSettings,
    values: &[String],
) -> (Vec<TopicName>, Vec<Finding>) {
    let (mut topics, mut findings) = (BTreeSet::new(), Vec::new());
    let fixed = router.has_fixed_topic().then_some("");
    for value in values.iter().map(String::as_str).chain(fixed) {
        match router.topic_for(value) {
            Ok(topic) => {
                topics.insert(topic);
            }
            Err(error) => findings.push(Finding::warning(
                format!("The outbox contains a row that cannot be routed: {error}."),
                advice("correct these options, or keep such rows out of the outbox"),
            )),
        }
    }
    (topics.into_iter().collect(), findings)
}
