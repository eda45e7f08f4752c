//! `outboxd::translate` as released in 7c445c1. Never edit this file.

use outboxd::convert::{ConvertError, UnsupportedType, WhyNot};
use outboxd::model::{MatchError, RelationId, TableName};
use outboxd::router::{PlanError, RouteError};
use outboxd::translate::{
    EventProblem, MessageProblem, NoRecord, TableError, TableProblem, TranslateError,
};

enumeration!(EventProblem {
    Route(RouteError),
    Convert(ConvertError),
    Message(MessageProblem),
    Partition { partition: i64 },
    Timestamp { millis: i64 },
});
implements!(EventProblem: std::error::Error + From<ConvertError> + From<MessageProblem> + From<RouteError> + Send + Sync);

enumeration!(MessageProblem {
    NoEvent(WhyNot),
    MissingField { field: String, option: &'static str },
    RouteNotText { field: String },
    NotATimestamp { field: String },
    NotAnInteger { field: String, option: &'static str },
});
implements!(MessageProblem: Clone + Eq + std::error::Error + Send + Sync);

enumeration!(NoRecord { Event(EventProblem), Other(TranslateError) });
implements!(NoRecord: std::error::Error + From<EventProblem> + From<TranslateError> + Send + Sync);

structure!(TableError {
    table: TableName,
    why: TableProblem
});
implements!(TableError: std::error::Error + Send + Sync);

enumeration!(TableProblem {
    Plan(PlanError),
    Type { column: String, why: UnsupportedType },
    Converter { column: String, why: ConvertError },
    Renamed { known: TableName },
    NotAnInteger { column: String, option: &'static str },
    NotATimestamp { column: String },
    Bypassed { topic: String },
    Shape,
});
implements!(TableProblem: std::error::Error + From<PlanError> + Send + Sync);

enumeration!(TranslateError {
    Table(Box<TableError>),
    TableName { table: TableName, why: MatchError },
    Prefix { prefix: String, why: MatchError },
    Undescribed(RelationId),
    UnreadPrefix(String),
});
implements!(TranslateError: std::error::Error + From<Box<TableError>> + Send + Sync);
