//! Writes an expanded payload as JsonConverter does, without building its value.

use super::{Expanded, ExpansionFailure, JsonNumber, Output};
use crate::convert::json::{self, JsonStyle};
use crate::convert::{ConvertError, Converter, Data, Kind, Schema, java_float, push_integer};

/// Java prints a decimal with this many digits as it is written. Its anomalies need about 16.
const MAX_VERBATIM_DIGITS: usize = 12;

/// The options of a JsonConverter that writes expanded payloads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JsonWriter {
    style: JsonStyle,
    has_schemas: bool,
}

impl JsonWriter {
    /// Returns `None` unless the converter writes structs as JSON.
    pub(crate) fn new(converter: &Converter) -> Option<Self> {
        Some(Self {
            style: converter.json_style(&Schema::optional(Kind::Struct([].into())))?,
            has_schemas: converter.has_schemas(),
        })
    }

    /// Returns the payload's schema if records include it, and otherwise a struct without fields.
    pub(crate) fn schema(
        self,
        payload: &Expanded<'_>,
        name: &str,
    ) -> Result<Schema, ExpansionFailure> {
        if self.has_schemas {
            return payload.to_schema(name);
        }
        Ok(Schema::optional(Kind::Struct([].into())))
    }

    /// Appends the same bytes as [`Converter::write`]. `schema` comes from [`Self::schema`], unless
    /// the value is an `envelope`: then it is that struct's, and the payload replaces the first field.
    ///
    /// # Errors
    /// The outer error is the expansion's, and the inner one the converter's. After either, any
    /// partial output must be discarded.
    pub(crate) fn write(
        self,
        payload: &Expanded<'_>,
        schema: &Schema,
        envelope: Option<&Data>,
        out: &mut Vec<u8>,
    ) -> Result<Result<(), ConvertError>, ExpansionFailure> {
        if self.has_schemas {
            json::push_envelope_start(out, schema, self.style);
        }
        let mut output = JsonOutput { out, error: None };

        if let (Kind::Struct(fields), Some(Data::Struct(values))) = (&schema.kind, envelope) {
            output.start_struct(fields.len(), false);
            for (index, (field, value)) in fields.iter().zip(values).enumerate() {
                output.start_field(index, &field.name);
                if index == 0 {
                    payload.write_to(&mut output)?;
                } else if let Err(error) =
                    json::push_data(output.out, &field.schema, value, self.style)
                {
                    output.error.get_or_insert(error);
                }
            }
            output.end_struct();
        } else {
            payload.write_to(&mut output)?;
        }

        if self.has_schemas {
            output.out.extend_from_slice(json::ENVELOPE_END);
        }
        Ok(output.error.map_or(Ok(()), Err))
    }
}

struct JsonOutput<'o> {
    out: &'o mut Vec<u8>,
    /// The converter's first error. It counts only if the whole payload can be expanded.
    error: Option<ConvertError>,
}

impl Output for JsonOutput<'_> {
    fn size(&self) -> usize {
        self.out.len()
    }

    fn push_null(&mut self, is_allowed: bool) {
        if !is_allowed {
            self.error = Some(ConvertError::NullInRequired);
        }
        self.out.extend_from_slice(b"null");
    }

    fn push_boolean(&mut self, value: bool) {
        let text = if value { "true" } else { "false" };
        self.out.extend_from_slice(text.as_bytes());
    }

    fn push_number(&mut self, value: JsonNumber, written: &str) {
        match value {
            JsonNumber::Int32(value) | JsonNumber::Int64(value) => push_integer(self.out, value),
            JsonNumber::Float64(value) => match verbatim_decimal(value, written) {
                Some(text) => self.out.extend_from_slice(text.as_bytes()),
                None => json::push_float(self.out, &java_float::format_double(value)),
            },
        }
    }

    fn push_string(&mut self, text: &str) {
        json::push_string(self.out, text);
    }

    fn start_array(&mut self, _: usize) {
        self.out.push(b'[');
    }

    fn start_element(&mut self, index: usize) {
        json::push_separator(self.out, index);
    }

    fn end_array(&mut self) {
        self.out.push(b']');
    }

    fn start_struct(&mut self, _: usize, _: bool) {
        self.out.push(b'{');
    }

    fn start_field(&mut self, index: usize, name: &str) {
        json::push_separator(self.out, index);
        json::push_string(self.out, name);
        self.out.push(b':');
    }

    fn end_struct(&mut self) {
        self.out.push(b'}');
    }
}

/// Returns Java's text for a short decimal such as a price: the written one without trailing zeros.
/// This avoids the arithmetic of `Double.toString`, which would dominate the time for an order.
fn verbatim_decimal(value: f64, written: &str) -> Option<&str> {
    let is_plain = (1e-3..1e7).contains(&value.abs()) && !written.contains(['e', 'E']);
    if !is_plain {
        return None;
    }

    let trimmed = written.trim_end_matches('0');
    let length = trimmed.len() + usize::from(trimmed.ends_with('.'));
    written
        .get(..length)
        .filter(|_| length <= MAX_VERBATIM_DIGITS + 1)
}
