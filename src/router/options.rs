//! Options of the outbox event router.

use std::sync::Arc;

use super::{AutoDetect, MessageOptions, Place, Placement, TopicRoute};
use crate::model::NameFilter;

/// The settings that select a row's topic, key, value and headers. [`Default`] returns Debezium's
/// defaults (`EventRouterConfigDefinition`).
#[derive(Debug, Clone)]
pub struct RouterSettings {
    /// Column that becomes the `id` header (`table.field.event.id`).
    pub id_column: String,
    /// Column that becomes the record's key (`table.field.event.key`).
    pub key_column: String,
    /// Column that becomes the record's value (`table.field.event.payload`).
    pub payload_column: String,
    /// Column that determines the topic (`route.by.field`).
    pub route_column: String,
    /// The mapping from route value to topic (`route.topic.regex`, `route.topic.replacement`).
    pub route: TopicRoute,
    /// Additional columns to include in the record, in order (`table.fields.additional.placement`).
    pub placements: Vec<Placement>,
    /// Column that becomes the record's timestamp (`table.field.event.timestamp`).
    pub timestamp_column: Option<String>,
    /// Column that provides the envelope's schema version (`table.field.event.schema.version`).
    /// Used only if a column is placed in the envelope.
    pub version_column: Option<String>,
    /// Whether an empty payload produces a tombstone (`route.tombstone.on.empty.payload`).
    pub tombstone_on_empty: bool,
    /// The filter on `schema.table.column` that selects the columns visible to the router
    /// (`column.include.list` and related options; see `Tables.ColumnNameFilterFactory`).
    pub columns: NameFilter,
    /// The handling of a missing additional column (`table.field.additional.missing`, or before
    /// Debezium 3.6 `table.fields.additional.error.on.missing`).
    pub missing_column: MissingColumn,
    /// The handling of an UPDATE of an outbox row (`table.op.invalid.behavior`).
    pub on_update: OnUpdate,
    /// The column options that were left at their defaults. These columns are detected in each
    /// table by their common names.
    pub unnamed: AutoDetect,
    /// outboxd's message options. [`Self::set_message`] also adjusts the columns to them.
    pub(crate) message: Arc<MessageOptions>,
}

/// The handling of an additional column that is missing from a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingColumn {
    /// Reject the table.
    Error,
    /// Send the events without the column.
    Ignore,
}

/// The handling of an UPDATE of an outbox row. An update never produces an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnUpdate {
    /// Log a warning and skip the update.
    Warn,
    /// Log an error and skip the update.
    Error,
    /// Stop with a fatal error.
    Fatal,
}

impl RouterSettings {
    /// Returns `true` if the record value is an envelope, a struct that contains the payload.
    pub fn has_envelope(&self) -> bool {
        let mut placements = self.placements.iter();
        placements.any(|placement| placement.place == Place::Envelope)
    }
}

impl Default for RouterSettings {
    fn default() -> Self {
        Self {
            id_column: "id".to_owned(),
            key_column: "aggregateid".to_owned(),
            payload_column: "payload".to_owned(),
            route_column: "aggregatetype".to_owned(),
            route: TopicRoute::default(),
            placements: Vec::new(),
            timestamp_column: None,
            version_column: None,
            tombstone_on_empty: false,
            columns: NameFilter::All,
            missing_column: MissingColumn::Error,
            on_update: OnUpdate::Warn,
            unnamed: AutoDetect::default(),
            message: Arc::default(),
        }
    }
}
