//! Counts the events that are pending in a replication slot, and finds the age of the oldest.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use postgres_protocol::escape::escape_identifier;

use super::{SlotFacts, StreamFacts};
use crate::model::{Lsn, OldestEvent, Operations, Relation, RelationId, TableName};
use crate::source::postgres::pgoutput::{self, Message};
use crate::source::postgres::session::temporary_copy::TemporaryCopy;
use crate::source::postgres::{Database, KnownOutboxes, Lineage, SourceError, SourceOptions};

/// Maximum slot lag to inspect only for a count, because that decodes the WAL.
pub(super) const MAX_LAG_BYTES: u64 = 64 * 1024 * 1024;
/// Maximum number of changes to decode. The server checks it after each transaction.
const MAX_CHANGES: i32 = 10_000;
/// The time for which a slot is decoded. A query can wait for a standby (`synchronized_standby_slots`),
/// and would keep running after the client disconnects.
pub(super) const SEARCH_TIME: Duration = Duration::from_secs(10);

const OPERATION: &str = "inspecting the replication slot";

/// Reads a slot's next changes, and returns their number and greatest age in seconds for each head.
///
/// A head is a message's type, plus the relation id of a change or the prefix of a logical decoding
/// message, which follows the flags and LSN. An update's head includes the kind of its first row, and
/// a table's description is whole. A Begin has the commit time after its LSN (PostgreSQL
/// documentation, "Logical Replication Message Formats"). Backslashes are avoided because their
/// meaning depends on `standard_conforming_strings`.
const CHANGES_QUERY: &str = "
WITH changes AS (
    SELECT xid::text::bigint AS xid,
           CASE get_byte(data, 0)
           WHEN ascii('M') THEN decode('4d', 'hex') || substring(data FROM 11
               FOR position(decode('00', 'hex') IN substring(data FROM 11)) - 1)
           WHEN ascii('R') THEN data
           WHEN ascii('U') THEN substring(data FROM 1 FOR 6)
           ELSE substring(data FROM 1 FOR 5) END AS head,
           CASE get_byte(data, 0)
           WHEN ascii('B') THEN ('x' || encode(substring(data FROM 10 FOR 8), 'hex'))::bit(64)::bigint END AS micros
    FROM pg_catalog.pg_logical_slot_get_binary_changes(
        $1, $5::text::pg_lsn, $2, 'proto_version', '1', 'publication_names', $3, 'messages', $4))
SELECT head, sum(total)::bigint,
       (extract(epoch FROM now() - timestamptz '2000-01-01 00:00+00') - min(committed) / 1e6)::float8
FROM (SELECT head, count(*) AS total, min(min(micros)) OVER (PARTITION BY xid) AS committed
      FROM changes GROUP BY xid, head) AS by_transaction
GROUP BY head";

/// The number of events that a slot has not delivered yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pending {
    /// An exact count.
    Rows(u64),
    /// A lower bound, because counting stopped at the limit.
    AtLeast(u64),
    /// The count is unavailable for the given reason.
    Unknown(String),
}

/// The events that a slot has not delivered yet.
pub(crate) struct SlotBacklog {
    pub(crate) count: Pending,
    pub(crate) oldest: OldestEvent,
}

/// The tables of a slot whose changes are events.
enum SlotOutboxes {
    /// Each has the operations that are sent.
    Known(HashMap<RelationId, Operations>),
    /// A table may be this outbox under another name.
    Ambiguous(TableName),
}

impl SlotBacklog {
    pub(super) fn unknown(reason: &str) -> Self {
        Self::without_age(Pending::Unknown(reason.to_owned()))
    }

    pub(super) fn without_age(count: Pending) -> Self {
        let oldest = match count {
            Pending::Rows(0) => OldestEvent::None,
            _ => OldestEvent::Unknown,
        };
        Self { count, oldest }
    }
}

impl Database {
    /// Counts the pending events of an inactive slot. Uses a temporary copy, because reading the
    /// slot itself would lock out other consumers and reset its inactivity timestamp.
    ///
    /// # Errors
    /// Fails if the server reports an error.
    pub async fn pending(
        &self,
        stream: &StreamFacts,
        options: &SourceOptions,
    ) -> Result<Pending, SourceError> {
        let obstacle = |slot: &SlotFacts| {
            let is_far_behind = slot.confirmed_lag_bytes() > Some(MAX_LAG_BYTES);
            match slot.active {
                true => Some("the slot is being read"),
                false => is_far_behind.then_some("the slot lag is too large to inspect"),
            }
        };
        if let Some(count) = pending_from_catalog(stream, obstacle) {
            return Ok(count);
        }

        self.limit_statements(SEARCH_TIME).await?;
        let copy = match TemporaryCopy::create(self, &options.slot, "pgoutput").await {
            Err(error) if error.is_out_of_slots() => {
                let reason = "the server has no free replication slot for a temporary copy (max_replication_slots)";
                return Ok(Pending::Unknown(reason.to_owned()));
            }
            result => result?,
        };
        let backlog = self
            .consume_copy(copy.name.as_str(), None, stream, options)
            .await;
        Ok(copy.finish(backlog).await?.count)
    }

