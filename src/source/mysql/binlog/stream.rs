//! The connection on which the server sends its binlog.
//!
//! The SQL library's stream copies each event, verifies no checksum, and inflates a compressed
//! transaction whole. This one holds the largest event that its reader needs, about 3 MiB of buffers,
//! and zstd's window. It never announces semi-synchronous replication, so no commit waits for it
//! (rule R11).

mod decoder;
pub(in crate::source::mysql) mod handshake;
mod omission;
mod packets;
mod payload;
pub(in crate::source::mysql) mod socket;
#[cfg(test)]
pub(super) mod tests;

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use super::event::{BinlogEvent, RowsKind, encode_set};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::gtid::GtidSet;
use crate::source::mysql::login;
use crate::source::mysql::options::MySqlOptions;
use decoder::{Decoder, DecoderState};
pub(crate) use omission::Interest;
use packets::BUFFER_BYTES;
#[cfg(any(test, feature = "internals"))]
use packets::Packets;
use socket::{Exchange, Socket};

/// Asks for checksums, and for a heartbeat after each idle second (in nanoseconds). MySQL 8.0.26
/// renamed these variables.
const SETTINGS_SQL: &str = "SET @source_binlog_checksum = 'CRC32', @master_binlog_checksum = 'CRC32', \
    @source_heartbeat_period = 1000000000, @master_heartbeat_period = 1000000000";

/// The time for which the server waits at a full socket. It must not drop a stream that waits for a
/// long look-ahead on another one, because each attempt would fail alike.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(3600);

/// The time without a byte after which the connection counts as lost. The server sends nothing
/// while it reads a very large event from its disk.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// A database that every account may select. It tells outboxd's streams from those of other readers
/// in the process list.
pub(crate) const DEFAULT_DATABASE: &str = "information_schema";

/// The offset of the first event in a file.
const FIRST_OFFSET: u32 = 4;
const READING: &str = "reading the binlog";

#[derive(Debug, Clone)]
pub(crate) struct DumpRequest {
    pub(crate) start: DumpStart,
    /// The server disconnects another reader with this ID. It is not used unless `follows` is set.
    pub(crate) server_id: u32,
    /// Whether to wait for new events at the end of the log.
    pub(crate) follows: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum DumpStart {
    /// The event at `offset` in a file.
    File { name: String, offset: u64 },
    /// The first transaction that is not in the set. Later ones in the set are omitted too.
    Gtids(GtidSet),
}

/// The server's binlog from a position on. Dropping it closes the connection.
pub(crate) struct EventStream {
    socket: Socket,
    server_uuid: String,
    decoder: Decoder,
    follows: bool,
    /// The bytes that have been read since other tasks last had a turn.
    read_in_turn: usize,
    /// The end of the current wait, which outlasts a cancelled call.
    deadline: Pin<Box<Sleep>>,
    is_waiting: bool,
}

impl EventStream {
    /// Connects with the current credentials, and waits for the server to accept the position.
    ///
    /// # Errors
    /// Fails if the server is unreachable, or rejects the login or the position.
    pub(crate) async fn open(
        options: &MySqlOptions,
        request: DumpRequest,
    ) -> Result<Self, MySqlError> {
        Self::open_with(options, request, WRITE_TIMEOUT).await
    }

    /// Like [`Self::open`], but the server drops the stream once it is left unread for `write_timeout`.
    pub(crate) async fn open_with(
        options: &MySqlOptions,
        request: DumpRequest,
        write_timeout: Duration,
    ) -> Result<Self, MySqlError> {
        let options = login::current_options(options)?;
        let opening = Box::pin(async {
            let mut exchange = handshake::log_in(&options).await?;
            let seconds = write_timeout.as_secs();
            let settings = format!("{SETTINGS_SQL}, SESSION net_write_timeout = {seconds}");
            exchange.execute(&settings).await?;
            let server_uuid = exchange.select("SELECT @@GLOBAL.server_uuid").await?;
            exchange.send_command(&request.encode()).await?;
            exchange.wait().await?;
            Ok(Self {
                server_uuid,
                ..Self::new(exchange, &request)
            })
        });
        login::within_timeout(&options, opening).await
    }

    fn new(Exchange { socket, packets }: Exchange, request: &DumpRequest) -> Self {
        let decoder = match request.start {
            DumpStart::File { offset, .. } => Decoder::new(packets, offset, false),
            DumpStart::Gtids(_) => Decoder::new(packets, 0, true),
        };
        Self {
            socket,
            server_uuid: String::new(),
            decoder,
            follows: request.follows,
            read_in_turn: 0,
            deadline: Box::pin(tokio::time::sleep(SILENCE_LIMIT)),
            is_waiting: false,
        }
    }

    /// Returns the identity of the server that this connection has reached.
    pub(crate) fn server_uuid(&self) -> &str {
        &self.server_uuid
    }

