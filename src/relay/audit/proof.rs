//! Decides whether a record proves that a row was delivered.
//!
//! It does if it has the same connector, topic, id, key and value. `audit`, `find`, gap resolution
//! and cleanup all use this definition. Avro keys and values are compared as decoded values, so a
//! record whose schema is unknown proves nothing. Except in cleanup, a value with `now()` or `uuid()` is
//! not compared.
//!
//! Without the router, a record proves a row if it is the insert of that table and primary key. Cleanup
//! compares all columns too, and so does a dead letter's checksum.
//!
//! The columns are also compared if the key can be ambiguous: the transforms make a delete look
//! like an insert, or the id is no UUID and either the audit is a gap's, or tables share a topic
//! without being named in their records. The dead letter of an update or a delete proves no row
//! that can be sent.

use std::borrow::Cow;
use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;

use crate::config::{ContextHeaders, Settings};
use crate::model::Record;
use crate::relay::delivery::{DEAD_LETTER_CHECKSUM, DEAD_LETTER_ID, DEAD_LETTER_OPERATION};
use crate::relay::event::ids::{IdHash, decode_id};
use crate::relay::event::{ChangeRecord, RecordDecoder};
use crate::router::ID_HEADER;
use crate::sink::ConsumedRecord;
use crate::translate::Operation;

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

    /// Returns the digest of an unrouted table's row, which all of its changes share.
    pub(super) fn of_change(id: &[u8], change: &ChangeRecord) -> Self {
        Self {
            id: IdHash::new(id),
            content: change.row as u32,
        }
    }

    /// Like [`Self::of_change`], but it also depends on the row's values.
    pub(in crate::relay) fn of_values(id: &[u8], change: &ChangeRecord) -> Self {
        Self {
            id: IdHash::new(id),
            content: change.values as u32,
        }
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

impl RecordOrigin {
    /// `is_own` says whether the connector that the record names is this one.
    fn of(id: &[u8], is_own: Option<bool>) -> Self {
        match is_own {
            _ if is_uuid(id) => Self::Own,
            Some(true) => Self::Own,
            Some(false) => Self::Other,
            None => Self::Unnamed,
        }
    }
}

/// What a record says about an event.
pub(in crate::relay) struct Evidence<'r> {
    pub(in crate::relay) id: Cow<'r, [u8]>,
    pub(in crate::relay) digest: Digest,
    /// The key and value as they are compared.
    pub(in crate::relay) parts: [Option<Cow<'r, [u8]>>; 2],
    pub(in crate::relay) is_dead_letter: bool,
    /// Whether the dead letter is that of an update or a delete.
    pub(in crate::relay) is_later_change: bool,
    /// The checksum of the unrouted row that the dead letter stands for.
    pub(in crate::relay) row_checksum: Option<u32>,
    pub(in crate::relay) origin: RecordOrigin,
    /// Set if the record is from an unrouted table.
    pub(in crate::relay) change: Option<ChangeRecord>,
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
        let mut is_later_change = false;
        let mut row_checksum = None;
        for (name, value) in record.headers() {
            match name {
                ID_HEADER => id = id.or(value),
                DEAD_LETTER_ID => dead_letter_id = value,
                DEAD_LETTER_OPERATION => is_later_change = true,
                DEAD_LETTER_CHECKSUM => row_checksum = value.and_then(parse_checksum),
                name if name == connector_header => sender = value,
                _ => {}
            }
        }
        let is_own = sender.map(|sender| *decode_id(sender) == *connector.as_bytes());

        let parts = [record.key(), record.value()];
        if dead_letter_id.is_none()
            && let Some(change) = decoder.read_change(record.topic(), parts, || record.headers())
        {
            return Self::of_change(change, is_own);
        }

        let id = dead_letter_id.map(Cow::Borrowed).or(id.map(decode_id))?;
        let origin = RecordOrigin::of(&id, is_own);
        let [key, value] = match dead_letter_id.is_some() {
            true => parts.map(|part| part.map(Cow::Borrowed)),
            false => decoder.decode(parts, || record.headers()),
        };
        Some(Self {
            digest: Digest::new(&id, record.topic(), key.as_deref(), value.as_deref()),
            parts: [key, value],
            id,
            is_dead_letter: dead_letter_id.is_some(),
            is_later_change,
            row_checksum,
            origin,
            change: None,
        })
    }

    fn of_change(mut change: ChangeRecord, is_own: Option<bool>) -> Option<Self> {
        let id = change.id.take()?;
        Some(Self {
            digest: Digest::of_change(&id, &change),
            parts: [change.key.take().map(Cow::Owned), None],
            is_dead_letter: false,
            is_later_change: false,
            row_checksum: None,
            origin: RecordOrigin::of(&id, is_own.or(change.is_own)),
            id: id.into(),
            change: Some(change),
        })
    }

    pub(in crate::relay) fn operation(&self) -> Operation {
        let change = self.change.as_ref();
        change.map_or(Operation::Insert, |change| change.operation)
    }

    /// Returns whether this is the dead letter of a change that was sent without the router.
    pub(super) const fn is_unrouted_dead_letter(&self) -> bool {
        self.is_later_change || self.row_checksum.is_some()
    }

    /// Returns whether the id can be that of a row. `has_row_ids` says so for the `id` header.
    pub(super) const fn names_row(&self, has_row_ids: bool) -> bool {
        has_row_ids || self.is_dead_letter || self.change.is_some()
    }
}

/// Returns the name by which the connector's records identify it.
pub(in crate::relay) fn connector_name(config: &Settings) -> String {
    config.topic_prefix.clone()
}

fn parse_checksum(header: &[u8]) -> Option<u32> {
    std::str::from_utf8(header).ok()?.parse().ok()
}

pub(super) fn is_uuid(id: &[u8]) -> bool {
    uuid::Uuid::try_parse_ascii(id).is_ok()
}

pub(super) fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}
