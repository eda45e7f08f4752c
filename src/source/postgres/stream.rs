//! The logical replication stream.
//!
//! - `walmsg` parses the walsender's messages.
//! - `pgoutput` decodes the plugin messages that they contain.
//! - `batch` reads the same messages with SQL, which is faster for a backlog.
//! - `following` streams new commits through a temporary slot.
//! - `timeline` reads the timeline history.
//! - `window` observes and sizes the socket's receive buffer.

pub(super) mod batch;
pub(super) mod following;
pub mod pgoutput;
pub(super) mod timeline;
pub mod walmsg;
pub(super) mod window;

use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, SystemTime};

use bytes::BytesMut;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use super::connect::connection::{Connection, ServerMessage};
use super::connect::frame::{BackendFrame, Inbound};
use super::connect::login::{self, SessionKind};
use super::connect::server_list::Server;
use super::connect::socket::{Duplex, write_all};
use super::session::identity::announcement_sql;
use super::settings::{NO_TIMEOUTS, TEXT_FORMAT};
use super::stream::walmsg::StatusUpdate;
use super::stream::window::ReceiveBuffer;
use super::{SourceError, SourceOptions};
use crate::model::{ConfirmedLsn, ConnectorIdentity, Lsn, PublicationName, SlotName};

/// An active replication stream, which receives WAL and sends status updates.
///
/// Received data is kept in a separate [`Inbound`], so that a message can remain borrowed while
/// status updates are sent.
pub struct ReplicationStream {
    io: Box<dyn Duplex>,
    buffer: Option<ReceiveBuffer>,
    outbound: BytesMut,
    server: String,
    /// The walsender's process id.
    backend_pid: i32,
    slot: SlotName,
    publication: PublicationName,
}

/// A temporary copy of a slot. It starts at the original's position, is independent of it, and is
/// dropped when its connection closes.
pub struct SlotCopy {
    connection: Connection,
    name: String,
}

impl SlotCopy {
    /// Copies the slot.
    ///
    /// # Errors
    /// Fails if the connection fails or the server rejects the request, for example because the
    /// slot was invalidated.
    pub async fn create(options: &SourceOptions, server: &Server) -> Result<Self, SourceError> {
        let mut connection = ReplicationStream::open_session(options, server, None).await?;
        let name = format!("outboxd_peek_{}", uuid::Uuid::new_v4().simple());
        let command = format!(
            "SELECT pg_catalog.pg_copy_logical_replication_slot({}, {}, true)",
            escape_literal(options.slot.as_str()),
            escape_literal(&name)
        );
        connection
            .execute("copying the replication slot", &command)
            .await?;
        Ok(Self { connection, name })
    }

    /// Starts streaming from the copy.
    ///
    /// # Errors
    /// See [`Self::create`].
    pub async fn read(
        self,
        options: &SourceOptions,
    ) -> Result<(ReplicationStream, Inbound), SourceError> {
        ReplicationStream::begin(options, &self.name, self.connection).await
    }
}

/// The identity of a server's WAL (`IDENTIFY_SYSTEM`; PostgreSQL documentation, "Streaming
/// Replication Protocol").
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemIdentity {
    /// The cluster's system identifier. A restored copy has the same one.
    pub system_id: String,
    /// The timeline, which changes when a standby is promoted or a backup is restored.
    pub timeline: u32,
    /// The server's current WAL flush position.
    pub wal_end: Lsn,
}

/// The result of processing a message other than stream data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamEvent {
    /// No complete message is buffered.
    NeedsMore,
    /// An irrelevant message was skipped; check the buffer again.
    Passed,
    /// The server ended the stream.
    Ended,
}

const READ_OPERATION: &str = "reading the replication stream";

impl ReplicationStream {
    /// Returns whether the server sent this error in place of the stream's data.
    pub(crate) fn has_reported(error: &SourceError) -> bool {
        matches!(error, SourceError::Server { doing, .. } if *doing == READ_OPERATION)
    }

