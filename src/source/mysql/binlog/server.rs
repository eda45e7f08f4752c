//! Queries for a server's binlog settings and the extent of its binlog.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use super::position::BinlogFile;
use crate::model::finding::Finding;
use crate::model::{Cause, advice};
use crate::source::mysql::connection::{Connection, TextRow};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::gtid::GtidSet;

/// `SHOW` omits the variables that a version lacks.
const VARIABLES_SQL: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', \
    'binlog_format', 'binlog_row_image', 'binlog_row_metadata', 'log_replica_updates', \
    'log_slave_updates', 'server_id', 'sync_binlog', 'lower_case_table_names', \
    'binlog_expire_logs_seconds', 'binlog_expire_logs_auto_purge', 'expire_logs_days', 'basedir', \
    'aurora_version', 'azure_server_name', 'read_only', 'group_replication_group_name')";

/// The error for a missing global privilege.
pub(super) const ACCESS_DENIED: u16 = 1227;

/// The global variables that affect the binlog.
#[derive(Debug, Default)]
pub(super) struct Variables(pub(super) HashMap<String, String>);

/// The end of the binlog, and the filters of its databases.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct LogEnd {
    pub(super) file: BinlogFile,
    pub(super) offset: u64,
    /// The committed transactions. Those just before `offset` may still be missing.
    pub(super) gtids: GtidSet,
    /// `binlog-do-db`.
    pub(super) included: Vec<String>,
    /// `binlog-ignore-db`.
    pub(super) ignored: Vec<String>,
}

/// A server's identity, and what its binlog contains.
#[derive(Debug, Clone)]
pub(super) struct LogState {
    pub(super) server: Arc<str>,
    /// The files and their sizes, oldest first. One that was deleted by hand has the size 0, unless
    /// no older one exists, in which case it is left out.
    pub(super) files: Vec<(BinlogFile, u64)>,
    /// Whether files were left out. The server may not count their transactions as purged.
    pub(super) has_deleted_files: bool,
    /// Whether every new transaction gets a GTID.
    pub(super) has_gtids: bool,
    pub(super) executed: GtidSet,
    /// The transactions that the server has executed but does not have in its binlog.
    pub(super) purged: GtidSet,
    /// The server's clock, in Unix seconds.
    pub(super) now: u32,
    /// The time at which the server was started.
    pub(super) started: u32,
}

impl Variables {
    pub(super) async fn read(connection: &Connection) -> Result<Self, MySqlError> {
        let rows = connection.query(VARIABLES_SQL).await?;
        let pair = |row: &TextRow| Some((row.text(0)?.to_owned(), row.text(1)?.to_owned()));
        Ok(Self(rows.iter().filter_map(pair).collect()))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    pub(super) fn logs_replicated_changes(&self) -> bool {
        let value = self.get("log_replica_updates");
        value.or(self.get("log_slave_updates")) == Some("ON")
    }
}

impl LogEnd {
    pub(super) async fn read(connection: &Connection) -> Result<Self, MySqlError> {
        let sql = match connection.server().version >= (8, 2, 0) {
            true => "SHOW BINARY LOG STATUS",
            false => "SHOW MASTER STATUS",
        };
        let parse = |row: &TextRow| {
            let list = |index| {
                let names = row.text(index).unwrap_or_default().split_terminator(',');
                names.map(str::to_owned).collect()
            };
            Some(Self {
                file: BinlogFile::parse(row.text(0)?)?,
                offset: row.parse(1)?,
                gtids: row.parse(4)?,
                included: list(2),
                ignored: list(3),
            })
        };
        let rows = connection.query(sql).await?;
        rows.first().and_then(parse).ok_or_else(|| invalid(sql))
    }

