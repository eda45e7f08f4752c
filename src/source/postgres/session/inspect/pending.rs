//! Counts the events that are pending in a replication slot, and finds the age of the oldest.

use std::time::Duration;

use postgres_protocol::escape::escape_identifier;

use super::StreamFacts;
use crate::clock;
use crate::model::{OldestEvent, Operations, RelationId};
use crate::source::postgres::session::temporary_copy::TemporaryCopy;
use crate::source::postgres::{Database, KnownOutboxes, Lineage, SourceError, SourceOptions};

/// Maximum slot lag to inspect only for a count, because that decodes the WAL.
const MAX_LAG_BYTES: u64 = 64 * 1024 * 1024;
/// Maximum number of changes to decode. The server checks it after each transaction.
const MAX_CHANGES: i32 = 10_000;
/// The time for which further changes are decoded while none of them is an event.
const SEARCH_TIME: Duration = Duration::from_secs(10);

const OPERATION: &str = "inspecting the replication slot";

/// Reads a slot's next changes, and returns their number and greatest age in seconds for each head.
///
/// A head is a message's type, plus the relation id of a change or the prefix of a logical decoding
/// message, which follows the flags and LSN. A Begin has the commit time after its LSN (PostgreSQL
/// documentation, "Logical Replication Message Formats"). Backslashes are avoided because their
/// meaning depends on `standard_conforming_strings`.
const CHANGES_QUERY: &str = "
WITH changes AS (
    SELECT xid::text::bigint AS xid,
           CASE get_byte(data, 0)
           WHEN ascii('M') THEN decode('4d', 'hex') || substring(data FROM 11
               FOR position(decode('00', 'hex') IN substring(data FROM 11)) - 1)
           ELSE substring(data FROM 1 FOR 5) END AS head,
           CASE get_byte(data, 0)
           WHEN ascii('B') THEN ('x' || encode(substring(data FROM 10 FOR 8), 'hex'))::bit(64)::bigint END AS micros
    FROM pg_catalog.pg_logical_slot_get_binary_changes(
        $1, NULL, $2, 'proto_version', '1', 'publication_names', $3, 'messages', $4))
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

impl SlotBacklog {
    fn unknown(reason: &str) -> Self {
        Self::without_age(Pending::Unknown(reason.to_owned()))
    }

    fn without_age(count: Pending) -> Self {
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
        match pending_from_catalog(stream, MAX_LAG_BYTES) {
            Some(count) => Ok(count),
            None => Ok(self.read_copy(stream, options, Duration::ZERO).await?.count),
        }
    }

    /// Like [`Self::pending`], but searches any amount of WAL for the first event, for a limited time.
    pub(crate) async fn slot_backlog(
        &self,
        stream: &StreamFacts,
        options: &SourceOptions,
    ) -> Result<SlotBacklog, SourceError> {
        match pending_from_catalog(stream, u64::MAX) {
            Some(count) => Ok(SlotBacklog::without_age(count)),
            None => self.read_copy(stream, options, SEARCH_TIME).await,
        }
    }

    async fn read_copy(
        &self,
        stream: &StreamFacts,
        options: &SourceOptions,
        search_time: Duration,
    ) -> Result<SlotBacklog, SourceError> {
        // The query can wait for a standby (`synchronized_standby_slots`) and would keep running
        // after the client disconnects.
        self.execute(OPERATION, "SET statement_timeout = '10s'")
            .await?;
        let copy = match TemporaryCopy::create(self, &options.slot, "pgoutput").await {
            Err(error) if error.is_out_of_slots() => {
                let reason = "the server has no free replication slot for a temporary copy (max_replication_slots)";
                return Ok(SlotBacklog::unknown(reason));
            }
            result => result?,
        };

        let deadline = clock::now() + search_time;
        let pending = loop {
            match self.consume_copy(copy.name.as_str(), stream, options).await {
                Ok(part) if part.count == Pending::AtLeast(0) && clock::now() < deadline => {}
                outcome => break outcome,
            }
        };

        copy.finish(pending).await
    }

