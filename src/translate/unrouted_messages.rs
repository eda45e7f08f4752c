//! Takes the logical decoding messages that no transform decodes through the chain.

use super::TranslatorConfig;
use super::avro::AvroSerializers;
use super::change::MessageFormat;
use super::message::EventMessage;
use super::pipeline::Pipeline;
use super::position::Position;
use super::problem::TranslationFailure;
use super::record::EncodedRecord;
use super::row_encoder::RowEncoder;
use super::unrouted::change_converters;
use crate::model::{MatchError, NameFilter};
use crate::router::{ConnectRecord, TransformChain};

/// The messages of a connector that sends change events, which are sent as Debezium's records too.
pub(super) struct UnroutedMessages {
    filter: NameFilter,
    format: MessageFormat,
    pipeline: Pipeline,
    /// The reason why a sample cannot become a record, which `check` reports.
    pub(super) rejection: Option<String>,
}

impl UnroutedMessages {
    /// Returns `None` unless the connector reads messages, and sends them without the router.
    pub(super) fn new(config: &TranslatorConfig<'_>) -> Option<Self> {
        if config.chain.decodes_messages() || !config.selection.has_unrouted() {
            return None;
        }

        let converters = change_converters(&config.converters);
        let mut messages = Self {
            filter: config.messages.clone()?,
            format: MessageFormat::new(&config.topic_prefix, &config.changes, &converters),
            pipeline: Pipeline::new(TransformChain::clone(&config.chain), &converters),
            rejection: None,
        };
        messages.rejection = messages.try_sample(config);
        Some(messages)
    }

    /// Returns the reason if a sample is rejected. All messages have the same fields.
    fn try_sample(&mut self, config: &TranslatorConfig<'_>) -> Option<String> {
        let position = Position::outside_wal();
        let record = self.format.record("sample", b"sample", position, None);
        let mut avro = AvroSerializers::new(&config.avro);

        match self.convert(record, &mut avro, &mut Vec::new()).err()? {
            TranslationFailure::Transform(reason) => Some(reason),
            TranslationFailure::Event(problem) => Some(problem.to_string()),
            TranslationFailure::Other(error) => Some(error.to_string()),
            _ => Some("a converter cannot represent them".to_owned()),
        }
    }

    /// Returns whether messages with this prefix are events.
    pub(super) fn accepts_prefix(&self, prefix: &str) -> Result<bool, MatchError> {
        self.filter.includes(prefix)
    }

    /// Encodes a message's record. Returns `None` if a transform drops it.
    pub(super) fn encode(
        &mut self,
        encoder: &mut RowEncoder<'_>,
        message: &EventMessage<'_>,
        position: Position,
    ) -> Result<Option<EncodedRecord<'_>>, TranslationFailure> {
        let origin = message.origin.as_deref();
        let record = self
            .format
            .record(message.prefix, message.content, position, origin);
        encoder.state.selected_headers.clear();

        let result = self.convert(record, &mut encoder.state.avro, encoder.arena);
        result.map_err(|failure| match failure {
            // Any client of the database can write a message, so it may be another tool's.
            TranslationFailure::Transform(reason) => TranslationFailure::Transform(format!(
                "{reason}; if no consumer needs such messages, list their prefix in message.prefix.exclude.list"
            )),
            failure => failure,
        })
    }

    fn convert(
        &mut self,
        record: ConnectRecord,
        avro: &mut AvroSerializers,
        arena: &mut Vec<u8>,
    ) -> Result<Option<EncodedRecord<'_>>, TranslationFailure> {
        let Some(record) = self.pipeline.transform(record)? else {
            return Ok(None);
        };
        self.pipeline.convert(record, avro, arena).map(Some)
    }
}
