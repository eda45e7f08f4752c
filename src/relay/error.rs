//! Relay errors and their classification (rule R9).

pub(crate) mod cause;
mod event;
mod preflight;
mod skip;
mod window;

pub use event::EventError;
pub(crate) use event::{EventLocation, EventRejection};
pub(crate) use preflight::PreflightError;
pub use skip::SkipError;
pub use window::{AckError, ProtocolViolation};

use crate::convert::ConvertError;
use crate::model::{ErrorClass, Lsn, TableName, quantity};
use crate::router::RouteError;
use crate::sink::{DeliveryFailure, RetryDelay, SinkError};
use crate::source::postgres::{ReplicationStream, SourceError};
use crate::source::{DatabaseError, DatabaseErrorKind};
use crate::translate::{TableError, TranslateError};

/// An error that ends a relay attempt.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// An error of the source database.
    #[error(transparent)]
    Database(DatabaseError),
    /// A transient obstacle that is neither the source's nor the producer's.
    #[error("{0}")]
    NotYet(String),
    /// A request that cannot be carried out until an operator acts.
    #[error("{0}")]
    Unusable(String),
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
    /// An event's committed values are unknown, because its transaction cannot be held until its end.
    #[error("{0}")]
    Uncommitted(String),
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
        why: Box<Failure>,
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
    /// Another client has got the slot first, after the preflight had found it free.
    #[error("another client has just begun to read the replication slot")]
    SlotTaken,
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

/// An error creating a heartbeat record.
#[derive(Debug, thiserror::Error)]
pub enum HeartbeatError {
    /// A transform fails on the topic, or produces a name that Kafka does not accept.
    #[error(transparent)]
    Topic(#[from] RouteError),
    /// A converter cannot serialise part of the record.
    #[error(transparent)]
    Part(#[from] ConvertError),
}

// `#[from]` is not used because the outer message already includes the inner one, which would then
// be repeated as the error source.

impl From<HeartbeatError> for Failure {
    fn from(error: HeartbeatError) -> Self {
        Self::Heartbeat(error)
    }
}

impl From<TranslateError> for Failure {
    fn from(error: TranslateError) -> Self {
        match error {
            TranslateError::Table(error) => Self::Table(error),
            TranslateError::TableName { .. } | TranslateError::Prefix { .. } => {
                Self::Unusable(error.to_string())
            }
            TranslateError::Undescribed(_) | TranslateError::UnreadPrefix(_) => {
                SourceError::Protocol {
                    doing: "reading the replication stream",
                    what: error.to_string(),
                }
                .into()
            }
        }
    }
}

/// A database's error type needs only a conversion to [`DatabaseError`].
impl<E: Into<DatabaseError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Database(error.into())
    }
}

impl From<SkipError> for Failure {
    fn from(error: SkipError) -> Self {
        Self::Skip(error)
    }
}

impl Failure {
    /// Converts an error that ended a stream. `transaction` is the commit position of the open
    /// transaction, or `None` between transactions.
    pub(super) fn from_stream_error(
        error: SourceError,
        transaction: Option<Lsn>,
        stream: &ReplicationStream,
    ) -> Self {
        // Skipping the transaction would not cure the failure of a catalog query.
        let is_server_error = ReplicationStream::has_reported(&error);
        match transaction {
            Some(lsn) if is_server_error && error.class() == ErrorClass::Fatal => {
                Self::Unreadable {
                    lsn,
                    why: Box::new(error),
                }
            }
            Some(_) => error.into(),
            None => stream.between_transactions(error).into(),
        }
    }

    /// Returns PostgreSQL's error, or any other error unchanged.
    pub(crate) fn into_postgres(self) -> Result<SourceError, Self> {
        match self {
            Self::Database(error) => error.downcast().map_err(Self::Database),
            other => Err(other),
        }
    }

