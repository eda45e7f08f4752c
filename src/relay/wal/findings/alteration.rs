//! The fixes that create or alter a publication.
//!
//! Each statement makes only the change that its finding requires, because other subscribers may
//! use the publication.

use std::collections::HashSet;

use postgres_protocol::escape::escape_identifier;

use crate::config::PostgresSettings;
use crate::model::{Fix, Operations, TableName, advice, sql};
use crate::relay::recovery_command;
use crate::source::postgres::{
    Database, PublicationAutocreate, PublicationFacts, PublishedTable, SourceOptions, StreamFacts,
    quoted,
};
use crate::source::table::{OutboxFacts, Storage};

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

/// Returns the fix for a publication that is missing before the first start.
pub(super) fn create_with_setup(config: &PostgresSettings) -> Fix {
    let server = match Vec::from_iter(config.source.servers.iter()).as_slice() {
        [server] => server.to_string(),
        _ => "PRIMARY:PORT".to_owned(),
    };

    let arguments = format!("--apply --as postgres://ADMIN@{server}");
    advice(format!(
        "run `{}`, with an administrator's name for ADMIN and its password in PGPASSWORD",
        recovery_command::command(config, "setup", &arguments)
    ))
}

/// Returns the fix for an outbox that no change of its replica identity makes safe to publish.
pub(super) fn publish_only_inserts(
    publication: &PublicationFacts,
    stream: &StreamFacts,
    source: &SourceOptions,
) -> Fix {
    let wanted = source.wanted_operations(&stream.tables);
    if !wanted.is_inserts_only() {
        advice(format!(
            "give the table and any partitions a replica identity that has no generated column, has the columns of \
             any row filter, and is within any column list; or, {} and check again",
            skip_operations(Operations::INSERTS, wanted)
        ))
    } else if has_only_outboxes(publication, stream) {
        sql(set_option(source, "publish = 'insert'"))
    } else {
        advice("move the outbox to a publication of its own, with publish = 'insert'")
    }
}

/// Returns the SQL that gives an outbox a replica identity, if it lacks one for this publication and
/// PostgreSQL is sure to accept the new one.
pub(crate) fn replica_identity_sql(
    outbox: &OutboxFacts,
    publication: &PublicationFacts,
) -> Option<String> {
    if !outbox.lacks_identity_for(publication) || outbox.refused_identity_columns().next().is_some()
    {
        return None;
    }
    Some(identity_sql(outbox))
}

/// Returns the SQL that sets the replica identity of an outbox and its partitions.
pub(super) fn identity_sql(outbox: &OutboxFacts) -> String {
    // A primary key that is the identity already, and yet unusable, is deferrable.
    let is_key_unused = outbox.primary_key
        && outbox
            .identity
            .as_ref()
            .is_some_and(|columns| columns.is_empty() || outbox.table.usable_identity);
    let identity = if is_key_unused { "DEFAULT" } else { "FULL" };

    // Partitions do not inherit the setting.
    let partitions = outbox.partitions.iter();
    let local_partitions =
        partitions.filter(|partition| !matches!(partition.storage, Storage::Foreign));
    let names = local_partitions
        .map(|partition| &partition.name)
        .chain([&outbox.table.name]);
    let statements =
        names.map(|name| format!("ALTER TABLE {} REPLICA IDENTITY {identity};", quoted(name)));
    Database::with_lock_timeout(&Vec::from_iter(statements).join("\n"))
}

/// Returns the SQL that sets a publication-wide option.
pub(super) fn set_option(source: &SourceOptions, option: &str) -> String {
    let name = escape_identifier(source.publication.as_str());
    format!("ALTER PUBLICATION {name} SET ({option});")
}

/// Returns the SQL that adds inserts and these operations to the published ones.
pub(super) fn publish(
    source: &SourceOptions,
    publication: &PublicationFacts,
    added: Operations,
) -> String {
    let operations = publication.operations().union(added).publish_list();
    let truncates = if publication.truncates {
        ", truncate"
    } else {
        ""
    };
    set_option(source, &format!("publish = '{operations}{truncates}'"))
}

/// Returns the advice to do without the wanted operations that are not available.
pub(super) fn skip_operations(available: Operations, wanted: Operations) -> String {
    let omitted = wanted.without(available);
    let kept = wanted.without(omitted);
    format!(
        "if no consumer needs {}, set skipped.operations={}{}t",
        omitted.describe_others().unwrap_or("them"),
        if kept.updates { "" } else { "u," },
        if kept.deletes { "" } else { "d," }
    )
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
