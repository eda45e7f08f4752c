//! Message IDs for a sink that drops a message whose ID it has already seen.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::Instant;

use openssl::sha::Sha256;

use super::{Event, EventTranslator};
use crate::model::finding::Finding;
use crate::model::{Header, Outbox, RateLimit, Relation, TopicName, TypeOid, advice};
use crate::router::{ID_HEADER, MessageId};

/// At least this many IDs are remembered, and at most twice as many, which takes about 2 MB.
const REMEMBERED_IDS: usize = 25_000;

/// The state from which message IDs are derived or checked.
pub(super) struct MessageIds {
    source: MessageId,
    /// Separates the digests of different connectors, and those of a replay from the originals.
    salt: String,
    /// The digest of the current event, as a UUID.
    digest: [u8; uuid::fmt::Hyphenated::LENGTH],
    recent: RecentIds,
    log_limit: RateLimit,
}

impl MessageIds {
    pub(super) fn new(source: MessageId, topic_prefix: &str) -> Self {
        Self {
            source,
            salt: topic_prefix.to_owned(),
            digest: [0; _],
            recent: RecentIds::default(),
            log_limit: RateLimit::default(),
        }
    }

    /// Returns the current event's message ID. If the event ID is the message ID,
    /// returns `None`, and warns if another event recently had the same.
    pub(super) fn current(&mut self, topic: &TopicName, headers: &[Header<'_>]) -> Option<&[u8]> {
        if self.source == MessageId::Digest {
            return Some(&self.digest);
        }
        let id = headers.iter().find(|it| it.name == ID_HEADER)?.value?;
        if self.recent.is_conflict((topic, id), &self.digest)
            && let Some(count) = self.log_limit.check(Instant::now())
        {
            tracing::warn!(
                "Two different events for {topic} have the message id {:?} (occurrences: {count}). If \
                 duplicate detection is enabled, Service Bus drops the second one; set {}=digest, then \
                 resend the affected events with `outboxd replay`.",
                String::from_utf8_lossy(id),
                MessageId::OPTION
            );
        }
        None
    }
}

/// Hashes of the most recent message IDs and of their events' digests.
#[derive(Default)]
struct RecentIds {
    hasher: foldhash::quality::RandomState,
    current: HashMap<u64, u64>,
    previous: HashMap<u64, u64>,
}

impl RecentIds {
    /// Records an ID. Returns whether it was last used with another digest.
    fn is_conflict(&mut self, id: (&TopicName, &[u8]), digest: &[u8]) -> bool {
        if self.current.len() == REMEMBERED_IDS {
            self.previous = std::mem::take(&mut self.current);
        }
        let (id, digest) = (self.hasher.hash_one(id), self.hasher.hash_one(digest));
        let known = self.current.insert(id, digest);
        let known = known.or_else(|| self.previous.get(&id).copied());
        known.is_some_and(|known| known != digest)
    }
}

impl EventTranslator {
    /// Gives every event a message ID that it has not had before.
    pub(crate) fn use_new_message_ids(&mut self) {
        if let Some(ids) = &mut self.addressing.message_ids {
            ids.source = MessageId::Digest;
            ids.salt = uuid::Uuid::new_v4().to_string();
        }
    }

    /// Returns a warning if the table's event IDs are numbers, which other outboxes use as well.
    pub(crate) fn check_message_ids(&self, relation: &Relation) -> Option<Finding> {
        let ids = self.addressing.message_ids.as_ref();
        ids.filter(|ids| ids.source == MessageId::Default)?;
        let plan = self.router.plan(relation).ok()?;
        let column = relation.columns.get(plan.id_column())?;
        let numbers = [
            TypeOid::INT2,
            TypeOid::INT4,
            TypeOid::INT8,
            TypeOid::NUMERIC,
        ];
        numbers.contains(&column.type_oid).then(|| {
            Finding::warning(
                format!(
                    "The message ids of table {} are the numbers in column '{}'. If another table or service \
                     sends the same numbers to a queue or topic with duplicate detection, Service Bus drops events.",
                    relation.table, column.name
                ),
                advice(MessageId::ADVICE),
            )
        })
    }

    /// Computes the digest of the event that is about to be translated. Consumers deduplicate by
    /// it, so its definition must not change between releases.
    pub(super) fn set_digest(&mut self, event: &Event<'_>) {
        let Some(ids) = &self.addressing.message_ids else {
            return;
        };
        let Some((id, outbox)) = self.identify(event) else {
            return;
        };
        let origin = match &outbox {
            Outbox::Table(table) => table.to_string(),
            Outbox::Messages { prefix } => prefix.to_string(),
        };
        let (key, payload) = self.raw_key_and_payload(event);
        let mut hasher = Sha256::new();
        let names = [&ids.salt, &origin, &id].map(|text| text.as_bytes());
        let content = [key.as_deref(), payload.as_deref()].map(Option::unwrap_or_default);
        for part in names.into_iter().chain(content) {
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
        let bytes = hasher.finish().first_chunk().copied().unwrap_or_default();
        let digest = uuid::Builder::from_custom_bytes(bytes).into_uuid();
        if let Some(ids) = &mut self.addressing.message_ids {
            digest.hyphenated().encode_lower(&mut ids.digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_event_with_a_recent_id_for_the_same_topic_conflicts() {
        let [a, b] = ["a", "b"].map(|name| TopicName::new(name).unwrap());
        let mut recent = RecentIds::default();
        assert!(!recent.is_conflict((&a, b"id"), b"first"));
        assert!(!recent.is_conflict((&a, b"id"), b"first"), "a resend");
        assert!(!recent.is_conflict((&b, b"id"), b"second"));
        for round in 0..3 {
            for number in 0..REMEMBERED_IDS - 1 {
                assert!(!recent.is_conflict((&a, &number.to_be_bytes()), b""));
            }
            assert!(recent.is_conflict((&a, b"id"), &[round]));
            assert!(recent.current.len() + recent.previous.len() <= 2 * REMEMBERED_IDS);
        }
    }
}
