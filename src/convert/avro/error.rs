//! Errors of Avro conversion.

use crate::convert::{ConvertError, OversizedPayload};
use crate::model::ErrorClass;

/// The reason that a value cannot be converted to or from Avro. Messages never include a value, or
/// the name of a payload's member.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AvroError {
    #[error(transparent)]
    Value(#[from] ConvertError),
    #[error("{0}")]
    Oversized(OversizedPayload),
    #[error(
        "the value is NULL or NaN but the column is NOT NULL, which its Avro schema cannot represent; \
         drop the NOT NULL constraint until the row has been sent"
    )]
    NullInRequired,
    #[error(
        "'{0}' is not a valid name for an Avro record; change the payload column or the route value together with the application, or set \
         scrub.invalid.names=true for Confluent's converter"
    )]
    RecordName(String),
    #[error(
        "'{0}' is not a valid name for an Avro field; give it an alias of letters, digits and underscores in \
         table.fields.additional.placement"
    )]
    EnvelopeFieldName(String),
    #[error(
        "the name of a column or JSON member is not valid in Avro, which allows letters, digits and underscores; set \
         scrub.invalid.names=true for Confluent's converter, or field.name.adjustment.mode=avro: the \
         connector's for a column, or the event router's for a member"
    )]
    MemberName,
    #[error(
        "a number in the payload has more digits than a double keeps, which is its type in a derived Avro \
         schema; register a schema that gives it a decimal field, and have the converter use the latest version"
    )]
    RoundedNumber,
    #[error("two fields or two different objects have the same name in Avro; rename one of them")]
    DuplicateName,
    #[error("the registry's schema is not valid Avro: {0}")]
    InvalidSchema(String),
    /// `path` consists of field names from the registry's schema.
    #[error(
        "the registry's schema cannot read this event's schema at {path}: {reason}; register a compatible \
         version, or set latest.compatibility.strict=false to check only the values"
    )]
    Incompatible { path: String, reason: String },
    #[error(
        "the event does not fit the registry's schema at {path}: {reason}; correct the event, or register \
         a version that fits it"
    )]
    Mismatch { path: String, reason: String },
    #[error("the bytes are not a valid Avro encoding for their schema")]
    Malformed,
}

impl AvroError {
    /// Returns the error class, which determines how the relay handles the error (rule R9).
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Value(error) => error.class(),
            Self::EnvelopeFieldName(_) | Self::InvalidSchema(_) => ErrorClass::Fatal,
            Self::NullInRequired
            | Self::Oversized(_)
            | Self::RecordName(_)
            | Self::MemberName
            | Self::RoundedNumber
            | Self::DuplicateName
            | Self::Incompatible { .. }
            | Self::Mismatch { .. }
            | Self::Malformed => ErrorClass::Poison,
        }
    }
}
