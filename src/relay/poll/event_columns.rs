//! Keeps a running connector from detecting another key, topic or ID after a migration (rule R23).
//!
//! Columns that the file does not name are detected anew by each inspection. If the key's column is
//! renamed, the event ID would take its place, and consumers would lose the order of each key.

use crate::model::finding::Finding;
use crate::model::{RelationId, TableName, advice};
use crate::router::MessageOptions;
use crate::source::poll::{EventColumns, TableMapping};

/// The columns with which this process has first polled each table. A table that is renamed or
/// replaced keeps them.
#[derive(Default)]
pub(super) struct FirstColumns(Vec<(RelationId, TableName, EventColumns)>);

impl FirstColumns {
    fn find(&self, table: &TableMapping) -> Option<&EventColumns> {
        let has_name = self.0.iter().find(|(_, name, _)| name == table.name());
        let has_id = || self.0.iter().find(|(id, ..)| *id == table.relation().id);
        has_name.or_else(has_id).map(|(.., columns)| columns)
    }

    pub(super) fn remember(&mut self, tables: &[TableMapping]) {
        for table in tables {
            if self.find(table).is_none() {
                let columns = table.event_columns().clone();
                self.0
                    .push((table.relation().id, table.name().clone(), columns));
            }
        }
    }

    /// Removes the tables whose columns have changed, and returns the reasons.
    pub(super) fn remove_changed(&self, tables: &mut Vec<TableMapping>) -> Vec<Finding> {
        let mut findings = Vec::new();
        tables.retain(|table| {
            let change = self.find(table).and_then(|first| find_change(table, first));
            let is_unchanged = change.is_none();
            findings.extend(change);
            is_unchanged
        });
        findings
    }
}

fn find_change(table: &TableMapping, first: &EventColumns) -> Option<Finding> {
    let current = table.event_columns();
    let roles = [
        ("ID", MessageOptions::ID, &first.id, &current.id),
        ("key", MessageOptions::KEY, &first.key, &current.key),
        ("topic", MessageOptions::TOPIC, &first.route, &current.route),
    ];
    let (role, option, old, new) = roles.into_iter().find(|(.., old, new)| old != new)?;

    Some(Finding::error(
        format!(
            "The {role} of the events in table {} has come from column {old}, but after a migration, column {new} \
             would be detected instead.",
            table.name()
        ),
        advice(format!(
            "undo the migration, or name the right column in {option} and restart; a restart alone accepts {new}"
        )),
    ))
}
