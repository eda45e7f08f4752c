//! One transform with its condition. A step knows nothing of its place in the chain.

use std::sync::{Arc, LazyLock};

use super::condition::{Condition, Predicate};
use super::metadata::SetSchemaMetadata;
use crate::convert::{self, Data, Kind, Schema};
use crate::model::MatchError;
use crate::router::{
    ConnectRecord, ENVELOPE_SUFFIX, Outline, Part, RecordHeader, Reshape, TopicMap, TopicRoute,
    ValueKind,
};

const MESSAGE_SCHEMA: &str = "io.debezium.connector.postgresql.MessageValue";

/// A transform with an optional condition.
#[derive(Debug, Clone)]
pub(crate) struct ChainStep {
    /// The name in `transforms`.
    pub(crate) alias: Arc<str>,
    pub(crate) transform: Transform,
    /// `None` means always.
    pub(crate) condition: Option<Condition>,
    last_match: LastTopic<bool>,
    last_name: LastTopic<Arc<str>>,
}

#[derive(Debug, Clone)]
pub(crate) enum Transform {
    /// `EventRouter`: turns a change envelope into its event, drops nulls, and passes on the rest.
    Route,
    /// `DecodeLogicalDecodingMessageContent`: turns a logical decoding message into an envelope.
    DecodeMessage,
    InsertHeader(RecordHeader),
    DropHeaders(Arc<[String]>),
    /// `RegexRouter`
    Rename(Box<TopicRoute>),
    /// `outboxd.topic.map`
    Map(Arc<TopicMap>),
    /// `Filter`: drops the record.
    Filter,
    SetMetadata(SetSchemaMetadata),
    /// A transform that works on the fields of the key or the value.
    Reshape(Reshape),
    /// A transform that outboxd cannot reproduce. It must never apply.
    Unsupported,
    /// `ExtractNewRecordState` with options that outboxd cannot reproduce. It must get no envelope.
    UnsupportedUnwrap {
        drops_nulls: bool,
    },
}

/// An error applying the transforms to a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// Matching the pattern of a transform or predicate failed.
    #[error(transparent)]
    Match(#[from] MatchError),
    /// An unsupported transform applies to the record.
    #[error(
        "transform {0} is not supported, but its predicate matches outbox events; fix the predicate \
         or remove {0}"
    )]
    Unknown(Arc<str>),
}

/// An error of the transforms themselves, or of one record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TransformError {
    Chain(ChainError),
    /// The record does not suit a transform, as this message explains.
    Rejected(String),
}

impl From<MatchError> for TransformError {
    fn from(error: MatchError) -> Self {
        Self::Chain(error.into())
    }
}

impl Transform {
    pub(crate) fn insert_header(name: &str, literal: &str) -> Self {
        let (schema, data) = convert::literal(literal);
        Self::InsertHeader(RecordHeader::new(name, Part::new(schema, data)))
    }
}

/// Creates an unconditional step that the file does not list.
impl From<Transform> for ChainStep {
    fn from(transform: Transform) -> Self {
        Self::new("", transform, None)
    }
}

impl ChainStep {
    pub(crate) fn new(alias: &str, transform: Transform, condition: Option<Condition>) -> Self {
        Self {
            alias: alias.into(),
            transform,
            condition,
            last_match: LastTopic(None),
            last_name: LastTopic(None),
        }
    }

    pub(super) fn applies_to(&mut self, record: &ConnectRecord) -> Result<bool, TransformError> {
        let Some(condition) = &self.condition else {
            return Ok(true);
        };

        let names = record.headers.iter().map(|header| &*header.name);
        let test = || condition.matches(&record.topic, names, record.value.data.is_null());
        Ok(match condition.predicate {
            Predicate::TopicNameMatches(_) => self.last_match.get(&record.topic, test)?,
            Predicate::HasHeaderKey(_) | Predicate::RecordIsTombstone => test()?,
        })
    }

