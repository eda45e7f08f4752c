//! Searches the rows of PostgreSQL outboxes for payloads that are the numbers of large objects.

use std::fmt::Display;

use crate::config::PostgresSettings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::relay::error::Failure;
use crate::relay::event::translation::translator;
use crate::source::postgres::{Backend, Database, Sampler};

/// Returns an error for each outbox with such rows. A column of type `oid` needs no search, and is
/// reported with the table's other columns.
pub(crate) async fn check_large_objects(config: &PostgresSettings) -> Vec<Finding> {
    let result = search_outboxes(config).await;
    result.unwrap_or_else(|error| vec![unknown("the outbox tables", &error)])
}

async fn search_outboxes(config: &PostgresSettings) -> Result<Vec<Finding>, Failure> {
    let database =
        Database::connect_with(&config.source, Backend::for_polling(&config.source.mapping))
            .await?;
    let mut findings = Vec::new();
    let sampler = Sampler(&database);
    if !sampler.has_large_objects().await? {
        return Ok(findings);
    }
    let translator = translator(config, "")?;
    for outbox in database.polled_outboxes(&config.source, None).await?.tables {
        if config.source.tables.is_unrouted(&outbox.table.name) {
            continue;
        }
        let column = translator.large_object_column(&outbox.relation(), &outbox.facts);
        let Some((_, column)) = column.filter(|(_, column)| !column.is_certain()) else {
            continue;
        };
        let (name, is_partitioned) = (&outbox.table.name, outbox.table.partitioned);
        let subject = format!("table {name}");
        let search = sampler.refers_to_large_objects(name, is_partitioned, &column.name);
        findings.extend(match search.await {
            Ok(Some(is_found)) => is_found.then(|| column.finding()),
            Ok(None) => Some(unknown(&subject, &"the search timed out")),
            Err(error) => Some(unknown(&subject, &error)),
        });
    }
    Ok(findings)
}

fn unknown(subject: &str, cause: &dyn Display) -> Finding {
    Finding::unknown(
        format!(
            "It is unknown whether payloads in {subject} are the numbers of large objects: {cause}."
        ),
        advice("fix the cause, and run outboxd check again"),
    )
}
