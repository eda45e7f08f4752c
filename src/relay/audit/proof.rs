//! Decides whether a record proves that a row was delivered.
//!
//! It does if it has the same connector, topic, id, key and value. `audit`, `find`, gap resolution
//! and cleanup all use this definition. Avro keys and values are compared as decoded values, so a
//! record whose schema is unknown proves nothing. Except in cleanup, a value with `now()` or `uuid()` is
//! not compared.

use std::borrow::Cow;
use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;

use crate::config::{ContextHeaders, Settings};
use crate::model::Record;
use crate::relay::delivery::DEAD_LETTER_ID;
use crate::relay::event::RecordDecoder;
use crate::relay::event::ids::{IdHash, decode_id};
use crate::router::ID_HEADER;
use crate::sink::ConsumedRecord;

/// The hashes by which a row and its record are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::relay) struct Digest {
    pub(super) id: IdHash,
    /// The hash of the topic, key and value. It only has to distinguish events with the same id.
    pub(super) content: u32,
}

impl Digest {
    pub(super) fn new(id: &[u8], topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        Self {
            id: IdHash::new(id),
            content: hash((topic, key, value)) as u32,
        }
    }

    /// Returns the digest of the record that a row produces.
    pub(in crate::relay) fn of_row(id: &[u8], record: &Record<'_>) -> Self {
        Self::new(id, record.topic, record.key, record.value)
    }

    /// Returns the digest of a row that produces no record. Only a dead letter can account for it.
    pub(super) fn of_unsendable_row(id: &[u8]) -> Self {
        Self::new(id, "", None, None)
    }
}

/// The connector that a record comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) enum RecordOrigin {
    /// The record names this connector, or has a UUID, which no other event shares.
    Own,
    /// The record names no connector.
    Unnamed,
    Other,
}

/// What a record says about an event.
pub(in crate::relay) struct Evidence<'r> {
    pub(in crate::relay) id: Cow<'r, [u8]>,
    pub(in crate::relay) digest: Digest,
    /// The key and value as they are compared.
    pub(in crate::relay) parts: [Option<Cow<'r, [u8]>>; 2],
    pub(in crate::relay) is_dead_letter: bool,
    pub(in crate::relay) origin: RecordOrigin,
}

impl<'r> Evidence<'r> {
    /// Returns `None` if the record has no event id. `connector` is from [`connector_name`].
    pub(in crate::relay) fn of_record(
        record: &'r ConsumedRecord<'_>,
        connector: &str,
        decoder: &mut RecordDecoder,
    ) -> Option<Self> {
        let [connector_header, ..] = ContextHeaders::NAMES;
        let (mut id, mut dead_letter_id, mut sender) = (None, None, None);
        for (name, value) in record.headers() {
            match name {
                ID_HEADER => id = id.or(value),
                DEAD_LETTER_ID => dead_letter_id = value,
                name if name == connector_header => sender = value,
                _ => {}
            }
        }
        let id = dead_letter_id.map(Cow::Borrowed).or(id.map(decode_id))?;
        let origin = match sender {
            _ if is_uuid(&id) => RecordOrigin::Own,
            Some(sender) if *decode_id(sender) == *connector.as_bytes() => RecordOrigin::Own,
            Some(_) => RecordOrigin::Other,
            None => RecordOrigin::Unnamed,
        };
        let parts = [record.key(), record.value()];
        let [key, value] = match dead_letter_id.is_some() {
            true => parts.map(|part| part.map(Cow::Borrowed)),
            false => decoder.decode(parts, || record.headers()),
        };
        Some(Self {
            digest: Digest::new(&id, record.topic(), key.as_deref(), value.as_deref()),
            parts: [key, value],
            id,
            is_dead_letter: dead_letter_id.is_some(),
            origin,
        })
    }

    /// Returns whether the id can be that of a row. `has_row_ids` says so for the `id` header.
    pub(super) const fn names_row(&self, has_row_ids: bool) -> bool {
        has_row_ids || self.is_dead_letter
    }
}

/// Returns the name by which the connector's records identify it.
pub(in crate::relay) fn connector_name(config: &Settings) -> String {
    config.topic_prefix.clone()
}

pub(super) fn is_uuid(id: &[u8]) -> bool {
    uuid::Uuid::try_parse_ascii(id).is_ok()
}

pub(super) fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}
