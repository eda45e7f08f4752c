//! The outbox event router, which maps a row to a topic, key, value and headers.
//!
//! It follows Debezium's `io.debezium.transforms.outbox.EventRouter` and performs no I/O or
//! serialisation.
//!
//! A [`Plan`] is built once per table definition. Routing a row then takes only a few lookups: the
//! topic is cached and the values are borrowed from the receive buffer.

mod detection;
mod expression;
mod message;
mod options;
mod outline;
mod placement;
mod plan;
mod record;
pub(crate) mod reshape;
mod selector;
mod settings;
mod signature;
mod template;
mod topic;
mod topic_map;
mod trace;
mod transforms;

use std::fmt;
use std::sync::Arc;

use foldhash::HashMap;

use crate::model::{LaterColumns, MatchError, Relation, Row, TableName, TopicName, Value};

pub use detection::{AutoDetect, CommonColumns};
pub(crate) use expression::{
    Expression, ExpressionError, NOW, RANDOM_ID, TIME_FORMATS, format_time,
};
pub(crate) use message::{ComputedColumn, MessageId, MessageKey, MessageOptions, RoutingKey};
pub use options::{MissingColumn, OnUpdate, RouterSettings};
pub(crate) use outline::{Outline, ValueKind};
#[cfg(any(test, feature = "internals"))]
pub use placement::PlacementError;
pub use placement::{Place, Placement, parse_placements};
pub use plan::{ID_HEADER, Plan, PlanError};
pub(crate) use record::{ConnectRecord, ENVELOPE_SUFFIX, Part, RecordHeader};
pub(crate) use reshape::Reshape;
pub(crate) use selector::{Selector, SelectorError};
pub(crate) use template::TopicTemplate;
pub use topic::{TopicRoute, TopicRouteError};
pub use topic_map::TopicMap;
pub(crate) use trace::{EventTrace, TraceOptions, TraceProblem};
pub use transforms::{ChainError, Condition, Predicate};
pub(crate) use transforms::{
    ChainStep, Prediction, SetSchemaMetadata, Transform, TransformChain, TransformError,
    message_value,
};

/// The maximum number of cached topics. This is far above typical usage and bounds memory when
/// route values never repeat.
const MAX_CACHED_TOPICS: usize = 10_000;

/// Routes the rows of outbox tables.
pub struct Router {
    settings: RouterSettings,
    topics: HashMap<Box<[u8]>, Arc<TopicName>>,
}

/// A routed event. `'p` is the lifetime of the plan and the row; `'r` is the lifetime of the
/// receive buffer.
#[derive(Debug)]
pub struct Routed<'p, 'r> {
    /// The destination topic.
    pub topic: Arc<TopicName>,
    /// The key column's value. See [`Plan::key_column`].
    pub key: Value<'r>,
    /// The payload column's value.
    pub value: Value<'r>,
    /// The value that determined the topic.
    pub route: Value<'r>,
    plan: &'p Plan,
    row: &'p Row<'r>,
}

/// An error routing an event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RouteError {
    /// The route value is NULL. Debezium fails with a NullPointerException in this case.
    #[error(
        "cannot route event: column '{column}' of {table} is NULL; have the application fill the column, or make \
         the topic's expression cover every row"
    )]
    NullRoute {
        /// The outbox table.
        table: TableName,
        /// The column specified by `route.by.field`.
        column: String,
    },
    /// The route value is not valid UTF-8.
    #[error("cannot route event: column '{column}' of {table} contains invalid UTF-8")]
    NotUtf8 {
        /// The outbox table.
        table: TableName,
        /// The column specified by `route.by.field`.
        column: String,
    },
    /// The sink would reject the topic name.
    #[error(
        "cannot route event: \"{shown}\" is not a valid topic name: {rule}; check \
         route.by.field, route.topic.regex and route.topic.replacement, or outboxd.message.topic"
    )]
    InvalidTopic {
        /// The topic name, escaped and truncated because it is derived from row data.
        shown: String,
        /// The naming rule that was violated.
        rule: String,
    },
    /// Matching `route.topic.regex` failed.
    #[error("route.topic.regex: {0}")]
    Regex(MatchError),
    /// A transform before or after the router cannot be applied.
    #[error("transforms: {0}")]
    Transforms(ChainError),
    /// The row does not match the relation that the plan was built for.
    #[error("a row from {table} has {found} values, but the table has {expected} columns")]
    RowShape {
        /// The outbox table.
        table: TableName,
        /// The number of columns in the relation.
        expected: usize,
        /// The number of values in the row.
        found: usize,
    },
}

