//! Finds partitions that the stream sends to other topics than a read of their root would.

use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{SourceTopics, TableName, advice};
use crate::source::postgres::StreamFacts;
use crate::source::table::OutboxFacts;

pub(in crate::relay) fn check_partition_topics(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let source = &config.source;
    let root = &outbox.table.name;
    let is_via_root = || match &stream.publication {
        Some(publication) => publication.via_root,
        None => source.publishes_via_root(&stream.tables),
    };
    if !outbox.table.partitioned || !source.tables.is_unrouted(root) || is_via_root() {
        return None;
    }

    let topic = |name: &TableName| {
        let topic = SourceTopics::sanitise(&format!("{}.{name}", config.topic_prefix));
        config.transforms.final_topic(&topic)
    };
    let mut names = outbox.partitions.iter().map(|partition| &partition.name);
    let partition = names
        .find(|name| source.tables.includes(name) == Ok(true) && topic(name) != topic(root))?;

    Some(Finding::warning(
        format!(
            "Partitions such as {partition} have topics of their own, but outboxd reads their stored rows as those \
             of {root}. A first start with a snapshot, audits, `find` and `replay` are therefore refused."
        ),
        advice(format!(
            "make table.include.list match the partitions, but not {root}"
        )),
    ))
}
