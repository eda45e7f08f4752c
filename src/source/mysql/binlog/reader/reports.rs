//! The stops and warnings of the reader (rule R8). None of them quotes a statement or a value.

use std::collections::HashMap;

use crate::model::finding::Finding;
use crate::model::{Cause, Problem, TableName, Timestamp, advice};
use crate::source::changes::{LogOrder, Obstacle};
use crate::source::mysql::binlog::columns::{ColumnDoubt, ColumnNames};
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::rows::RowError;
use crate::source::mysql::binlog::transaction::{BinlogTransaction, Outcome};

/// The time in the log after which a warning about the same table is repeated.
const WARNING_INTERVAL_MICROS: i64 = 3_600_000_000;
/// The number of tables that can have a warning within that time.
const MAX_WARNED_TABLES: usize = 64;

/// The reason why a transaction's events cannot be read, or cannot be shown to be complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Blockage {
    StatementInsert(Option<TableName>),
    Incident,
    UnknownEvent(u8),
    Unfinished,
    UncertainSavepoint,
    UnmappedRows,
    UnknownColumns {
        table: TableName,
        doubt: ColumnDoubt,
        /// The types of the row's columns.
        types: Vec<String>,
    },
    MissingColumn(TableName, String),
    /// The table's rows are damaged.
    Unreadable(TableName, String),
    /// The connector's options do not suit the columns that the table had.
    Unsuitable {
        table: TableName,
        why: String,
        columns: Vec<String>,
    },
}

impl Blockage {
    pub(super) fn from_row_error(table: &TableName, error: RowError) -> Self {
        match error {
            RowError::MissingColumn(column) => Self::MissingColumn(table.clone(), column),
            error => Self::Unreadable(table.clone(), error.to_string()),
        }
    }

    pub(super) const fn from_outcome(outcome: &Outcome, has_rows: bool) -> Option<Self> {
        match outcome {
            Outcome::Unfinished => Some(Self::Unfinished),
            Outcome::Uncertain if has_rows => Some(Self::UncertainSavepoint),
            _ => None,
        }
    }

    /// Describes the stop at a transaction, which starts at `place`.
    pub(super) fn to_obstacle(&self, place: String, transaction: &BinlogTransaction) -> Obstacle {
        let name = ColumnNames::name_transaction(&place, transaction.mark.checksum);
        let template = |table| ColumnNames::template(&name, table);
        let (problem, remedy) = match self {
            Self::StatementInsert(table) => (
                format!(
                    "The transaction at {place} adds rows to {} in statement format, so the binlog \
                     does not contain them.",
                    table.as_ref().map_or(
                        "a table whose name is not in UTF-8".into(),
                        ToString::to_string
                    )
                ),
                Some("set binlog_format=ROW in every session that writes events".to_owned()),
            ),
            Self::Incident => (
                format!(
                    "The server recorded an incident at {place}: it has changed tables without \
                     logging the changes. Its error log gives the reason."
                ),
                None,
            ),
            Self::UnknownEvent(kind) => (
                format!(
                    "The transaction at {place} has an event of type {kind}, which outboxd does \
                     not know and which may contain outbox rows."
                ),
                Some(
                    "upgrade outboxd, or switch off the server's feature that writes it".to_owned(),
                ),
            ),
            Self::Unfinished => (
                format!(
                    "The binlog has neither a commit nor a rollback for the transaction at \
                     {place}, so its outbox rows cannot be sent."
                ),
                None,
            ),
            Self::UncertainSavepoint => (
                format!(
                    "The transaction at {place} rolls back to a savepoint that cannot be \
                     identified, so it is unknown which of its outbox rows were committed."
                ),
                Some("give savepoints ASCII names".to_owned()),
            ),
            Self::UnmappedRows => (
                format!(
                    "The transaction at {place} changes rows of a table that it does not name."
                ),
                None,
            ),
            Self::UnknownColumns {
                table,
                doubt,
                types,
            } => (
                format!(
                    "The columns that {table} had in the transaction at {place} cannot be \
                         established: {}. Its rows have {} columns, of the types {}.",
                    describe_doubt(doubt),
                    types.len(),
                    types.join(", "),
                ),
                Some(format!(
                    "to lose nothing, set \"{}\" with all columns in the order that they had \
                         then, and an ENUM or SET with its labels, as in kind ENUM('a','b'); the \
                         server setting binlog_row_metadata=FULL prevents such stops",
                    template(table),
                )),
            ),
            Self::MissingColumn(table, column) => (
                format!(
                    "The transaction at {place} has a row of {table} without column {column}, \
                     which events need."
                ),
                Some("set binlog_row_image=FULL in every session that writes events".to_owned()),
            ),
            Self::Unsuitable {
                table,
                why,
                columns,
            } => (
                format!(
                    "In the transaction at {place}, {table} has the columns {}, from which no \
                     event can be built: {}.",
                    columns.join(", "),
                    why.trim_end_matches('.')
                ),
                Some(format!(
                    "make the options suit the table's current columns; if these rows have a column \
                     under a name that it has since lost, also set \"{}\" with these columns in this \
                     order, under their current names",
                    template(table),
                )),
            ),
            Self::Unreadable(table, why) => (
                format!(
                    "The rows of {table} in the transaction at {place} cannot be read: {}.",
                    why.trim_end_matches('.')
                ),
                None,
            ),
        };
        // An incident is logged some time after the changes that it stands for.
        let since = (*self != Self::Incident).then_some(transaction.committed);
        Obstacle {
            place,
            kind: self.kind(),
            problem,
            remedy,
            since,
            cause: Cause::BinlogStopped,
        }
    }