    /// Counts the events among the next changes of a temporary copy, and moves it past them. The count
    /// is exact if it has reached `end`, or else the end of the WAL.
    pub(super) async fn consume_copy(
        &self,
        copy: &str,
        end: Option<Lsn>,
        stream: &StreamFacts,
        options: &SourceOptions,
    ) -> Result<SlotBacklog, SourceError> {
        let end = end.map(|lsn| lsn.to_string());
        let names = escape_identifier(options.publication.as_str());
        let messages = match options.messages {
            Some(_) => "true",
            None => "false",
        };
        let rows = self
            .query(
                OPERATION,
                CHANGES_QUERY,
                &[&copy, &MAX_CHANGES, &names, &messages, &end],
            )
            .await;
        let rows = match rows {
            Err(error) if error.sqlstate() == Some("57014") => {
                let reason = "the server did not finish reading the slot within 10 s";
                return Ok(SlotBacklog::unknown(reason));
            }
            rows => rows?,
        };

        let heads = Vec::from_iter(rows.iter().map(|row| row.get::<_, &[u8]>(0)));
        let outboxes = match self.find_outboxes(&heads, stream, options).await? {
            SlotOutboxes::Known(outboxes) => outboxes,
            SlotOutboxes::Ambiguous(outbox) => {
                let reason = format!(
                    "the slot contains rows from a table that may be {outbox} under another name"
                );
                return Ok(SlotBacklog::unknown(&reason));
            }
        };

        let mut changes = 0_u64;
        let mut events = Vec::new();
        for (row, head) in rows.iter().zip(heads) {
            let count = u64::try_from(row.get::<_, i64>(1)).unwrap_or_default();
            changes += count;

            let wanted = parse_changed_table(head).and_then(|table| outboxes.get(&table));
            let is_row_event = wanted.is_some_and(|wanted| is_event(head, *wanted));
            if is_row_event || is_event_message(head, options)? {
                // A message outside a transaction has no time.
                let age = row.get::<_, Option<f64>>(2);
                let age = age.map_or(OldestEvent::Unknown, OldestEvent::with_age_seconds);
                events.push((count, age));
            }
        }

        let total = events.iter().map(|(count, _)| count).sum();
        let count = if changes < u64::from(MAX_CHANGES.unsigned_abs()) {
            Pending::Rows(total)
        } else {
            Pending::AtLeast(total)
        };
        Ok(match events.iter().map(|(_, oldest)| *oldest).max() {
            Some(oldest) => SlotBacklog { count, oldest },
            None => SlotBacklog::without_age(count),
        })
    }

    /// Finds the outboxes among the tables that these messages change. Like the stream, it goes by the
    /// slot's own descriptions, because the catalog no longer has a table that was dropped.
    async fn find_outboxes(
        &self,
        heads: &[&[u8]],
        stream: &StreamFacts,
        options: &SourceOptions,
    ) -> Result<SlotOutboxes, SourceError> {
        let selection = &options.tables;
        let current = stream.tables.iter().map(|outbox| &outbox.table);
        let mut outboxes: HashMap<RelationId, Operations> = current
            .map(|table| (table.id, selection.wanted_operations(&table.name)))
            .collect();

        // Any other table can be an outbox's partition, or a former outbox.
        let possible = options.wanted_operations(&stream.tables);
        let possible = possible.union(selection.expected_operations());
        let events = heads.iter().filter(|head| is_event(head, possible));
        let changed: HashSet<RelationId> = events
            .filter_map(|head| parse_changed_table(head))
            .collect();
        let mut others = Vec::from_iter(heads.iter().filter_map(|head| parse_description(head)));
        others.retain(|other| changed.contains(&other.id) && !outboxes.contains_key(&other.id));
        if others.is_empty() {
            return Ok(SlotOutboxes::Known(outboxes));
        }

        let mut known = KnownOutboxes::from_outboxes(&stream.tables);
        let tables = Vec::from_iter(known.ids().chain(others.iter().map(|other| other.id)));
        let histories = self.histories(&tables, &options.slot, None).await?;
        for other in others {
            let lineage = match known.recognize(&other, selection)? {
                Some(lineage) => lineage,
                None => known.resolve((other.id, &other.table), selection, &histories)?,
            };
            let name = match lineage {
                Lineage::Outbox(outbox) => outbox,
                Lineage::Ambiguous(outbox) => return Ok(SlotOutboxes::Ambiguous(outbox)),
                Lineage::ByName if known.ids().any(|id| id == other.id) => other.table,
                Lineage::ByName => continue,
            };
            outboxes.insert(other.id, selection.wanted_operations(&name));
        }
        Ok(SlotOutboxes::Known(outboxes))
    }
}

