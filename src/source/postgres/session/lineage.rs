//! Recognition of outbox tables under names that the table lists do not match (rule R12).
//!
//! The stream reports each row under the name that its table had when the row was written, so a
//! migration can leave events under other names.
//!
//! Only the OID or partition ancestry proves that a table is an outbox. Matching columns are not
//! proof, because another service's outbox has the same columns. The `heuristics` module uses the
//! catalog data collected by `history` to find the tables that cannot be ruled out.

mod heuristics;
mod history;

use std::collections::BTreeMap;

use heuristics::OutboxCandidate;
pub(crate) use history::TableHistories;

use crate::model::{Relation, RelationId, TableKind, TableName, TableSelection};
use crate::source::postgres::SourceError;
use crate::source::table::OutboxFacts;

/// The relationship between a table in the stream and the connector's outboxes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Lineage {
    /// The table's name determines how it is handled.
    ByName,
    /// The table is this outbox under another name, or one of its partitions.
    Outbox(TableName),
    /// The table may be this outbox under another name. Its rows cannot safely be sent or skipped.
    Ambiguous(TableName),
}

/// All tables that have been outboxes since startup, with the names that the table lists matched.
#[derive(Debug, Clone, Default)]
pub(crate) struct KnownOutboxes {
    /// The cluster in which the OIDs are valid.
    system: String,
    names: BTreeMap<RelationId, TableName>,
    /// The distinct lists of the outboxes' columns, each with one outbox that has it.
    column_lists: BTreeMap<Vec<String>, TableName>,
}

impl KnownOutboxes {
    /// Creates a set that contains only the current outboxes.
    pub(crate) fn from_outboxes(outboxes: &[OutboxFacts]) -> Self {
        let mut known_outboxes = Self::default();
        known_outboxes.add("", outboxes);
        known_outboxes
    }

    /// Adds the current outboxes of the cluster with this system identifier.
    pub(crate) fn add(&mut self, system: &str, outboxes: &[OutboxFacts]) {
        if self.system != system {
            system.clone_into(&mut self.system);
            self.names.clear();
        }
        let tables = outboxes.iter().map(|outbox| &outbox.table);
        self.names
            .extend(tables.map(|table| (table.id, table.name.clone())));

        for outbox in outboxes {
            let columns = outbox
                .columns
                .iter()
                .map(|column| column.column.name.clone());
            self.column_lists
                .insert(columns.collect(), outbox.table.name.clone());
        }
    }

    /// Returns whether a table has most of an outbox's columns. Where the settings do not name them, they
    /// are all the columns of a known outbox.
    fn resembles_outbox(
        &self,
        selection: &TableSelection,
        has_column: impl Fn(&str) -> bool,
    ) -> bool {
        let uses_selection = selection.names_columns() || self.column_lists.is_empty();
        uses_selection && selection.resembles_outbox(&has_column)
            || self.column_lists.iter().any(|(columns, outbox)| {
                let shared = columns.iter().filter(|column| has_column(column));
                let is_unnamed = !selection.names_columns() || selection.is_unrouted(outbox);
                is_unnamed && shared.count() * 2 > columns.len()
            })
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = RelationId> {
        self.names.keys().copied()
    }

    /// Classifies a table from its stream metadata. Returns `None` if [`Self::resolve`] is needed.
    pub(crate) fn recognize(
        &mut self,
        relation: &Relation,
        selection: &TableSelection,
    ) -> Result<Option<Lineage>, SourceError> {
        let Relation { id, table, columns } = relation;
        let match_error = |error| SourceError::table_match_failed(table, &error);
        let has_column = |name: &str| columns.iter().any(|column| column.name == name);
        let kind = selection.kind(table, has_column).map_err(match_error)?;
        if kind == TableKind::Outbox {
            self.names.insert(*id, table.clone());
        }
        if selection.covers(table).map_err(match_error)? {
            return Ok(Some(Lineage::ByName));
        }
        Ok(
            match (
                self.names.get(id),
                self.resembles_outbox(selection, has_column),
            ) {
                (Some(outbox), true) => Some(Lineage::Outbox(outbox.clone())),
                (Some(outbox), false) if selection.is_unrouted(outbox) => {
                    Some(Lineage::Outbox(outbox.clone()))
                }
                (Some(outbox), false) => Some(Lineage::Ambiguous(outbox.clone())),
                (None, true) => None,
                (None, false) => Some(Lineage::ByName),
            },
        )
    }

    /// Returns the outbox of which a table is a partition, and remembers that.
    pub(crate) fn recognize_partition(
        &mut self,
        id: RelationId,
        histories: &TableHistories,
    ) -> Option<TableName> {
        let mut ancestors = histories.tables.get(&id)?.ancestors.iter();
        let outbox = ancestors.find_map(|id| self.names.get(id))?.clone();
        self.names.insert(id, outbox.clone());
        Some(outbox)
    }

    /// Classifies a table that has outbox columns. `histories` must include this table and every
    /// table in [`Self::ids`].
    pub(crate) fn resolve(
        &mut self,
        (id, name): (RelationId, &TableName),
        selection: &TableSelection,
        histories: &TableHistories,
    ) -> Result<Lineage, SourceError> {
        if let Some(outbox) = self.recognize_partition(id, histories) {
            return Ok(Lineage::Outbox(outbox));
        }
        let candidate = OutboxCandidate {
            id,
            name,
            history: histories.tables.get(&id),
            histories,
        };
        let former_outbox = candidate.former_outbox(&self.names, selection);
        let former_outbox =
            former_outbox.map_err(|error| SourceError::table_match_failed(name, &error))?;
        Ok(former_outbox.map_or(Lineage::ByName, Lineage::Ambiguous))
    }
}