    /// One skip passes all pending stops of a kind. Each variant has its own, so that the skip of
    /// lost rows never passes a stop that a setting or an upgrade would solve.
    const fn kind(&self) -> &'static str {
        match self {
            Self::StatementInsert(_) => "inserts were logged in statement format",
            Self::Incident => "the server changed tables without logging the changes",
            Self::UnknownEvent(_) => "the binlog has events of an unknown type",
            Self::Unfinished => "a transaction has no end in the binlog",
            Self::UncertainSavepoint => "a transaction rolls back to an unknown savepoint",
            Self::UnmappedRows => "the binlog has rows of an unnamed table",
            Self::UnknownColumns { .. } => "the columns of logged rows are unknown",
            Self::MissingColumn(..) => "rows were logged without a column that events need",
            Self::Unreadable(..) => "logged rows cannot be decoded",
            Self::Unsuitable { .. } => "logged rows do not suit the connector's options",
        }
    }
}

/// Describes the stop at a part of the binlog that the server cannot send.
pub(super) fn describe_damage(place: &BinlogPosition, next: &BinlogPosition) -> Obstacle {
    let file = place.file();
    Obstacle {
        place: place.to_string(),
        kind: "binlog files are damaged or were deleted",
        problem: format!(
            "The server cannot read its binlog after {place}, because {file} is damaged or was \
             deleted. Events may be missing, and delivery can resume at {next}."
        ),
        remedy: Some(format!("if a copy of {file} exists, put it back")),
        since: place.time(),
        cause: Cause::BinlogGap,
    }
}

pub(super) fn describe_undecided(place: &BinlogPosition) -> Problem {
    let detail = format!(
        "the XA transaction at {place} has outbox rows and is prepared, but neither its commit nor \
         its rollback has been read, so later events must wait; have its transaction manager finish \
         it, or find it with XA RECOVER and end it as that manager has decided"
    );
    Problem::new(Cause::TransactionUndecided, detail)
}

fn describe_doubt(doubt: &ColumnDoubt) -> String {
    match doubt {
        ColumnDoubt::Unknown => {
            "the binlog has no column names, and either the table has changed since, or \
             the account lacks SELECT on it, in which case a GRANT resumes delivery"
                .into()
        }
        ColumnDoubt::Conflict => format!(
            "the stored names differ from the catalog's, because of a migration that is not in the \
             binlog, or an earlier {}",
            ColumnNames::OPTION
        ),
        ColumnDoubt::Labels(column) => format!("the labels that column {column} had are unknown"),
        ColumnDoubt::WrongCount(count) => format!("{} lists {count} columns", ColumnNames::OPTION),
    }
}

/// A way in which events may have bypassed the connector, and which is too common to stop at.
pub(super) enum Warning {
    /// A write in statement format, to this table if it is known.
    StatementWrite(Option<TableName>),
    /// Rows of a table that is not listed, and whose columns are unknown.
    UnknownTable(TableName),
    /// An outbox has got a name that the connector does not select, and nothing has replaced it.
    RenamedAway { from: TableName, to: TableName },
}

/// Limits the warnings, because some tools write in statement format all the time.
#[derive(Default)]
pub(super) struct Warnings(HashMap<Option<TableName>, Timestamp>);

impl Warnings {
    /// Returns whether a warning at this time in the log is to be reported.
    pub(super) fn is_due(&mut self, warning: &Warning, time: Timestamp) -> bool {
        let table = match warning {
            Warning::StatementWrite(table) => table.clone(),
            Warning::UnknownTable(table) | Warning::RenamedAway { to: table, .. } => {
                Some(table.clone())
            }
        };
        (self.0).retain(|_, last| time.0.saturating_sub(last.0) < WARNING_INTERVAL_MICROS);
        let is_due = self.0.len() < MAX_WARNED_TABLES && !self.0.contains_key(&table);
        is_due && self.0.insert(table, time).is_none()
    }
}

impl Warning {
    pub(super) fn to_finding(&self, place: &str) -> Finding {
        let finding = match self {
            Self::StatementWrite(table) => Finding::warning(
                format!(
                    "The transaction at {place} writes to {} in statement format. If that adds \
                     outbox rows, through a trigger, a view or a function, they are not in the \
                     binlog and are not sent. This is reported once an hour at most",
                    table.as_ref().map_or("a table".into(), ToString::to_string)
                ),
                advice(
                    "set binlog_format=ROW in that session; `outboxd gaps list FILE` shows whether \
                     events are missing",
                ),
            ),
            Self::UnknownTable(table) => Finding::warning(
                format!(
                    "The rows of {table} at {place} are not sent. The table has been dropped or \
                     is not visible, so nothing shows whether it was an outbox"
                ),
                advice("list the outboxes in table.include.list"),
            ),
            Self::RenamedAway { from, to } => Finding::warning(
                format!(
                    "The transaction at {place} renames outbox {from} to {to}, which this connector \
                     does not read. Events that are written to {to} are not sent"
                ),
                advice(
                    "if it is still the outbox, add it to table.include.list, and restart outboxd",
                ),
            ),
        };
        finding.with_cause(Cause::BinlogStopped)
    }
}
