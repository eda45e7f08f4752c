//! Reads a stretch of a slot's changes with SQL, and turns them into the stream's messages.
//!
//! A walsender checks its socket before every WAL record, also those of other tables. The SQL functions do
//! not, so they decode two to four times as fast. They finish decoding before they send.
//!
//! Each batch has a session and a temporary copy of the slot, which the server drops with that session.

use std::time::Duration;

use async_trait::async_trait;
use bytes::BytesMut;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use super::pgoutput::Timestamp;
use super::walmsg::{Keepalive, XLogData};
use super::{ReplicationStream, SystemIdentity, identify_system, invalid_response};
use crate::model::{Lsn, SlotName};
use crate::source::postgres::connect::connection::{Connection, ServerMessage};
use crate::source::postgres::{Server, SourceError, SourceOptions};

const OPERATION: &str = "reading a batch of changes";
/// The size from which received messages are passed on.
const CHUNK_BYTES: usize = 128 * 1024;
/// The time for which the server works on a batch or an advance, or keeps a batch that is not read.
const SERVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The header that precedes the first row of a binary `COPY`, and the trailer that follows the last.
const COPY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const COPY_TRAILER: &[u8] = b"\xff\xff";

/// The condition that a slot may be advanced. Before PostgreSQL 14.18, 15.13, 16.9 and 17.5, that could let
/// vacuum remove catalog rows which the slot still needs.
const MAY_ADVANCE: &str = "NOT pg_catalog.pg_is_in_recovery()
    AND pg_catalog.current_setting('server_version_num')::int >= CASE pg_catalog.current_setting('server_version_num')::int / 10000
        WHEN 14 THEN 140018 WHEN 15 THEN 150013 WHEN 16 THEN 160009 WHEN 17 THEN 170005 ELSE 0 END";

/// The open stream that holds the slot, and that carries the confirmations for the batches.
#[derive(Debug, Clone)]
pub(crate) struct BatchOwner {
    pub(crate) server: Server,
    pub(crate) system: SystemIdentity,
    pub(crate) backend_pid: i32,
}

/// Why the server cannot have a batch now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BatchRefusal {
    /// A position may be confirmed only on the server that has decoded it (rule R1).
    #[error("the stream does not hold the slot on the server that the address leads to")]
    NotOwner,
    #[error("the server is a standby, or its minor release is too old")]
    UnsafeAdvance,
    /// One of each stays free for others.
    #[error("the server has too few free slots or walsenders")]
    NoRoom,
    /// Batches count as no reads, and a slot that has moved without any would look like a recreated one.
    #[error("the slot's statistics show no read yet")]
    Unread,
}

/// A new copy of a slot, and the server's WAL at that time.
#[derive(Debug, Clone)]
pub(crate) struct CopyFacts {
    pub(crate) name: SlotName,
    /// The position from which the server decodes, although it returns only what follows `confirmed`.
    pub(crate) restart: Lsn,
    pub(crate) confirmed: Lsn,
    pub(crate) wal_end: Lsn,
    /// The position that all of `synchronized_standby_slots` have reached, if it names any. The server
    /// holds back no copy for them.
    pub(crate) standbys: Option<Lsn>,
}

/// One batch of a slot's changes. Dropping it drops its copy of the slot.
#[async_trait]
pub(crate) trait Batch: Send {
    fn facts(&self) -> &CopyFacts;

    /// Has the server decode the transactions that commit from `start`, which must not precede the copy's
    /// position, until the WAL record that contains `end`.
    async fn request(&mut self, start: Lsn, end: Lsn) -> Result<(), SourceError>;

    /// Returns the next messages as a stream would have them, or `None` after the last, which is a
    /// keepalive. Once this has returned, the copy is at the end of the batch.
    async fn receive(&mut self) -> Result<Option<BytesMut>, SourceError>;
}

pub(in crate::source::postgres) struct SqlBatch {
    connection: Connection,
    /// Whether the last message has been returned.
    is_complete: bool,
    facts: CopyFacts,
    plugin_options: String,
    /// The server's clock when the copy was made.
    time: Timestamp,
}