    /// Compares this end with a place that was read from the log earlier. A file with another base
    /// name is an older one.
    pub(super) fn compare(&self, file: &BinlogFile, offset: u64) -> Ordering {
        if !self.file.has_same_base(file) {
            return Ordering::Greater;
        }
        (self.file.number(), self.offset).cmp(&(file.number(), offset))
    }
}

impl LogState {
    pub(super) async fn read(connection: &Connection) -> Result<Self, MySqlError> {
        const FILES_SQL: &str = "SHOW BINARY LOGS";
        const STATE_SQL: &str = "SELECT @@GLOBAL.server_uuid, @@GLOBAL.gtid_mode, \
            @@GLOBAL.gtid_purged, @@GLOBAL.gtid_executed, UNIX_TIMESTAMP()";
        let file = |row: &TextRow| Some((BinlogFile::parse(row.text(0)?)?, row.parse(1)?));
        let rows = connection.query(FILES_SQL).await?;
        let files: Option<Vec<_>> = rows.iter().map(file).collect();
        let mut files = files.ok_or_else(|| invalid(FILES_SQL))?;
        let deleted = files.iter().take_while(|(_, size)| *size == 0).count();
        files.drain(..deleted);

        let started = connection.server_start().await?;
        // In this order, a concurrent purge can only make `purged` too large.
        let rows = connection.query(STATE_SQL).await?;
        let parse = |row: &TextRow| {
            Some(Self {
                server: row.text(0)?.into(),
                files,
                has_deleted_files: deleted > 0,
                has_gtids: row.text(1)? == "ON",
                purged: row.parse(2)?,
                executed: row.parse(3)?,
                now: row.parse(4)?,
                started,
            })
        };
        let state = rows.first().and_then(parse);
        state.ok_or_else(|| invalid("a query for its GTIDs"))
    }

    pub(super) fn oldest(&self) -> Result<&BinlogFile, MySqlError> {
        let oldest = self.files.first().map(|(file, _)| file);
        oldest.ok_or_else(|| invalid("SHOW BINARY LOGS"))
    }
}

/// The way in which new transactions reach a server, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ReplicationRole {
    StoppedReplica,
    /// It is read-only, and replicates from no other.
    ReadOnly,
    Replica,
    Writable,
}

impl ReplicationRole {
    /// `channels` is the result of [`replication_channels`].
    pub(super) fn of(variables: &Variables, channels: &[bool]) -> Self {
        let group = variables.get("group_replication_group_name");
        let is_replicating = channels.contains(&true) || group.is_some_and(|name| !name.is_empty());

        if !is_replicating && !channels.is_empty() {
            Self::StoppedReplica
        } else if variables.get("read_only") != Some("ON") {
            Self::Writable
        } else if is_replicating {
            Self::Replica
        } else {
            Self::ReadOnly
        }
    }

    /// Returns the warning for a server that receives no events.
    pub(super) fn to_finding(self) -> Option<Finding> {
        let (cause, fact, fix) = match self {
            Self::Replica | Self::Writable => return None,
            Self::StoppedReplica => (
                Cause::PrimaryMoved,
                "The server is a replica that has stopped replicating",
                "run START REPLICA, or connect to the primary; if this server was promoted, run RESET REPLICA ALL",
            ),
            Self::ReadOnly => (
                Cause::ServerReadOnly,
                "The server is read-only and is no replica",
                "if the application writes to another server, let database.hostname lead there",
            ),
        };
        let message = format!("{fact}, so new events do not reach its binlog.");
        Some(Finding::warning(message, advice(fix)).with_cause(cause))
    }
}

/// Returns, for each server from which this one is set up to replicate, whether it does.
pub(super) async fn replication_channels(connection: &Connection) -> Result<Vec<bool>, MySqlError> {
    /// The columns `Replica_IO_Running` and `Replica_SQL_Running`.
    const THREADS: [usize; 2] = [10, 11];
    let sql = match has_replica_syntax(connection) {
        true => "SHOW REPLICA STATUS",
        false => "SHOW SLAVE STATUS",
    };
    let is_running = |row: &TextRow| THREADS.iter().all(|index| row.text(*index) == Some("Yes"));
    Ok(connection
        .query(sql)
        .await?
        .iter()
        .map(is_running)
        .collect())
}

/// Runs a statement that needs the same privilege as a request for the binlog.
pub(super) async fn try_replication_privilege(connection: &Connection) -> Result<(), MySqlError> {
    let sql = match has_replica_syntax(connection) {
        true => "SHOW REPLICAS",
        false => "SHOW SLAVE HOSTS",
    };
    connection.execute(sql).await.map(drop)
}

fn has_replica_syntax(connection: &Connection) -> bool {
    connection.server().version >= (8, 0, 22)
}

fn invalid(statement: &str) -> MySqlError {
    MySqlError::Protocol(format!("unexpected result of {statement}"))
}
