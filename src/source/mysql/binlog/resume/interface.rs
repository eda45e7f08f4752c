//! The facts about a server from which resumption is decided.

use async_trait::async_trait;

use crate::source::mysql::binlog::columns::KnownDefinitions;
use crate::source::mysql::binlog::event::BinlogEvent;
use crate::source::mysql::binlog::server::{LogEnd, LogState};
use crate::source::mysql::binlog::stream::DumpRequest;
use crate::source::mysql::error::MySqlError;

/// The server at the connector's address. An implementation reports what the server says, and
/// judges nothing. A stream can reach another server than the other methods do.
#[async_trait]
pub(in crate::source::mysql::binlog) trait LogServer:
    Sync
{
    type Stream: LogStream;

    /// Returns `host:port`, for messages.
    fn address(&self) -> &str;

    /// Reads the state. Its `purged` must include the GTIDs of every file that is not in `files`.
    async fn read_state(&self) -> Result<LogState, MySqlError>;

    /// Reads the end of the binlog, and only those column lists that are certain to apply there.
    async fn read_end(&self) -> Result<(LogEnd, KnownDefinitions), MySqlError>;

    /// Returns whether the server is set up to replicate from another.
    async fn is_replica(&self) -> Result<bool, MySqlError>;

    /// Requests the binlog. A refusal must be a [`MySqlError::Dump`], here or in the stream.
    async fn dump(&self, request: DumpRequest) -> Result<Self::Stream, MySqlError>;
}

/// The events of a binlog, in order. A rotation and a format description must precede the events of
/// each file, also if the request starts in the middle of one.
#[async_trait]
pub(in crate::source::mysql::binlog) trait LogStream:
    Send
{
    /// Returns the identity of the server that this stream has reached.
    fn server_uuid(&self) -> &str;

    /// Waits for the next event. Returns `None` only at the end of the log.
    async fn next(&mut self) -> Result<Option<BinlogEvent<'_>>, MySqlError>;
}
