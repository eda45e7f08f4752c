//! The encoder for a row's payload, with JSON expansion and envelopes.

use std::sync::Arc;

use super::binary::{Layout, push_long};
use super::cache::{DerivedSchemas, clear_key, push_schema_key};
use super::encoder::push_column;
use super::expanded::AvroOutput;
use super::names::valid_name;
use super::shape::{Members, Scan, has_regular_names};
use super::{AvroEncodingOptions, AvroError, AvroSchema, ColumnEncoder};
use crate::convert::{
    Column, Data, Expansion, ExpansionError, ExpansionFailure, ExpansionLimit, Field, Kind, Schema,
};
use crate::model::{Row, Value};

/// The name of an envelope's first field.
pub(super) const PAYLOAD_FIELD: &str = "payload";
/// A longer payload does not add its shape to the cache, because that check lists all its members.
const MAX_CHECKED_SHAPE_BYTES: usize = 128 * 1024;

/// The tags that keep the three kinds of cache key apart.
const UNEXPANDED_KEY: u8 = 0;
const SHAPE_KEY: u8 = 1;
const SCHEMA_KEY: u8 = 2;

/// A column that is a field of the envelope.
#[derive(Debug, Clone)]
pub(crate) struct EnvelopeColumn {
    pub(crate) name: Arc<str>,
    /// The column's index in a row.
    pub(crate) index: usize,
    pub(crate) column: Column,
}

/// The result of encoding a payload.
#[derive(Debug)]
pub(crate) struct EncodedPayload {
    /// The schema of the body, or `None` for a Kafka null.
    pub(crate) schema: Option<Arc<AvroSchema>>,
    /// The reason that the payload was encoded as a string although expansion is enabled.
    pub(crate) expansion_error: Option<ExpansionError>,
}

/// The encoder for the record values of one table. Tombstones for empty payloads are left to the
/// caller.
#[derive(Debug)]
pub(crate) struct AvroPayloadEncoder {
    format: Format,
    cache: DerivedSchemas,
    /// The cache key of the current event: the envelope's version, a tag, and the payload's shape
    /// or schema.
    key: Vec<u8>,
}

/// The parts of an encoder that are the same for every event.
#[derive(Debug)]
struct Format {
    options: AvroEncodingOptions,
    column: Column,
    column_name: Box<str>,
    unexpanded: ColumnEncoder,
    expansion: Option<Expansion>,
    limit: ExpansionLimit,
    envelope: Option<Vec<EnvelopeColumn>>,
    /// The layout of an expanded payload.
    layout: Layout,
}

/// The version of an event's envelope, and the function that names it.
struct EnvelopeIdentity<'n> {
    version: Option<i32>,
    name: &'n mut dyn FnMut(&Schema) -> Arc<str>,
}

impl AvroPayloadEncoder {
    /// Creates an encoder for a payload column, whose name becomes that of an expanded payload's
    /// record. Only strings are expanded.
    ///
    /// # Errors
    /// Returns an error if the name of an envelope field is not valid in Avro.
    pub(crate) fn new(
        (column, column_name): (&Column, &str),
        expansion: Option<Expansion>,
        envelope: Option<Vec<EnvelopeColumn>>,
        options: &AvroEncodingOptions,
    ) -> Result<Self, AvroError> {
        let mut fields = envelope.iter().flatten();
        if let Some(field) = fields.find(|field| valid_name(&field.name, options).is_none()) {
            return Err(AvroError::EnvelopeFieldName(field.name.to_string()));
        }
        let expanded = Schema::optional(Kind::Struct([].into()));
        let format = Format {
            options: options.clone(),
            column: column.clone(),
            column_name: column_name.into(),
            unexpanded: ColumnEncoder::new(column, options)?,
            expansion: expansion.filter(|_| column.schema().kind == Kind::String),
            limit: ExpansionLimit::default(),
            layout: match envelope {
                Some(_) => Layout::nested(&expanded),
                None => Layout::root(&expanded, options.flavour),
            },
            envelope,
        };
        Ok(Self {
            format,
            cache: DerivedSchemas::default(),
            key: Vec::new(),
        })
    }

    #[must_use]
    pub(crate) fn with_limit(mut self, limit: ExpansionLimit) -> Self {
        self.format.limit = limit;
        self
    }

    /// Appends the body of a record's value.
    ///
    /// `row`, `version` and `name` are used only for an envelope. `name` returns the envelope's
    /// name for the payload's schema, and is called only if that schema is not cached for this
    /// version.
    ///
    /// # Errors
    /// Returns an error if a name or value cannot be represented. Any partial output must be
    /// discarded.
    pub(crate) fn encode(
        &mut self,
        payload: Value<'_>,
        row: &Row<'_>,
        version: Option<i32>,
        name: &mut dyn FnMut(&Schema) -> Arc<str>,
        out: &mut Vec<u8>,
    ) -> Result<EncodedPayload, AvroError> {
        let identity = &mut EnvelopeIdentity { version, name };
        let (mut schema, mut expansion_error) = (None, None);
        if let Some(expansion) = self.format.expansion
            && let Some(text) = self.format.column.text_or_default(payload)
        {
            let expander = Expander {
                format: &self.format,
                cache: &mut self.cache,
                key: &mut self.key,
                identity,
                expansion,
                text,
            };
            let outcome = expander.encode(out);
            // A large key must not wait for the next event to return its memory.
            clear_key(&mut self.key);
            match outcome? {
                Ok(expanded) => schema = Some(expanded),
                Err(reason) => expansion_error = Some(reason),
            }
        }
        if schema.is_none() {
            schema = self.encode_unexpanded(payload, identity, out)?;
        }
        for field in self.format.envelope.iter().flatten() {
            let value = row.get(field.index).unwrap_or(Value::Unchanged);
            push_field(out, &field.column, value)?;
        }
        Ok(EncodedPayload {
            schema,
            expansion_error,
        })
    }

