//! The read strategy for tables whose rows have a unique, increasing number.
//!
//! Reads resume after a remembered number. This is only an optimisation: a row's columns always
//! determine whether it is pending.

mod frontier;
mod query;
mod row;

pub use frontier::Frontier;
pub(in crate::source) use query::RowCollector;
pub use query::{QueryResult, QueuedRow, RowQuery};
pub use row::NumberedRow;

use super::{PurgedPage, RowId};

/// Returns the row number after which the next page to purge starts.
pub(in crate::source) fn page_start(after: Option<&RowId>) -> i64 {
    after.and_then(RowId::number).unwrap_or(i64::MIN)
}

/// Builds the result of purging a page from its last row number and its row count.
pub(in crate::source) fn purged_page((last, rows): (Option<i64>, u64)) -> PurgedPage {
    PurgedPage {
        resume_after: last.map(RowId::from_number),
        rows,
    }
}
