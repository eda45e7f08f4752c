//! Encoders for columns and for Kafka Connect values.

use std::sync::Arc;

use super::binary::{Layout, insert_length, or_default, push_bytes};
use super::cache::{DerivedSchemas, clear_key, push_schema_key};
use super::{AvroEncodingOptions, AvroError, AvroSchema};
use crate::convert::column::ValueParser;
use crate::convert::{Column, ConvertError, Data, Schema, bytes};
use crate::model::Value;

/// The encoder for a key or value that consists of one column.
#[derive(Debug, Clone)]
pub(crate) struct ColumnEncoder {
    column: Column,
    layout: Layout,
    schema: Arc<AvroSchema>,
}

impl ColumnEncoder {
    /// Creates an encoder for the values of `column`.
    ///
    /// # Errors
    /// Returns an error if the column has no Avro schema.
    pub(crate) fn new(column: &Column, options: &AvroEncodingOptions) -> Result<Self, AvroError> {
        Ok(Self {
            schema: Arc::new(AvroSchema::derive(column.schema(), options)?),
            layout: Layout::root(column.schema(), options.flavour),
            column: column.clone(),
        })
    }

    pub(crate) fn column(&self) -> &Column {
        &self.column
    }

    /// Appends the body and returns its schema. NULL is encoded as the column's default. Without
    /// one it is a Kafka null, for which nothing is appended and `None` is returned.
    ///
    /// # Errors
    /// Returns an error if the value cannot be represented. Any partial output must be discarded.
    pub(crate) fn encode(
        &self,
        value: Value<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Arc<AvroSchema>>, AvroError> {
        let is_present = push_column(out, &self.column, self.layout, value)?;
        Ok(is_present.then(|| Arc::clone(&self.schema)))
    }
}

/// Appends a column's value. Returns `false` and appends nothing if it is null.
pub(super) fn push_column(
    out: &mut Vec<u8>,
    column: &Column,
    layout: Layout,
    value: Value<'_>,
) -> Result<bool, AvroError> {
    let data = match (value, column.parser()) {
        (Value::Unchanged, _) => return Err(ConvertError::Unchanged.into()),
        (Value::Null, _) => Data::Null,
        (Value::Text(text), ValueParser::Text) => {
            std::str::from_utf8(text).map_err(|_| ConvertError::NotUtf8)?;
            layout.push_branch(out);
            push_bytes(out, text);
            return Ok(true);
        }
        (Value::Text(text), ValueParser::Bytes) => {
            layout.push_branch(out);
            let start = out.len();
            bytes::push_bytes(out, text)?;
            if layout.has_length {
                insert_length(out, start, out.len() - start);
            }
            return Ok(true);
        }
        (Value::Text(text), _) => column.read(text)?,
    };
    push_unless_null(out, column.schema(), layout, &data)
}

fn push_unless_null(
    out: &mut Vec<u8>,
    schema: &Schema,
    layout: Layout,
    data: &Data,
) -> Result<bool, AvroError> {
    if schema.optional && or_default(schema, data).is_null() {
        return Ok(false);
    }
    layout.push_data(out, schema, data)?;
    Ok(true)
}

/// The encoder for values of any schema.
#[derive(Debug)]
pub(crate) struct DataEncoder {
    options: AvroEncodingOptions,
    cache: DerivedSchemas,
    key: Vec<u8>,
}

impl DataEncoder {
    pub(crate) fn new(options: &AvroEncodingOptions) -> Self {
        Self {
            options: options.clone(),
            cache: DerivedSchemas::default(),
            key: Vec::new(),
        }
    }

    /// Appends the body and returns its schema, or returns `None` for a Kafka null.
    ///
    /// # Errors
    /// Returns an error if the schema or value cannot be represented. Any partial output must be
    /// discarded.
    pub(crate) fn encode(
        &mut self,
        schema: &Schema,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<Option<Arc<AvroSchema>>, AvroError> {
        if !self.push_body(schema, data, out)? {
            return Ok(None);
        }
        self.derive(schema).map(Some)
    }

    /// Like [`Self::encode`], without the schema. Returns `false` for a Kafka null.
    pub(crate) fn push_body(
        &self,
        schema: &Schema,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<bool, AvroError> {
        let layout = Layout::root(schema, self.options.flavour);
        push_unless_null(out, schema, layout, data)
    }

    /// Returns the Avro schema for the values of `schema`.
    ///
    /// # Errors
    /// Returns an error if a name is not valid in Avro.
    pub(crate) fn derive(&mut self, schema: &Schema) -> Result<Arc<AvroSchema>, AvroError> {
        clear_key(&mut self.key);
        push_schema_key(&mut self.key, schema);
        let derive = || AvroSchema::derive(schema, &self.options);
        let derived = self.cache.get_or_derive(&self.key, derive);

        // A large key must not wait for the next event to return its memory.
        clear_key(&mut self.key);
        derived
    }
}
