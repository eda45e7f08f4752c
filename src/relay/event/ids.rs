//! Compact sets of event IDs.

use std::borrow::Cow;
use std::hash::{BuildHasher, Hasher};

use foldhash::quality::FixedState;

use crate::model::parse_binary_id;
use crate::translate::{Event, EventTranslator};

/// A hash of an event ID, for storing large numbers of IDs. Two IDs collide with a probability of
/// one in 2^64.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct IdHash(u64);

impl IdHash {
    /// Hashes an ID as a row or a header has it. The spelling of a UUID or of 16 bytes makes no
    /// difference, and neither does the wrapping of an unsigned 64-bit number.
    pub(crate) fn new(id: &[u8]) -> Self {
        let wrapped = id.starts_with(b"-").then(|| {
            let number: i64 = str::from_utf8(id).ok()?.parse().ok()?;
            Some(number.cast_unsigned().to_string())
        });
        let wrapped = wrapped.flatten();
        let id = wrapped.as_ref().map_or(id, |it| it.as_bytes());
        Self(match parse_binary_id(id) {
            Some(bytes) => FixedState::default().hash_one(u128::from_be_bytes(bytes)),
            None => FixedState::default().hash_one(id),
        })
    }

    /// Hashes a row's ID together with its key and payload, because IDs need not be unique.
    pub(crate) fn of_row(translator: &EventTranslator, event: &Event<'_>) -> Option<Self> {
        if translator.is_change(event) {
            let mut hasher = FixedState::default().build_hasher();
            translator.hash_change(event, &mut hasher);
            return Some(Self(hasher.finish()));
        }

        let row = (
            translator.row_id(event)?,
            translator.raw_key_and_payload(event),
        );
        Some(Self(FixedState::default().hash_one(row)))
    }

    /// Returns which of `count` equal ranges of hashes contains this one.
    pub(crate) fn bucket(self, count: usize) -> usize {
        ((u128::from(self.0) * count as u128) >> u64::BITS) as usize
    }

    /// Returns whether the hash belongs to the given shard, out of the given number of shards.
    pub(crate) fn is_in_shard(self, shard: u64, shard_count: u64) -> bool {
        self.0.checked_rem(shard_count).unwrap_or_default() == shard
    }
}

/// Recovers the database representation of a string or integer from any converter's output.
/// `JsonConverter` quotes strings, and with `schemas.enable` wraps the value in an envelope.
pub(crate) fn decode_id(value: &[u8]) -> Cow<'_, [u8]> {
    use serde_json::Value;
    if !matches!(value.first(), Some(b'"' | b'{')) {
        return Cow::Borrowed(value);
    }
    let json = match serde_json::from_slice(value) {
        Ok(Value::Object(mut envelope)) => envelope.remove("payload"),
        Ok(json) => Some(json),
        Err(_) => None,
    };
    match json {
        Some(Value::String(text)) => Cow::Owned(text.into_bytes()),
        Some(Value::Number(number)) => Cow::Owned(number.to_string().into_bytes()),
        _ => Cow::Borrowed(value),
    }
}

/// A set of IDs, using eight bytes per ID.
#[derive(Debug, Default)]
pub(crate) struct IdSet(Vec<IdHash>);

impl IdSet {
    pub(crate) fn new(mut hashes: Vec<IdHash>) -> Self {
        hashes.sort_unstable();
        hashes.dedup();
        Self(hashes)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, hash: IdHash) -> bool {
        self.0.binary_search(&hash).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_decodes_identically_from_every_converter() {
        for (id, headers) in [
            (
                "0190-a",
                [
                    "0190-a",
                    r#""0190-a""#,
                    r#"{"schema":{"type":"string"},"payload":"0190-a"}"#,
                ],
            ),
            ("17", ["17", r#""17""#, r#"{"schema":{},"payload":17}"#]),
            (r#"{"x"#, [r#"{"x"#; 3]),
        ] {
            for header in headers {
                assert_eq!(decode_id(header.as_bytes()), id.as_bytes(), "{header}");
            }
        }
    }

    #[test]
    fn row_and_header_give_an_id_the_same_hash() {
        let row = IdHash::new(br"\x0190aabbccdd7eef8001020304050000");
        for header in [
            &b"AZCqu8zdfu+AAQIDBAUAAA=="[..],
            b"AZCqu8zdfu-AAQIDBAUAAA==",
            b"0190aabbccdd7eef8001020304050000",
            b"0190AABB-CCDD-7EEF-8001-020304050000",
            b"\x01\x90\xaa\xbb\xcc\xdd\x7e\xef\x80\x01\x02\x03\x04\x05\0\0",
        ] {
            assert_eq!(IdHash::new(header), row);
        }
        assert_ne!(IdHash::new(b"AZCqu8zdfu+AAQIDBAUAAQ=="), row);
        assert_eq!(IdHash::new(b"-1"), IdHash::new(b"18446744073709551615"));
        assert_ne!(IdHash::new(b"-1"), IdHash::new(b"1"));
    }

    #[test]
    fn set_contains_each_id_once() {
        let hash = |id: &str| IdHash::new(id.as_bytes());
        let ids = IdSet::new(["a", "b", "c", "b"].map(hash).to_vec());
        assert_eq!(ids.len(), 3);
        assert!(ids.contains(hash("c")) && !ids.contains(hash("d")));
    }

    #[test]
    fn each_id_belongs_to_exactly_one_shard() {
        for id in ["a", "b", "c"] {
            let hash = IdHash::new(id.as_bytes());
            let shards = (0..3).filter(|shard| hash.is_in_shard(*shard, 3));
            assert_eq!(shards.count(), 1);
        }
    }
}
