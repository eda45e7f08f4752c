//! Tests the permissions and the topic of the replicas' group, without joining it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};

use super::session::{GroupConsumer, Membership};
use crate::model::advice;
use crate::model::finding::Finding;
use crate::sink::BrokerError;
use crate::sink::kafka::blocking::{CONNECTING_TIMEOUT, run_blocking};
use crate::sink::kafka::working_login::WorkingLogin;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The least number of partitions that both two and three replicas divide evenly.
const MIN_PARTITIONS: usize = 6;
/// A partition that no topic has.
const MISSING_PARTITION: usize = 1 << 30;

pub(super) async fn check(membership: &Arc<Membership>) -> Finding {
    let Membership { group, topic, .. } = &**membership;
    let unknown = |reason: &dyn std::fmt::Display| {
        Finding::unknown(
            format!("Cannot tell whether the replicas can use group {group}: {reason}."),
            advice("check the brokers, and repeat the command"),
        )
    };

    match probe(membership).await {
        Ok(Ok(partitions)) if partitions < MIN_PARTITIONS => Finding::warning(
            format!(
                "Topic {topic} has too few partitions to share the connectors evenly: {partitions}. A \
                 replica without a partition gets no connector."
            ),
            advice(
                "create an empty topic with 25 partitions, and name it in outboxd.sharing.topic. Add no \
                 partitions to an offsets topic, because its stored positions would not be found",
            ),
        ),
        Ok(Ok(partitions)) => Finding::ok(format!(
            "Up to {partitions} replicas share the connectors through group {group}."
        )),
        Ok(Err(error)) => match membership.explain_refusal(&error) {
            Some((what, fix)) => Finding::warning(
                format!("The replicas cannot share the connectors, because {what}."),
                advice(fix),
            ),
            None => unknown(&error),
        },
        Err(error) => unknown(&error),
    }
}

/// Returns the brokers' answer, which is the number of partitions if nothing is refused.
async fn probe(membership: &Arc<Membership>) -> Result<KafkaResult<usize>, BrokerError> {
    let settings = WorkingLogin::new(&membership.client).settings().await?;
    let membership = Arc::clone(membership);
    run_blocking(move |_| {
        let consumer = membership.open(&settings)?;
        wait_for_coordinator(&membership, &consumer)?;

        let metadata = consumer.fetch_metadata(Some(&membership.topic), TIMEOUT)?;
        let entry = metadata.topics().first();
        if let Some(code) = entry.and_then(|entry| entry.error()) {
            return Err(KafkaError::MetadataFetch(code.into()));
        }

        // A broker checks the permissions before it looks for the partition, and stores nothing.
        match membership.commit(&consumer, [MISSING_PARTITION].into_iter(), "check") {
            Ok(()) | Err(KafkaError::ConsumerCommit(RDKafkaErrorCode::UnknownTopicOrPartition)) => {
                Ok(entry.map_or(0, |entry| entry.partitions().len()))
            }
            Err(error) => Err(error),
        }
    })
    .await
}

fn wait_for_coordinator(membership: &Membership, consumer: &GroupConsumer) -> KafkaResult<()> {
    let started_at = Instant::now();
    let mut timeout = CONNECTING_TIMEOUT;
    loop {
        // Polling also serves the token callback. The query reports a denial only as a timeout.
        let events = std::iter::from_fn(|| consumer.poll(Duration::from_millis(10)));
        let mut errors = events.filter_map(Result::err);
        if let Some(error) = errors.find(|error| membership.explain_refusal(error).is_some()) {
            return Err(error);
        }

        match consumer.committed_offsets(membership.list(0..1), timeout) {
            Err(_) if started_at.elapsed() < TIMEOUT => timeout *= 2,
            outcome => return outcome.map(drop),
        }
    }
}