    /// Counts the events among the next changes of a temporary copy, and moves it past them.
    async fn consume_copy(
        &self,
        copy: &str,
        stream: &StreamFacts,
        options: &SourceOptions,
    ) -> Result<SlotBacklog, SourceError> {
        let names = escape_identifier(options.publication.as_str());
        let messages = match options.messages {
            Some(_) => "true",
            None => "false",
        };
        let rows = self
            .query(
                OPERATION,
                CHANGES_QUERY,
                &[&copy, &MAX_CHANGES, &names, &messages],
            )
            .await;
        let rows = match rows {
            Err(error) if error.sqlstate() == Some("57014") => {
                let reason = "the server did not finish reading the slot within 10 s";
                return Ok(SlotBacklog::unknown(reason));
            }
            rows => rows?,
        };

        // A table that is not listed can be an outbox's partition, or a former outbox.
        let wanted = |id: RelationId| {
            let tables = stream.tables.iter().map(|outbox| &outbox.table);
            let is_listed = tables.clone().any(|table| table.id == id);
            tables
                .filter(|table| !is_listed || table.id == id)
                .map(|table| options.tables.wanted_operations(&table.name))
                .fold(Operations::INSERTS, Operations::union)
        };

        let mut changes = 0_u64;
        let mut events = Vec::new();
        let mut outboxes = KnownOutboxes::from_outboxes(&stream.tables);
        let mut other_changes = Vec::new();
        for row in &rows {
            let message_head: &[u8] = row.get(0);
            let count = u64::try_from(row.get::<_, i64>(1)).unwrap_or_default();
            changes += count;

            // A message outside a transaction has no time.
            let age = row.get::<_, Option<f64>>(2);
            let group = (
                count,
                age.map_or(OldestEvent::Unknown, OldestEvent::with_age_seconds),
            );
            match parse_changed_relation(message_head, wanted) {
                Some(table) if outboxes.ids().any(|outbox| outbox == table) => events.push(group),
                Some(table) => other_changes.push((table, group)),
                None if is_event_message(message_head, options)? => events.push(group),
                None => {}
            }
        }

        if !other_changes.is_empty() {
            let tables = outboxes
                .ids()
                .chain(other_changes.iter().map(|(table, _)| *table));
            let tables: Vec<RelationId> = tables.collect();
            let histories = self.histories(&tables, &options.slot, None).await?;
            for (table, group) in other_changes {
                match outboxes.resolve_by_id(table, &options.tables, &histories)? {
                    Lineage::Outbox(_) => events.push(group),
                    Lineage::Ambiguous(outbox) => {
                        let reason = format!(
                            "the slot contains rows from a table that may be {outbox} under another name"
                        );
                        return Ok(SlotBacklog::unknown(&reason));
                    }
                    Lineage::ByName => {}
                }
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
}

/// Derives the result from the slot's catalog row. Returns `None` if the WAL must be decoded.
fn pending_from_catalog(stream: &StreamFacts, max_lag: u64) -> Option<Pending> {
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
        Some(_) if slot.active => unknown("the slot is being read"),
        Some(lag) if lag > max_lag => unknown("the slot lag is too large to inspect"),
        Some(_) if stream.publication.is_none() => unknown("the publication is missing"),
        Some(_) => None,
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

/// Returns the relation id from the first five bytes of a change, if its operation is wanted.
fn parse_changed_relation(
    message_head: &[u8],
    wanted: impl Fn(RelationId) -> Operations,
) -> Option<RelationId> {
    let (kind, id) = message_head.split_first()?;
    let id = RelationId(u32::from_be_bytes(id.try_into().ok()?));
    let is_wanted = wanted(id)
        .message_types()
        .any(|wanted| wanted == char::from(*kind));
    is_wanted.then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::snapshots::assert_sent;
    use crate::source::postgres::SlotFacts;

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
                MAX_LAG_BYTES,
            );
            assert!(matches!(pending, Some(Pending::Unknown(_))), "{pending:?}");
        }
    }

    #[tokio::test]
    async fn messages_count_as_pending_events() {
        let options = SourceOptions::example();
        assert!(is_event_message(b"Moutbox", &options).unwrap());

        let database = Database::recording().await;
        let _ = database
            .consume_copy("copy", &without_slot(), &options)
            .await;
        assert_sent(&["get_binary_changes", "'messages', $", r#"-- "true""#]);
    }
}
