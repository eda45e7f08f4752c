//! Avro schemas and binary encoding, as in Confluent's and Apicurio's `AvroConverter`.
//!
//! No Avro crate is used, because a registry can identify a schema by its exact text, and
//! `apache-avro` has no attributes on primitive types.
//!
//! An encoder appends the body of a key or value to a buffer, and returns the [`AvroSchema`] that
//! the converter would register for it. It writes no schema ID and knows no registry. Equal schemas
//! are usually the same `Arc`, and are cheap to hash and compare in any case.
//!
//! | Input | Encoder |
//! |---|---|
//! | A column, such as the key | [`ColumnEncoder`] |
//! | A row's payload, possibly expanded or in an envelope | [`AvroPayloadEncoder`] |
//! | Any other value, such as a heartbeat or a logical message | [`DataEncoder`] |
//!
//! If the converter uses a schema from the registry instead of its own, a [`SelectedSchema`] writes
//! an [`Input`] in place of these encoders. [`ParsedSchema`] decodes a body.

mod binary;
mod cache;
mod compatibility;
mod decode;
mod default;
mod derive;
mod encoder;
mod error;
mod expanded;
mod logical;
mod names;
mod number;
mod obstacle;
mod options;
mod parsed;
mod payload;
mod schema;
mod selected;
mod shape;

pub(crate) use decode::normalize;
pub(crate) use encoder::{ColumnEncoder, DataEncoder};
pub(crate) use error::AvroError;
pub(crate) use obstacle::Outline;
pub(crate) use options::{AvroEncodingOptions, Flavour};
pub(crate) use parsed::ParsedSchema;
pub(crate) use payload::{AvroPayloadEncoder, EnvelopeColumn};
pub(crate) use schema::AvroSchema;
pub(crate) use selected::{Deviations, Input, SelectedSchema};

#[cfg(test)]
mod tests;
