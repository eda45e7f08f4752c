//! Assembles a record's headers from the event's own and those that outboxd adds.

use smallvec::SmallVec;

use super::TranslatorConfig;
use super::avro::AvroSerializers;
use super::position::PositionHeaders;
use super::record::EncodedRecord;
use super::selected::SelectedHeaders;
use super::shortcut::Effect;
use super::trace::TraceHeaders;
use crate::convert::{ConvertError, Schema};
use crate::model::Header;
use crate::router::{Part, RecordHeader};

/// The header added to an event whose key changed (`ChangeRecordEmitter`).
pub(crate) const OLD_KEY_HEADER: &str = "__debezium.oldkey";

/// The headers of a finished record. The usual number of them needs no allocation.
pub(super) type HeaderList<'a> = SmallVec<[Header<'a>; 12]>;

/// The headers that do not come from an event's columns, and the rules for combining them.
pub(super) struct HeaderAssembler {
    /// The names and encoded values of the headers that are prepended to the record of every row.
    pub(super) context: Vec<RecordHeader>,
    /// The position headers, if enabled.
    pub(super) position: Option<PositionHeaders>,
    /// The trace headers, if the connector is configured for tracing.
    pub(super) trace: Option<Box<TraceHeaders>>,
    /// Whether headers with a null value are sent.
    sends_nulls: bool,
}

impl HeaderAssembler {
    /// Encodes the values that are the same for every record.
    pub(super) fn new(config: &TranslatorConfig<'_>) -> Result<Self, ConvertError> {
        let converter = &config.converters.header;

        let mut context = Vec::with_capacity(config.context_headers.len());
        for (name, text) in config.context_headers {
            let value = converter.bytes(&Schema::text(), &text.as_str().into())?;
            context.push(RecordHeader::new(*name, Part::converted(value.as_deref())));
        }

        let inserted = config.chain.inserted_headers();
        for schema in inserted.filter_map(|header| header.value.schema.as_ref()) {
            converter.check(schema)?;
        }

        let trace = TraceHeaders::new(&config.router, &config.chain, &config.topic_prefix);
        Ok(Self {
            context,
            position: config.position_headers.then(PositionHeaders::default),
            trace: trace.map(Box::new),
            sends_nulls: config.null_headers,
        })
    }

    /// Returns all headers of the current record, in the order in which they are sent.
    #[inline]
    pub(super) fn assemble<'a>(
        &'a self,
        record: &EncodedRecord<'a>,
        effect: Option<&'a Effect>,
        selected: &'a SelectedHeaders,
        avro: &'a AvroSerializers,
        arena: &'a [u8],
    ) -> HeaderList<'a> {
        // An effect refers to these headers by index, so their order is fixed.
        let context = match record.context_index {
            Some(_) => self.context.as_slice(),
            None => &[],
        };
        let context = context.iter().map(|RecordHeader { name, value }| Header {
            name,
            value: value.converted_bytes(),
        });
        let mut own = record.headers.iter().map(|(name, piece)| Header {
            name,
            value: piece.bytes(arena),
        });
        let leading = own.by_ref().take(record.context_index.unwrap_or(0));
        let mut headers: HeaderList<'a> = leading.collect();
        headers.extend(context.chain(own));
        if !selected.is_empty() {
            headers.extend(selected.headers(arena));
        }

        if let Some(effect) = effect {
            headers = effect.headers(&headers);
        }

        // The transforms see none of the headers that are added from here on.
        for header in selected.displaced(arena) {
            headers.insert(0, header);
        }
        if !self.sends_nulls {
            headers.retain(|header| header.value.is_some());
        }

        if avro.is_enabled() {
            headers.extend(avro.headers());
        }
        if let Some(trace) = &self.trace {
            trace.apply(&mut headers);
        }
        headers.extend(self.position.iter().flat_map(PositionHeaders::headers));
        headers
    }
}
