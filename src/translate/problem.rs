//! Errors that prevent a table or an event from being translated.

use super::avro::UnresolvedSchema;
use crate::convert::avro::AvroError;
use crate::convert::{ConvertError, ExpansionError, OversizedPayload, UnsupportedType};
use crate::model::{MatchError, RelationId, SchemaRejection, TableName};
use crate::router::{PlanError, RouteError, SelectorError, TransformError};

/// The reason why an event has no record.
#[derive(Debug)]
pub(crate) enum TranslationFailure {
    /// The event itself is invalid.
    Event(EventProblem),
    /// The failure is unrelated to the event's content.
    Other(TranslateError),
    /// The event's JSON does not match a selector.
    Selector(SelectorError),
    /// The event's document lacks this payload property.
    MissingPayload(String),
    /// The record does not suit a transform or its schema, as this message explains.
    Transform(String),
    /// The event predates a column that its record needs, as this message explains.
    Predating(String),
    /// The key or value has no usable Avro schema.
    Schema(SchemaRejection),
    /// The record needs a schema ID that is not known yet.
    Unresolved(Box<UnresolvedSchema>),
}

impl From<SchemaRejection> for TranslationFailure {
    fn from(rejection: SchemaRejection) -> Self {
        Self::Schema(rejection)
    }
}

impl From<AvroError> for TranslationFailure {
    fn from(error: AvroError) -> Self {
        match error {
            AvroError::Value(error) => error.into(),
            AvroError::Oversized(error) => error.into(),
            error => Self::Schema(error.into()),
        }
    }
}

impl From<OversizedPayload> for TranslationFailure {
    fn from(error: OversizedPayload) -> Self {
        Self::Transform(error.to_string())
    }
}

impl<T: Into<EventProblem>> From<T> for TranslationFailure {
    fn from(problem: T) -> Self {
        Self::Event(problem.into())
    }
}

impl From<TranslateError> for TranslationFailure {
    fn from(error: TranslateError) -> Self {
        Self::Other(error)
    }
}

impl From<TransformError> for TranslationFailure {
    fn from(error: TransformError) -> Self {
        match error {
            TransformError::Chain(error) => RouteError::Transforms(error).into(),
            TransformError::Rejected(message) => Self::Transform(message),
        }
    }
}

impl From<SelectorError> for TranslationFailure {
    fn from(error: SelectorError) -> Self {
        Self::Selector(error)
    }
}

/// An error that stops translation regardless of the event.
#[derive(Debug, thiserror::Error)]
pub enum TranslateError {
    /// A table definition does not match the configuration.
    #[error(transparent)]
    Table(#[from] Box<TableError>),
    /// A table list pattern could not be evaluated against a table name.
    #[error("could not match table.include.list against {table}: {why}")]
    TableName { table: TableName, why: MatchError },
    /// A prefix list pattern could not be evaluated against a message prefix.
    #[error(
        "could not match message.prefix.include.list or message.prefix.exclude.list against {prefix:?}: {why}"
    )]
    Prefix { prefix: String, why: MatchError },
    /// A row arrived before its table's description.
    #[error("received a row for table {} before the table's description", .0.0)]
    Undescribed(RelationId),
    /// A message has a prefix that the connector does not read.
    #[error("the connector does not read messages with prefix {0:?}")]
    UnreadPrefix(String),
}

/// An error that prevents a table from being relayed.
#[derive(Debug, thiserror::Error)]
#[error("the outbox table {table} cannot be relayed: {why}")]
pub struct TableError {
    /// The affected table.
    pub table: TableName,
    /// The cause of the error.
    pub why: TableProblem,
}

/// The reason why a table cannot be relayed.
#[derive(Debug, thiserror::Error)]
pub enum TableProblem {
    /// The table does not match the router's options.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// A column has an unsupported type.
    #[error("column {column}: {why}")]
    Type {
        column: String,
        why: UnsupportedType,
    },
    /// The converter cannot encode a column's type.
    #[error("column {column}: {why}")]
    Converter { column: String, why: ConvertError },
    /// The table may be a renamed outbox, so its rows can be neither sent nor skipped.
    #[error(
        "a row was written to this table, which may be the outbox table {known} under a new name; add the table to table.include.list to send its rows, or to outboxd.tables.ignored to skip them"
    )]
    Renamed {
        /// The former name, which matches the table lists.
        known: TableName,
    },
    /// The partition or schema version column is not of type `integer`.
    #[error("column {column} is not of type integer, which {option} requires")]
    NotAnInteger {
        column: String,
        /// The option that requires an integer.
        option: &'static str,
    },
    /// The timestamp column has an unsupported type.
    #[error(
        "column {column} cannot be used for table.field.event.timestamp: the column must be of type timestamp without time zone (DATETIME on MySQL), and time.precision.mode must not be connect or isostring"
    )]
    NotATimestamp { column: String },
    /// The router's predicate excludes the table, so Debezium would send raw change events.
    #[error(
        "the event router's predicate does not match the table's changes (topic {topic}), so Debezium would send them as raw change events; if this table is the outbox, correct the predicate; otherwise remove it from table.include.list or add it to outboxd.tables.ignored"
    )]
    Bypassed {
        /// The topic before routing.
        topic: String,
    },
    /// The plan refers to a column that is missing from the stream's table description.
    #[error("the table description in the stream has fewer columns than expected")]
    Shape,
}

/// The reason why an event cannot be sent.
#[derive(Debug, thiserror::Error)]
pub enum EventProblem {
    /// The event cannot be routed.
    #[error(transparent)]
    Route(#[from] RouteError),
    /// A value cannot be encoded.
    #[error(transparent)]
    Convert(#[from] ConvertError),
    /// A logical decoding message is invalid.
    #[error(transparent)]
    Message(#[from] MessageProblem),
    /// The partition number is out of range.
    #[error("the event specifies partition {partition}, but partitions are numbered from 0")]
    Partition { partition: i64 },
    /// The timestamp is before the Unix epoch.
    #[error("the event timestamp is {millis} ms before the Unix epoch; Kafka does not accept negative timestamps", millis = .millis.unsigned_abs())]
    Timestamp {
        /// The timestamp, in milliseconds since the Unix epoch.
        millis: i64,
    },
}

/// The reason why a logical decoding message is not a valid event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MessageProblem {
    /// The content is not a JSON object.
    #[error("the message content is not a JSON object with the event's fields: {0}")]
    NoEvent(ExpansionError),
    /// A configured field is missing. Unless `fields.null.include` is set, a null field also counts
    /// as missing.
    #[error(
        "the message content has no value for field '{field}', which {option} requires; see also fields.null.include"
    )]
    MissingField {
        field: String,
        /// The option, without the transform's prefix.
        option: &'static str,
    },
    /// The routing field is not a string.
    #[error("Field '{field}' is not of type STRING, which route.by.field requires")]
    RouteNotText { field: String },
    /// A timestamp field is configured, but JSON has no timestamp type.
    #[error(
        "table.field.event.timestamp requires a timestamp, but field '{field}' is a JSON value and JSON has no timestamp type"
    )]
    NotATimestamp { field: String },
    /// The partition or schema version field is not a 32-bit integer.
    #[error("field '{field}' is not a 32-bit integer, which {option} requires")]
    NotAnInteger {
        field: String,
        /// The option that requires an integer.
        option: &'static str,
    },
}