impl SqlBatch {
    /// See [`SlotServer::open_batch`](crate::source::postgres::SlotServer::open_batch).
    pub(in crate::source::postgres) async fn open(
        options: &SourceOptions,
        owner: &BatchOwner,
        original: &SlotName,
    ) -> Result<Result<Self, BatchRefusal>, SourceError> {
        let mut connection = ReplicationStream::open_session(options, &owner.server, None).await?;

        // Behind a proxy, the same address can lead to another server.
        let system = identify_system(&mut connection).await?;
        if system.system_id != owner.system.system_id || system.timeline != owner.system.timeline {
            return Ok(Err(BatchRefusal::NotOwner));
        }
        if let Some(refusal) = find_refusal(&mut connection, options, owner).await? {
            return Ok(Err(refusal));
        }

        let name = SlotName::for_batch();
        let sql = copy_sql(original, &name);
        let row = connection.query_row(OPERATION, &sql).await?;
        let position = |index: usize| row.get(index)?.as_ref()?.parse::<Lsn>().ok();
        let time = row.get(3).and_then(|time| time.as_ref()?.parse().ok());
        let (Some(restart), Some(confirmed), Some(time)) = (position(0), position(1), time) else {
            return Err(invalid_response(OPERATION));
        };

        Ok(Ok(Self {
            connection,
            is_complete: false,
            facts: CopyFacts {
                name,
                restart,
                confirmed,
                wal_end: system.wal_end,
                standbys: position(2),
            },
            plugin_options: plugin_options(options),
            time: Timestamp::from_unix_micros(time),
        }))
    }

    /// The last record of a batch can be long enough to end beyond the margin that was left for it.
    fn require_on_standbys(&self, position: Lsn) -> Result<Lsn, SourceError> {
        if self.facts.standbys.is_some_and(|limit| position > limit) {
            let reason = format!("the standbys have not received position {position}");
            return Err(SourceError::NotYet(reason));
        }
        Ok(position)
    }

    fn append_row(&self, row: &[u8], messages: &mut BytesMut) -> Result<(), SourceError> {
        let row = row.strip_prefix(COPY_HEADER).unwrap_or(row);
        if row == COPY_TRAILER {
            return Ok(());
        }

        let (position, data) = parse_row(row).ok_or_else(|| invalid_response(OPERATION))?;
        let change = XLogData {
            start: self.require_on_standbys(position)?,
            send_time: self.time,
            data,
        };
        change.encode(messages);
        Ok(())
    }

    /// Appends the keepalive for the row that has the copy's new position as text.
    fn append_end(&self, row: &[u8], messages: &mut BytesMut) -> Result<(), SourceError> {
        let text = row.get(4..).and_then(|text| str::from_utf8(text).ok());
        let end = text.and_then(|text| text.parse().ok());
        let end = end.ok_or_else(|| invalid_response(OPERATION))?;

        let keepalive = Keepalive {
            wal_end: self.require_on_standbys(end)?,
            send_time: self.time,
            reply_requested: false,
        };
        keepalive.encode(messages);
        Ok(())
    }
}

#[async_trait]
impl Batch for SqlBatch {
    fn facts(&self) -> &CopyFacts {
        &self.facts
    }

    async fn request(&mut self, start: Lsn, end: Lsn) -> Result<(), SourceError> {
        // Even without a move, the advance spares the decoding most of the WAL before `start`.
        let name = escape_literal(self.facts.name.as_str());
        let sql = format!(
            "SELECT WHERE pg_catalog.pg_replication_slot_advance({name}, '{start}') IS NULL;
             COPY (SELECT lsn, data FROM pg_catalog.pg_logical_slot_get_binary_changes({name}, '{end}', NULL, {}))
                 TO STDOUT (FORMAT binary);
             SELECT confirmed_flush_lsn FROM pg_catalog.pg_replication_slots WHERE slot_name = {name}",
            self.plugin_options
        );
        let query = |buffer: &mut BytesMut| frontend::query(&sql, buffer);
        self.connection.enqueue(OPERATION, query)?;
        self.connection.flush(OPERATION).await
    }

    async fn receive(&mut self) -> Result<Option<BytesMut>, SourceError> {
        if self.is_complete {
            return Ok(None);
        }

        let mut messages = BytesMut::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
        while messages.len() < CHUNK_BYTES && !self.is_complete {
            match self.connection.read_message(OPERATION).await? {
                Message::CopyData(row) => self.append_row(row.data(), &mut messages)?,
                Message::DataRow(row) => self.append_end(row.buffer(), &mut messages)?,
                // PostgreSQL 18 only warns that it skips the changes from before the publication.
                Message::NoticeResponse(warning) => {
                    return Err(ServerMessage::parse(warning.fields()).into_error(OPERATION));
                }
                Message::ReadyForQuery(_) => self.is_complete = true,
                _ => {}
            }
        }
        Ok(Some(messages))
    }
}

/// Splits a binary row into its position and its message.
fn parse_row(row: &[u8]) -> Option<(Lsn, &[u8])> {
    let row = row.strip_prefix(b"\0\x02\0\0\0\x08")?;
    let (position, row) = row.split_first_chunk()?;
    let (length, data) = row.split_first_chunk()?;
    let is_complete = u32::from_be_bytes(*length) as usize == data.len();
    is_complete.then_some((Lsn::new(u64::from_be_bytes(*position)), data))
}

