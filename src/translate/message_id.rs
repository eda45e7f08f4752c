//! Message IDs for a sink that drops a message whose ID it has already seen.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use openssl::sha::Sha256;

use super::{ChangePart, Event, EventMessage, EventRow, EventTranslator, Operation, Position};
use crate::model::finding::Finding;
use crate::model::{Header, Outbox, RateLimit, Relation, TopicName, TypeOid, Value};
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
    /// Whether other records can have the current one's event ID, so that it needs the digest.
    shares_event_id: bool,
    recent: RecentIds,
    log_limit: RateLimit,
}

impl MessageIds {
    pub(super) fn new(source: MessageId, topic_prefix: &str) -> Self {
        Self {
            source,
            salt: topic_prefix.to_owned(),
            digest: [0; _],
            shares_event_id: false,
            recent: RecentIds::default(),
            log_limit: RateLimit::default(),
        }
    }

    /// Returns the current event's message ID. If the event ID is the message ID,
    /// returns `None`, and warns if another event recently had the same.
    pub(super) fn current(&mut self, topic: &TopicName, headers: &[Header<'_>]) -> Option<&[u8]> {
        if self.source == MessageId::Digest || self.shares_event_id {
            return Some(&self.digest);
        }
        let id = headers.iter().find(|it| it.name == ID_HEADER)?.value?;
        if self.source == MessageId::Default && !is_random(id) {
            return Some(&self.digest);
        }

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

    fn set_digest<'p>(&mut self, parts: impl Iterator<Item = &'p [u8]>) {
        let mut hasher = Sha256::new();
        let mut add = |part: &[u8]| {
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(part);
        };
        add(self.salt.as_bytes());
        parts.for_each(add);

        let bytes = hasher.finish().first_chunk().copied().unwrap_or_default();
        let digest = uuid::Builder::from_custom_bytes(bytes).into_uuid();
        digest.hyphenated().encode_lower(&mut self.digest);
    }

    /// Computes the digest of a record without the router. It includes the position, because a row
    /// can return to an earlier state, and the values, because a restore reuses positions.
    fn set_change(&mut self, table: &str, change: &EventRow<'_>, position: Position) {
        self.shares_event_id =
            self.source != MessageId::Event || change.operation != Operation::Insert;

        let part = match change.part {
            ChangePart::Delete => 1,
            ChangePart::Tombstone => 2,
            ChangePart::NewRow => 3,
        };
        let place = [
            position.commit_lsn().offset(),
            position.lsn.offset(),
            position.sequence,
            part,
        ]
        .map(u64::to_be_bytes);
        let values = (0..change.row.len()).map(|column| match change.row.get(column) {
            Some(Value::Text(text)) => text,
            // PostgreSQL's text has no zero bytes.
            _ => b"\0".as_slice(),
        });
        self.set_digest(
            [table.as_bytes(), place.as_flattened()]
                .into_iter()
                .chain(values),
        );
    }

    /// Computes the digest of a message without the router, which has no ID and can be repeated.
    fn set_message(&mut self, message: &EventMessage<'_>, position: Position) {
        self.shares_event_id = true;

        let place = position.lsn.offset().to_be_bytes();
        let parts = [message.prefix.as_bytes(), place.as_slice(), message.content];
        self.set_digest(parts.into_iter());
    }
}

/// Returns whether an ID looks like a UUID, a ULID or the like, which no other table or service uses.
fn is_random(header: &[u8]) -> bool {
    /// The length of the shortest common form, an XID.
    const MIN_CHARS: usize = 20;

    let Some(id) = Header::decode_text(header) else {
        return false;
    };
    let is_token = id.len() >= MIN_CHARS
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && id.bytes().any(|byte| byte.is_ascii_alphabetic());
    // A header has a binary column, such as MySQL's usual one for a UUID, in Base64.
    let is_binary_uuid = || {
        let bytes = STANDARD.decode(id.as_bytes());
        bytes.is_ok_and(|bytes| bytes.len() == size_of::<uuid::Bytes>())
    };
    is_token || uuid::Uuid::try_parse(&id).is_ok() || is_binary_uuid()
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

    /// Says that digests take the place of the table's event IDs, unless these are certainly UUIDs.
    pub(crate) fn check_message_ids(&self, relation: &Relation) -> Option<Finding> {
        let ids = self.addressing.message_ids.as_ref();
        ids.filter(|ids| ids.source == MessageId::Default)?;
        let plan = self.router_plan(relation)?;
        let column = relation.columns.get(plan.id_column())?;
        (column.type_oid != TypeOid::UUID).then(|| {
            Finding::ok(format!(
                "An event of table {} gets a digest as its message id, unless column '{}' has a UUID or a \
                 similar random id. Its own id is then in the application property id. If no two events in a queue \
                 or topic have the same id, {}=event keeps it as the message id.",
                relation.table,
                column.name,
                MessageId::OPTION
            ))
        })
    }

    /// Computes the digest of the event that is about to be translated. Consumers deduplicate by
    /// it, so its definition must not change between releases.
    pub(super) fn set_digest(&mut self, event: &Event<'_>, position: Position) {
        let Some(ids) = &mut self.addressing.message_ids else {
            return;
        };
        if let Event::Row(change) = event
            && let Some(table) = self.tables.unrouted(change.relation)
        {
            return ids.set_change(&table.name.to_string(), change, position);
        }
        if let Event::Message(message) = event
            && self.unrouted_messages.is_some()
        {
            return ids.set_message(message, position);
        }
        ids.shares_event_id = false;

        let Some((id, outbox)) = self.identify(event) else {
            return;
        };
        let origin = match &outbox {
            Outbox::Table(table) => table.to_string(),
            Outbox::Messages { prefix } => prefix.to_string(),
        };
        let (key, payload) = self.raw_key_and_payload(event);
        let names = [&origin, &id].map(|text| text.as_bytes());
        let content = [key.as_deref(), payload.as_deref()].map(Option::unwrap_or_default);
        if let Some(ids) = &mut self.addressing.message_ids {
            ids.set_digest(names.into_iter().chain(content));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Lsn, RelationId, Row};

    #[test]
    fn each_record_of_each_change_has_a_lasting_id_of_its_own() {
        let topic = TopicName::new("orders").unwrap();
        let headers = [Header {
            name: ID_HEADER,
            value: Some(b"7"),
        }];
        let records = [
            (16, 0, ChangePart::Delete, "7"),
            (16, 0, ChangePart::Tombstone, "7"),
            (16, 0, ChangePart::NewRow, "7"),
            (16, 1, ChangePart::NewRow, "7"),
            (32, 0, ChangePart::NewRow, "7"),
            (32, 0, ChangePart::NewRow, "8"),
        ];

        for source in [MessageId::Default, MessageId::Event, MessageId::Digest] {
            let to_id = |(lsn, sequence, part, text): (u64, u64, ChangePart, &str)| {
                let row = Row::new([Value::Text(text.as_bytes())]);
                let change = EventRow {
                    part,
                    ..EventRow::updated(RelationId(1), None, row)
                };
                let mut ids = MessageIds::new(source, "shop");
                ids.set_change(
                    "outbox",
                    &change,
                    Position::in_snapshot(Lsn::new(lsn), sequence),
                );
                ids.current(&topic, &headers).unwrap().to_vec()
            };
            let ids = records.map(to_id);
            assert_eq!(ids, records.map(to_id));
            assert_eq!(std::collections::BTreeSet::from(ids).len(), records.len());
        }
    }

    #[test]
    fn by_default_only_a_random_event_id_is_the_message_id() {
        let topic = TopicName::new("orders").unwrap();
        for (id, is_kept) in [
            ("7", false),
            ("\"7\"", false),
            (r#"{"schema":{"type":"int64"},"payload":7}"#, false),
            ("order-000000000000000007", false),
            ("18446744073709551001", false),
            ("aa84a4ca-f9ae-43ad-aa4a-9c0c474909eb", true),
            ("\"AA84A4CA-F9AE-43AD-AA4A-9C0C474909EB\"", true),
            ("01ARZ3NDEKTSV4RRFFQ69G5FAV", true),
            ("qoSkyvmuQ62qSpwMR0kJ6w==", true),
            ("AAAAAAAAAAc=", false),
        ] {
            let headers = [Header {
                name: ID_HEADER,
                value: Some(id.as_bytes()),
            }];
            let keeps = |source| {
                let mut ids = MessageIds::new(source, "shop");
                ids.current(&topic, &headers).is_none()
            };

            assert_eq!(keeps(MessageId::Default), is_kept, "{id}");
            assert!(keeps(MessageId::Event) && !keeps(MessageId::Digest), "{id}");
        }
    }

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
