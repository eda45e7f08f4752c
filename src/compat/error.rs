//! The released error types, which are exhaustive and name each database.

use crate::convert::ConvertError;
use crate::model::{Cause, ErrorChain, ErrorClass, Lsn, Problem, TableName, quantity};
use crate::ops::Runbook;
use crate::relay::findings::PreflightError;
use crate::relay::{
    AckError, EventError, Failure, HeartbeatError, ProtocolViolation, RunFailure, SkipError, cause,
};
use crate::sink::{DeliveryFailure, SinkError};
use crate::source::DatabaseError;
use crate::source::cosmos::CosmosError;
use crate::source::postgres::SourceError;
use crate::source::sqlserver::SqlServerError;
use crate::source::table::InvalidRow;
use crate::translate::{TableError, TranslateError};

/// An error that ends a relay attempt.
#[derive(Debug, thiserror::Error)]
pub enum RelayError {
    /// A PostgreSQL error.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// A SQL Server error.
    #[error(transparent)]
    SqlServer(#[from] SqlServerError),
    /// A Cosmos DB error.
    #[error(transparent)]
    Cosmos(#[from] CosmosError),
    /// A broker error.
    #[error(transparent)]
    Sink(#[from] SinkError),
    /// The server, role, slot, publication or tables do not meet the requirements.
    #[error(transparent)]
    Unfit(#[from] PreflightError),
    /// A table's schema does not match the configuration.
    #[error(transparent)]
    Table(#[from] Box<TableError>),
    /// The header converter cannot serialise the context headers.
    #[error(
        "could not convert the context headers: {0}; set extended.headers.enabled=false or use a different header.converter"
    )]
    ContextHeaders(ConvertError),
    /// Heartbeat records cannot be created.
    #[error("could not send heartbeats: {0}; set heartbeat.interval.ms=0 to disable them")]
    Heartbeat(HeartbeatError),
    /// An event cannot be routed or converted.
    #[error(transparent)]
    Event(#[from] Box<EventError>),
    /// An outbox row was updated and `table.op.invalid.behavior=fatal` is set.
    #[error(
        "a row in outbox table {table} was updated in the transaction that commits at {lsn}, and \
         table.op.invalid.behavior=fatal; outbox tables must be insert-only"
    )]
    Updated {
        table: TableName,
        /// The transaction's commit position.
        lsn: Lsn,
    },
    /// The server fails on the same row every time the table is read.
    #[error(
        "could not read rows from table {table}{}: {why}; if a row causes this error, correct that row",
        .behind.as_ref().map(|event| format!(" after event {event}")).unwrap_or_default()
    )]
    Rows {
        table: TableName,
        /// The last event that was read successfully, in read order.
        behind: Option<String>,
        /// The server's error.
        why: Box<SourceError>,
    },
    /// The snapshot sent some or all of the existing rows, but the slot was not created.
    #[error(
        "the snapshot sent {}, but the slot was not created: {why}; the rows will be sent again on the next start", quantity(*.rows, "existing row", "existing rows")
    )]
    Snapshot {
        /// The number of rows sent.
        rows: u64,
        /// The error that ended the snapshot.
        why: Box<RelayError>,
    },
    /// The server fails every time it decodes a transaction.
    #[error(
        "PostgreSQL cannot send the transaction that commits at {lsn}: {why}; no later event can be delivered \
         until this is fixed. To skip the whole transaction, run \
         `outboxd skip FILE --transaction --lsn {lsn} --reason 'cannot be read'`"
    )]
    Unreadable {
        /// The transaction's commit position.
        lsn: Lsn,
        /// The server's error.
        why: Box<SourceError>,
    },
    /// The current record was rejected, and no earlier record was.
    #[error(transparent)]
    Unsendable(DeliveryFailure),
    /// The stream is not a valid sequence of transactions.
    #[error(transparent)]
    Stream(#[from] ProtocolViolation),
    /// The broker client's delivery reports are inconsistent.
    #[error(transparent)]
    Reports(#[from] AckError),
    /// The stream ended unexpectedly.
    #[error("PostgreSQL closed the replication stream")]
    StreamEnded,
    /// The server does not respond to requests.
    #[error("PostgreSQL has not responded for {seconds} s; assuming the connection is dead")]
    Silent {
        /// The time since the last response.
        seconds: u64,
    },
    /// The event to skip was not found at the given position.
    #[error("nothing was skipped: {0}")]
    Skip(SkipError),
    /// The database server is shutting down and the grace period has expired.
    #[error(
        "PostgreSQL is shutting down, and in-flight events were not acknowledged in time; these events will be \
         confirmed when the server is available again"
    )]
    ServerGoing,
    /// The system cannot provide a thread or file descriptor for another connector.
    #[error("could not start the async runtime: {0}")]
    Runtime(std::io::Error),
    /// The graceful shutdown timeout expired.
    #[error("graceful shutdown timed out")]
    Overdue,
}

