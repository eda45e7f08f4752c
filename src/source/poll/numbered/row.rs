//! A version of a numbered row.

use crate::source::poll::RowHandle;

/// The contents of a [`RowHandle`] whose row has a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NumberedRow {
    /// The row's position in the table's order.
    pub(crate) number: i64,
    /// A source-defined value that changes whenever the event may have changed. `None` matches any
    /// version; only tests use it.
    pub(crate) version: Option<i64>,
}

impl NumberedRow {
    /// Converts a handle. Returns `None` if its ID is not a row number, in which case it cannot
    /// match any row.
    pub(in crate::source) fn from_handle(handle: &RowHandle) -> Option<Self> {
        Some(Self {
            number: handle.id().number()?,
            version: Some(handle.version()),
        })
    }

    pub(in crate::source) fn from_handles(handles: &[RowHandle]) -> Vec<Self> {
        handles.iter().filter_map(Self::from_handle).collect()
    }

    /// Returns a value that matches any version of the row with this number.
    #[cfg(any(test, feature = "internals"))]
    pub const fn any_version(number: i64) -> Self {
        Self {
            number,
            version: None,
        }
    }

    /// Returns values that match any version of the rows with these numbers.
    #[cfg(any(test, feature = "internals"))]
    pub fn any_versions(numbers: &[i64]) -> Vec<Self> {
        numbers.iter().copied().map(Self::any_version).collect()
    }
}