    /// Opens a connection and starts streaming from the slot's confirmed position (rule R4: `0/0`
    /// lets the server choose it). Shows other instances which connector reads the slot.
    ///
    /// `server` must be the server on which the slot was prepared; see [`super::Database::server`].
    /// `wal_sender_timeout` overrides a server setting of 0, which would prevent the server from
    /// detecting a lost client.
    ///
    /// # Errors
    /// Fails if the connection fails or the server rejects the request, for example with a
    /// retryable error because another process is using the slot.
    pub(crate) async fn start_as(
        connector: Option<&ConnectorIdentity>,
        options: &SourceOptions,
        server: &Server,
        wal_sender_timeout: Option<Duration>,
    ) -> Result<(Self, Inbound, SystemIdentity), SourceError> {
        let mut connection = Self::open_session(options, server, wal_sender_timeout).await?;
        if let Some(sql) = connector.map(announcement_sql) {
            connection.execute("setting up the session", &sql).await?;
        }

        batch::free_confirmed_wal(&mut connection, options).await?;

        let system = identify_system(&mut connection).await?;
        let (stream, inbound) = Self::begin(options, options.slot.as_str(), connection).await?;
        Ok((stream, inbound, system))
    }

    /// Opens a watched replication connection with the stream's settings.
    pub(super) async fn open_session(
        options: &SourceOptions,
        server: &Server,
        wal_sender_timeout: Option<Duration>,
    ) -> Result<Connection, SourceError> {
        let connection = login::open(options, server, SessionKind::Replication).await?;
        let (mut connection, _) = connection.watched(options, server);
        let settings = session_settings(connection.major_version(), wal_sender_timeout);
        connection
            .execute("setting up the session", &settings)
            .await?;
        Ok(connection)
    }

    async fn begin(
        options: &SourceOptions,
        slot: &str,
        mut connection: Connection,
    ) -> Result<(Self, Inbound), SourceError> {
        let backend_pid = connection.query_backend_pid().await?;

        let command = start_command(options, slot);
        let (io, inbound, server) = connection
            .into_copy_both("starting the replication stream", &command)
            .await?;

        let stream = Self {
            buffer: io.tcp().and_then(ReceiveBuffer::new),
            io,
            outbound: BytesMut::new(),
            server,
            backend_pid,
            slot: options.slot.clone(),
            publication: options.publication.clone(),
        };
        Ok((stream, inbound))
    }

    /// Creates a stream whose simulated server is already sending copy data.
    #[cfg(test)]
    pub(crate) fn over(io: tokio::io::DuplexStream, options: &SourceOptions, pid: i32) -> Self {
        Self {
            io: Box::new(io),
            buffer: None,
            outbound: BytesMut::new(),
            server: "a simulated server".to_owned(),
            backend_pid: pid,
            slot: options.slot.clone(),
            publication: options.publication.clone(),
        }
    }

    /// Returns the walsender's process id.
    pub const fn backend_pid(&self) -> i32 {
        self.backend_pid
    }

    /// Returns the socket's receive buffer, if the system allows control over it.
    pub(crate) fn receive_buffer(&self) -> Option<&ReceiveBuffer> {
        self.buffer.as_ref()
    }

