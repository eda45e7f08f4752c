//! The columns that identify a row and those that define the delivery order.

use super::{ColumnProperties, is_integer};
use crate::model::{Column, MappingOptions, TypeOid, find_common_name};
use crate::source::poll::{MappingProblem, QueueProblem};
use crate::source::table::{CREATED_NAMES, Table};

/// The identity and the order of a table's rows, as column indexes.
#[derive(Debug, Clone, Default)]
pub(in crate::source) struct RowKeys {
    /// The columns of a unique index, in its order.
    pub(in crate::source) identity: Vec<usize>,
    /// The sort columns, which include the identity so that there are no ties.
    pub(in crate::source) order: Vec<usize>,
    /// Whether no column was configured or detected for the order, so that only the identity is
    /// left.
    pub(in crate::source) is_unordered: bool,
    /// Whether the rows are read by their number. Identity and order are then one integer column.
    pub(in crate::source) is_numbered: bool,
    /// Whether the server numbers the rows one by one in one of the sort columns.
    pub(in crate::source) has_sequence: bool,
    /// The number of sort columns after which the order of writing breaks the ties, instead of the
    /// identity.
    pub(in crate::source) write_order_after: Option<usize>,
}

/// The columns that were configured or found by name, and can give an order.
pub(super) struct OrderCandidates<'t> {
    pub(super) number: Option<&'t Column>,
    pub(super) is_number_configured: bool,
    pub(super) created: Option<&'t Column>,
}

impl OrderCandidates<'_> {
    /// Returns the indexes of the columns by which rows are sent unless an order is configured.
    /// `number` is the index of the integer that was found by name, or else of the first unique one.
    fn choose(
        &self,
        table: &Table,
        properties: &ColumnProperties,
        number: Option<usize>,
    ) -> Vec<usize> {
        let sequences = &properties.sequences;
        let named_sequence = self.number.map(|column| &column.name);
        let named_sequence = named_sequence.filter(|name| sequences.contains(name));
        if let Some(sequence) = named_sequence.or(sequences.first()) {
            return Vec::from_iter(table.column_index(sequence));
        }

        // Ids are often reserved in blocks, whereas an application counts a `position` itself.
        let is_counter = self.number.is_some_and(|column| {
            let is_id = column.name.eq_ignore_ascii_case("id");
            !is_id && !properties.with_default.contains(&column.name)
        });
        let index_of = |column: &Column| table.column_index(&column.name);
        let created = self.created.and_then(index_of);
        let created = created.or_else(|| table.column_index(&table.creation_time_column(None)?));

        match (created.filter(|_| !is_counter), number) {
            (Some(created), Some(number)) if !properties.has_write_order => vec![created, number],
            (Some(only), _) | (None, Some(only)) => vec![only],
            (None, None) => {
                let named = find_common_name(&table.relation.columns, CREATED_NAMES);
                let day = named.filter(|column| column.type_oid == TypeOid::DATE);
                Vec::from_iter(day.and_then(index_of))
            }
        }
    }
}

impl RowKeys {
    /// Selects the keys.
    pub(super) fn resolve(
        table: &Table,
        properties: &ColumnProperties,
        options: &MappingOptions,
        candidates: &OrderCandidates<'_>,
    ) -> Result<Self, MappingProblem> {
        let columns = &table.relation.columns;
        let unique_keys = properties.unique_keys.iter();
        let unique_keys: Vec<Vec<usize>> = unique_keys
            .filter_map(|key| key.iter().map(|name| table.column_index(name)).collect())
            .collect();
        let is_number = |index: &usize| {
            columns.get(*index).is_some_and(is_integer) && unique_keys.contains(&vec![*index])
        };
        let mut order = find_columns(table, MappingOptions::ORDER_BY, &options.order_by)?;
        let named = candidates.number;
        let named = named.and_then(|column| table.column_index(&column.name));
        let number = named.or_else(|| (0..columns.len()).find(is_number));
        let number = number.filter(|_| order.is_empty());

        // Instances that lock rows keep no order, and a sort would lock the whole backlog.
        if number.is_some() && (candidates.is_number_configured || options.locks_rows) {
            order.extend(number);
        } else if order.is_empty() {
            order = candidates.choose(table, properties, number);
        }
        let first = order.first().copied();
        let is_unordered = first.is_none();

        let configured = find_columns(table, MappingOptions::IDENTITY, &options.identity)?;
        let mut keys = unique_keys.iter();
        let identity = if !configured.is_empty() {
            let key = keys.find(|key| key.iter().all(|index| configured.contains(index)));
            key.cloned()
                .ok_or_else(|| identity_not_unique(table, options))?
        } else if let Some(number) = first.filter(is_number).or(number.filter(is_number)) {
            vec![number]
        } else {
            let is_required = |column| !table.is_nullable(column);
            let key = keys.find(|key| table.columns_at(key).into_iter().all(is_required));
            key.cloned()
                .ok_or_else(|| no_identity(table, candidates.number))?
        };

        if order.starts_with(&identity) {
            order.truncate(identity.len());
        }
        let recorded = order.len();
        let tie_breakers = identity.iter().filter(|index| !order.contains(index));
        order.extend(tie_breakers.copied().collect::<Vec<_>>());

        let sorted = table.columns_at(&order);
        let has_sequence = sorted
            .iter()
            .any(|column| properties.sequences.contains(&column.name));
        // Without any other column, a key that is no UUID may well ascend, as a ULID does.
        let has_arbitrary_ties = match sorted.get(recorded) {
            Some(column) if is_unordered => column.type_oid == TypeOid::UUID,
            Some(_) => !has_sequence,
            None => false,
        };

        Ok(Self {
            // A row that becomes due lies behind the remembered number.
            is_numbered: matches!(order[..], [only] if is_number(&only)) && options.due.is_none(),
            has_sequence,
            write_order_after: (properties.has_write_order && has_arbitrary_ties)
                .then_some(recorded),
            identity,
            order,
            is_unordered,
        })
    }
}

fn find_columns(
    table: &Table,
    option: &str,
    names: &[String],
) -> Result<Vec<usize>, MappingProblem> {
    let find = |name: &String| {
        let index = table.column_index(name);
        index.ok_or_else(|| MappingProblem::unknown_column(table, option, name))
    };
    names.iter().map(find).collect()
}

fn identity_not_unique(table: &Table, options: &MappingOptions) -> MappingProblem {
    MappingProblem::Setting {
        message: format!(
            "No unique index of table {} guarantees that ({}) identifies one row, so a mark could reach others.",
            table.name(),
            options.identity.join(", ")
        ),
        fix: format!(
            "set {} to the columns of the primary key or of a unique index, or remove the option",
            MappingOptions::IDENTITY
        ),
    }
}

fn no_identity(table: &Table, number: Option<&Column>) -> MappingProblem {
    let table = table.name().clone();
    MappingProblem::Columns(match number {
        Some(column) => QueueProblem::NotUnique {
            table,
            column: column.name.clone(),
        },
        None => QueueProblem::NoOrder { table },
    })
}
