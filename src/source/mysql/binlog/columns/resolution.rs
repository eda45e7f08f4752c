//! Combines what is known about a table into the definition of its rows in one table map.

use super::edits::{FormerColumn, KnownColumn};
use crate::model::TableName;
use crate::source::mysql::binlog::table_map::TableMap;
use crate::source::mysql::catalog::{ColumnDefinition, TableDefinition};

/// The reason why a row's columns cannot be named.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ColumnDoubt {
    /// No list fits the row.
    Unknown,
    /// The stored list and the catalog both fit the row, and differ.
    Conflict,
    /// The labels of this ENUM or SET are unknown.
    Labels(String),
    /// The operator's list has this many columns, and the row has not.
    WrongCount(usize),
}

/// Everything that is known about the columns of a table map.
#[derive(Clone, Copy)]
pub(crate) struct ColumnEvidence<'e> {
    pub(crate) name: &'e TableName,
    pub(crate) map: &'e TableMap,
    /// The stored list, after the statements before the row.
    pub(crate) earlier: Option<&'e [KnownColumn]>,
    /// The catalog's list, without the statements after the row.
    pub(crate) later: Option<&'e [FormerColumn]>,
    /// The operator's list for this transaction.
    pub(crate) setting: Option<&'e [KnownColumn]>,
}

impl<'e> ColumnEvidence<'e> {
    /// Returns the definition for which the log need not be read ahead: the table map has the
    /// names, or the stored list is the one that `current` has.
    pub(crate) fn resolve_at_once(
        &self,
        current: Option<&TableDefinition>,
    ) -> Option<TableDefinition> {
        let earlier = self.earlier.unwrap_or_default();
        if self.map.has_names() {
            // These supply only what a table map never has, such as defaults.
            let stored = earlier.iter().filter_map(KnownColumn::definition);
            let columns = stored.chain(current.iter().flat_map(|it| &it.columns));
            let known = self.with_columns(columns.cloned().collect());
            return self.map.full_definition(self.name, Some(&known));
        }
        let current = current.filter(|it| self.setting.is_none() && self.map.matches(it))?;
        let stored = earlier.iter().map(KnownColumn::definition);
        (stored.eq(current.columns.iter().map(Some))).then(|| current.clone())
    }

    /// Returns the definition. An ENUM or SET whose labels are in doubt has none.
    pub(crate) fn resolve(&self) -> Result<TableDefinition, ColumnDoubt> {
        // A list that does not fit is the result of a migration that was not logged.
        let earlier = self.earlier.map(Vec::from_iter).filter(|it| self.fits(it));
        let later = self.later.and_then(|columns| self.place(columns));
        let order = match (self.setting, &earlier, &later) {
            (Some(setting), ..) if setting.len() != self.map.len() => {
                return Err(ColumnDoubt::WrongCount(setting.len()));
            }
            (Some(setting), ..) => &Vec::from_iter(setting),
            (None, Some(earlier), Some(later))
                if !earlier.iter().zip(later).all(|(a, b)| a.is_named(b.name())) =>
            {
                return Err(ColumnDoubt::Conflict);
            }
            (None, _, Some(order)) | (None, Some(order), None) => order,
            (None, None, None) => return Err(ColumnDoubt::Unknown),
        };
        // A list that lacks only the order of some columns still has their definitions.
        let unordered = self.later.filter(|all| all.iter().any(|it| !it.is_placed));
        let unordered = unordered.map(|all| Vec::from_iter(all.iter().map(|it| &it.column)));
        let lists = [later.as_ref().or(unordered.as_ref()), earlier.as_ref()];
        let columns = order.iter().enumerate().filter_map(|(index, column)| {
            let lists = lists.iter().flatten();
            let versions =
                lists.filter_map(|list| list.iter().find(|it| it.is_named(column.name())));
            self.define(index, column, &Vec::from_iter(versions.copied()))
        });
        let known = self.with_columns(columns.collect());
        let names = Vec::from_iter(order.iter().map(|column| column.name().to_owned()));
        let definition = self.map.named_definition(self.name, &names, Some(&known));
        definition.ok_or(ColumnDoubt::Unknown)
    }

    /// Returns what the versions of a column add to the table map.
    fn define(
        &self,
        index: usize,
        column: &KnownColumn,
        versions: &[&KnownColumn],
    ) -> Option<ColumnDefinition> {
        let mut all_labels = versions.iter().filter_map(|it| it.labels());
        let agreed = all_labels
            .next()
            .filter(|first| all_labels.all(|it| it == *first));
        let labels = self.setting.and(column.labels()).or(agreed);
        let with_labels = versions.iter().filter(|it| it.labels() == labels);
        let mut definitions = with_labels.filter_map(|it| it.definition());
        match definitions.find(|definition| self.map.fits(index, definition)) {
            Some(definition) => Some(definition.clone()),
            None => labels.map(|labels| ColumnDefinition {
                name: column.name().to_owned(),
                sql_type: labels.to_owned(),
                ..ColumnDefinition::default()
            }),
        }
    }

    /// Orders the columns, if only one order fits the table map. That decides the place of one
    /// dropped or moved column at most, because nothing is known about its type.
    fn place(&self, columns: &'e [FormerColumn]) -> Option<Vec<&'e KnownColumn>> {
        let select = |is_placed| {
            let selected = columns.iter().filter(|it| it.is_placed == is_placed);
            Vec::from_iter(selected.map(|it| &it.column))
        };
        let (placed, unplaced) = (select(true), select(false));
        let unplaced = match unplaced.as_slice() {
            [] => return self.fits(&placed).then_some(placed),
            [unplaced] => *unplaced,
            _ => return None,
        };
        let orders = (0..=placed.len()).map(|index| {
            let mut order = placed.clone();
            order.insert(index, unplaced);
            order
        });
        let mut orders = orders.filter(|order| self.fits(order));
        orders.next().filter(|_| orders.next().is_none())
    }

    fn fits(&self, columns: &[&KnownColumn]) -> bool {
        let mut definitions = columns.iter().map(|it| it.definition()).enumerate();
        columns.len() == self.map.len()
            && definitions.all(|(index, it)| it.is_none_or(|it| self.map.fits(index, it)))
    }

    fn with_columns(&self, columns: Vec<ColumnDefinition>) -> TableDefinition {
        let name = self.name.clone();
        TableDefinition { name, columns }
    }
}
