//! Builds heartbeat records.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use crate::clock;
use crate::config::{self, Settings};
use crate::convert::{self, Piece};
use crate::model::{Header, MessageProperty, Properties, TopicName};
use crate::relay::delivery::schemas::request_schema;
use crate::relay::error::{Failure, HeartbeatError};
use crate::router::{ChainError, ConnectRecord, Part, RouteError, RoutingKey, TransformChain};
use crate::translate::avro::{AvroSerializers, Form};
use crate::translate::{EventProblem, Pipeline, TranslationFailure};

/// The parts of a heartbeat record other than its timestamp.
pub(super) struct HeartbeatRecord {
    pub(super) topic: Arc<TopicName>,
    pub(super) partition: Option<i32>,
    pub(super) properties: Properties,
    /// The record before the transforms.
    record: ConnectRecord,
    pipeline: Pipeline,
    headers: Vec<(String, Option<Vec<u8>>)>,
    avro: AvroSerializers,
}

impl HeartbeatRecord {
    /// Builds the record. The transforms apply as usual, but the router leaves it unchanged.
    pub(super) fn new(
        heartbeat: &config::Heartbeat,
        config: &Settings,
    ) -> Result<Option<Self>, HeartbeatError> {
        let key = convert::heartbeat::key_of(&config.topic_prefix);
        let key = Part::new(convert::heartbeat::key(), key);
        let value = Part::new(convert::heartbeat::value(), convert::heartbeat::value_at(0));
        let mut record = ConnectRecord::new(heartbeat.topic.as_str().into(), key, value);
        record.partition = heartbeat.partition;

        let mut pipeline =
            Pipeline::new(TransformChain::clone(&config.transforms), &config.convert);
        let sample = match pipeline.transform(record.clone()) {
            Ok(Some(sample)) => sample,
            Ok(None) => return Ok(None),
            Err(failure) => {
                let reason = explain_omission(failure)?;
                tracing::warn!(
                    "Heartbeats will not be sent to {}: {reason}.",
                    heartbeat.topic
                );
                return Ok(None);
            }
        };

        let routing_key = match &config.router.message().routing_key {
            Some(RoutingKey::Constant(key)) => Some(key.as_bytes()),
            Some(RoutingKey::Topic) => Some(sample.unmapped_topic.as_bytes()),
            Some(RoutingKey::Computed | RoutingKey::RecordKey) | None => None,
        };
        Ok(Some(Self {
            topic: sample.destination,
            partition: heartbeat.partition,
            properties: Properties::only(MessageProperty::RoutingKey, routing_key),
            record,
            pipeline,
            headers: Vec::new(),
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
                Err(failure) => break describe(failure),
            }
        };
        Err(Failure::NotYet(format!(
            "could not serialise the record: {failure}"
        )))
    }

    fn try_serialize(&mut self) -> Result<[Option<Vec<u8>>; 2], TranslationFailure> {
        let now = clock::wall_time().duration_since(UNIX_EPOCH);
        let millis = now.unwrap_or_default().as_millis();
        let mut record = self.record.clone();
        record.value.data = convert::heartbeat::value_at(i64::try_from(millis).unwrap_or_default());
        let dropped = || TranslationFailure::Transform("a transform has dropped it".to_owned());
        let record = self.pipeline.transform(record)?.ok_or_else(dropped)?;

        let (avro, mut arena) = (&mut self.avro, Vec::new());
        avro.clear();
        let mut encoded = self.pipeline.convert(record, avro, &mut arena)?;
        let parts = [&mut encoded.key, &mut encoded.value];
        avro.finish((&self.topic, Form::Wire), parts, &mut arena)?;

        let bytes = |piece: &Piece<'_>| piece.bytes(&arena).map(<[u8]>::to_vec);
        let headers = encoded.headers.iter();
        self.headers =
            Vec::from_iter(headers.map(|(name, value)| ((*name).to_owned(), bytes(value))));
        Ok([bytes(&encoded.key), bytes(&encoded.value)])
    }
}

/// Returns why the transforms cannot handle heartbeats. Only an unusable topic is an error.
fn explain_omission(failure: TranslationFailure) -> Result<String, RouteError> {
    let TranslationFailure::Event(EventProblem::Route(error)) = failure else {
        return Ok(describe(failure));
    };
    match error {
        RouteError::Transforms(ChainError::Unknown(transform)) => Ok(format!(
            "they match the predicate of {transform}, which is not supported"
        )),
        error => Err(error),
    }
}

fn describe(failure: TranslationFailure) -> String {
    match failure {
        TranslationFailure::Schema(rejection) => rejection.to_string(),
        TranslationFailure::Event(problem) => problem.to_string(),
        TranslationFailure::Other(error) => error.to_string(),
        TranslationFailure::Transform(message) => message,
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the heartbeat record of a connector whose router is followed by this transform of keys.
    fn record(class: &str, field: &str) -> Option<HeartbeatRecord> {
        let text = format!(
            "name=shop
            connector.class=io.debezium.connector.postgresql.PostgresConnector
            database.hostname=db
            database.user=relay
            database.dbname=shop
            bootstrap.servers=kafka:9092
            topic.prefix=shop
            heartbeat.interval.ms=1000
            transforms=outbox,key
            transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
            transforms.key.type=org.apache.kafka.connect.transforms.{class}$Key
            transforms.key.field={field}"
        );
        let file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        std::fs::write(&file, text).unwrap();

        let loaded = config::load_connector(file.path(), None, &[], &Default::default());
        let config = loaded.unwrap().config;
        HeartbeatRecord::new(config.heartbeat.as_ref().unwrap(), &config).unwrap()
    }

    #[test]
    fn heartbeat_is_transformed_or_left_out_if_a_transform_rejects_it() {
        let mut heartbeat = record("ExtractField", "serverName").unwrap();
        let [key, _] = heartbeat.try_serialize().unwrap();
        assert_eq!(key.as_deref(), Some(&b"shop"[..]));

        assert!(record("ExtractField", "id").is_none());
    }
}