impl Router {
    pub fn with_settings(settings: RouterSettings) -> Self {
        Self {
            settings,
            topics: HashMap::default(),
        }
    }

    pub(crate) const fn settings(&self) -> &RouterSettings {
        &self.settings
    }

    /// Builds the routing plan for `relation`. Call this again for each Relation message.
    ///
    /// # Errors
    /// Returns an error if a configured column is missing or the route column is not a string.
    pub fn plan(&self, relation: &Relation) -> Result<Plan, PlanError> {
        self.plan_earlier(relation, &LaterColumns::default())
    }

    /// Like [`Self::plan`], for a description from before these columns existed.
    pub(crate) fn plan_earlier(
        &self,
        relation: &Relation,
        later: &LaterColumns,
    ) -> Result<Plan, PlanError> {
        let settings = self.settings.with_detected_columns(relation);
        Plan::resolve(&settings, relation, later)
    }

    /// Routes a row of the relation that `plan` was built for.
    ///
    /// # Errors
    /// Returns an error if the event has no topic or the topic name is invalid.
    pub fn route<'p, 'r>(
        &mut self,
        plan: &'p Plan,
        row: &'p Row<'r>,
    ) -> Result<Routed<'p, 'r>, RouteError> {
        if row.len() != plan.columns() {
            return Err(RouteError::RowShape {
                table: plan.table().clone(),
                expected: plan.columns(),
                found: row.len(),
            });
        }
        let route = match plan.has_fixed_topic() {
            true => Value::Text(b""),
            false => match value_at(row, plan.route_column()) {
                Value::Null if self.settings.message().accepts_null_route() => Value::Text(b""),
                value => value,
            },
        };
        Ok(Routed {
            topic: self.topic_for_value(plan, route)?,
            key: value_at(row, plan.key_column()),
            value: value_at(row, plan.payload_column()),
            route,
            plan,
            row,
        })
    }

    fn topic_for_value(
        &mut self,
        plan: &Plan,
        route_value: Value<'_>,
    ) -> Result<Arc<TopicName>, RouteError> {
        let Value::Text(route_value) = route_value else {
            return Err(RouteError::NullRoute {
                table: plan.table().clone(),
                column: plan.route_name().to_owned(),
            });
        };
        if let Some(topic) = self.topics.get(route_value) {
            return Ok(Arc::clone(topic));
        }
        let text = std::str::from_utf8(route_value).map_err(|_| RouteError::NotUtf8 {
            table: plan.table().clone(),
            column: plan.route_name().to_owned(),
        })?;
        self.resolve_topic(text)
    }

    /// Returns the topic for a value of the `route.by.field` column.
    ///
    /// # Errors
    /// Returns an error if the value does not map to a valid topic name.
    pub fn resolve_topic(&mut self, text: &str) -> Result<Arc<TopicName>, RouteError> {
        if let Some(topic) = self.topics.get(text.as_bytes()) {
            return Ok(Arc::clone(topic));
        }
        let topic = Arc::new(self.settings.topic_for(text)?);
        if self.topics.len() >= MAX_CACHED_TOPICS {
            self.topics.clear();
        }
        self.topics
            .insert(text.as_bytes().into(), Arc::clone(&topic));
        Ok(topic)
    }
}

impl<'p, 'r> Routed<'p, 'r> {
    /// Returns the header names and values in Debezium's order: `id`, then the additional fields as
    /// configured. This is the same order as [`Plan::headers`].
    pub fn headers(&self) -> impl Iterator<Item = (&'p str, Value<'r>)> + use<'p, 'r> {
        let row = self.row;
        let headers = self.plan.headers().iter();
        headers.map(move |header| (header.name.as_str(), value_at(row, header.column)))
    }
}

/// Returns the value at `column`. The row length has already been checked against the plan, so the
/// value exists. The fallback is `Unchanged`, which every converter rejects.
fn value_at<'r>(row: &Row<'r>, column: usize) -> Value<'r> {
    row.get(column).unwrap_or(Value::Unchanged)
}

/// Prints only the number of cached topics, because the route values are user data.
impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router")
            .field("options", &self.settings)
            .field("topics", &self.topics.len())
            .finish()
    }
}

#[cfg(test)]
mod tests;
