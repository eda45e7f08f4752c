//! Findings about the replica identity of a published outbox table.

use super::columns::{affected_statements, extend_column_list};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::sql;
use crate::relay::wal::findings::alteration::{
    has_only_outboxes, publish_only_inserts, replica_identity_sql,
};
use crate::source::postgres::{PublicationFacts, PublishedTable, StreamFacts};
use crate::source::table::OutboxFacts;

pub(super) fn check_missing_identity(
    outbox: &OutboxFacts,
    publication: &PublicationFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let statements = affected_statements(publication)?;
    let wanted = config.source.wanted_operations(&stream.tables);
    let can_narrow = wanted.is_inserts_only() && has_only_outboxes(publication, stream);
    let fix = match replica_identity_sql(outbox, publication) {
        Some(identity) if outbox.primary_key || !can_narrow => sql(identity),
        _ => publish_only_inserts(publication, stream, &config.source),
    };
    let qualifier = if outbox.has_identity() {
        " without a generated column"
    } else {
        ""
    };

    Some(Finding::warning(
        format!(
            "Table {} has no replica identity{qualifier}, and publication {} publishes {statements}, so the application's own \
             {statements} statements on the table will fail.",
            outbox.table.name, config.source.publication
        ),
        fix,
    ))
}

/// Reports a column list that does not cover the table's replica identity.
pub(super) fn check_identity_columns(
    table: &PublishedTable,
    outbox: &OutboxFacts,
    publication: &PublicationFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let statements = affected_statements(publication).filter(|_| table.has_column_list)?;
    let published_columns = table.columns.as_deref().unwrap_or_default();
    let reason = match &outbox.identity {
        None => "although its replica identity is FULL".to_owned(),
        Some(identity) => {
            let column = identity
                .iter()
                .find(|column| !published_columns.contains(column))?;
            format!("without column '{column}' of its replica identity")
        }
    };
    Some(Finding::warning(
        format!(
            "Publication {} publishes only some columns of table {}, {reason}, so the application's own {statements} \
             statements on the table will fail.",
            config.source.publication, table.name
        ),
        sql(extend_column_list(table, outbox, publication, config)),
    ))
}