    /// Reads the available bytes into `inbound`, waiting if there are none, and returns their
    /// count. Cancel-safe: any bytes that were read are in `inbound`.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn receive(&mut self, inbound: &mut Inbound) -> Result<usize, SourceError> {
        let outcome = inbound.fill(&mut *self.io).await;
        outcome.map_err(|source| self.io_error(READ_OPERATION, source))
    }

    /// Like [`Self::receive`], but reads at most `max_bytes`, and does not let the receive buffer grow.
    pub(crate) async fn receive_at_most(
        &mut self,
        inbound: &mut Inbound,
        max_bytes: usize,
    ) -> Result<usize, SourceError> {
        let outcome = {
            let mut read = pin!(inbound.fill_at_most(&mut *self.io, max_bytes));
            poll_fn(|context| match &self.buffer {
                Some(buffer) => buffer.with_fixed_size(|| read.as_mut().poll(context)),
                None => read.as_mut().poll(context),
            })
            .await
        };
        outcome.map_err(|source| self.io_error(READ_OPERATION, source))
    }

    /// Returns the body of the next stream message, if it has been received completely.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid protocol message.
    pub fn data<'a>(&self, inbound: &'a Inbound) -> Result<Option<&'a [u8]>, SourceError> {
        inbound
            .copy_data()
            .map_err(|source| self.io_error(READ_OPERATION, source))
    }

    /// Processes the next non-data message. Call this when [`Self::data`] returns `None`.
    ///
    /// # Errors
    /// Fails if the server ended the stream with an error, or warns that it is skipping changes
    /// that predate the publication.
    pub fn event(&self, inbound: &mut Inbound) -> Result<StreamEvent, SourceError> {
        let frame = inbound
            .take()
            .map_err(|source| self.io_error(READ_OPERATION, source))?;

        match frame {
            None => Ok(StreamEvent::NeedsMore),
            Some(BackendFrame::Message(Message::ErrorResponse(body))) => {
                let response = ServerMessage::parse(body.fields());
                if is_missing_publication(&response) {
                    return Err(self.missing_publication_error());
                }
                Err(response.into_error(READ_OPERATION))
            }
            Some(BackendFrame::Message(Message::NoticeResponse(body)))
                if is_missing_publication(&ServerMessage::parse(body.fields())) =>
            {
                Err(self.missing_publication_error())
            }
            Some(BackendFrame::Message(Message::CopyDone)) => Ok(StreamEvent::Ended),
            Some(_) => Ok(StreamEvent::Passed),
        }
    }

    /// Interprets an error received between transactions. The publication's row filter is the only
    /// expression that the server evaluates on row values before it starts sending a transaction.
    pub fn between_transactions(&self, error: SourceError) -> SourceError {
        match error.sqlstate() {
            // SQLSTATE class 22 is data exceptions.
            Some(code) if code.starts_with("22") => SourceError::RowFilter {
                slot: self.slot.clone(),
                publication: self.publication.clone(),
                why: Box::new(error),
            },
            _ => error,
        }
    }

    /// Sends a status update, optionally requesting a reply.
    ///
    /// # Errors
    /// Fails if the connection is lost or the write does not complete within 20 s.
    pub async fn send(
        &mut self,
        confirmed: ConfirmedLsn,
        reply_requested: bool,
    ) -> Result<(), SourceError> {
        self.enqueue_status(confirmed, reply_requested);
        self.flush().await
    }

    /// Sends a final status update and closes the stream and the session. Waits for the server's
    /// response, which proves that the position was received. Data received in the meantime is
    /// discarded; the server resends it on the next connection.
    ///
    /// # Errors
    /// Fails if the connection is lost. A server that is sending a large transaction responds only
    /// after it has finished, so callers should apply a timeout.
    pub async fn finish(
        mut self,
        mut inbound: Inbound,
        final_position: ConfirmedLsn,
    ) -> Result<(), SourceError> {
        self.enqueue_status(final_position, true);
        frontend::copy_done(&mut self.outbound);
        self.flush().await?;

        loop {
            while self.data(&inbound)?.is_some() {
                inbound
                    .consume_copy_data()
                    .map_err(|source| self.io_error(READ_OPERATION, source))?;
            }
            match self.event(&mut inbound)? {
                StreamEvent::NeedsMore => drop(self.receive(&mut inbound).await?),
                StreamEvent::Passed => {}
                StreamEvent::Ended => break,
            }
        }

        frontend::terminate(&mut self.outbound);
        self.flush().await
    }

    fn enqueue_status(&mut self, confirmed: ConfirmedLsn, reply_requested: bool) {
        let update = StatusUpdate {
            confirmed,
            send_time: SystemTime::now().into(),
            reply_requested,
        };
        update.encode(&mut self.outbound);
    }

    async fn flush(&mut self) -> Result<(), SourceError> {
        write_all(&mut self.io, &mut self.outbound)
            .await
            .map_err(|source| self.io_error("sending a status update", source))
    }

    fn missing_publication_error(&self) -> SourceError {
        SourceError::PublicationIsYoung {
            slot: self.slot.clone(),
            publication: self.publication.clone(),
            begins_at: None,
        }
    }

    fn io_error(&self, operation: &'static str, source: std::io::Error) -> SourceError {
        SourceError::Io {
            server: self.server.clone(),
            doing: operation,
            source,
        }
    }
}

