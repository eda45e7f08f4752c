//! A minimal client for the PostgreSQL frontend/backend protocol.
//!
//! tokio-postgres cannot stream in both directions. This client also allows borrowed rows,
//! cancellable reads and fixed session settings, so a role's `DateStyle` cannot change what is
//! delivered.

use std::ops::Range;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::{ErrorFields, Message};
use postgres_protocol::message::frontend;
use tokio::io::AsyncWriteExt;
use tokio_postgres::error::DbError;

use crate::source::postgres::connect::frame::{BackendFrame, Inbound};
use crate::source::postgres::connect::socket::{Duplex, write_all};
use crate::source::postgres::connect::watchdog::Watchdog;
use crate::source::postgres::connect::watched_socket::WatchedSocket;
use crate::source::postgres::{Server, SourceError, SourceOptions};

/// A connection that exchanges messages with a server (PostgreSQL documentation, "Frontend/Backend
/// Protocol"). [`crate::source::postgres::connect::login::open`] returns an authenticated one.
pub(crate) struct Connection {
    io: Box<dyn Duplex>,
    inbound: Inbound,
    outbound: BytesMut,
    /// The server address, for error messages.
    server: String,
    /// `server_version` as reported at startup, such as `17.11`.
    server_version: String,
    /// `in_hot_standby` as reported at startup (PostgreSQL 14 and later).
    in_recovery: bool,
    /// The backend process id for cancel requests, as reported at startup.
    backend_pid: Option<i32>,
    /// `None` during the login, which has a timeout.
    watchdog: Option<Watchdog>,
}

impl Connection {
    pub(crate) fn new(io: Box<dyn Duplex>, inbound: Inbound, server: String) -> Self {
        Self {
            io,
            inbound,
            outbound: BytesMut::new(),
            server,
            server_version: String::new(),
            in_recovery: false,
            backend_pid: None,
            watchdog: None,
        }
    }

    /// Puts the authenticated session under a new watchdog, which is also returned.
    pub(crate) fn watched(mut self, options: &SourceOptions, server: &Server) -> (Self, Watchdog) {
        let watchdog = Watchdog::new(options, server, self.backend_pid);
        self.io = Box::new(WatchedSocket {
            io: self.io,
            watchdog: watchdog.clone(),
        });
        self.watchdog = Some(watchdog.clone());
        (self, watchdog)
    }

    /// Returns the server's major version, or 0 if it is missing or cannot be parsed.
    pub(crate) fn major_version(&self) -> u32 {
        let digits = self
            .server_version
            .split(|c: char| !c.is_ascii_digit())
            .next();
        digits.and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// Returns whether the server is a read-only standby.
    pub(crate) fn is_in_recovery(&self) -> bool {
        self.in_recovery
    }

    /// Returns the backend process id reported at startup.
    pub(crate) fn backend_pid(&self) -> Option<i32> {
        self.backend_pid
    }

    /// Returns the real backend process id. A pooler reports another at startup.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub(crate) async fn query_backend_pid(&mut self) -> Result<i32, SourceError> {
        const OPERATION: &str = "querying the backend process id";
        let sql = "SELECT pg_catalog.pg_backend_pid()";
        let row = self.query_row(OPERATION, sql).await?;
        let pid = row.into_iter().flatten().find_map(|text| text.parse().ok());
        let pid = pid.ok_or_else(|| SourceError::Protocol {
            doing: OPERATION,
            what: "no process id was returned".to_owned(),
        })?;

        if let Some(watchdog) = &self.watchdog {
            watchdog.confirm_pid(pid);
        }
        Ok(pid)
    }

    /// Returns the underlying stream and any unprocessed input.
    pub(crate) fn into_parts(self) -> (Box<dyn Duplex>, Inbound) {
        (self.io, self.inbound)
    }

