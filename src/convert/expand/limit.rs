//! The sizes beyond which a payload is refused instead of expanded.
//!
//! All are multiples of the largest record that the sink accepts, or else of the payload, as the
//! manual's memory formula is. A small payload can exceed them, because each object of an array gets
//! the members of all others, and each nested object is named after its whole path.

use std::fmt;

const MIB: usize = 1024 * 1024;
/// No source has longer values. This also keeps offsets within 32 bits.
const MAX_PAYLOAD_BYTES: usize = 1024 * MIB;

/// The limits of one connector. The default suits a sink whose records have no configured limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ExpansionLimit {
    max_record_bytes: Option<usize>,
}

/// The limits of one payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PayloadLimit {
    payload_bytes: usize,
    /// The size of which the limits are multiples.
    record_bytes: usize,
    /// Whether that size is configured.
    is_configured: bool,
}

/// A part of the expansion that has a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    /// The JSON text. It can shrink, because spaces and nulls are dropped, and Avro has no names.
    Text,
    /// The bytes of the expanded value. Up to this limit, it is the sink that refuses a record.
    Output,
    /// The memory of the schema, which is about four times its length as JSON.
    Schema,
    /// The memory of the schema and the values. A value takes 32 bytes, and at least one in a record.
    Tree,
}

/// The error for a payload that exceeds a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OversizedPayload {
    limit: PayloadLimit,
    measure: Measure,
}

impl ExpansionLimit {
    pub(crate) const fn for_records(max_record_bytes: Option<usize>) -> Self {
        Self { max_record_bytes }
    }

    /// Fails if a text is too long to be parsed.
    pub(crate) fn check(self, text: &[u8]) -> Result<(), OversizedPayload> {
        let limit = self.for_payload(text.len());
        if text.len() > limit.bytes(Measure::Text) {
            return Err(limit.exceeded(Measure::Text));
        }
        Ok(())
    }

    pub(super) fn for_payload(self, payload_bytes: usize) -> PayloadLimit {
        PayloadLimit {
            payload_bytes,
            record_bytes: self.max_record_bytes.unwrap_or(payload_bytes).max(MIB),
            is_configured: self.max_record_bytes.is_some(),
        }
    }
}

impl PayloadLimit {
    pub(super) fn bytes(self, measure: Measure) -> usize {
        let records = |count| self.record_bytes.saturating_mul(count);
        match measure {
            Measure::Text => records(8).min(MAX_PAYLOAD_BYTES),
            Measure::Output if self.is_configured => records(2),
            // The sink may accept it. With the text and the sink's copy, that is seven times the payload.
            Measure::Output => records(3).max(4 * MIB),
            Measure::Schema => records(8),
            Measure::Tree => records(32),
        }
    }

    /// Returns whether a record can hold the payload's text, but not an expanded value of this size.
    pub(super) fn fits_only_as_written(self, expanded_bytes: usize) -> bool {
        let max_bytes = if self.is_configured {
            self.record_bytes
        } else {
            self.bytes(Measure::Output)
        };
        self.payload_bytes <= max_bytes && expanded_bytes > max_bytes
    }

    pub(super) const fn exceeded(self, measure: Measure) -> OversizedPayload {
        OversizedPayload {
            limit: self,
            measure,
        }
    }
}

impl fmt::Display for OversizedPayload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let excess = match self.measure {
            Measure::Text => "it has",
            Measure::Output => "its expanded value would have",
            Measure::Schema => "its schema would take",
            Measure::Tree => "its schema and values would take",
        };
        write!(
            f,
            "the JSON of {} bytes is too large to expand: {excess} more than {} bytes",
            self.limit.payload_bytes,
            self.limit.bytes(self.measure)
        )?;

        f.write_str(if self.limit.is_configured {
            "; to send it, raise `max.request.size`, on which this limit depends, and restart outboxd"
        } else {
            "; write it again with fewer different members, or with less nesting"
        })
    }
}