/// Returns whether the publication does not exist at the WAL position being decoded. Up to
/// PostgreSQL 17, `LoadPublications` (pgoutput.c) fails with `undefined_object`. From 18, it warns
/// and skips every row.
pub(super) fn is_missing_publication(response: &ServerMessage) -> bool {
    response.code == "42704" || response.routine == "LoadPublications"
}

fn invalid_response(operation: &'static str) -> SourceError {
    SourceError::Protocol {
        doing: operation,
        what: "could not parse the result".to_owned(),
    }
}

pub(super) async fn identify_system(
    connection: &mut Connection,
) -> Result<SystemIdentity, SourceError> {
    const OPERATION: &str = "identifying the server";
    let row = connection.query_row(OPERATION, "IDENTIFY_SYSTEM").await?;
    let column = |index: usize| row.get(index).cloned().flatten().unwrap_or_default();
    let invalid_response = || invalid_response(OPERATION);
    Ok(SystemIdentity {
        system_id: column(0),
        timeline: column(1).parse().map_err(|_| invalid_response())?,
        wal_end: column(2).parse().map_err(|_| invalid_response())?,
    })
}

/// Returns the text format settings, and disables the timeouts that could terminate a stream.
pub(super) fn session_settings(major_version: u32, wal_sender_timeout: Option<Duration>) -> String {
    let timeout = wal_sender_timeout.map(|timeout| format!("{}ms", timeout.as_millis()));
    let settings = TEXT_FORMAT.iter().chain(NO_TIMEOUTS).copied();
    let statements = settings
        .filter(|(name, _)| major_version >= 17 || *name != "transaction_timeout")
        .chain(
            timeout
                .as_deref()
                .map(|value| ("wal_sender_timeout", value)),
        )
        .map(|(name, value)| format!("SET {name} = '{value}';"));
    statements.collect::<Vec<_>>().join(" ")
}

/// Quotes a string for the replication grammar, which has no backslash escapes (repl_scanner.l).
fn quote_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Returns the command that streams from the position that the slot has confirmed.
fn start_command(options: &SourceOptions, slot: &str) -> String {
    format!(
        "START_REPLICATION SLOT {} LOGICAL 0/0 (proto_version '1', publication_names {}{})",
        escape_identifier(slot),
        quote_literal(&escape_identifier(options.publication.as_str())),
        match options.messages {
            Some(_) => ", messages 'true'",
            None => "",
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn publication_names_are_quoted_twice() {
        let name = quote_literal(&escape_identifier(r#"it's "my" pub"#));
        assert_eq!(name, r#"'"it''s ""my"" pub"'"#);
    }

    #[test]
    fn newer_settings_are_sent_only_to_newer_servers() {
        assert!(session_settings(17, None).contains("SET transaction_timeout = '0'"));
        assert!(!session_settings(16, None).contains("SET transaction_timeout"));
        let settings = session_settings(18, Some(Duration::from_secs(60)));
        assert!(
            settings.contains("SET wal_sender_timeout = '60000ms'"),
            "{settings}"
        );
    }

    #[test]
    fn stream_starts_at_the_slot_and_includes_messages() {
        assert_eq!(
            start_command(&SourceOptions::example(), "claims"),
            r#"START_REPLICATION SLOT "claims" LOGICAL 0/0 (proto_version '1', publication_names '"claims_pub"', messages 'true')"#
        );
    }
}
