//! Tests whether the newest delivered rows would go to topics that exist.
//!
//! If a table has a history but its topic is missing, the topic's name is probably wrong. A broker
//! that creates topics would hide that: rows would be marked, and no consumer would see them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::config::PollConfig;
use crate::model::finding::Finding;
use crate::model::{TableName, advice, list_names};
use crate::ops::ConnectorStatus;
use crate::relay::sampler::{RowSampler, SampledRow};
use crate::relay::{Failure, OwnedRecord, StoredEvents};

/// The limits on the rows of each table that are read.
const MAX_ROWS: usize = 100;
const MAX_BYTES: usize = 1024 * 1024;
/// The limits on the time for listing the topics, and for reading all tables.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Which delivered rows are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rows {
    /// The last in the mapping's order, which may take a search without an index.
    Newest,
    /// Those at the end of the table.
    Recent,
}

/// Visits the messages of some delivered rows of each table.
async fn visit_messages(
    config: PollConfig<'_>,
    (which, limit): (Rows, usize),
    visit: &mut dyn FnMut(&TableName, Result<OwnedRecord, String>),
) -> Result<(), Failure> {
    let (mut sampler, tables) = RowSampler::open(&StoredEvents::Polled(config)).await?;
    for sampled in &tables {
        let mut selection = sampled.delivered.clone();
        if which == Rows::Recent {
            selection.order_by.clear();
        }

        let table = &sampled.table;
        let mut source = sampler.source(table, MAX_BYTES);
        let mut visit_row = |row: SampledRow| {
            if let Some(message) = row.message {
                visit(table.name(), message);
            }
        };
        source.visit(&selection, limit, &mut visit_row).await?;
    }
    Ok(())
}

/// Returns the message of the newest delivered row, or the reason that it cannot be sent.
///
/// # Errors
/// Fails if the tables cannot be read.
pub(crate) async fn peek_delivered_row(
    config: PollConfig<'_>,
) -> Result<Option<Result<OwnedRecord, String>>, Failure> {
    let mut newest = None;
    let mut keep_first = |_: &TableName, message| {
        newest.get_or_insert(message);
    };
    Box::pin(visit_messages(config, (Rows::Newest, 1), &mut keep_first)).await?;
    Ok(newest)
}

/// Returns a warning if delivered rows would go to topics that do not exist, or if that cannot be
/// determined. A sink whose topics cannot be listed at all has its own check of destinations.
///
/// `running` is the status of the connector if it is delivering meanwhile.
pub(crate) async fn check_destinations(
    config: PollConfig<'_>,
    running: Option<&ConnectorStatus>,
) -> Option<Finding> {
    let settings = config.common;
    let listing = settings.sink.records().ok()?.partition_counts(LIST_TIMEOUT);
    let listing = timeout(LIST_TIMEOUT, listing).await;
    let existing = listing.ok().and_then(Result::ok);
    let exists = |topic: &str| existing.as_ref().is_some_and(|it| it.contains_key(topic));
    let is_fixed = settings.router.has_fixed_topic() && settings.transforms.is_router_only();
    let fixed = is_fixed.then(|| settings.router.topic_for("").ok());
    if (fixed.flatten()).is_some_and(|topic| exists(topic.as_str())) {
        return None;
    }
    let (mut tables, mut topics, mut rows) = (BTreeSet::new(), BTreeSet::new(), 0);
    let mut collect = |table: &TableName, message: Result<OwnedRecord, String>| {
        if let Some(record) = message.ok().filter(|it| !exists(&it.topic)) {
            tables.insert(table.to_string());
            topics.insert(record.topic);
            rows += 1;
        }
    };
    let read = visit_messages(config, (Rows::Recent, MAX_ROWS), &mut collect);
    match timeout(READ_TIMEOUT, Box::pin(read)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            return Some(unknown_topics(&format!(
                "the rows could not be read: {error}"
            )));
        }
        Err(_) => return Some(unknown_topics("the rows could not be read in time")),
    }
    // The rows that the connector has delivered since the listing are no history.
    let own = running
        .map(ConnectorStatus::events_by_topic)
        .unwrap_or_default();
    let own = own.iter().filter(|(topic, _)| topics.contains(topic));
    let own: u64 = own.map(|(_, count)| count).sum();
    (rows > own).then(|| match existing {
        Some(_) => missing_topics(&tables, &topics),
        None => unknown_topics("the topics could not be listed"),
    })
}

fn unknown_topics(reason: &str) -> Finding {
    Finding::warning(
        format!("It is unknown whether the topics of delivered rows exist, because {reason}."),
        advice("run `outboxd check FILE` once the database and the brokers respond"),
    )
}

fn missing_topics(tables: &BTreeSet<String>, topics: &BTreeSet<String>) -> Finding {
    let tables = match tables.len() {
        1 => format!("Table {} has", list_names(tables)),
        _ => format!("Tables {} have", list_names(tables)),
    };
    let topics = match topics.len() {
        1 => format!("topic {} does", list_names(topics)),
        _ => format!("topics {} do", list_names(topics)),
    };
    Finding::warning(
        format!(
            "{tables} delivered rows, but {topics} not exist, so consumers probably read another."
        ),
        advice(
            "set outboxd.message.topic to the topic that they read; `outboxd adopt FILE` searches for it",
        ),
    )
}