    /// Adds the table and the last event read to a fatal server error from a table scan.
    pub(super) fn with_table_context(self, table: &TableName, last_event: Option<String>) -> Self {
        match self.into_postgres() {
            Ok(error @ SourceError::Server { .. }) if error.class() == ErrorClass::Fatal => {
                Self::Rows {
                    table: table.clone(),
                    behind: last_event,
                    why: Box::new(error),
                }
            }
            Ok(error) => error.into(),
            Err(other) => other,
        }
    }

    /// Returns whether the error recurs every time the stream reaches this position.
    pub(super) fn recurs_at_position(&self) -> bool {
        matches!(
            self,
            Self::Table(_) | Self::Event(_) | Self::Updated { .. } | Self::Uncommitted(_)
        )
    }

    /// Returns whether the producer's state remains valid (rule R4). This is the case if the error
    /// affects only the database, or occurred at a stream position after all earlier events were
    /// enqueued.
    pub(super) fn preserves_producer(&self) -> bool {
        if self.recurs_at_position() {
            return true;
        }
        matches!(
            self,
            Self::Database(_)
                | Self::NotYet(_)
                | Self::Unusable(_)
                | Self::Unfit(_)
                | Self::Unreadable { .. }
                | Self::SlotTaken
                | Self::StreamEnded
                | Self::Silent { .. }
                | Self::ServerGoing
        )
    }

    /// Returns the class that determines how the error is handled (rule R9).
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Database(error) => error.class(),
            Self::Snapshot { why, .. } => why.class(),
            Self::Rows { why, .. } => why.class(),
            // One of several in-flight records was rejected, and a retry is needed to identify it.
            Self::Sink(_) if self.has_poison_record_in_flight() => ErrorClass::Rewind,
            Self::Sink(error) => error.class(),
            Self::Unfit(error) => error.class(),
            Self::Event(_) | Self::Unsendable(_) | Self::Unreadable { .. } => ErrorClass::Poison,
            Self::Unusable(_)
            | Self::Table(_)
            | Self::ContextHeaders(_)
            | Self::Heartbeat(_)
            | Self::Updated { .. }
            | Self::Uncommitted(_)
            | Self::Skip(_)
            | Self::Runtime(_) => ErrorClass::Fatal,
            // The in-memory state can no longer be trusted.
            Self::Stream(_) | Self::Reports(_) => ErrorClass::Rewind,
            Self::NotYet(_)
            | Self::SlotTaken
            | Self::StreamEnded
            | Self::Silent { .. }
            | Self::ServerGoing
            | Self::Overdue => ErrorClass::Retry,
        }
    }

    /// Returns whether a row of a snapshot is at fault. Like a streamed event, it is no failure to start.
    pub(super) fn is_snapshot_blocker(&self) -> bool {
        matches!(self, Self::Event(error) if error.at == EventLocation::Snapshot)
    }

    /// Returns whether one of the in-flight records can never be sent.
    pub(super) fn has_poison_record_in_flight(&self) -> bool {
        matches!(self, Self::Sink(error) if error.class() == ErrorClass::Poison)
    }

    /// Returns the underlying database error, if any.
    pub(super) fn database_error(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Database(error) => Some(error.specific()),
            _ => None,
        }
    }

    /// Returns whether database authentication or certificate verification failed.
    pub(super) fn is_auth_failure(&self) -> bool {
        matches!(self, Self::Database(error) if error.kind() == DatabaseErrorKind::Login)
    }

    /// Returns the kind of backoff to use if the attempt is retried.
    pub(super) fn retry_delay(&self) -> RetryDelay {
        match self {
            Self::Sink(error) if !self.has_poison_record_in_flight() => error.pause(),
            _ => RetryDelay::Short,
        }
    }
}

/// An error that terminated a connector.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunFailure {
    /// The connector failed before it started streaming.
    #[error("cannot start")]
    Preflight(#[source] Failure),
    /// The connector started streaming, then hit an error that requires manual intervention.
    #[error("stopped")]
    Stopped(#[source] Failure),
}
