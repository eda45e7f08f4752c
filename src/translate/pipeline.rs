//! Takes a Connect record through the transforms and the converters.

use std::sync::Arc;

use super::avro::{AvroSerializer, AvroSerializers};
use super::event_router::WrittenParts;
use super::part_writer::PartWriter;
use super::payload::write;
use super::problem::TranslationFailure;
use super::record::{EncodedRecord, Headers};
use crate::convert::avro::Input;
use crate::convert::{self, Converter, Data, Piece};
use crate::model::TopicName;
use crate::router::{ConnectRecord, Part, RecordHeader, TransformChain};

/// The transforms and converters of one table, of messages or of heartbeats, with what they have
/// derived from its schemas.
pub(crate) struct Pipeline {
    chain: TransformChain,
    key: PartWriter,
    value: PartWriter,
    header_converter: Converter,
    last_destination: Option<Arc<TopicName>>,
    /// The parts of the last record that its encoded form borrows.
    headers: Vec<RecordHeader>,
    unmapped_topic: Option<Arc<str>>,
}

/// A record that has passed the transforms.
pub(crate) struct TransformedRecord {
    record: ConnectRecord,
    written: Option<Box<WrittenParts>>,
    pub(crate) destination: Arc<TopicName>,
    /// The topic before the topic map.
    pub(crate) unmapped_topic: Arc<str>,
}

impl Pipeline {
    pub(crate) fn new(chain: TransformChain, converters: &convert::Options) -> Self {
        Self {
            chain,
            key: PartWriter::new(&converters.key),
            value: PartWriter::new(&converters.value),
            header_converter: converters.header.clone(),
            last_destination: None,
            headers: Vec::new(),
            unmapped_topic: None,
        }
    }

    /// Transforms a record that is not meant for the router. Returns `None` if it is dropped.
    ///
    /// # Errors
    /// Fails if a transform rejects the record, or its topic is invalid.
    pub(crate) fn transform(
        &mut self,
        mut record: ConnectRecord,
    ) -> Result<Option<TransformedRecord>, TranslationFailure> {
        let refuse = |_: &mut ConnectRecord| Err(undecided_router());
        match self.chain.apply(&mut record, refuse)? {
            Some(unmapped_topic) => self.address(record, unmapped_topic, None).map(Some),
            None => Ok(None),
        }
    }

    /// Like [`Self::transform`], for an event's record. `route` is the router's step.
    pub(super) fn transform_event(
        &mut self,
        mut record: ConnectRecord,
        mut route: impl FnMut(
            &mut ConnectRecord,
        ) -> Result<Option<Box<WrittenParts>>, TranslationFailure>,
    ) -> Result<Option<TransformedRecord>, TranslationFailure> {
        let mut routed = None;
        let route = |record: &mut ConnectRecord| route(record).map(|it| routed = Some(it));
        let Some(unmapped_topic) = self.chain.apply(&mut record, route)? else {
            return Ok(None);
        };

        let written = routed.ok_or_else(undecided_router)?;
        self.address(record, unmapped_topic, written).map(Some)
    }

    fn address(
        &mut self,
        record: ConnectRecord,
        unmapped_topic: Arc<str>,
        written: Option<Box<WrittenParts>>,
    ) -> Result<TransformedRecord, TranslationFailure> {
        let destination = match &self.last_destination {
            Some(last) if last.as_str() == &*record.topic => Arc::clone(last),
            _ => {
                let topic = self.chain.destination(record.topic.to_string())?;
                Arc::clone(self.last_destination.insert(Arc::new(topic)))
            }
        };

        Ok(TransformedRecord {
            record,
            written,
            destination,
            unmapped_topic,
        })
    }

    /// Appends a record's bytes to `arena`. The serialisers complete an Avro key or value later.
    ///
    /// # Errors
    /// Fails if a converter cannot represent a part.
    pub(crate) fn convert(
        &mut self,
        transformed: TransformedRecord,
        avro: &mut AvroSerializers,
        arena: &mut Vec<u8>,
    ) -> Result<EncodedRecord<'_>, TranslationFailure> {
        let record = transformed.record;
        let (key, value) = match transformed.written {
            Some(written) => written.into_inputs(&record),
            None => (None, None),
        };
        let key = convert(
            &mut self.key,
            avro.key.as_deref_mut(),
            &record.key,
            key,
            arena,
        )?;
        let value = convert(
            &mut self.value,
            avro.value.as_deref_mut(),
            &record.value,
            value,
            arena,
        )?;

        self.headers = record.headers;
        self.unmapped_topic = Some(transformed.unmapped_topic);
        let mut headers = Headers::new();
        for RecordHeader { name, value } in &self.headers {
            let value = match &value.schema {
                Some(schema) => write(&self.header_converter, (schema, &value.data), arena)?,
                None => value.converted_bytes().map_or(Piece::Null, Piece::Borrowed),
            };
            headers.push((name, value));
        }

        Ok(EncodedRecord {
            topic: transformed.destination,
            unmapped_topic: self.unmapped_topic.as_deref(),
            partition: record.partition,
            timestamp: record.timestamp,
            key,
            value,
            headers,
            context_index: None,
        })
    }
}

fn convert(
    writer: &mut PartWriter,
    avro: Option<&mut AvroSerializer>,
    part: &Part,
    written: Option<Input>,
    arena: &mut Vec<u8>,
) -> Result<Piece<'static>, TranslationFailure> {
    match (avro, written, &part.schema, &part.data) {
        (Some(avro), Some(input), ..) => Ok(avro.set_input(input).map(|()| Piece::Null)?),
        (avro, _, Some(schema), data) => writer.write(avro, schema, data, arena),
        (_, _, None, Data::Null) => Ok(Piece::Null),
        (_, _, None, Data::Bytes(bytes)) => {
            arena.extend_from_slice(bytes);
            Ok(Piece::Arena(arena.len() - bytes.len()..arena.len()))
        }
        (avro, _, None, data) => writer.write_schemaless(avro.is_some(), data, arena),
    }
}

/// Returns the error for a record that reaches the router although its table's other records do not,
/// or the reverse.
pub(super) fn undecided_router() -> TranslationFailure {
    let message = "a predicate makes this record take another way to the event router than the other records \
        of its table, which is not supported; up to the router, use only TopicNameMatches";
    TranslationFailure::Transform(message.to_owned())
}
