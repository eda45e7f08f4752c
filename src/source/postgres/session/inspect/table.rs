//! Discovery of the outbox tables.

use std::collections::{HashMap, HashSet};

use super::PublicationFacts;
use super::identity::add_identity_facts;
use super::outbox::inspect_outboxes;
use crate::model::{IgnoreReason, TableKind, TableName};
use crate::source::postgres::{Database, PublicationAutocreate, SourceError, SourceOptions};
use crate::source::table::{CapturedTable, OutboxFacts};

/// A captured table that is not an outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherTable {
    pub name: TableName,
    pub kind: TableKind,
    /// The column names, in table order.
    pub columns: Vec<String>,
}

impl OutboxFacts {
    /// Returns the table reference for a publication statement. Inheritance children are excluded
    /// with `ONLY`, because they are published separately and may already be in the publication.
    pub fn member(&self) -> String {
        match self.children.is_empty() {
            true => self.table.quoted(),
            false => format!("ONLY {}", self.table.quoted()),
        }
    }
}

/// Splits the captured tables into outboxes and others. Partitions of an outbox are not listed
/// separately.
pub(super) async fn find_outboxes(
    database: &Database,
    tables: Vec<CapturedTable>,
    options: &SourceOptions,
    publication: Option<&PublicationFacts>,
    role: Option<&str>,
) -> Result<(Vec<OutboxFacts>, Vec<OtherTable>), SourceError> {
    let would_publish = |name: &TableName| match publication {
        // In filtered mode, Debezium replaces the publication's table list.
        Some(publication) => {
            options.autocreate == PublicationAutocreate::Filtered || publication.has(name)
        }
        None => true,
    };
    // Beside a router, such a table is not an outbox that the publication must have.
    let is_left_out = |name: &TableName| {
        options.tables.has_router() && options.tables.is_unrouted(name) && !would_publish(name)
    };

    let (mut outboxes, mut others) = (Vec::new(), Vec::new());
    for (table, kind, columns) in classify_tables(database, tables, options).await? {
        let name = table.name.clone();
        match kind {
            TableKind::Outbox if !is_left_out(&name) => outboxes.push(table),
            TableKind::Foreign => {}
            kind => others.push((
                table,
                OtherTable {
                    name,
                    kind,
                    columns,
                },
            )),
        }
    }
    if outboxes.is_empty() {
        // One of the explicitly named tables was probably meant to be the outbox.
        let named = options.tables.plain_names();
        let named = named.map_err(|error| SourceError::Unusable(error.to_string()))?;
        let is_named = |name: &TableName| named.iter().any(|(named, _)| named == name);
        let (intended_outboxes, rest): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|(_, other)| other.kind == TableKind::Unreadable && is_named(&other.name));
        outboxes = intended_outboxes
            .into_iter()
            .map(|(table, _)| table)
            .collect();
        others = rest;
    }
    let mut outbox_facts = inspect_outboxes(database, outboxes, role).await?;
    add_identity_facts(database, options, &mut outbox_facts).await?;
    let others = others.into_iter().map(|(_, mut other)| {
        let is_skipped = matches!(other.kind, TableKind::PassedOver(_));
        if !is_skipped && !would_publish(&other.name) {
            other.kind = TableKind::PassedOver(IgnoreReason::Unpublished);
        }
        other
    });
    let partitions: HashSet<TableName> = outbox_facts
        .iter()
        .flat_map(|outbox| &outbox.partitions)
        .map(|partition| partition.name.clone())
        .collect();
    outbox_facts.retain(|outbox| !partitions.contains(&outbox.table.name));
    // Without an include list, keep only the published outboxes, if there are any.
    if !options.tables.has_include_list()
        && options.autocreate != PublicationAutocreate::Filtered
        && let Some(publication) = publication
    {
        let is_published = |outbox: &OutboxFacts| publication.published_as(outbox).is_some();
        if outbox_facts.iter().any(is_published) {
            outbox_facts.retain(is_published);
        }
    }
    Ok((outbox_facts, others.collect()))
}

/// Returns the tables that match the table lists, each with its kind and columns.
async fn classify_tables(
    database: &Database,
    tables: Vec<CapturedTable>,
    options: &SourceOptions,
) -> Result<Vec<(CapturedTable, TableKind, Vec<String>)>, SourceError> {
    let mut captured_tables = Vec::new();
    for table in tables {
        let kind = options.tables.kind_by_name(&table.name);
        match kind.map_err(|error| SourceError::table_match_failed(&table.name, &error))? {
            TableKind::Foreign => {}
            _ => captured_tables.push(table),
        }
    }
    let ids: Vec<u32> = captured_tables.iter().map(|table| table.id.0).collect();
    let rows = database
        .query(
            "reading the tables' columns",
            "SELECT a.attrelid, array_agg(a.attname::text ORDER BY a.attnum)
                 FROM pg_catalog.pg_attribute a
                 WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped GROUP BY a.attrelid",
            &[&ids],
        )
        .await?;
    let mut columns: HashMap<u32, Vec<String>> =
        rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    let classified_tables = captured_tables.into_iter().map(|table| {
        let columns = columns.remove(&table.id.0).unwrap_or_default();
        let has_column = |name: &str| columns.iter().any(|column| column == name);
        let kind = options.tables.kind(&table.name, has_column);
        let kind = kind.map_err(|error| SourceError::table_match_failed(&table.name, &error));
        Ok((table, kind?, columns))
    });
    classified_tables.collect()
}
