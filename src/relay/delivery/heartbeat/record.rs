//! Builds heartbeat records.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use crate::clock;
use crate::config::{self, Settings};
use crate::convert::{self, Data, Piece, Schema};
use crate::model::{Header, MessageProperty, Properties, RecordMetadata, TopicName};
use crate::relay::delivery::schemas::request_schema;
use crate::relay::error::{Failure, HeartbeatError};
use crate::router::{
    ChainError, HeaderSource, PreRouteOutcome, RouteError, RoutingKey, TransformRecord,
};
use crate::translate::TranslationFailure;
use crate::translate::avro::{AvroSerializers, Form};
use crate::translate::write_part;

/// The parts of a heartbeat record other than its timestamp.
pub(super) struct HeartbeatRecord {
    pub(super) topic: Arc<TopicName>,
    pub(super) partition: Option<i32>,
    pub(super) properties: Properties,
    key: Data,
    key_schema: Schema,
    value_schema: Schema,
    headers: Vec<(String, Option<Vec<u8>>)>,
    converters: convert::Options,
    avro: AvroSerializers,
}

impl HeartbeatRecord {
    /// Builds the record. The transforms apply as usual, but the router leaves it unchanged.
    pub(super) fn new(
        heartbeat: &config::Heartbeat,
        config: &Settings,
    ) -> Result<Option<Self>, HeartbeatError> {
        let chain = &config.transforms;
        let mut record = TransformRecord::bare(heartbeat.topic.as_str().to_owned());
        let (mut metadata, mut routed_topic) = (RecordMetadata::default(), String::new());
        let is_sent = match chain.apply_before_router(&mut record) {
            Ok(PreRouteOutcome::Dropped) => Ok(false),
            Ok(PreRouteOutcome::Router | PreRouteOutcome::PassedOver) => {
                chain.metadata(&record).and_then(|result| {
                    metadata = result;
                    chain.apply_and_map(&mut record, &mut routed_topic)
                })
            }
            Err(error) => Err(error),
        };
        match is_sent {
            Ok(true) => {}
            Ok(false) => return Ok(None),
            Err(ChainError::Unknown(transform)) => {
                tracing::warn!(
                    "Heartbeats will not be sent to {}: they match the predicate of {transform}, which is not supported.",
                    heartbeat.topic
                );
                return Ok(None);
            }
            Err(error) => return Err(RouteError::Transforms(error).into()),
        }
        let converters = &config.convert;
        let mut headers = Vec::new();
        for header in record.headers {
            if let HeaderSource::Literal(literal) = header.source {
                let (schema, data) = convert::literal(literal);
                let value = converters.header.bytes(&schema, &data)?;
                headers.push((header.name.to_owned(), value));
            }
        }
        let routing_key = match &config.router.message().routing_key {
            Some(RoutingKey::Constant(key)) => Some(key.as_bytes()),
            Some(RoutingKey::Topic) => Some(routed_topic.as_bytes()),
            Some(RoutingKey::Computed | RoutingKey::RecordKey) | None => None,
        };
        Ok(Some(Self {
            topic: Arc::new(chain.destination(record.topic)?),
            partition: heartbeat.partition,
            properties: Properties::only(MessageProperty::RoutingKey, routing_key),
            key: convert::heartbeat::key_of(&config.topic_prefix),
            key_schema: convert::heartbeat::key().with_metadata(metadata.key.as_ref()),
            value_schema: convert::heartbeat::value().with_metadata(metadata.value.as_ref()),
            headers,
            converters: converters.clone(),
            avro: AvroSerializers::new(&config.avro),
        }))
    }

    /// Returns the headers of the record that was last serialised.
    pub(super) fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let headers = self.headers.iter().map(|(name, value)| Header {
            name,
            value: value.as_deref(),
        });
        headers.chain(self.avro.headers())
    }

    /// Returns the key and value for the current time, and requests their schema IDs if necessary.
    pub(super) async fn serialize(&mut self) -> Result<[Option<Vec<u8>>; 2], Failure> {
        let failure = loop {
            match self.try_serialize() {
                Ok(parts) => return Ok(parts),
                Err(TranslationFailure::Unresolved(schema)) => {
                    match request_schema(&schema.request).await {
                        Ok(registered) => self.avro.resolve(*schema, Ok(registered)),
                        Err(error) => break error.to_string(),
                    }
                }
                Err(TranslationFailure::Schema(rejection)) => break rejection.to_string(),
                Err(TranslationFailure::Record(error)) => break error.to_string(),
                Err(other) => break format!("{other:?}"),
            }
        };
        Err(Failure::NotYet(format!(
            "could not serialise the record: {failure}"
        )))
    }

    fn try_serialize(&mut self) -> Result<[Option<Vec<u8>>; 2], TranslationFailure> {
        let now = clock::wall_time().duration_since(UNIX_EPOCH);
        let millis = now.unwrap_or_default().as_millis();
        let time = convert::heartbeat::value_at(i64::try_from(millis).unwrap_or_default());
        let (avro, mut arena) = (&mut self.avro, Vec::new());
        avro.clear();
        let converter = (&self.converters.key, avro.key.as_deref_mut());
        let mut key = write_part(converter, (&self.key_schema, &self.key), &mut arena)?;
        let converter = (&self.converters.value, avro.value.as_deref_mut());
        let mut value = write_part(converter, (&self.value_schema, &time), &mut arena)?;
        avro.finish(
            (&self.topic, Form::Wire),
            [&mut key, &mut value],
            &mut arena,
        )?;
        Ok([key, value].map(|piece: Piece<'_>| piece.bytes(&arena).map(<[u8]>::to_vec)))
    }
}
