//! The events that were written before their table had a column which their records need.
//!
//! A header whose column was added later is simply left out (`Plan::resolve`). For any other part of
//! a record, and for a column that may have been renamed, only the operator knows the right value.

use super::tables::StreamTable;
use super::{Event, EventRow, EventTranslator};
use crate::model::finding::Finding;
use crate::model::{Cause, Relation, TableFacts, TableName, Value, advice};
use crate::router::PlanError;

/// An outbox as it was before a migration. Its events can be named and skipped, but not sent.
pub(super) struct PredatingTable {
    pub(super) name: TableName,
    /// The column that identifies an event, unless the migration has made that unknown too.
    id_column: Option<usize>,
    /// What the events lack, as a clause about one of them.
    problem: String,
    remedy: String,
}

impl PredatingTable {
    pub(super) fn event_id<'r>(&self, event: &EventRow<'r>) -> Option<&'r [u8]> {
        match event.row.get(self.id_column?)? {
            Value::Text(id) => Some(id),
            Value::Null | Value::Unchanged => None,
        }
    }

    /// Returns why an event cannot be sent, and the way out.
    pub(super) fn describe(&self) -> String {
        format!("{}; {}", self.problem, self.remedy)
    }
}

impl EventTranslator {
    /// Describes the table if it lacks a required column that today's table has.
    pub(super) fn find_predating(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Option<PredatingTable> {
        let later = &facts.later_columns;
        let Err(PlanError::MissingColumn {
            column,
            option,
            columns,
            ..
        }) = self.router.plan_earlier(relation, later)
        else {
            return None;
        };
        if !later.contains(&column) {
            return None;
        }

        let mut migration = "added";
        let mut remedy = format!(
            "to deliver the events from before that migration, run outboxd with the former value of \
             {option} until `outboxd check FILE` with the new one names no such event"
        );
        if later.possibly_renamed.contains(&column) {
            migration = "renamed or added";
            remedy = later.rename_remedy.clone().unwrap_or(remedy);
        }

        Some(PredatingTable {
            name: relation.table.clone(),
            id_column: self.find_id_column(relation),
            problem: format!(
                "it was written before a migration {migration} column '{column}', which {option} \
                 needs (its columns are {columns})"
            ),
            remedy,
        })
    }

    /// Returns the configured ID column, or else the table's only key column.
    fn find_id_column(&self, relation: &Relation) -> Option<usize> {
        let settings = self.router.settings().with_detected_columns(relation);
        let columns = || relation.columns.iter();
        let configured = columns().position(|column| column.name == settings.id_column);

        let has_one_key = columns().filter(|column| column.is_key).count() == 1;
        let key = columns().position(|column| column.is_key);
        configured.or(key.filter(|_| has_one_key))
    }

    /// Returns the table and the row, if the event predates a column that it needs.
    pub(super) fn as_predating<'e, 'r>(
        &self,
        event: &'e Event<'r>,
    ) -> Option<(&PredatingTable, &'e EventRow<'r>)> {
        let Event::Row(row) = event else {
            return None;
        };
        match self.tables.described.get(&row.relation)? {
            StreamTable::Predating(table) => Some((table, row)),
            _ => None,
        }
    }

    /// Returns for each column of a registered table whether it must be read from the log, or `None`
    /// if the router does not handle the table.
    pub(crate) fn needed_columns(&self, relation: &Relation) -> Option<Vec<bool>> {
        let columns = 0..relation.columns.len();
        match self.tables.described.get(&relation.id)? {
            StreamTable::Outbox(table) => {
                let identifies = |index| self.applies_updates() && table.identity.contains(&index);
                let is_needed = |index| table.plan.uses_column(index) || identifies(index);
                Some(columns.map(is_needed).collect())
            }
            StreamTable::Predating(table) => {
                let is_id = |index| Some(index) == table.id_column;
                Some(columns.map(is_id).collect())
            }
            _ => None,
        }
    }

    /// Returns the error that `check` reports for a waiting event which predates the options.
    pub(crate) fn check_waiting_event(&self, event: &Event<'_>) -> Option<Finding> {
        let (table, _) = self.as_predating(event)?;
        let (id, outbox) = self.identify(event)?;

        let message = format!(
            "Delivery stops at event {id} from {outbox}, because {}.",
            table.problem
        );
        Some(Finding::error(message, advice(&table.remedy)).with_cause(Cause::EventRejected))
    }
}