    /// Runs commands that return no rows.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub(crate) async fn execute(
        &mut self,
        operation: &'static str,
        sql: &str,
    ) -> Result<(), SourceError> {
        self.enqueue(operation, |buffer| frontend::query(sql, buffer))?;
        self.flush(operation).await?;
        self.wait_until_ready(operation).await
    }

    /// Runs a command that returns one row, and returns its columns as text.
    ///
    /// # Errors
    /// Fails if the server reports an error, the connection is lost, or no row is returned.
    pub(crate) async fn query_row(
        &mut self,
        operation: &'static str,
        command: &str,
    ) -> Result<Vec<Option<String>>, SourceError> {
        self.enqueue(operation, |buffer| frontend::query(command, buffer))?;
        self.flush(operation).await?;
        let protocol_error = |detail: String| SourceError::Protocol {
            doing: operation,
            what: detail,
        };
        let mut row = None;
        loop {
            match self.read_message(operation).await? {
                Message::DataRow(body) => {
                    let text = |range: Option<Range<usize>>| {
                        let bytes = range.and_then(|range| body.buffer().get(range));
                        Ok(bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
                    };
                    let columns = body.ranges().map(text).collect();
                    row = Some(columns.map_err(|error| protocol_error(error.to_string()))?);
                }
                Message::ReadyForQuery(_) => {
                    return row.ok_or_else(|| protocol_error("no row was returned".to_owned()));
                }
                _ => {}
            }
        }
    }

    /// Closes the connection and waits for the server to close its side. The server logs an error
    /// if the client disconnects while a response is being sent.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub(crate) async fn close(mut self) -> std::io::Result<()> {
        self.io.shutdown().await?;
        tokio::io::copy(&mut self.io, &mut tokio::io::sink()).await?;
        Ok(())
    }

    /// Sends the command that starts streaming, and returns the stream, buffer and server address.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub(crate) async fn into_copy_both(
        mut self,
        operation: &'static str,
        command: &str,
    ) -> Result<(Box<dyn Duplex>, Inbound, String), SourceError> {
        self.enqueue(operation, |buffer| frontend::query(command, buffer))?;
        self.flush(operation).await?;
        loop {
            match self.receive(operation).await? {
                BackendFrame::CopyBoth => break,
                BackendFrame::Message(message) => check_error_response(operation, &message)?,
            }
        }

        // From now on, both sides go by `wal_sender_timeout`.
        if let Some(watchdog) = &self.watchdog {
            watchdog.release();
        }
        Ok((self.io, self.inbound, self.server))
    }

    /// Reads messages until the server is ready for a query.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub(crate) async fn wait_until_ready(
        &mut self,
        operation: &'static str,
    ) -> Result<(), SourceError> {
        loop {
            match self.read_message(operation).await? {
                Message::ReadyForQuery(_) => return Ok(()),
                Message::BackendKeyData(body) => self.backend_pid = Some(body.process_id()),
                Message::ParameterStatus(body) => match (body.name(), body.value()) {
                    (Ok("server_version"), Ok(version)) => {
                        version.clone_into(&mut self.server_version)
                    }
                    (Ok("in_hot_standby"), Ok(value)) => self.in_recovery = value == "on",
                    _ => {}
                },
                _ => {}
            }
        }
    }

    /// Reads one message.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub(crate) async fn read_message(
        &mut self,
        operation: &'static str,
    ) -> Result<Message, SourceError> {
        match self.receive(operation).await? {
            BackendFrame::Message(message) => {
                check_error_response(operation, &message)?;
                Ok(message)
            }
            BackendFrame::CopyBoth => Err(SourceError::Protocol {
                doing: operation,
                what: "CopyBothResponse".to_owned(),
            }),
        }
    }

    async fn receive(&mut self, operation: &'static str) -> Result<BackendFrame, SourceError> {
        let io_error = |source| SourceError::Io {
            server: self.server.clone(),
            doing: operation,
            source,
        };
        loop {
            if let Some(frame) = self.inbound.take().map_err(io_error)? {
                return Ok(frame);
            }

            let read = self.inbound.fill(&mut *self.io);
            let outcome = match &self.watchdog {
                Some(watchdog) => watchdog.watch(read).await.flatten(),
                None => read.await,
            };
            outcome.map_err(io_error)?;
        }
    }

    /// Appends a message to the buffer that [`Self::flush`] sends.
    ///
    /// # Errors
    /// Fails if the message cannot be encoded.
    pub(crate) fn enqueue(
        &mut self,
        operation: &'static str,
        write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>,
    ) -> Result<(), SourceError> {
        write(&mut self.outbound).map_err(|error| SourceError::Protocol {
            doing: operation,
            what: error.to_string(),
        })
    }

    /// Sends the buffered messages.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub(crate) async fn flush(&mut self, operation: &'static str) -> Result<(), SourceError> {
        write_all(&mut self.io, &mut self.outbound)
            .await
            .map_err(|source| SourceError::Io {
                server: self.server.clone(),
                doing: operation,
                source,
            })
    }
}

fn check_error_response(operation: &'static str, message: &Message) -> Result<(), SourceError> {
    match message {
        Message::ErrorResponse(body) => {
            Err(ServerMessage::parse(body.fields()).into_error(operation))
        }
        _ => Ok(()),
    }
}

/// An error or notice from the server (PostgreSQL documentation, "Error and Notice Message
/// Fields").
#[derive(Debug, Default)]
pub(crate) struct ServerMessage {
    /// SQLSTATE.
    pub(crate) code: String,
    /// The name of the server function that reported the error. Never localised.
    pub(crate) routine: String,
    /// The primary message, in the server's locale.
    pub(crate) message: String,
    /// The hint, in the server's locale.
    pub(crate) hint: Option<String>,
}

impl From<&DbError> for ServerMessage {
    fn from(error: &DbError) -> Self {
        Self {
            code: error.code().code().to_owned(),
            routine: error.routine().unwrap_or_default().to_owned(),
            message: error.message().to_owned(),
            hint: error.hint().map(str::to_owned),
        }
    }
}

impl ServerMessage {
    pub(crate) fn parse(mut fields: ErrorFields<'_>) -> Self {
        let mut message = Self::default();
        while let Ok(Some(field)) = fields.next() {
            let text = String::from_utf8_lossy(field.value_bytes()).into_owned();
            match field.type_() {
                b'C' => message.code = text,
                b'R' => message.routine = text,
                b'M' => message.message = text,
                b'H' => message.hint = Some(text),
                _ => {}
            }
        }
        message
    }

    pub(crate) fn into_error(self, operation: &'static str) -> SourceError {
        SourceError::from_server(operation, self)
    }
}
