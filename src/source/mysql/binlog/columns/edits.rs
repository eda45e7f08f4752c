//! Applies an ALTER TABLE to a list of columns, or undoes it.

use serde::{Deserialize, Serialize};

use crate::source::mysql::binlog::statement::{ColumnEdit, ColumnPlacement, NamedColumn};
use crate::source::mysql::catalog::{ColumnDefinition, DataType};

/// What is known about a column at one point of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KnownColumn {
    /// No statement has changed the column since it had this definition.
    Defined(ColumnDefinition),
    Named(NamedColumn),
}

/// A column before some statements, as the table after them shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FormerColumn {
    pub(super) column: KnownColumn,
    /// Whether its place among the others is known: no statement has dropped or moved it.
    pub(super) is_placed: bool,
}

impl KnownColumn {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Defined(column) => &column.name,
            Self::Named(column) => &column.name,
        }
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        self.name() == name || self.name().to_lowercase() == name.to_lowercase()
    }

    pub(super) const fn definition(&self) -> Option<&ColumnDefinition> {
        match self {
            Self::Defined(column) => Some(column),
            Self::Named(_) => None,
        }
    }

    /// Returns the type of an ENUM or SET whose labels are known.
    pub(super) fn labels(&self) -> Option<&str> {
        match self {
            Self::Defined(column) => match column.data_type() {
                DataType::Enum(labels) | DataType::Set(labels) if !labels.is_empty() => {
                    Some(&column.sql_type)
                }
                _ => None,
            },
            Self::Named(column) => column.labels.as_deref(),
        }
    }

    fn from_name(name: &str) -> Self {
        let (name, labels) = (name.to_owned(), None);
        Self::Named(NamedColumn { name, labels })
    }

    fn rename(&mut self, name: &str) {
        name.clone_into(match self {
            Self::Defined(column) => &mut column.name,
            Self::Named(column) => &mut column.name,
        });
    }

    /// Forgets the definition if one of the edits adjusts it.
    fn adjust(&mut self, edits: &[ColumnEdit]) {
        let is_adjusted = |edit: &ColumnEdit| match edit {
            ColumnEdit::Adjust(name) => name.as_ref().is_none_or(|name| self.is_named(name)),
            _ => false,
        };
        if edits.iter().any(is_adjusted) {
            let (name, labels) = (self.name().to_owned(), self.labels().map(str::to_owned));
            *self = Self::Named(NamedColumn { name, labels });
        }
    }
}

impl ColumnDefinition {
    /// Returns whether this is an ENUM or SET that was derived from a table map without labels.
    pub(crate) fn lacks_labels(&self) -> bool {
        self.sql_type.ends_with("()")
    }
}

impl ColumnEdit {
    /// Returns the name of the column that the edit removes or replaces.
    fn old_name(&self) -> Option<&str> {
        match self {
            Self::Drop(name) | Self::Replace(name, ..) | Self::Rename { from: name, .. } => {
                Some(name)
            }
            Self::Add(..) | Self::Adjust(_) => None,
        }
    }

    /// Returns the name of the column that results from the edit.
    fn new_name(&self) -> Option<&str> {
        match self {
            Self::Add(column, _) | Self::Replace(_, column, _) => Some(&column.name),
            Self::Rename { to, .. } => Some(to),
            Self::Drop(_) | Self::Adjust(_) => None,
        }
    }
}

/// Returns the columns after a statement, or `None` if it cannot have been run on these.
///
/// Like the server, this first drops and replaces all columns in place, and then adds and moves
/// columns in the order of the clauses, by their new names.
pub(super) fn apply(before: &[KnownColumn], edits: &[ColumnEdit]) -> Option<Vec<KnownColumn>> {
    let find =
        |columns: &[KnownColumn], name: &str| columns.iter().position(|it| it.is_named(name));
    let mut old_names = edits.iter().filter_map(ColumnEdit::old_name);
    old_names.try_for_each(|name| find(before, name).map(drop))?;
    let mut columns = Vec::new();
    for mut column in before.iter().cloned() {
        column.adjust(edits);
        let concerns = |edit: &&ColumnEdit| edit.old_name().is_some_and(|it| column.is_named(it));
        match Vec::from_iter(edits.iter().filter(concerns)).as_slice() {
            [] => {}
            [ColumnEdit::Drop(_)] => continue,
            [ColumnEdit::Replace(_, new, _)] => column = KnownColumn::Named(new.clone()),
            [ColumnEdit::Rename { to, .. }] => column.rename(to),
            _ => return None,
        }
        columns.push(column);
    }
    for edit in edits {
        let (column, placement) = match edit {
            ColumnEdit::Add(new, placement) => (KnownColumn::Named(new.clone()), placement),
            ColumnEdit::Replace(_, new, placement @ Some(_)) => {
                let index = find(&columns, &new.name)?;
                (columns.remove(index), placement)
            }
            _ => continue,
        };
        let index = match placement {
            None => columns.len(),
            Some(ColumnPlacement::First) => 0,
            Some(ColumnPlacement::After(name)) => find(&columns, name)? + 1,
        };
        columns.insert(index, column);
    }
    has_distinct_names(columns.iter()).then_some(columns)
}

/// Returns the columns before a statement, or `None` if it cannot have produced these.
pub(super) fn undo(after: &[FormerColumn], edits: &[ColumnEdit]) -> Option<Vec<FormerColumn>> {
    let exists = |name: &str| after.iter().any(|it| it.column.is_named(name));
    if !edits.iter().filter_map(ColumnEdit::new_name).all(exists) {
        return None;
    }
    let mut columns = Vec::new();
    for mut former in after.iter().cloned() {
        let column = &mut former.column;
        let concerns = |edit: &&ColumnEdit| edit.new_name().is_some_and(|it| column.is_named(it));
        match Vec::from_iter(edits.iter().filter(concerns)).as_slice() {
            [] => {}
            [ColumnEdit::Add(..)] => continue,
            [ColumnEdit::Replace(name, _, placement)] => {
                *column = KnownColumn::from_name(name);
                former.is_placed &= placement.is_none();
            }
            [ColumnEdit::Rename { from, .. }] => column.rename(from),
            _ => return None,
        }
        former.column.adjust(edits);
        columns.push(former);
    }
    columns.extend(edits.iter().filter_map(|edit| match edit {
        ColumnEdit::Drop(name) => Some(FormerColumn {
            column: KnownColumn::from_name(name),
            is_placed: false,
        }),
        _ => None,
    }));
    has_distinct_names(columns.iter().map(|it| &it.column)).then_some(columns)
}

pub(super) fn has_distinct_names<'c>(mut columns: impl Iterator<Item = &'c KnownColumn>) -> bool {
    let mut names = std::collections::HashSet::new();
    columns.all(|column| names.insert(column.name().to_lowercase()))
}
