//! Gaps: the periods in which events may have bypassed a connector's log (rule R8).
//!
//! - `ledger` is the stored list of gaps, which is the same for every log.
//! - `wal` and `changes` decide when a gap opens, from what their loop reports.
//! - `resolve` audits and closes gaps. It reads the outboxes, so it is a layer above the loops.

pub(super) mod changes;
pub(super) mod ledger;
pub(super) mod resolve;
pub(super) mod wal;
