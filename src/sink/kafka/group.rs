//! Finds out whether Kafka Connect workers are members of a group, without joining it.

use std::time::{Duration, Instant};

use rdkafka::TopicPartitionList;
use rdkafka::config::FromClientConfigAndContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaResult, RDKafkaErrorCode};

use super::access::{KafkaClientSettings, QuietContext};

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Returns whether the group has members that are not consumers. `topic` need not exist. Blocks.
pub(super) fn has_workers(
    settings: &KafkaClientSettings,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> KafkaResult<bool> {
    let mut config = settings.config.clone();
    config
        .set("group.id", group)
        .set("enable.auto.commit", "false");
    let client: BaseConsumer<_> =
        BaseConsumer::from_config_and_context(&config, settings.quiet_context())?;
    let deadline = Instant::now() + timeout;
    loop {
        serve_events(&client)?;
        let result = query(&client, group, topic, timeout);
        serve_events(&client)?;

        match result {
            // A new cluster creates its group coordinators at the first request.
            Err(_) if Instant::now() < deadline => std::thread::sleep(RETRY_DELAY),
            result => return result,
        }
    }
}

/// Serves the token callback. Fails if the group is denied, which a query reports only as a timeout.
fn serve_events(client: &BaseConsumer<QuietContext>) -> KafkaResult<()> {
    while let Some(event) = client.poll(Duration::from_millis(1)) {
        if let Err(error) = event
            && error.rdkafka_error_code() == Some(RDKafkaErrorCode::GroupAuthorizationFailed)
        {
            return Err(error);
        }
    }
    Ok(())
}

fn query(
    client: &BaseConsumer<QuietContext>,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> KafkaResult<bool> {
    // A listing silently omits a group that the client may not describe, or whose coordinator is not
    // ready. A query for the group's offsets fails in both cases.
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition(topic, 0);
    client.committed_offsets(partitions, timeout)?;
    let listing = client.fetch_group_list(Some(group), timeout)?;
    let mut groups = listing.groups().iter();
    Ok(
        groups
            .any(|it| !matches!(it.state(), "Empty" | "Dead") && it.protocol_type() != "consumer"),
    )
}
