//! A stream of the commits from now on, through a temporary slot of its own.

use super::ReplicationStream;
use crate::model::SlotName;
use crate::source::postgres::connect::connection::Connection;
use crate::source::postgres::{Inbound, Server, SnapshotSession, SourceError, SourceOptions};

/// A replication connection whose slot the server drops when the connection ends, also after a kill.
pub(crate) struct FollowerSession {
    connection: Connection,
    backend: i32,
}

impl FollowerSession {
    /// The `application_name`. It differs from a relay's, because the session delivers nothing.
    pub(crate) const NAME: &str = "outboxd-peek";

    pub(crate) async fn open(
        options: &SourceOptions,
        server: &Server,
    ) -> Result<Self, SourceError> {
        let session = SnapshotSession::open(options, server).await?;
        let backend = session.backend();
        let mut connection = session.into_connection();

        // The timeout releases the slot of a suspended process, whatever the server's setting is.
        let name = Self::NAME;
        let sql = format!("SET application_name = '{name}'; SET wal_sender_timeout = '30s'");
        connection.execute("setting up the session", &sql).await?;
        Ok(Self {
            connection,
            backend,
        })
    }

    /// Returns the connection's backend process id.
    pub(crate) const fn backend(&self) -> i32 {
        self.backend
    }

    /// Creates the slot, which waits for open transactions to finish, and starts streaming from it.
    pub(crate) async fn start(
        mut self,
        options: &SourceOptions,
        slot: &SlotName,
    ) -> Result<(ReplicationStream, Inbound), SourceError> {
        let command =
            format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput NOEXPORT_SNAPSHOT");
        self.connection
            .execute("creating a temporary replication slot", &command)
            .await?;

        ReplicationStream::begin(options, slot.as_str(), self.connection).await
    }
}
