//! The findings of `outboxd check` about Kafka.

mod advertised;
pub(crate) mod broker;
mod read_permissions;
mod transactions;

use futures_util::future::BoxFuture;

pub(super) use transactions::check_transactions;

use super::{KafkaOptions, inspect};
use crate::model::finding::Finding;
use crate::sink::CheckScope;
use crate::sink::driver::CHECK_TIMEOUT;

/// Checks the brokers, the topics, and the permissions for reading them back.
pub(super) async fn check(kafka: &KafkaOptions, scope: BoxFuture<'_, CheckScope>) -> Vec<Finding> {
    let (inspection, scope) = tokio::join!(inspect(kafka, CHECK_TIMEOUT), scope);
    let unreachable = advertised::check(kafka, &inspection).await;
    if !unreachable.is_empty() {
        return unreachable;
    }

    let mut findings = broker::check_broker(&inspection, &scope.topics);
    if let Ok(cluster) = &inspection {
        findings.extend(read_permissions::check(kafka, cluster, &scope).await);
    }
    findings
}
