//! Row filters and ordering for table scans.

use crate::model::{Predicate, Xid};

/// The rows of a table to read, and their order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowSelection {
    /// The conditions that every selected row must satisfy.
    pub conditions: Vec<RowCondition>,
    /// The columns to sort by. Rows are in physical order if the list is empty or the values are
    /// equal.
    pub order_by: Vec<String>,
}

impl RowSelection {
    /// A last entry for [`Self::order_by`], which sorts the remaining ties in the order of writing. Only
    /// PostgreSQL knows that order. No column can have this name.
    pub(crate) const WRITE_ORDER: &str = "\0written";
}

/// A condition on a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowCondition {
    /// The column's text representation equals one of these values.
    OneOf { column: String, texts: Vec<String> },
    /// The column is greater than or equal to `text`, interpreted as the column's type.
    Since {
        column: String,
        /// The lower bound, such as a timestamp.
        text: String,
    },
    /// The column is less than `text`, interpreted as the column's type.
    Until {
        column: String,
        /// The upper bound, such as a timestamp.
        text: String,
    },
    /// The column's text representation equals none of these values.
    NoneOf { column: String, texts: Vec<String> },
    /// The row was written by this transaction or a later one.
    SinceTransaction(Xid),
    /// The source delivers the row: a polled table marks it as delivered, or a publication includes
    /// it.
    Delivered(DeliveredRows),
}

impl RowCondition {
    /// Creates the condition that one of these SQL conditions holds.
    pub(in crate::source) fn any_of(conditions: impl Iterator<Item = String>) -> Self {
        let conditions: Vec<String> = conditions.collect();
        Self::Delivered(DeliveredRows(format!("(({}))", conditions.join(") OR ("))))
    }
}

impl From<&Predicate> for RowCondition {
    fn from(predicate: &Predicate) -> Self {
        Self::Delivered(DeliveredRows(predicate.to_string()))
    }
}

/// A SQL condition for the rows that a source delivers, or should have delivered. Only a source can
/// supply one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveredRows(pub(in crate::source) String);
