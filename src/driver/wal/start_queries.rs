//! Runs the queries without which a start fails, and whose answers `check` would not otherwise need.
//!
//! A managed server can refuse a function that the role has the privilege to execute, so only a call
//! shows that it works. The statements that create, claim or drop a slot cannot be tried.

use crate::model::finding::Finding;
use crate::model::{ErrorChain, ErrorClass, advice};
use crate::relay::wal::{DueStart, Survey};
use crate::source::postgres::{Database, SourceError};

/// Returns an error if the server refuses a query of the next start.
pub(super) async fn check_start_queries(database: &Database, survey: &Survey) -> Option<Finding> {
    if let Err(error) = run_queries(database, survey).await {
        let fix = match error.class() {
            ErrorClass::Fatal => {
                "have the server allow the query, or poll the table (outboxd.source.mode=poll)"
            }
            _ => "check again later",
        };
        let message = format!(
            "A query that `run` needs has failed: {}.",
            ErrorChain(&error)
        );
        return Some(Finding::failure(error.class(), message, advice(fix)));
    }

    let error = database.recovery_end().await.err()?;
    Some(Finding::unknown(
        format!("Could not check whether the server has crashed or been promoted: {error}."),
        advice(
            "delivery does not depend on this check, and outboxd assumes that either may have happened",
        ),
    ))
}

async fn run_queries(database: &Database, survey: &Survey) -> Result<(), SourceError> {
    let source = &survey.config().source;
    let outboxes = &survey.facts.stream.tables;

    let ids = Vec::from_iter(outboxes.iter().map(|outbox| outbox.table.id));
    database.observe(source, &ids).await?;
    database.horizon(source).await?;

    let start = DueStart::find(database, survey).await?;
    if start.is_none_or(|start| start.snapshot.is_none()) {
        return Ok(());
    }

    database.slot_claimant(&source.slot).await?;
    let with_data = database.outboxes_with_data(outboxes).await?;
    let ids = Vec::from_iter(with_data.iter().map(|outbox| outbox.table.id));
    database.stored_size(&ids).await?;
    database.order_facts(&ids).await?;

    let tables = Vec::from_iter(with_data.iter().map(|outbox| outbox.to_table()));
    database.rewritten_tables(&Vec::from_iter(&tables)).await?;
    Ok(())
}
