//! The findings of `outboxd check` about Kafka.

mod advertised;
pub(crate) mod broker;
mod creation;
mod producer_id;
mod read_permissions;
mod transactions;
mod write_permissions;

use futures_util::future::BoxFuture;

pub(super) use transactions::check_transactions;
pub(super) use write_permissions::untested_write;

use super::{KafkaOptions, inspect};
use crate::model::finding::Finding;
use crate::sink::CheckScope;
use crate::sink::driver::CHECK_TIMEOUT;
use write_permissions::WritePermissions;

/// Checks the brokers, the topics, and the permissions for writing to them and reading them back.
pub(super) async fn check(kafka: &KafkaOptions, scope: BoxFuture<'_, CheckScope>) -> Vec<Finding> {
    let (inspection, scope) = tokio::join!(inspect(kafka, CHECK_TIMEOUT), scope);
    let unreachable = advertised::check(kafka, &inspection).await;
    if !unreachable.is_empty() {
        return unreachable;
    }

    let Ok(cluster) = &inspection else {
        return broker::check_broker(&inspection, &scope.topics);
    };

    let (write, read_findings) = tokio::join!(
        WritePermissions::fetch(kafka, &scope),
        read_permissions::check(kafka, cluster, &scope)
    );
    // The listing omits a denied topic, which must not be reported as missing.
    let mut topics = scope.topics.clone();
    topics.retain(|topic| !write.is_hidden(topic));

    let mut findings = broker::check_connection(cluster, &topics);
    match &kafka.creation {
        Some(rules) => findings.extend(creation::check(kafka, rules, cluster, &topics).await),
        None => findings.extend(broker::check_automatic_creation(cluster, &topics)),
    }
    findings.extend(write.to_findings(kafka));
    if scope.topics.is_empty() {
        findings.push(untested_write(
            "the events' topics, which are not known yet",
        ));
    }
    findings.extend(read_findings);
    findings
}
