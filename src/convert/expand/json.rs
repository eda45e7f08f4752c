//! Writes an expanded payload as JsonConverter does, without building its value.

use super::number::{format_unrounded, is_short};
use super::{Expanded, Output, OversizedPayload};
use crate::convert::json::{self, JsonStyle};
use crate::convert::{ConvertError, Converter, Data, Kind, Schema, push_integer};

/// The options of a JsonConverter that writes expanded payloads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JsonWriter {
    style: JsonStyle,
}

impl JsonWriter {
    /// Returns `None` unless the converter writes structs as JSON.
    pub(crate) fn new(converter: &Converter) -> Option<Self> {
        Some(Self {
            style: converter.json_style(&Schema::optional(Kind::Struct([].into())))?,
        })
    }

    /// Returns the payload's schema if records include it, and otherwise a struct without fields.
    pub(crate) fn schema(
        self,
        payload: &Expanded<'_>,
        name: &str,
    ) -> Result<Schema, OversizedPayload> {
        if self.style.has_schemas {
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
    ) -> Result<Result<(), ConvertError>, OversizedPayload> {
        if self.style.has_schemas {
            json::push_envelope_start(out, schema, self.style);
        }
        let mut output = JsonOutput(out);

        if let (Kind::Struct(fields), Some(Data::Struct(values))) = (&schema.kind, envelope) {
            output.start_struct(fields.len());
            for (index, (field, value)) in fields.iter().zip(values).enumerate() {
                output.start_field(index, &field.name);
                if index == 0 {
                    self.write_payload(payload, &mut output)?;
                } else if let Err(error) =
                    json::push_data(output.0, &field.schema, value, self.style)
                {
                    return Ok(Err(error));
                }
            }
            output.end_struct();
        } else {
            self.write_payload(payload, &mut output)?;
        }

        if self.style.has_schemas {
            output.0.extend_from_slice(json::ENVELOPE_END);
        }
        Ok(Ok(()))
    }

    /// Without schemas, the payload is copied if the nulls for absent members make it too large.
    fn write_payload(
        self,
        payload: &Expanded<'_>,
        output: &mut JsonOutput<'_>,
    ) -> Result<(), OversizedPayload> {
        let start = output.size();
        let result = payload.write_to(output);
        if self.style.has_schemas || !payload.limit.fits_only_as_written(output.size() - start) {
            return result;
        }

        output.0.truncate(start);
        output.push_json(payload.document.text());
        Ok(())
    }
}

/// An output that appends JSON, in which every value keeps its own type.
pub(super) struct JsonOutput<'o>(pub(super) &'o mut Vec<u8>);

impl Output for JsonOutput<'_> {
    const NEEDS_TYPES: bool = false;

    fn size(&self) -> usize {
        self.0.len()
    }

    fn push_null(&mut self) {
        self.push_json("null");
    }

    fn push_boolean(&mut self, value: bool) {
        self.push_json(if value { "true" } else { "false" });
    }

    fn push_integer(&mut self, value: i64, _: bool) {
        push_integer(self.0, value);
    }

    fn push_decimal(&mut self, written: &str, nearest: f64) {
        if let Some(text) = verbatim_decimal(nearest, written) {
            return self.push_json(text);
        }
        let printed = format_unrounded(nearest, written);
        self.push_json(printed.as_deref().unwrap_or(written));
    }

    fn push_json(&mut self, json: &str) {
        self.0.extend_from_slice(json.as_bytes());
    }

    fn push_string(&mut self, text: &str) {
        json::push_string(self.0, text);
    }

    fn start_array(&mut self, _: usize) {
        self.0.push(b'[');
    }

    fn start_element(&mut self, index: usize) {
        json::push_separator(self.0, index);
    }

    fn end_array(&mut self) {
        self.0.push(b']');
    }

    fn start_struct(&mut self, _: usize) {
        self.0.push(b'{');
    }

    fn start_field(&mut self, index: usize, name: &str) {
        json::push_separator(self.0, index);
        json::push_string(self.0, name);
        self.0.push(b':');
    }

    fn end_struct(&mut self) {
        self.0.push(b'}');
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
    written.get(..length).filter(|text| is_short(text))
}
