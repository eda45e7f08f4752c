//! Suggested `ALTER PUBLICATION` statements.
//!
//! Each statement makes only the change that its finding requires, because other subscribers may
//! use the publication.

use std::collections::HashSet;

use postgres_protocol::escape::escape_identifier;

use crate::model::TableName;
use crate::source::postgres::{
    PublicationAutocreate, PublicationFacts, PublishedTable, SourceOptions, StreamFacts, quoted,
};

/// Returns whether the publication contains only this connector's outboxes, so that a
/// publication-wide change affects no other table.
pub(super) fn has_only_outboxes(publication: &PublicationFacts, stream: &StreamFacts) -> bool {
    let names = stream.tables.iter().flat_map(|outbox| {
        let partitions = outbox.partitions.iter().map(|partition| &partition.name);
        partitions.chain([&outbox.table.name])
    });
    let names: HashSet<&TableName> = names.collect();
    let is_outbox = |table: &PublishedTable| names.contains(&table.name);
    !publication.all_tables && publication.tables.iter().all(is_outbox)
}

/// Returns whether a missing publication is created on the first start.
pub(super) fn is_created_on_startup(stream: &StreamFacts, source: &SourceOptions) -> bool {
    let can_create = match source.autocreate {
        PublicationAutocreate::Disabled => false,
        PublicationAutocreate::NoTables => stream.tables.is_empty(),
        PublicationAutocreate::Filtered
        | PublicationAutocreate::Unsaid
        | PublicationAutocreate::AllTables => true,
    };
    can_create && stream.slot.is_none()
}

/// Returns the SQL that sets a publication-wide option.
pub(super) fn set_option(source: &SourceOptions, option: &str) -> String {
    let name = escape_identifier(source.publication.as_str());
    format!("ALTER PUBLICATION {name} SET ({option});")
}

/// Returns the SQL that adds inserts to the published operations.
pub(super) fn publish_inserts(source: &SourceOptions, publication: &PublicationFacts) -> String {
    let operations = [
        (true, "insert"),
        (publication.updates, "update"),
        (publication.deletes, "delete"),
        (publication.truncates, "truncate"),
    ];
    let operations = operations.iter().filter(|(is_published, _)| *is_published);
    let operations: Vec<&str> = operations.map(|(_, operation)| *operation).collect();
    set_option(source, &format!("publish = '{}'", operations.join(", ")))
}

/// Returns the SQL that changes how one table is published. `SET TABLE` would remove all other
/// tables, and with two transactions any events written in between would not be sent.
pub(super) fn republish(
    source: &SourceOptions,
    table: &TableName,
    columns: Option<&[String]>,
    row_filter: Option<&str>,
) -> String {
    let name = escape_identifier(source.publication.as_str());
    let table = quoted(table);
    let columns = columns.map_or_else(String::new, |columns| {
        let columns: Vec<String> = columns.iter().map(|c| escape_identifier(c)).collect();
        format!(" ({})", columns.join(", "))
    });
    let row_filter = row_filter.map_or_else(String::new, |filter| format!(" WHERE ({filter})"));
    format!(
        "BEGIN;\nALTER PUBLICATION {name} DROP TABLE ONLY {table};\nALTER PUBLICATION {name} ADD TABLE ONLY {table}{columns}{row_filter};\nCOMMIT;"
    )
}
