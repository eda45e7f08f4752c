//! The polling interface.
//!
//! A database implements `PollSource` and `PollSession` in `interface`. `run`, `check`, `status`,
//! `peek`, `dead`, `replay`, `audit` and `find` access it only through these traits.
//! `PollSession` states what an implementation must guarantee, and `tests/it/poll/contract.rs` tests
//! that. The other modules are shared by the implementations:
//!
//! - `options`, `mapped` and `mapping` turn the settings into a table's identity, order and row
//!   states. `problem`, `facts` and `findings` say whether the table can be polled.
//! - `recorded_order` lends that order to the sources that read a log.
//! - `batch`, `held` and `cursor` are the request, the result and the position of a read.
//! - `numbered`, `ordered` and `listing` are the strategies from which a source chooses its reads.
//! - `share` divides a table between instances, and `peer` describes another instance.
//! - `failing_rows` and `narrowing` single out the rows that make a statement fail.
//! - `stranded` and `default_mark` find the rows that would never be sent.
//! - `digest` recognises a row for exactly-once delivery.
//! - `status` and `transactions` are what the commands report.

mod batch;
mod cursor;
mod default_mark;
mod digest;
mod facts;
mod failing_rows;
pub(crate) mod findings;
mod held;
pub(crate) mod interface;
mod listing;
mod mapped;
mod mapping;
mod narrowing;
pub(crate) mod numbered;
mod options;
pub(in crate::source) mod ordered;
mod peer;
mod problem;
mod recorded_order;
mod share;
#[cfg(test)]
pub(in crate::source) mod snapshots;
mod status;
mod stranded;
mod transactions;

pub use batch::{
    Batch, PolledRow, Purge, PurgedPage, ReadRequest, Rejection, RowHandle, RowId, RowSet,
};
pub use cursor::Cursor;
pub(in crate::source) use default_mark::DefaultRow;
pub(crate) use default_mark::NewestRow;
pub(crate) use digest::{RowDigest, RowHasher};
pub use facts::{NumberSource, QueueFacts};
pub(in crate::source) use failing_rows::KEY_OPTION;
pub(crate) use failing_rows::{Evaluator, FailingRow, FailingRows};
pub use held::HeldRows;
pub use interface::RequestCharge;
pub(in crate::source) use listing::Listing;
pub(crate) use mapped::Mapped;
#[cfg(test)]
pub(in crate::source) use mapping::tests;
pub(in crate::source) use mapping::{
    AssignedValue, ColumnProperties, ColumnZone, SqlCondition, TimeColumn, Transition, ZoneBasis,
    fit_reason, state_columns,
};
pub(crate) use mapping::{
    ColumnRole, ColumnUse, DoubtfulRow, Evaluated, NewRow, Rehearsal, Requirement, TimeFault,
    TimeTest, is_claimed_status,
};
pub use mapping::{EventColumns, TableMapping};
pub(crate) use narrowing::Narrowing;
pub use options::{Instances, Keep, OnRefusal, Polling, QueueColumns, QueueOptions};
pub(crate) use peer::Peer;
pub(crate) use problem::MappingProblem;
pub use problem::QueueProblem;
pub(in crate::source) use recorded_order::recorded_order;
pub(in crate::source) use share::{Adjustment, OtherClaims};
pub use share::{Share, Sharing};
pub use status::{Backlog, DeadRow, DeadSelection, Instance};
pub(crate) use stranded::{StrandedPage, StrandedRows, StrandedScan};
pub use transactions::OpenTransaction;
pub(in crate::source) use transactions::TransactionKind;