    fn encode_unexpanded(
        &mut self,
        payload: Value<'_>,
        identity: &mut EnvelopeIdentity<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Arc<AvroSchema>>, AvroError> {
        let format = &self.format;
        if format.envelope.is_none() {
            return format.unexpanded.encode(payload, out);
        }
        push_field(out, &format.column, payload)?;
        start_key(&mut self.key, identity.version, UNEXPANDED_KEY);
        let derive = || format.derive(format.column.schema(), identity);
        self.cache.get_or_derive(&self.key, derive).map(Some)
    }
}

impl Format {
    /// Derives the schema of a value with this payload.
    fn derive(
        &self,
        payload: &Schema,
        identity: &mut EnvelopeIdentity<'_>,
    ) -> Result<AvroSchema, AvroError> {
        let Some(columns) = &self.envelope else {
            return AvroSchema::derive(payload, &self.options);
        };
        let first = (PAYLOAD_FIELD.into(), payload);
        let others = (columns.iter()).map(|it| (Arc::clone(&it.name), it.column.schema()));
        let fields = std::iter::once(first).chain(others);
        let fields = fields.map(|(name, schema)| Field {
            name,
            schema: schema.clone(),
        });
        let envelope = Schema {
            name: Some((identity.name)(payload)),
            version: identity.version,
            ..Schema::required(Kind::Struct(fields.collect()))
        };
        AvroSchema::derive(&envelope, &self.options)
    }
}

/// The expansion of one payload.
struct Expander<'e, 'n> {
    format: &'e Format,
    cache: &'e mut DerivedSchemas,
    key: &'e mut Vec<u8>,
    identity: &'e mut EnvelopeIdentity<'n>,
    expansion: Expansion,
    text: &'e str,
}

impl Expander<'_, '_> {
    /// Appends the expanded payload and returns the value's schema. If the payload cannot be
    /// expanded, appends nothing and returns the reason.
    fn encode(
        mut self,
        out: &mut Vec<u8>,
    ) -> Result<Result<Arc<AvroSchema>, ExpansionError>, AvroError> {
        let limit = self.format.limit;
        (limit.check(self.text.as_bytes())).map_err(AvroError::Oversized)?;

        let start = out.len();
        let is_regular = self.scan(out, None);
        let cached = is_regular.then(|| self.cache.get(self.key)).flatten();
        if let Some(Some(schema)) = cached {
            return Ok(Ok(Arc::clone(schema)));
        }
        let is_new_shape = is_regular && cached.is_none();
        out.truncate(start);

        let expanded = match self.expansion.read(self.text, limit) {
            Ok(expanded) => expanded,
            Err(ExpansionFailure::Unsuitable(reason)) => return Ok(Err(reason)),
            Err(ExpansionFailure::Oversized(error)) => return Err(AvroError::Oversized(error)),
        };
        let payload = expanded.to_schema(&self.format.column_name);
        let payload = payload.map_err(AvroError::Oversized)?;

        let mut output = AvroOutput::new(out, self.format.layout);
        (expanded.write_to(&mut output)).map_err(AvroError::Oversized)?;
        output.finish()?;

        start_key(self.key, self.identity.version, SCHEMA_KEY);
        push_schema_key(self.key, &payload);
        let derive = || self.format.derive(&payload, self.identity);
        let schema = self.cache.get_or_derive(self.key, derive)?;
        if is_new_shape && self.text.len() <= MAX_CHECKED_SHAPE_BYTES {
            self.remember_shape(out.get(start..).unwrap_or_default(), &schema);
        }
        Ok(Ok(schema))
    }

    /// Caches the schema for the payload's shape if a scan encodes that shape correctly.
    fn remember_shape(&mut self, body: &[u8], schema: &Arc<AvroSchema>) {
        let (mut scanned, mut members) = (Vec::new(), Members::new());
        let is_correct = self.scan(&mut scanned, Some(&mut members))
            && scanned == body
            && has_regular_names(self.text, &members, self.expansion);
        (self.cache).insert(self.key, is_correct.then(|| Arc::clone(schema)));
    }

    /// Appends the payload to `body` and sets the key to its shape. Returns whether it is regular.
    fn scan(&mut self, body: &mut Vec<u8>, members: Option<&mut Members>) -> bool {
        start_key(self.key, self.identity.version, SHAPE_KEY);
        self.format.layout.push_branch(body);
        let scan = Scan {
            expansion: self.expansion,
            text: self.text,
            offset: 0,
            body,
            shape: self.key,
            members,
        };
        scan.scan().is_some()
    }
}

fn start_key(key: &mut Vec<u8>, version: Option<i32>, tag: u8) {
    clear_key(key);
    push_long(key, version.map_or(i64::MIN, i64::from));
    key.push(tag);
}

/// Appends a column as a field of the envelope.
fn push_field(out: &mut Vec<u8>, column: &Column, value: Value<'_>) -> Result<(), AvroError> {
    let layout = Layout::nested(column.schema());
    match push_column(out, column, layout, value)? {
        true => Ok(()),
        false => layout.push_data(out, column.schema(), &Data::Null),
    }
}
