//! Findings about required columns that the publication omits.

use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{advice, sql};
use crate::relay::wal::findings::alteration::{
    has_only_outboxes, is_created_on_startup, republish, set_option,
};
use crate::relay::wal::findings::table::required_columns;
use crate::source::postgres::{
    PublicationFacts, PublishedTable, StreamFacts, publication_creation,
};
use crate::source::table::{Generated, OutboxColumn, OutboxFacts};

/// Reports configured columns that exist in the table but are not published.
pub(super) fn check_unpublished_columns(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    if config.source.tables.is_unrouted(&outbox.table.name) {
        return Vec::new();
    }

    let check_column = |(name, option): (&str, &'static str)| {
        let mut columns = outbox.columns.iter();
        let column = columns.find(|column| column.column.name == name && !column.published)?;
        Some(unpublished_column_finding(
            column, option, outbox, stream, config,
        ))
    };
    required_columns(&config.router.with_detected_columns(&outbox.relation()))
        .into_iter()
        .filter_map(check_column)
        .collect()
}

fn unpublished_column_finding(
    column: &OutboxColumn,
    option: &str,
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Finding {
    let (table, publication) = (&outbox.table.name, &config.source.publication);
    let subject = format!(
        "Column '{}' of table {table}, specified by {option},",
        column.column.name
    );
    let use_other_column = advice(format!("set {option} to a column that is not generated"));

    match &column.generated {
        None => Finding::error(
            format!("{subject} is not in the column list of publication {publication}."),
            sql(publish_required_columns(outbox, stream, config)),
        ),
        Some(Generated::Publishable) => Finding::error(
            format!(
                "{subject} is a generated column, and publication {publication} does not publish generated columns."
            ),
            sql(publish_required_columns(outbox, stream, config)),
        ),
        Some(Generated::Virtual { .. }) => Finding::error(
            format!(
                "{subject} is a virtual generated column: it is computed on read and is not written to the WAL."
            ),
            use_other_column,
        ),
        Some(Generated::Unpublishable) => Finding::error(
            format!(
                "{subject} is a generated column, which PostgreSQL publishes only in version 18 and later."
            ),
            use_other_column,
        ),
    }
}

/// Returns the SQL that publishes every configured column.
fn publish_required_columns(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> String {
    const PUBLISH_GENERATED: &str = "publish_generated_columns = stored";
    let source = &config.source;
    let Some(publication) = &stream.publication else {
        let setting = set_option(source, PUBLISH_GENERATED);
        return match is_created_on_startup(stream, source) {
            true => format!(
                "{}\n{setting}",
                publication_creation(source, &stream.tables)
            ),
            // Another finding already contains the CREATE PUBLICATION statement.
            false => setting,
        };
    };
    let tables = publication.published_as(outbox).unwrap_or_default();
    let table_with_list = tables.iter().find(|table| table.has_column_list);
    match (table_with_list, tables.first()) {
        (Some(table_with_list), _) => {
            extend_column_list(table_with_list, outbox, publication, config)
        }
        (None, Some(table))
            if !publication.all_tables && !has_only_outboxes(publication, stream) =>
        {
            extend_column_list(table, outbox, publication, config)
        }
        _ => set_option(source, PUBLISH_GENERATED),
    }
}

/// Returns the SQL that extends a table's column list with the columns required by the router
/// options and by the application's own statements.
pub(super) fn extend_column_list(
    table: &PublishedTable,
    outbox: &OutboxFacts,
    publication: &PublicationFacts,
    config: &PostgresSettings,
) -> String {
    let (source, row_filter) = (&config.source, table.row_filter.as_deref());
    match &outbox.identity {
        // REPLICA IDENTITY FULL is incompatible with any column list.
        None if affected_statements(publication).is_some() => {
            republish(source, &table.name, None, row_filter)
        }
        identity => {
            let router = config.router.with_detected_columns(&outbox.relation());
            let router_columns = required_columns(&router).into_iter().map(|(name, _)| name);
            let is_routed = !source.tables.is_unrouted(&outbox.table.name);
            let router_columns = router_columns.filter(|_| is_routed);
            let identity = identity.iter().flatten().map(String::as_str);
            let mut columns = table.columns.clone().unwrap_or_default();
            for column in router_columns.chain(identity) {
                if !columns.iter().any(|name| name == column) {
                    columns.push(column.to_owned());
                }
            }
            republish(source, &table.name, Some(&columns), row_filter)
        }
    }
}

/// Returns the application statements that the publication can cause to fail (PostgreSQL
/// documentation, "CREATE PUBLICATION").
pub(super) fn affected_statements(publication: &PublicationFacts) -> Option<&'static str> {
    match (publication.updates, publication.deletes) {
        (false, false) => None,
        (true, false) => Some("UPDATE"),
        (false, true) => Some("DELETE"),
        (true, true) => Some("UPDATE and DELETE"),
    }
}
