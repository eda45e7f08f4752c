//! Finds the waiting events that predate a column which the options need, for `outboxd check`.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::timeout;

use super::{PendingEvent, peek};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::relay::error::Failure;
use crate::source::postgres::{Database, Facts};

/// The time for which the slot is searched.
const SEARCH_TIME: Duration = Duration::from_secs(10);

/// Tries the oldest waiting event of each outbox whose columns have changed since the slot's position.
///
/// # Errors
/// Fails if the slot cannot be searched, or not in time.
pub(crate) async fn check_waiting_events(
    database: &Database,
    facts: &Facts,
    config: &PostgresSettings,
) -> Result<Option<Finding>, Failure> {
    let source = &config.source;
    let outboxes = facts.stream.tables.iter().map(|outbox| &outbox.table);
    let routed = outboxes.filter(|table| !source.tables.is_unrouted(&table.name));
    let ids = Vec::from_iter(routed.clone().map(|table| table.id));
    if ids.is_empty() || facts.stream.slot.is_none() {
        return Ok(None);
    }

    let migrated = database.migrated_tables(&ids, &source.slot).await?;
    let migrated = routed.filter(|table| migrated.contains(&table.id));
    let mut untried = HashSet::<String>::from_iter(migrated.map(|table| table.name.to_string()));
    if untried.is_empty() {
        return Ok(None);
    }

    // A relay or a standby may need the last free slot.
    if database.count_free_slots().await? < Some(2) {
        let reason = "the server has no replication slot to spare for a temporary copy";
        return Err(Failure::NotYet(reason.to_owned()));
    }

    let mut finding = None;
    let mut try_event = |event: PendingEvent| {
        finding = event.finding;
        untried.remove(&event.table.unwrap_or_default());
        if finding.is_some() || untried.is_empty() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    let search = timeout(SEARCH_TIME, Box::pin(peek(config, &mut try_event))).await;

    let reason = "the slot's backlog is too long to search";
    search.map_err(|_| Failure::NotYet(reason.to_owned()))??;
    Ok(finding)
}
