//! Encodes the key and headers that selectors take from a column's JSON.

use std::borrow::Cow;
use std::ops::Range;

use super::avro::AvroSerializer;
use super::payload::write;
use super::problem::TranslationFailure;
use crate::convert::avro::{ColumnEncoder, Input};
use crate::convert::{ConvertError, Converter, Encoder, Piece, Schema};
use crate::model::{Header, Value};
use crate::router::{Part, RecordHeader, Selector};

/// The prefixes of the headers that outboxd and Debezium add, and that `audit` and the sinks trust.
const RESERVED_PREFIXES: [&str; 2] = ["__outboxd.", "__debezium."];
/// The buffers are freed once the names of one event have exceeded this size.
const MAX_RETAINED_BYTES: usize = 64 * 1024;

/// A function that returns whether the sink treats two header names as the same header.
pub(crate) type HeaderEquivalence = fn(&str, &str) -> bool;

/// The encoder for a record's key.
pub(super) enum KeyEncoder {
    Column(Encoder),
    /// A JSON field, which is encoded as a string.
    Field(Box<Selector>, Encoder),
    /// A column, or a JSON field in it, whose encoding the Avro serialiser completes.
    Avro(Option<Box<Selector>>, Box<ColumnEncoder>),
    None,
}

impl KeyEncoder {
    /// Encodes the key, given the value of the key column. A missing key is a Kafka null with every
    /// converter, because an encoded null would put all such records in one partition.
    pub(super) fn encode<'a>(
        &self,
        column: Value<'a>,
        avro: Option<&mut AvroSerializer>,
        arena: &mut Vec<u8>,
    ) -> Result<Piece<'a>, TranslationFailure> {
        let (key, encoder) = match self {
            Self::Column(encoder) => return Ok(encoder.encode(column, arena)?),
            Self::Field(selector, encoder) => (selector.key(column_text(column)?)?, encoder),
            Self::Avro(selector, encoder) => {
                if let Some(avro) = avro {
                    encode_avro_key(selector.as_deref(), encoder, column, avro)?;
                }
                return Ok(Piece::Null);
            }
            Self::None => return Ok(Piece::Null),
        };
        Ok(match key {
            None => Piece::Null,
            Some(Cow::Borrowed(key)) => encoder.encode(Value::Text(key.as_bytes()), arena)?,
            Some(Cow::Owned(key)) => {
                let start = arena.len();
                if let Piece::Borrowed(key) = encoder.encode(Value::Text(key.as_bytes()), arena)? {
                    arena.extend_from_slice(key);
                }
                Piece::Arena(start..arena.len())
            }
        })
    }
}

fn encode_avro_key(
    selector: Option<&Selector>,
    encoder: &ColumnEncoder,
    column: Value<'_>,
    avro: &mut AvroSerializer,
) -> Result<(), TranslationFailure> {
    let selected = match selector {
        Some(selector) => Some(selector.key(column_text(column)?)?),
        None => None,
    };
    let key = match &selected {
        None => column,
        Some(Some(key)) => Value::Text(key.as_bytes()),
        Some(None) => return Ok(()),
    };
    match avro.selects_schema() {
        true => Ok(avro.set_input(Input::from_column(encoder.column(), key)?)?),
        false => Ok(avro.set_body(|body| encoder.encode(key, body))?),
    }
}

/// The current event's headers from the message options. Their values are in the arena.
#[derive(Debug)]
pub(crate) struct SelectedHeaders {
    is_same_header: HeaderEquivalence,
    /// The concatenated names.
    names: String,
    headers: Vec<(Range<usize>, Piece<'static>)>,
    /// See [`Self::displaced`].
    displaced: Vec<(Range<usize>, Piece<'static>)>,
}

impl SelectedHeaders {
    pub(super) fn new(is_same_header: HeaderEquivalence) -> Self {
        Self {
            is_same_header,
            names: String::new(),
            headers: Vec::new(),
            displaced: Vec::new(),
        }
    }

    pub(super) fn clear(&mut self) {
        if self.names.capacity() > MAX_RETAINED_BYTES {
            *self = Self::new(self.is_same_header);
        }
        self.names.clear();
        self.headers.clear();
        self.displaced.clear();
    }

    /// Adds a header, unless its value is NULL. Bytes that are not text bypass the converter.
    pub(super) fn add(
        &mut self,
        name: &str,
        value: Option<&[u8]>,
        converter: &Converter,
        arena: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        let Some(bytes) = value else {
            return Ok(());
        };
        let value = match std::str::from_utf8(bytes) {
            Ok(text) => write(converter, (&Schema::text(), &text.into()), arena)?,
            Err(_) => {
                arena.extend_from_slice(bytes);
                Piece::Arena(arena.len() - bytes.len()..arena.len())
            }
        };
        let start = self.names.len();
        self.names.push_str(name);
        self.headers.push((start..self.names.len(), value));
        Ok(())
    }

    /// Adds the headers in `json`. A member is skipped if it would duplicate one of the event's
    /// `own` headers or one that has been added, or has a reserved name.
    pub(super) fn select<'n>(
        &mut self,
        (selector, json): (&Selector, Option<&[u8]>),
        own: impl Iterator<Item = &'n str> + Clone,
        converter: &Converter,
        arena: &mut Vec<u8>,
    ) -> Result<(), TranslationFailure> {
        let named = self.headers.len();
        for (name, text) in selector.headers(json)? {
            let is_taken = |is_same: HeaderEquivalence| {
                own.clone().any(|other| is_same(other, &name))
                    || self.names().take(named).any(|other| is_same(other, &name))
            };
            let is_reserved = RESERVED_PREFIXES.iter().any(|it| name.starts_with(it));
            if is_reserved || is_taken(|first, second| first == second) {
                continue;
            }

            let is_displaced = is_taken(self.is_same_header);
            self.add(&name, Some(text.as_bytes()), converter, arena)?;
            if is_displaced {
                self.displaced.extend(self.headers.pop());
            }
        }
        Ok(())
    }

    /// Moves the headers, apart from the displaced ones, to a Connect record's.
    pub(super) fn move_to(&mut self, headers: &mut Vec<RecordHeader>, arena: &[u8]) {
        let selected = self.headers(arena);
        headers.extend(selected.map(|it| RecordHeader::new(it.name, Part::converted(it.value))));
        self.headers.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.headers.is_empty()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.headers.iter().map(|(name, _)| self.name(name))
    }

    pub(super) fn headers<'a>(&'a self, arena: &'a [u8]) -> impl Iterator<Item = Header<'a>> {
        self.headers.iter().map(move |(name, value)| Header {
            name: self.name(name),
            value: value.bytes(arena),
        })
    }

    /// Returns the members that would set the same property as one of the event's own headers. If they
    /// precede that header, the sink sends them as ordinary ones.
    pub(super) fn displaced<'a>(&'a self, arena: &'a [u8]) -> impl Iterator<Item = Header<'a>> {
        self.displaced.iter().map(move |(name, value)| Header {
            name: self.name(name),
            value: value.bytes(arena),
        })
    }

    fn name(&self, range: &Range<usize>) -> &str {
        self.names.get(range.clone()).unwrap_or_default()
    }
}

/// Returns a column's text, or `None` for NULL. A selector never uses the column's default.
pub(super) fn column_text(value: Value<'_>) -> Result<Option<&[u8]>, ConvertError> {
    match value {
        Value::Text(text) => Ok(Some(text)),
        Value::Null => Ok(None),
        Value::Unchanged => Err(ConvertError::Unchanged),
    }
}
