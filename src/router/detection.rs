//! Detection of outbox columns by their common names.

use std::borrow::Cow;

use super::{Place, Placement, RouterSettings};
use crate::model::name_adjustment::FieldNames;
use crate::model::{Column, Relation, find_common_name};

/// Flags indicating which columns are unconfigured and should be detected by name in each table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AutoDetect {
    pub id: bool,
    pub key: bool,
    pub payload: bool,
    pub route: bool,
    /// The event type, which becomes the `eventType` header if no placements are configured.
    pub event_type: bool,
}

const ID_NAMES: &[&str] = &["messageid", "eventid", "id"];
const KEY_NAMES: &[&str] = &[
    "aggregateid",
    "partitionkey",
    "messagekey",
    "eventkey",
    "key",
    "streamid",
];
const PAYLOAD_NAMES: &[&str] = &["payload", "content", "data", "body", "message", "eventdata"];
const AGGREGATE_NAMES: &[&str] = &["aggregatetype", "aggregate", "topic", "destination"];
const EVENT_TYPE_NAMES: &[&str] = &["type", "eventtype", "messagetype", "eventname", "name"];

impl AutoDetect {
    /// Enables detection for all columns.
    pub const ALL: Self = Self {
        id: true,
        key: true,
        payload: true,
        route: true,
        event_type: true,
    };
}

/// The columns of a table that have a commonly used outbox column name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommonColumns {
    pub id: Option<String>,
    pub key: Option<String>,
    pub payload: Option<String>,
    /// The aggregate type column.
    pub aggregate: Option<String>,
    /// The event type column.
    pub event_type: Option<String>,
}

impl CommonColumns {
    /// Detects the outbox columns by name.
    pub fn detect(columns: &[Column]) -> Self {
        let find = |names| find_common_name(columns, names).map(|column| column.name.clone());
        Self {
            id: find(ID_NAMES),
            key: find(KEY_NAMES),
            payload: find(PAYLOAD_NAMES),
            aggregate: find(AGGREGATE_NAMES),
            event_type: find(EVENT_TYPE_NAMES),
        }
    }
}

impl RouterSettings {
    /// Returns the options with unconfigured columns detected from `table`. If the table has no key
    /// column, the event id is used as the key.
    pub(crate) fn with_detected_columns(&self, table: &Relation) -> Cow<'_, Self> {
        let adjustment = self.message().adjustments.columns;
        if self.unnamed == AutoDetect::default() && adjustment == FieldNames::AsTheyAre {
            return Cow::Borrowed(self);
        }
        let detected = CommonColumns::detect(&table.columns);
        let mut options = self.clone();
        options.restore_column_names(&table.columns, adjustment);
        let event_type = detected.event_type;
        let set = |should_detect: bool, detected: Option<String>, column: &mut String| {
            if let (true, Some(name)) = (should_detect, detected) {
                *column = name;
            }
        };
        set(self.unnamed.id, detected.id, &mut options.id_column);
        set(
            self.unnamed.payload,
            detected.payload,
            &mut options.payload_column,
        );
        let route = detected.aggregate.or_else(|| event_type.clone());
        set(self.unnamed.route, route, &mut options.route_column);
        let key = detected.key.or_else(|| Some(options.id_column.clone()));
        set(self.unnamed.key, key, &mut options.key_column);
        if let (true, Some(column)) = (self.unnamed.event_type, event_type) {
            options.placements.push(Placement {
                column,
                place: Place::Header,
                name: "eventType".to_owned(),
            });
        }
        Cow::Owned(options)
    }

    /// Replaces adjusted column names, by which Debezium's router knows the columns, with the
    /// table's own.
    fn restore_column_names(&mut self, columns: &[Column], adjustment: FieldNames) {
        let required = [
            &mut self.id_column,
            &mut self.key_column,
            &mut self.payload_column,
            &mut self.route_column,
        ];
        let optional = (self.timestamp_column.iter_mut()).chain(&mut self.version_column);
        let placed = self.placements.iter_mut().map(|it| &mut it.column);
        for name in required.into_iter().chain(optional).chain(placed) {
            let exact = columns.iter().find(|it| it.name == *name);
            let adjusted = || {
                columns
                    .iter()
                    .find(|it| adjustment.adjust(&it.name) == *name)
            };
            if let Some(column) = exact.or_else(adjusted) {
                name.clone_from(&column.name);
            }
        }
    }
}
