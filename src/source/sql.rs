//! The queue policy of polled SQL tables, written once for all databases.
//!
//! A database implements three traits. [`Dialect`] has the syntax that differs, [`SqlDatabase`] runs
//! statements, and [`Validator`] has its server check configured SQL. Reads, marks of row versions,
//! cleanup, locks and catalog queries stay in its own module, and take their conditions and
//! assignments from [`QueueSql`].
//!
//! Partial indexes that users have already created must keep matching the condition for pending
//! rows. `tests/sql/snapshots` shows the effect of any change on each database's statements.

pub(in crate::source) mod backlog;
pub(in crate::source) mod computed;
mod conditions;
mod database;
pub(in crate::source) mod dead_rows;
mod dialect;
mod held_rows;
pub(in crate::source) mod time_text;
mod transitions;
pub(in crate::source) mod validation;

pub(in crate::source) use conditions::QueueSql;
pub(in crate::source) use database::{Change, SqlDatabase, TextRow};
pub(in crate::source) use dialect::Dialect;
pub(in crate::source) use validation::Validator;
