//! Supplies the facts for resumption from a session's server.

use async_trait::async_trait;

use super::BinlogSession;
use crate::source::advisory::Advisory;
use crate::source::mysql::binlog::columns::KnownDefinitions;
use crate::source::mysql::binlog::event::BinlogEvent;
use crate::source::mysql::binlog::resume::{LogServer, LogStream};
use crate::source::mysql::binlog::server::{LogEnd, LogState, replication_channels};
use crate::source::mysql::binlog::stream::{DumpRequest, EventStream};
use crate::source::mysql::error::MySqlError;

#[async_trait]
impl LogServer for BinlogSession {
    type Stream = EventStream;

    fn address(&self) -> &str {
        &self.connection.server().address
    }

    async fn read_state(&self) -> Result<LogState, MySqlError> {
        LogState::read(&self.connection).await
    }

    async fn read_end(&self) -> Result<(LogEnd, KnownDefinitions), MySqlError> {
        let options = &self.source.options;
        let tables = KnownDefinitions::read(&self.connection, options).await?;
        let end = LogEnd::read(&self.connection).await?;
        Ok((end, tables.confirm(&self.connection, options).await?))
    }

    async fn is_replica(&self) -> Result<bool, MySqlError> {
        // A replica is the safe assumption: a gap at the first position then has no lower bound.
        let channels = replication_channels(&self.connection).await;
        Ok(channels.unless_refused()? != Some(Vec::new()))
    }

    async fn dump(&self, request: DumpRequest) -> Result<EventStream, MySqlError> {
        EventStream::open_with(&self.source.options, request, self.write_timeout).await
    }
}

#[async_trait]
impl LogStream for EventStream {
    fn server_uuid(&self) -> &str {
        Self::server_uuid(self)
    }

    async fn next(&mut self) -> Result<Option<BinlogEvent<'_>>, MySqlError> {
        Self::next(self).await
    }
}
