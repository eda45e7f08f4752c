//! Parses outbox events from Cosmos DB documents.

use std::borrow::Cow;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::key::{KeyPaths, PartitionKey};
use super::mapping::{DocumentMapping, MODIFIED_AT, PatchTarget, SYSTEM_PROPERTIES};
use super::timestamp::{NANOS_PER_SEC, format_timestamp, parse_timestamp};
use super::tracker::DocumentId;
use crate::model::PropertyPath;
use crate::source::poll::EventColumns;
use crate::source::table::StoredRow;

/// The name of the synthetic column that contains an event's partition key.
pub const PARTITION_KEY: &str = "_partitionKey";
/// The name of the synthetic column that contains an event's creation time.
pub const CREATED_AT_COLUMN: &str = "_written";
/// The name of the synthetic column that contains the whole document.
pub(crate) const DOCUMENT_COLUMN: &str = "_document";
/// The start of the year 2000. A lower number is a position in a sequence rather than a time.
const MIN_CREATION_TIME: i128 = 946_684_800 * NANOS_PER_SEC;

/// Returns whether a column is synthetic rather than a document property.
pub(super) fn is_synthetic_column(name: &str) -> bool {
    [PARTITION_KEY, CREATED_AT_COLUMN, DOCUMENT_COLUMN].contains(&name)
}

/// The place of an event in the delivery order.
pub(super) type SortKey = (i128, u64);

/// An outbox event read from a document.
#[derive(Clone)]
pub struct EventDocument {
    /// The document ID.
    pub id: String,
    pub(super) key: PartitionKey,
    key_text: Option<String>,
    pub(super) etag: String,
    /// The last modification time by the server's clock, in seconds since the Unix epoch.
    pub(super) modified_at: i64,
    /// The creation time, in nanoseconds since the Unix epoch. Falls back to the server's `_ts`.
    pub(super) created_at: i128,
    /// The time or number that orders the event, then a number that increases with each document
    /// inserted under the same partition key.
    sort_key: SortKey,
    pub(super) target: PatchTarget,
    /// The payload property, if the event is pending and lacks it.
    missing_payload: Option<Box<str>>,
    /// The number of failed delivery attempts.
    pub attempts: i32,
    /// The error from the last failed attempt.
    pub(super) error: Option<String>,
    /// The values of the properties that are sent or used for routing, in column order.
    values: Vec<Option<String>>,
    /// The index of the creation time among the values.
    created_column: Option<usize>,
}

impl EventDocument {
    /// Parses a document, extracting the properties named in `columns`. Returns `None` if a system
    /// property is missing.
    pub(super) fn from_document(
        document: &Value,
        key: &KeyPaths,
        mapping: &DocumentMapping,
        columns: &[PropertyPath],
    ) -> Option<Self> {
        let text = |name: &str| document.get(name).and_then(Value::as_str);
        let time = |path: &PropertyPath| path.find(document).and_then(parse_timestamp);
        let modified_at = document.get(MODIFIED_AT).and_then(Value::as_i64)?;
        let fallback = i128::from(modified_at) * NANOS_PER_SEC;
        let created_at = time(&mapping.created).filter(|time| *time >= MIN_CREATION_TIME);
        let created_at = created_at.unwrap_or(fallback);
        // The time of the last change is no order: recording a rejection would move the event.
        let order = mapping.order.as_ref();
        let order = order.map_or(0, |order| time(order).unwrap_or(fallback));
        let attempts = mapping.attempts.find(document).and_then(Value::as_i64);
        let error = mapping.error.find(document).and_then(Value::as_str);
        let key_text = key.extract_text(document);
        let missing_payload = mapping.payload.as_ref().filter(|payload| {
            !is_synthetic_column(payload.as_str())
                && payload.find(document).is_none()
                && mapping.states.pending.matches(document)
        });
        Some(Self {
            key: key.extract(document),
            id: text("id")?.to_owned(),
            etag: text("_etag")?.to_owned(),
            modified_at,
            created_at,
            sort_key: (order, insertion_number(document)),
            target: mapping.inspect(document),
            missing_payload: missing_payload.map(|payload| payload.as_str().into()),
            error: error.map(str::to_owned),
            attempts: attempts
                .and_then(|count| i32::try_from(count).ok())
                .unwrap_or(0),
            values: columns
                .iter()
                .map(|column| match column.as_str() {
                    PARTITION_KEY => key_text.clone(),
                    CREATED_AT_COLUMN => format_timestamp(created_at),
                    DOCUMENT_COLUMN => Some(document_text(document, mapping)),
                    _ => property_text(document, column, mapping),
                })
                .collect(),
            created_column: columns
                .iter()
                .position(|it| it.as_str() == CREATED_AT_COLUMN),
            key_text,
        })
    }

