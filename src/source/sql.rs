//! The queue policy of polled SQL tables, written once for all databases.
//!
//! A database implements four traits. [`Dialect`] has the syntax that differs, [`SqlDatabase`] runs
//! statements, [`Validator`] has its server check configured SQL, and [`Inspector`] supplies the facts
//! that `checklist` judges. Reads, marks of row versions, cleanup, locks and catalog queries stay in its
//! own module, and take their conditions and assignments from [`QueueSql`].
//!
//! Partial indexes that users have already created must keep matching the condition for pending
//! rows. `tests/data/sql` shows the effect of any change on each database's statements.

pub(in crate::source) mod backlog;
mod checklist;
mod computed;
mod conditions;
mod database;
pub(in crate::source) mod dead_rows;
pub(in crate::source) mod default_row;
mod dialect;
pub(in crate::source) mod evaluator;
mod held_rows;
mod inspection;
mod rehearsal;
pub(in crate::source) mod stranded;
pub(in crate::source) mod ties;
pub(in crate::source) mod time_text;
mod transitions;
pub(in crate::source) mod validation;

pub(in crate::source) use checklist::{FixSyntax, NewColumn, TableReport, Wakeup};
pub(in crate::source) use conditions::QueueSql;
pub(in crate::source) use database::{RowChange, SqlDatabase, TextRow};
pub(in crate::source) use default_row::{ColumnDefault, newest_rows};
pub(in crate::source) use dialect::Dialect;
pub(in crate::source) use inspection::{Inspector, Mapping, PollSettings, inspect};
pub(in crate::source) use rehearsal::rehearse;
pub(in crate::source) use validation::Validator;
