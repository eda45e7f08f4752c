//! The relay for polled tables, which accesses databases only through [`crate::source::poll`].
//!
//! - `lifecycle` manages the lifecycle of one instance.
//! - `poll_loop` reads, sends and marks rows during one session.
//! - `table` holds the state of one table, and `table_guard` excludes those of other connectors.
//! - `unmarked` tracks the rows in flight.
//! - `blocked` tracks blocked rows and keys, and `discard` gives one up.
//! - `doubts` tracks the rows that a mapping detected by name cannot deliver.
//! - `backoff` schedules the polls of an idle table, and `upkeep` the checks between them.
//! - `backlog` judges the undelivered rows for `check` and `status`.
//! - `retention` deletes old rows, and `stranded` searches for rows in no known state.
//! - `change_log` limits how often dead and stranded rows are logged.
//! - `first_delivery` logs the first delivered row.
//! - `outboxes` discovers the tables for `run`, `check` and `peek`.

mod backlog;
mod backoff;
mod blocked;
mod change_log;
mod check;
mod discard;
mod doubts;
mod event_columns;
mod first_delivery;
mod held_topics;
mod lifecycle;
mod marking;
mod outboxes;
mod peek;
mod poll_loop;
mod refused_marks;
mod retention;
mod retry_scan;
mod stranded;
mod table;
mod table_guard;
mod tables;
#[cfg(test)]
mod tests;
mod unmarked;
mod upkeep;

pub(crate) use backlog::{BacklogReport, name_dead_rows};
pub(crate) use check::{check_polled_tables, check_with_backlogs, diagnose_polled_tables};
pub(crate) use discard::discard_row;
pub(super) use lifecycle::PollRelay;
pub(crate) use outboxes::{PollPlanner, PolledOutboxes};
pub(crate) use peek::peek_pending_rows;
pub(crate) use retention::{expired_rows_finding, preview_retention};
pub(crate) use table_guard::TableGuard;