    /// Waits until [`Self::try_next`] may have an event, or the stream is at its end. It is
    /// cancel-safe, and lets other tasks run while the stream is busy.
    ///
    /// # Errors
    /// Fails if the connection is lost, or the server has stopped sending heartbeats.
    pub(crate) async fn readable(&mut self) -> Result<(), MySqlError> {
        match self.decoder.state {
            DecoderState::Ready => Ok(()),
            DecoderState::Ended if self.follows => {
                Err(self.lost(io::ErrorKind::UnexpectedEof.into()))
            }
            DecoderState::Ended => Ok(()),
            DecoderState::Paused => {
                self.decoder.begin_turn();
                tokio::task::yield_now().await;
                Ok(())
            }
            DecoderState::NeedsInput => {
                if self.read_in_turn >= BUFFER_BYTES {
                    self.read_in_turn = 0;
                    tokio::task::yield_now().await;
                }
                self.read_in_turn += self.fill().await.map_err(|it| self.lost(it))?;
                self.decoder.begin_turn();
                Ok(())
            }
        }
    }

    async fn fill(&mut self) -> io::Result<usize> {
        poll_fn(|context| {
            let filled = self.socket.poll_fill(context, &mut self.decoder.packets);
            if filled.is_ready() {
                self.is_waiting = false;
                return filled;
            }
            if !self.is_waiting {
                self.is_waiting = true;
                self.deadline.as_mut().reset(Instant::now() + SILENCE_LIMIT);
            }
            std::task::ready!(self.deadline.as_mut().poll(context));
            let message = format!("no heartbeat for {} s", SILENCE_LIMIT.as_secs());
            Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, message)))
        })
        .await
    }

    fn lost(&self, error: io::Error) -> MySqlError {
        MySqlError::from_io(&self.socket.server, READING, error)
    }

    /// Returns the next event if it has arrived. After about 256 KiB of events, it returns `None`
    /// until [`Self::readable`] has been called. `filter` gets the kind and the table ID of each rows
    /// event above about 1 MiB.
    ///
    /// # Errors
    /// Fails if the server ends the stream with an error, or an event is damaged.
    #[inline]
    pub(crate) fn try_next(
        &mut self,
        mut filter: impl FnMut(RowsKind, u64) -> Interest,
    ) -> Result<Option<BinlogEvent<'_>>, MySqlError> {
        self.decoder.try_next(&mut filter)
    }

    /// Waits for the next event, which may lack its rows. Returns `None` at the end of a stream that
    /// does not follow.
    pub(crate) async fn next(&mut self) -> Result<Option<BinlogEvent<'_>>, MySqlError> {
        let mut filter = |_: RowsKind, _: u64| Interest::HeaderOnly;
        while !self.decoder.has_event(&mut filter)? && !self.is_at_end() {
            self.readable().await?;
        }
        self.decoder.try_next(&mut filter)
    }

    /// Closes the connection. After the events that have arrived, reading fails with this reason.
    pub(crate) fn close(&mut self, reason: &'static str) {
        self.socket.close(io::Error::other(reason));
    }

    /// Returns whether a stream that does not follow has returned all its events.
    pub(crate) fn is_at_end(&self) -> bool {
        self.decoder.state == DecoderState::Ended && !self.follows
    }
}

/// Passes the events in a connection's bytes to `visit`, as if they arrived in pieces.
#[cfg(any(test, feature = "internals"))]
pub(super) fn decode_recording(
    bytes: &[u8],
    piece: usize,
    mut visit: impl FnMut(BinlogEvent<'_>),
) -> Result<(), MySqlError> {
    let mut decoder = Decoder::new(Packets::default(), 0, true);
    let mut pieces = bytes.chunks(piece);
    loop {
        while let Some(event) = decoder.try_next(&mut |_, _| Interest::Whole)? {
            visit(event);
        }
        if decoder.state != DecoderState::Paused {
            let Some(piece) = pieces
                .next()
                .filter(|_| decoder.state != DecoderState::Ended)
            else {
                return Ok(());
            };
            decoder.packets.prepare_input().extend_from_slice(piece);
        }
        decoder.begin_turn();
    }
}

impl DumpRequest {
    fn encode(&self) -> Vec<u8> {
        const NON_BLOCKING: u16 = 1;
        const HEARTBEAT_V2: u16 = 2;
        // The ID 0 disconnects nobody, and implies that the stream ends.
        let (flags, server_id) = match self.follows {
            true => (HEARTBEAT_V2, self.server_id),
            false => (HEARTBEAT_V2 | NON_BLOCKING, 0),
        };
        let (flags, server_id) = (flags.to_le_bytes(), server_id.to_le_bytes());
        match &self.start {
            DumpStart::File { name, offset } => {
                // The request has 32 bits. For a later offset, the decoder discards what precedes.
                let offset = u32::try_from(*offset).unwrap_or(FIRST_OFFSET).to_le_bytes();
                [&[0x12][..], &offset, &flags, &server_id, name.as_bytes()].concat()
            }
            DumpStart::Gtids(set) => {
                let (no_file, offset) = ([0; 4], u64::from(FIRST_OFFSET).to_le_bytes());
                let set = encode_set(set);
                let length = (set.len() as u32).to_le_bytes();
                [
                    &[0x1E][..],
                    &flags,
                    &server_id,
                    &no_file,
                    &offset,
                    &length,
                    &set,
                ]
                .concat()
            }
        }
    }
}
