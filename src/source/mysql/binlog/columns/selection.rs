//! Decides which of the tables in the binlog matter to a connector.

use std::collections::HashSet;

use super::edits::KnownColumn;
use crate::model::{TableKind, TableName, TableSelection};
use crate::source::mysql::binlog::statement::TableChange;
use crate::source::mysql::catalog::{self, TableDefinition};
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;

/// The databases that have neither outboxes nor triggers.
const SYSTEM_DATABASES: &[&str] = &["mysql", "performance_schema", "sys"];

/// The outboxes of a connector. With `table.include.list`, a name is enough to recognise one.
/// Without it, any table in the selected databases is one if it has the router's columns.
///
/// A pattern that cannot be evaluated counts as a match. Registering the table then reports it.
pub(crate) struct Outboxes {
    selection: TableSelection,
    /// Whether the server has `lower_case_table_names`.
    ignores_case: bool,
    /// The tables that have been seen with an outbox's columns.
    recognised: HashSet<TableName>,
}

impl Outboxes {
    pub(crate) fn new(selection: TableSelection, ignores_case: bool) -> Self {
        Self {
            selection,
            ignores_case,
            recognised: HashSet::new(),
        }
    }

    /// Finds the current outboxes, and also returns their definitions.
    pub(crate) async fn read(
        connection: &Connection,
        options: &MySqlOptions,
    ) -> Result<(Self, Vec<TableDefinition>), MySqlError> {
        let ignores_case = catalog::ignores_case(connection).await?;
        let mut outboxes = Self::new(options.tables.clone(), ignores_case);
        let mut definitions = catalog::outboxes(connection, options).await?;
        definitions.retain(|definition| outboxes.is_defined_as_outbox(definition));
        let names = Vec::from_iter(definitions.iter().map(|it| outboxes.fold(&it.name)));
        outboxes.recognise(names);
        Ok((outboxes, definitions))
    }

    /// Returns the form in which names are compared. Statements keep the client's spelling.
    pub(crate) fn fold(&self, table: &TableName) -> TableName {
        let (schema, name) = (self.fold_part(&table.schema), self.fold_part(&table.name));
        TableName { schema, name }
    }

    fn fold_part(&self, name: &str) -> String {
        match self.ignores_case {
            true => name.to_lowercase(),
            false => name.to_owned(),
        }
    }

    pub(crate) fn fold_change(&self, mut change: TableChange) -> TableChange {
        match &mut change {
            TableChange::Create(name, _)
            | TableChange::Alter(name, _)
            | TableChange::Drop(name) => {
                *name = self.fold(name);
            }
            TableChange::Copy { from, to } | TableChange::Rename { from, to } => {
                (*from, *to) = (self.fold(from), self.fold(to));
            }
            TableChange::DropDatabase(name) => *name = self.fold_part(name),
            TableChange::Unreadable => {}
        }
        change
    }

    pub(crate) fn recognise(&mut self, names: impl IntoIterator<Item = TableName>) {
        self.recognised.extend(names);
    }

    pub(crate) fn is_system_table(name: &TableName) -> bool {
        SYSTEM_DATABASES.contains(&name.schema.as_str())
    }

    /// Returns whether this is the table that pt-table-checksum creates for its results.
    pub(crate) fn is_checksum_table(name: &TableName) -> bool {
        name.schema == "percona" && name.name == "checksums"
    }

    /// Returns whether outboxes are known, and none is in one of these databases.
    pub(crate) fn are_outside(&self, databases: &[&str]) -> bool {
        let databases = Vec::from_iter(databases.iter().map(|name| self.fold_part(name)));
        let is_outside = |outbox: &TableName| !databases.contains(&outbox.schema);
        !self.recognised.is_empty() && self.recognised.iter().all(is_outside)
    }

    /// Returns whether a table of this name is an outbox if it has the right columns.
    pub(crate) fn is_candidate(&self, name: &TableName) -> bool {
        self.is_captured(name, |_| true)
    }

    /// Returns whether the table is listed as an outbox, or has been recognised as one.
    pub(crate) fn contains(&self, name: &TableName) -> bool {
        self.recognised.contains(name) || self.is_captured(name, |_| false)
    }

    /// Finds an outbox that a statement renames to a table that is not read, without replacing it.
    pub(crate) fn find_departure<'c>(
        &self,
        changes: &'c [TableChange],
    ) -> Option<(&'c TableName, &'c TableName)> {
        let renames = changes.iter().filter_map(|change| match change {
            TableChange::Rename { from, to } => Some((from, to)),
            _ => None,
        });
        renames.clone().find(|(from, to)| {
            self.contains(from) && !self.is_candidate(to) && renames.clone().all(|it| it.1 != *from)
        })
    }

    /// Returns whether a rename turns a table whose rows were ignored into an outbox. The rows of a
    /// migration tool's work table are copies.
    pub(crate) fn is_arrival(&self, from: &TableName, to: &TableName) -> bool {
        self.contains(to) && !self.is_candidate(from) && self.selection.work_table(from).is_none()
    }

    pub(crate) fn is_outbox(&self, name: &TableName, columns: &[KnownColumn]) -> bool {
        self.is_captured(name, |wanted| columns.iter().any(|it| it.is_named(wanted)))
    }

    pub(crate) fn is_defined_as_outbox(&self, definition: &TableDefinition) -> bool {
        self.is_captured(&definition.name, |name| definition.column(name).is_some())
    }

    /// Returns whether a new table's columns are worth following, like those of the copy that an
    /// online schema change renames.
    pub(super) fn may_become_outbox(&self, name: &TableName, columns: &[KnownColumn]) -> bool {
        let has_column = |wanted: &str| columns.iter().any(|it| it.is_named(wanted));
        self.is_candidate(name) || self.selection.resembles_outbox(has_column)
    }

    fn is_captured(&self, name: &TableName, has_column: impl Fn(&str) -> bool) -> bool {
        let kind = self.selection.kind(name, has_column);
        !Self::is_system_table(name)
            && !matches!(kind, Ok(TableKind::Foreign | TableKind::PassedOver(_)))
    }
}