    /// Transforms a record regardless of the condition. Returns whether it is kept.
    pub(super) fn apply<E: From<TransformError>>(
        &mut self,
        record: &mut ConnectRecord,
        route: &mut impl FnMut(&mut ConnectRecord) -> Result<(), E>,
    ) -> Result<bool, E> {
        let is_null = record.value.data.is_null();
        match &mut self.transform {
            Transform::Route if is_null => return Ok(false),
            Transform::Route if record.value.is_envelope() => route(record)?,
            Transform::Route => {}
            Transform::DecodeMessage => {
                let schema = record.value.schema.as_ref();
                if schema.is_some_and(|schema| schema.is_named(MESSAGE_SCHEMA)) {
                    record.value = message_value(true);
                }
            }
            Transform::InsertHeader(header) => record.headers.push(header.clone()),
            Transform::DropHeaders(names) => drop_headers(names, &mut record.headers),
            Transform::Rename(route) => {
                let rename = || route.rename(&record.topic).map(Arc::from);
                let topic = self.last_name.get(&record.topic, rename);
                record.topic = topic.map_err(TransformError::from)?;
            }
            Transform::Map(map) => map_topic(map, &mut record.topic),
            Transform::Filter => return Ok(false),
            Transform::SetMetadata(transform) => transform.apply(record),
            Transform::Reshape(reshape) => {
                return reshape.apply(record).map_err(|error| {
                    TransformError::Rejected(format!("transform {}: {error}", self.alias)).into()
                });
            }
            Transform::UnsupportedUnwrap { drops_nulls } if !record.value.is_envelope() => {
                return Ok(!(*drops_nulls && is_null));
            }
            Transform::Unsupported | Transform::UnsupportedUnwrap { .. } => {
                let error = ChainError::Unknown(Arc::clone(&self.alias));
                return Err(TransformError::Chain(error).into());
            }
        }
        Ok(true)
    }

    /// Returns whether the step applies, or `None` if that depends on the row.
    pub(super) fn will_apply(&self, outline: &Outline) -> Result<Option<bool>, MatchError> {
        let condition = self.condition.as_ref();
        condition.map_or(Ok(Some(true)), |condition| condition.predict(outline))
    }

    /// Like [`Self::apply`], for an outline. Routing and refusing are left to the caller.
    pub(crate) fn predict(&self, outline: &mut Outline) -> Result<bool, MatchError> {
        match (&self.transform, outline.value) {
            (Transform::Filter, _)
            | (Transform::Route, ValueKind::Null | ValueKind::Delete)
            | (Transform::UnsupportedUnwrap { drops_nulls: true }, ValueKind::Null) => {
                return Ok(false);
            }
            (Transform::DecodeMessage, ValueKind::Message) => outline.value = ValueKind::Change,
            (Transform::InsertHeader(header), _) => outline.headers.push(header.clone()),
            (Transform::DropHeaders(names), _) => drop_headers(names, &mut outline.headers),
            (Transform::Rename(route), _) => {
                if let Some(topic) = &mut outline.topic {
                    *topic = route.rename(topic)?.into();
                }
            }
            (Transform::Map(map), _) => match &mut outline.topic {
                Some(topic) => map_topic(map, topic),
                None => outline.topic = map.only_topic().map(Arc::from),
            },
            (Transform::SetMetadata(transform), _) => transform.predict(outline),
            (Transform::Reshape(reshape), _) => return reshape.predict(outline),
            (Transform::UnsupportedUnwrap { .. }, ValueKind::Change | ValueKind::Delete) => {
                outline.value = ValueKind::Other;
            }
            (
                Transform::Route
                | Transform::DecodeMessage
                | Transform::Unsupported
                | Transform::UnsupportedUnwrap { .. },
                _,
            ) => {}
        }
        Ok(true)
    }

    /// Returns whether the transform drops a record whose value is null.
    pub(crate) fn drops_nulls(&self) -> bool {
        self.predict(&mut Outline::new("", ValueKind::Null)) == Ok(false)
    }
}

/// Returns the value of a logical decoding message's record. It has no fields, because only the router
/// may read them, and that takes them from the message.
pub(crate) fn message_value(is_decoded: bool) -> Part {
    static SCHEMAS: LazyLock<[Arc<Schema>; 2]> = LazyLock::new(|| {
        ["", ENVELOPE_SUFFIX].map(|suffix| {
            let name = format!("{MESSAGE_SCHEMA}{suffix}");
            Arc::new(Schema::required(Kind::Struct([].into())).named(&name, 1))
        })
    });

    let [raw, decoded] = &*SCHEMAS;
    let schema = if is_decoded { decoded } else { raw };
    Part::new(Arc::clone(schema), Data::Struct(Vec::new()))
}

fn drop_headers(names: &[String], headers: &mut Vec<RecordHeader>) {
    headers.retain(|header| names.iter().all(|name| **name != *header.name));
}

fn map_topic(map: &TopicMap, topic: &mut Arc<str>) {
    if let Some(mapped) = map.get(topic) {
        *topic = mapped.into();
    }
}

/// A pattern's result for the last topic, which a table's next record usually has too.
#[derive(Debug, Clone)]
struct LastTopic<T>(Option<(Arc<str>, T)>);

impl<T: Clone> LastTopic<T> {
    fn get(
        &mut self,
        topic: &Arc<str>,
        compute: impl FnOnce() -> Result<T, MatchError>,
    ) -> Result<T, MatchError> {
        if let Some((last, result)) = &self.0
            && last == topic
        {
            return Ok(result.clone());
        }

        let result = compute()?;
        self.0 = Some((Arc::clone(topic), result.clone()));
        Ok(result)
    }
}
