//! The ID of an event that no router handles: its row's primary key.

use super::{Relation, TypeOid};

/// The text between the values of a composite key, as in `7,north`.
pub(crate) const SEPARATOR: &str = ",";
/// The ID of an event that has none, such as every event of a table without a primary key.
pub(crate) const NO_ID: &str = "without id";

/// Ends each column in the name of a composite ID. No real name contains it.
const NAME_END: char = '\0';

/// Returns whether a type's values have the same text in a row and in a record.
pub(crate) fn is_comparable(type_oid: TypeOid) -> bool {
    const TYPES: [TypeOid; 7] = [
        TypeOid::UUID,
        TypeOid::TEXT,
        TypeOid::VARCHAR,
        TypeOid::BPCHAR,
        TypeOid::INT2,
        TypeOid::INT4,
        TypeOid::INT8,
    ];
    TYPES.contains(&type_oid) || type_oid.is_user_defined()
}

/// The columns whose values make up the IDs of a table's events.
pub(crate) struct IdColumns {
    /// Their indexes, in the key's order.
    pub(crate) indexes: Vec<usize>,
    /// Whether a record that has these columns shows the ID.
    pub(crate) is_comparable: bool,
}

impl IdColumns {
    /// Selects the key's [comparable](is_comparable) columns, or all if it has none. The time in the
    /// key of a partitioned table is therefore no part of the ID.
    pub(crate) fn new(relation: &Relation, primary_key: &[usize]) -> Self {
        let mut indexes = primary_key.to_vec();
        indexes.retain(|index| {
            let column = relation.columns.get(*index);
            column.is_some_and(|column| is_comparable(column.type_oid))
        });

        let is_comparable = !indexes.is_empty();
        if !is_comparable {
            indexes = primary_key.to_vec();
        }
        Self {
            indexes,
            is_comparable,
        }
    }
}

/// Returns the name by which a query reads or compares these columns as one value.
pub(crate) fn column_name(relation: &Relation, indexes: &[usize]) -> String {
    let columns = indexes
        .iter()
        .filter_map(|index| relation.columns.get(*index));
    match Vec::from_iter(columns.map(|column| column.name.as_str())).as_slice() {
        [name] => (*name).to_owned(),
        names => format!("{}{NAME_END}", names.join(&NAME_END.to_string())),
    }
}

/// Returns the columns behind a [`column_name`], unless it is that of a real column.
pub(crate) fn split_name(name: &str) -> Option<Vec<&str>> {
    let names = name.strip_suffix(NAME_END)?;
    Some(names.split_terminator(NAME_END).collect())
}
