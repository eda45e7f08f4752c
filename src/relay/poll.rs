//! The relay for polled tables, which accesses databases only through [`crate::source::poll`].
//!
//! A pending row is read, sent, and marked or deleted once the broker has acknowledged it. Start
//! with `poll_loop`, which does that.
//!
//! The path of a row:
//!
//! - `lifecycle` runs one instance through its sessions and producers.
//! - `poll_loop` reads, sends and marks rows during one session.
//! - `table` holds the state of one table, and `backoff` schedules its reads.
//! - `pace` spaces reads, counts and the searches for stranded and expired rows by their cost.
//! - `unmarked` tracks the rows between their read and their mark, and `marking` writes the marks.
//!
//! Rows that cannot proceed:
//!
//! - `blocked` tracks rejected and dead rows and their keys. `retry_scan` retries the rejected ones
//!   if they are too many to list, and `discard` gives one up.
//! - `held_topics` keeps the rows of an unavailable topic in the table.
//! - `refused_marks` remembers the delivered rows that the database does not let outboxd mark.
//! - `doubts` tracks the rows of which it is unclear whether they should be sent.
//!
//! The set of tables:
//!
//! - `outboxes` discovers the tables for `run`, `check` and `peek`.
//! - `tables` follows migrations, and `event_columns` stops a table whose events they would change.
//! - `first_order` makes a first start wait if a table does not record the order of its pending rows.
//! - `table_guard` excludes the tables of other connectors.
//! - `upkeep` schedules the checks for migrations and for other instances.
//!
//! Maintenance and reports:
//!
//! - `retention` deletes old rows, and `stranded` searches for rows in no known state.
//! - `count_log` limits how often dead and stranded rows are logged.
//! - `check` and `peek` are those commands, and `backlog` judges the undelivered rows for `check`
//!   and `status`. `follow` is `peek --follow`.

mod backlog;
mod backoff;
mod blocked;
mod check;
mod count_log;
mod discard;
mod doubts;
mod event_columns;
mod first_order;
mod follow;
mod held_topics;
mod lifecycle;
mod marking;
mod outboxes;
mod pace;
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
pub(super) mod tests;
mod unmarked;
mod upkeep;

pub(crate) use backlog::{BacklogReport, name_dead_rows};
pub(crate) use check::{check_polled_tables, check_with_backlogs, diagnose_polled_tables};
pub(crate) use discard::{discard_row, find_tables_with_row};
pub(crate) use follow::follow_pending_rows;
pub(super) use lifecycle::PollRelay;
pub(crate) use outboxes::PolledOutboxes;
pub(crate) use peek::peek_pending_rows;
pub(crate) use retention::{expired_rows_finding, preview_retention};
pub(crate) use table_guard::TableGuard;