    pub(super) fn into_row(self) -> StoredRow {
        StoredRow::from_document(self.values, self.missing_payload)
    }

    pub(super) fn value(&self, column: usize) -> Option<&str> {
        self.values.get(column)?.as_deref()
    }

    /// Returns the key by which the event blocks others, as the polling loop determines it. Without
    /// `columns`, that is the partition key.
    pub(super) fn record_key(&self, columns: Option<&EventColumns>) -> Option<Cow<'_, str>> {
        match columns {
            Some(columns) => columns.key_source.extract(self.value(columns.key_index)),
            None => Some(self.key().into()),
        }
    }

    /// Returns the partition key as a string.
    pub fn key(&self) -> &str {
        self.key_text.as_deref().unwrap_or_default()
    }

    pub(super) fn document_id(&self) -> DocumentId {
        (self.key.clone(), self.id.clone())
    }

    /// Returns a hash of the event's values. Unlike the ETag, it is unaffected by changes to
    /// properties that are not sent.
    pub fn version(&self) -> i64 {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        // The creation time is left out, because it can be that of the last change.
        let values = self.values.iter().enumerate();
        let values = values.filter(|(index, _)| Some(*index) != self.created_column);
        hasher.hash_one(Vec::from_iter(values)).cast_signed()
    }

    /// Returns the approximate size in bytes.
    pub(super) fn size(&self) -> usize {
        self.values.iter().flatten().map(String::len).sum()
    }

    /// Discards the values, which include the payload.
    pub(super) fn without_values(self) -> Self {
        let values = Vec::new();
        Self { values, ..self }
    }

    /// Returns the creation time as a SQL timestamp in UTC.
    pub(super) fn created_at_text(&self) -> Option<String> {
        format_timestamp(self.created_at)
    }

    /// Returns the sort key for events with the same key: creation time, then insertion order.
    pub(super) fn sort_key(&self) -> SortKey {
        self.sort_key
    }
}

/// Omits the payload.
impl fmt::Debug for EventDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Event {}", self.id)
    }
}

/// Returns the number in a document's resource ID, which is Base64 with `-` in place of `/`.
pub(crate) fn insertion_number(document: &Value) -> u64 {
    let rid = document.get("_rid").and_then(Value::as_str);
    let rid = rid.and_then(|rid| STANDARD.decode(rid.replace('-', "/")).ok());
    let number = rid.and_then(|rid| Some(u64::from_le_bytes(*rid.last_chunk::<8>()?)));
    number.unwrap_or_default()
}

/// Returns a document without what the server and outboxd change, so that the message is the same
/// before and after a rejection or the mark.
fn document_text(document: &Value, mapping: &DocumentMapping) -> String {
    let mut document = document.clone();
    if let Some(members) = document.as_object_mut() {
        members.retain(|name, _| !SYSTEM_PROPERTIES.contains(&name.as_str()));
    }
    for path in mapping.written_properties() {
        path.remove_from(&mut document);
    }
    document.to_string()
}

/// Returns a string as it is, and any other property as JSON without what outboxd changes in it.
fn property_text(
    document: &Value,
    property: &PropertyPath,
    mapping: &DocumentMapping,
) -> Option<String> {
    let mut value = Cow::Borrowed(property.find(document)?);
    let written = mapping.written_properties();
    for inner in written.filter_map(|path| path.relative_to(property)) {
        inner.remove_from(value.to_mut());
    }
    match &*value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}