/// An error that terminated a connector.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The connector failed before it started streaming.
    #[error("cannot start")]
    Preflight(#[source] RelayError),
    /// The connector started streaming, then hit an error that requires manual intervention.
    #[error("stopped")]
    Stopped(#[source] RelayError),
}

impl From<Failure> for RelayError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Database(error) => error.into(),
            Failure::Sink(error) => Self::Sink(error),
            Failure::Unfit(error) => Self::Unfit(error.into()),
            Failure::Table(error) => Self::Table(error),
            Failure::ContextHeaders(error) => Self::ContextHeaders(error),
            Failure::Heartbeat(error) => Self::Heartbeat(error),
            Failure::Event(error) => Self::Event(error),
            Failure::Unsendable(error) => Self::Unsendable(error),
            Failure::Stream(error) => Self::Stream(error),
            Failure::Reports(error) => Self::Reports(error),
            Failure::Skip(error) => Self::Skip(error),
            Failure::Runtime(error) => Self::Runtime(error),
            Failure::Updated { table, lsn } => Self::Updated { table, lsn },
            Failure::Rows { table, behind, why } => Self::Rows { table, behind, why },
            Failure::Snapshot { rows, why } => Self::Snapshot {
                rows,
                why: Box::new((*why).into()),
            },
            Failure::Unreadable { lsn, why } => Self::Unreadable { lsn, why },
            Failure::StreamEnded => Self::StreamEnded,
            Failure::Silent { seconds } => Self::Silent { seconds },
            Failure::ServerGoing => Self::ServerGoing,
            Failure::Overdue => Self::Overdue,
            other => Self::from_message(other.class(), &other),
        }
    }
}

impl From<RunFailure> for RunError {
    fn from(failure: RunFailure) -> Self {
        match failure {
            RunFailure::Preflight(failure) => Self::Preflight(failure.into()),
            RunFailure::Stopped(failure) => Self::Stopped(failure.into()),
        }
    }
}

impl From<DatabaseError> for RelayError {
    fn from(error: DatabaseError) -> Self {
        let result = error.downcast().map(Self::Source);
        let result = result.or_else(|error| error.downcast().map(Self::SqlServer));
        let result = result.or_else(|error| error.downcast().map(Self::Cosmos));
        result.unwrap_or_else(|error| Self::from_message(error.class(), &error))
    }
}

impl From<HeartbeatError> for RelayError {
    fn from(error: HeartbeatError) -> Self {
        Self::Heartbeat(error)
    }
}

impl From<TranslateError> for RelayError {
    fn from(error: TranslateError) -> Self {
        Failure::from(error).into()
    }
}

impl From<InvalidRow> for RelayError {
    fn from(error: InvalidRow) -> Self {
        Self::Source(error.into())
    }
}

impl From<SkipError> for RelayError {
    fn from(error: SkipError) -> Self {
        Self::Skip(error)
    }
}

impl RelayError {
    /// Reduces an error that has no variant of its own to a class and a message.
    fn from_message(class: ErrorClass, error: &(dyn std::error::Error + 'static)) -> Self {
        let message = ErrorChain(error).to_string();
        Self::Source(match class.is_transient() {
            true => SourceError::NotYet(message),
            false => SourceError::Unusable(message),
        })
    }

    /// Returns the class that determines how the error is handled (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Source(error) => error.class(),
            Self::SqlServer(error) => error.class(),
            Self::Cosmos(error) => error.class(),
            Self::Snapshot { why, .. } => why.class(),
            Self::Rows { why, .. } => why.class(),
            // One of several in-flight records was rejected, and a retry is needed to identify it.
            Self::Sink(error) if error.class() == ErrorClass::Poison => ErrorClass::Rewind,
            Self::Sink(error) => error.class(),
            Self::Unfit(error) => error.class(),
            Self::Event(_) | Self::Unsendable(_) | Self::Unreadable { .. } => ErrorClass::Poison,
            Self::Table(_)
            | Self::ContextHeaders(_)
            | Self::Heartbeat(_)
            | Self::Updated { .. }
            | Self::Skip(_)
            | Self::Runtime(_) => ErrorClass::Fatal,
            // The in-memory state can no longer be trusted.
            Self::Stream(_) | Self::Reports(_) => ErrorClass::Rewind,
            Self::StreamEnded | Self::Silent { .. } | Self::ServerGoing | Self::Overdue => {
                ErrorClass::Retry
            }
        }
    }

    /// Returns the underlying database error, if any.
    pub(super) fn database_error(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Source(error) => Some(error),
            Self::SqlServer(error) => Some(error),
            Self::Cosmos(error) => Some(error),
            _ => None,
        }
    }

    fn cause(&self) -> Cause {
        match self {
            Self::Source(error) => cause::of_database(error.kind(), error),
            Self::SqlServer(error) => cause::of_database(error.kind(), error),
            Self::Cosmos(error) => cause::of_database(error.kind(), error),
            Self::Unfit(error) => error.cause(),
            Self::Snapshot { why, .. } => Self::cause(why),
            Self::Sink(error) => error.cause(),
            Self::Unsendable(failure) => failure.cause(),
            Self::Event(error) => cause::of_event(error),
            Self::Rows { .. } | Self::Unreadable { .. } | Self::Updated { .. } => {
                Cause::EventRejected
            }
            Self::Silent { .. } | Self::ServerGoing => Cause::DatabaseUnavailable,
            _ => Cause::Other,
        }
    }
}

impl RunError {
    /// Formats the error with its causes and a reference to its runbook.
    pub fn with_runbook(&self) -> String {
        let (Self::Preflight(error) | Self::Stopped(error)) = self;
        Runbook::refer(Problem::new(error.cause(), ErrorChain(self).to_string())).detail
    }
}
