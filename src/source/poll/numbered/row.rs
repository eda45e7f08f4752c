//! A version of a numbered row.

use crate::source::poll::RowHandle;

/// The contents of a [`RowHandle`] whose row has a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NumberedRow {
    /// The row's position in the table's order.
    pub number: i64,
    /// A source-defined value that changes whenever the event may have changed.
    pub version: i64,
}

impl NumberedRow {
    /// Converts a handle. Returns `None` if its ID is not a row number, in which case it cannot
    /// match any row.
    pub(in crate::source) fn from_handle(handle: &RowHandle) -> Option<Self> {
        Some(Self {
            number: handle.id().number()?,
            version: handle.version(),
        })
    }

    pub(in crate::source) fn from_handles(handles: &[RowHandle]) -> Vec<Self> {
        handles.iter().filter_map(Self::from_handle).collect()
    }
}