/// Returns the arguments that correspond to those of `START_REPLICATION`.
fn plugin_options(options: &SourceOptions) -> String {
    format!(
        "'proto_version', '1', 'publication_names', {}, 'messages', '{}'",
        escape_literal(&escape_identifier(options.publication.as_str())),
        options.messages.is_some()
    )
}

async fn find_refusal(
    connection: &mut Connection,
    options: &SourceOptions,
    owner: &BatchOwner,
) -> Result<Option<BatchRefusal>, SourceError> {
    use BatchRefusal::{NoRoom, NotOwner, Unread, UnsafeAdvance};

    let slot = escape_literal(options.slot.as_str());
    let sql = format!(
        "SELECT (SELECT active_pid = {} FROM pg_catalog.pg_replication_slots WHERE slot_name = {slot}),
                {MAY_ADVANCE},
                (SELECT count(*) + 1 FROM pg_catalog.pg_replication_slots) < pg_catalog.current_setting('max_replication_slots')::int
                AND (SELECT count(*) FROM pg_catalog.pg_stat_replication) < pg_catalog.current_setting('max_wal_senders')::int,
                (SELECT total_txns > 0 FROM pg_catalog.pg_stat_replication_slots WHERE slot_name = {slot})",
        owner.backend_pid
    );
    let row = connection.query_row(OPERATION, &sql).await?;

    let mut conditions = row.into_iter();
    let mut refusals = [NotOwner, UnsafeAdvance, NoRoom, Unread].into_iter();
    Ok(refusals.find(|_| conditions.next().flatten().as_deref() != Some("t")))
}

/// Returns the statements that copy a slot, and then describe the copy. A standby that cannot be found has
/// received nothing.
fn copy_sql(original: &SlotName, copy: &SlotName) -> String {
    let original = escape_literal(original.as_str());
    let copy = escape_literal(copy.as_str());
    let timeout = SERVER_TIMEOUT.as_millis();
    format!(
        "SET statement_timeout = {timeout}; SET idle_session_timeout = {timeout}; SET tcp_user_timeout = {timeout};
         SELECT pg_catalog.pg_copy_logical_replication_slot({original}, {copy}, true);
         SELECT restart_lsn, confirmed_flush_lsn,
                (SELECT min(coalesce(standby.restart_lsn, '0/0'))
                 FROM pg_catalog.unnest(pg_catalog.string_to_array(
                     pg_catalog.current_setting('synchronized_standby_slots', true), ',')) AS name
                 LEFT JOIN pg_catalog.pg_replication_slots standby ON standby.slot_name = pg_catalog.btrim(name, ' \"')
                     AND standby.slot_type = 'physical' AND standby.wal_status <> 'lost'),
                (extract(epoch FROM now()) * 1000000)::bigint
         FROM pg_catalog.pg_replication_slots WHERE slot_name = {copy}"
    )
}

/// Lets the slot give up the WAL that earlier batches have confirmed, which a stream would decode again
/// first. The slot's own position is the target, so no event can be skipped.
///
/// # Errors
/// Fails only if the connection is lost. Without the advance, the stream is merely slower.
pub(super) async fn free_confirmed_wal(
    connection: &mut Connection,
    options: &SourceOptions,
) -> Result<(), SourceError> {
    const OPERATION: &str = "freeing the WAL that is confirmed";
    if options.batch_bytes == 0 {
        return Ok(());
    }

    let sql = format!(
        "SET LOCAL statement_timeout = {};
         SELECT pg_catalog.pg_replication_slot_advance(slot_name, confirmed_flush_lsn)
         FROM pg_catalog.pg_replication_slots
         WHERE slot_name = {} AND NOT active AND confirmed_flush_lsn - restart_lsn >= {} AND {MAY_ADVANCE}",
        SERVER_TIMEOUT.as_millis(),
        escape_literal(options.slot.as_str()),
        options.batch_bytes / 2
    );
    match connection.execute(OPERATION, &sql).await {
        Err(error @ SourceError::Server { .. }) => {
            tracing::debug!("The slot was not advanced: {error}.");
            connection.wait_until_ready(OPERATION).await
        }
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_is_accepted_only_if_it_is_complete() {
        let row = b"\0\x02\0\0\0\x08\0\0\0\x01\0\0\0\x10\0\0\0\x03abc";
        let position = Lsn::new(0x1_0000_0010);
        assert_eq!(parse_row(row), Some((position, &b"abc"[..])));

        for length in 0..row.len() {
            assert_eq!(parse_row(&row[..length]), None, "{length}");
        }
    }
}
