//! The initial snapshot and its temporary replication slot.

use postgres_protocol::escape::escape_literal;

use crate::model::{Lsn, SlotName};
use crate::source::advisory::QueryError;
use crate::source::postgres::connect::connection::Connection;
use crate::source::postgres::session::rows::RowReader;
use crate::source::postgres::session::slot::DEAD_CLIENT_DETECTION;
use crate::source::postgres::{Database, ReplicationStream, Server, SourceError, SourceOptions};

/// A replication connection that can own a temporary slot, which is dropped when it closes.
pub struct SnapshotSession {
    connection: Connection,
    backend: i32,
}

/// A snapshot of the data at one WAL position, with a temporary slot that starts there.
///
/// The replication connection that created the slot exports the snapshot and keeps both alive,
/// while another session reads the rows. Only [`TemporarySlot::keep_as`] creates a permanent slot,
/// so an interrupted snapshot leaves nothing behind (PostgreSQL documentation, "Streaming
/// Replication Protocol", CREATE_REPLICATION_SLOT).
pub struct Snapshot {
    rows: RowReader,
    slot: TemporarySlot,
    consistent_point: Lsn,
}

/// A slot that is dropped when its connection closes, unless it is copied to a permanent slot.
pub struct TemporarySlot {
    name: String,
    session: SnapshotSession,
}

impl SnapshotSession {
    /// Opens the connection.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn open(options: &SourceOptions, server: &Server) -> Result<Self, SourceError> {
        const OPERATION: &str = "setting up the session";
        let mut connection = ReplicationStream::open_session(options, server, None).await?;
        for setting in DEAD_CLIENT_DETECTION {
            match connection.execute(OPERATION, setting).await {
                // Otherwise the end of this response would be taken for the next one.
                Err(error) if error.is_refusal() => connection.wait_until_ready(OPERATION).await?,
                result => result?,
            }
        }
        // Running a statement also activates the server's client connection checks.
        let backend = connection.query_backend_pid().await?;
        Ok(Self {
            connection,
            backend,
        })
    }

    /// Returns the connection's backend process id.
    pub fn backend(&self) -> i32 {
        self.backend
    }

    pub(in crate::source::postgres) fn into_connection(self) -> Connection {
        self.connection
    }

    /// Creates the temporary slot, imports its snapshot into `session`, and verifies that the slot
    /// can be copied later. Waits for open transactions to finish.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub async fn begin(mut self, session: Database) -> Result<Snapshot, SourceError> {
        const OPERATION: &str = "creating a temporary slot for the snapshot";
        let name = format!("outboxd_{}", uuid::Uuid::new_v4().simple());
        let command =
            format!("CREATE_REPLICATION_SLOT {name} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT");
        let slot_row = self.connection.query_row(OPERATION, &command).await?;
        let column = |index: usize| slot_row.get(index).cloned().flatten().unwrap_or_default();
        let consistent_point = column(1).parse().map_err(|error| SourceError::Protocol {
            doing: OPERATION,
            what: format!("{error}"),
        })?;
        let trial_slot = format!("{name}_trial");
        let trial_sql = format!(
            "{}; SELECT pg_catalog.pg_drop_replication_slot({})",
            copy_slot_sql(&name, &trial_slot, true),
            escape_literal(&trial_slot)
        );
        session
            .execute(
                "checking whether the snapshot's slot can be copied",
                &trial_sql,
            )
            .await?;
        let major_version = self.connection.major_version();
        Ok(Snapshot {
            rows: RowReader::begin(session, major_version, Some(&column(2))).await?,
            slot: TemporarySlot {
                name,
                session: self,
            },
            consistent_point,
        })
    }

    /// See [`TemporarySlot::enable_failover`].
    pub(super) async fn enable_failover(&mut self, slot: &SlotName) -> Result<(), SourceError> {
        let connection = &mut self.connection;
        if connection.major_version() < 17 {
            return Ok(());
        }
        let command = format!("ALTER_REPLICATION_SLOT {slot} (FAILOVER true)");
        connection
            .execute("enabling failover for the replication slot", &command)
            .await
    }
}

impl Snapshot {
    /// Returns the slot's start position. Everything committed before it is in the snapshot.
    pub fn consistent_point(&self) -> Lsn {
        self.consistent_point
    }

    /// Moves the position to a lasting slot, and returns the reader for the rows. The temporary slot
    /// is dropped, so that a first start never needs more than two slots.
    pub(crate) async fn hold_in(mut self, slot: &SlotName) -> Result<RowReader, SourceError> {
        self.slot.keep_as(slot, self.rows.session()).await?;

        let command = format!("DROP_REPLICATION_SLOT {}", self.slot.name);
        let connection = &mut self.slot.session.connection;
        connection
            .execute("dropping the snapshot's temporary slot", &command)
            .await?;
        Ok(self.rows)
    }
}

impl TemporarySlot {
    /// Creates a permanent slot that starts at the snapshot's position.
    ///
    /// # Errors
    /// Fails if no slot is free or the temporary slot was dropped with its connection.
    pub async fn keep_as(&self, slot: &SlotName, session: &Database) -> Result<(), SourceError> {
        let sql = copy_slot_sql(&self.name, slot.as_str(), false);
        session.execute("creating the replication slot", &sql).await
    }
}

pub(super) fn copy_slot_sql(from: &str, to: &str, temporary: bool) -> String {
    format!(
        "SELECT pg_catalog.pg_copy_logical_replication_slot({}::name, {}::name, {temporary})",
        escape_literal(from),
        escape_literal(to)
    )
}