/// Derives the result from the slot's catalog row. Returns `None` if the WAL must be decoded.
/// `obstacle` gives the caller's own reason not to decode it.
pub(super) fn pending_from_catalog(
    stream: &StreamFacts,
    obstacle: impl Fn(&SlotFacts) -> Option<&'static str>,
) -> Option<Pending> {
    let unknown = |reason: &str| Some(Pending::Unknown(reason.to_owned()));
    let Some(slot) = &stream.slot else {
        return unknown("the slot does not exist");
    };
    let is_compatible =
        slot.plugin.as_deref() == Some("pgoutput") && slot.database == Some(slot.here.clone());
    if !is_compatible || slot.is_lost() {
        return unknown("the slot cannot be read");
    }
    match slot.confirmed_lag_bytes() {
        // The consumer has confirmed up to the end of the WAL.
        Some(0) => Some(Pending::Rows(0)),
        None => unknown("the slot is not ready"),
        Some(_) => {
            let missing = stream
                .publication
                .is_none()
                .then_some("the publication is missing");
            obstacle(slot).or(missing).and_then(unknown)
        }
    }
}

/// Returns whether this is a logical decoding message whose prefix matches the filter.
fn is_event_message(message_head: &[u8], options: &SourceOptions) -> Result<bool, SourceError> {
    match (message_head, &options.messages) {
        ([b'M', prefix @ ..], Some(filter)) => {
            let prefix = String::from_utf8_lossy(prefix);
            let is_included = filter.includes(&prefix);
            is_included.map_err(|error| SourceError::prefix_match_failed(&prefix, &error))
        }
        _ => Ok(false),
    }
}

fn parse_description(message_head: &[u8]) -> Option<Relation> {
    match pgoutput::decode(message_head) {
        Ok(Message::Relation { relation, .. }) => Some(relation),
        _ => None,
    }
}

/// Returns the table of an insert, update or delete.
fn parse_changed_table(message_head: &[u8]) -> Option<RelationId> {
    match *message_head {
        [b'I' | b'U' | b'D', a, b, c, d, ..] => Some(RelationId(u32::from_be_bytes([a, b, c, d]))),
        _ => None,
    }
}

/// Returns whether this change is an event, if its table is an outbox with these operations.
fn is_event(message_head: &[u8], wanted: Operations) -> bool {
    match *message_head {
        // An update with the old key may have changed it, which makes the row a new event.
        [b'U', _, _, _, _, b'K'] => true,
        [kind, ..] => wanted.message_types().any(|sent| sent == char::from(kind)),
        [] => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::snapshots::assert_sent;

    fn without_slot() -> StreamFacts {
        StreamFacts {
            slot: None,
            publication: None,
            tables: Vec::new(),
            others: Vec::new(),
            unmatched: Vec::new(),
        }
    }

    #[test]
    fn count_of_an_unreadable_slot_is_unknown_instead_of_zero() {
        let without_position = SlotFacts {
            plugin: Some("pgoutput".to_owned()),
            database: Some(String::new()),
            ..SlotFacts::default()
        };
        for slot in [None, Some(SlotFacts::default()), Some(without_position)] {
            let pending = pending_from_catalog(
                &StreamFacts {
                    slot,
                    ..without_slot()
                },
                |_| None,
            );
            assert!(matches!(pending, Some(Pending::Unknown(_))), "{pending:?}");
        }
    }

    #[test]
    fn update_of_the_key_is_an_event_of_a_routed_table() {
        let is_sent = |head: &[u8]| is_event(head, Operations::INSERTS);

        assert!(is_sent(b"I1234"));
        assert!(is_sent(b"U1234K"));
        assert!(!is_sent(b"U1234N") && !is_sent(b"U1234O") && !is_sent(b"D1234"));
    }

    #[tokio::test]
    async fn messages_count_as_pending_events() {
        let options = SourceOptions::example();
        assert!(is_event_message(b"Moutbox", &options).unwrap());

        let database = Database::recording().await;
        let _ = database
            .consume_copy("copy", None, &without_slot(), &options)
            .await;
        assert_sent(&["get_binary_changes", "'messages', $", r#"-- "true""#]);
    }
}
