//! Follows a table from one of its rows to the end of the log.

use super::edits::{FormerColumn, KnownColumn, undo};
use crate::model::TableName;
use crate::source::mysql::binlog::statement::{ColumnEdit, TableChange};
use crate::source::mysql::catalog::TableDefinition;

/// The number of tables that are followed at once.
const MAX_DESCENDANTS: usize = 4;

/// The tables whose columns derive from those of a row by statements that are understood: the
/// row's own table under its latest name, and the copies that `CREATE TABLE … LIKE` has made of it.
#[derive(Debug)]
pub(crate) struct ColumnLineage(Vec<Descendant>);

#[derive(Debug, Clone)]
struct Descendant {
    name: TableName,
    /// The edits of each ALTER TABLE, oldest first.
    alterations: Vec<Vec<ColumnEdit>>,
}

impl ColumnLineage {
    pub(crate) fn new(name: TableName) -> Self {
        let alterations = Vec::new();
        Self(vec![Descendant { name, alterations }])
    }

    /// Returns the current names of the tables. Once there are none, the catalog cannot help.
    pub(crate) fn names(&self) -> Vec<TableName> {
        self.0.iter().map(|table| table.name.clone()).collect()
    }

    pub(crate) const fn is_lost(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows a change, and returns whether it concerns one of the tables.
    pub(crate) fn apply(&mut self, change: &TableChange) -> bool {
        match change {
            TableChange::Create(name, _)
            | TableChange::Drop(name)
            | TableChange::Alter(name, None) => self.forget(|it| it == name),
            TableChange::Alter(name, Some(edits)) => {
                let table = self.find(name);
                table.map(|it| it.alterations.push(edits.clone())).is_some()
            }
            TableChange::Rename { from, to } => {
                let is_replaced = from != to && self.forget(|it| it == to);
                self.find(from).map(|it| it.name = to.clone()).is_some() || is_replaced
            }
            TableChange::Copy { from, to } => {
                let is_replaced = self.forget(|it| it == to);
                let has_room = self.0.len() < MAX_DESCENDANTS;
                let Some(original) = self.find(from).filter(|_| has_room) else {
                    return is_replaced;
                };
                let (name, alterations) = (to.clone(), original.alterations.clone());
                self.0.push(Descendant { name, alterations });
                true
            }
            TableChange::DropDatabase(database) => self.forget(|it| it.schema == *database),
            TableChange::Unreadable => self.forget(|_| true),
        }
    }

    /// Returns the row's columns, given the definitions that the [tables](Self::names) have after
    /// the last change.
    pub(crate) fn trace_back(
        &self,
        definitions: &[Option<TableDefinition>],
    ) -> Option<Vec<FormerColumn>> {
        self.0
            .iter()
            .zip(definitions)
            .find_map(|(table, definition)| {
                let columns = definition
                    .as_ref()?
                    .columns
                    .iter()
                    .map(|column| FormerColumn {
                        column: KnownColumn::Defined(column.clone()),
                        is_placed: true,
                    });
                let mut alterations = table.alterations.iter().rev();
                alterations.try_fold(Vec::from_iter(columns), |columns, edits| {
                    undo(&columns, edits)
                })
            })
    }

    fn find(&mut self, name: &TableName) -> Option<&mut Descendant> {
        self.0.iter_mut().find(|table| table.name == *name)
    }

    fn forget(&mut self, is_gone: impl Fn(&TableName) -> bool) -> bool {
        let count = self.0.len();
        self.0.retain(|table| !is_gone(&table.name));
        self.0.len() != count
    }
}
