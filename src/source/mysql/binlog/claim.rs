//! The lock that makes one instance a connector's only reader.
//!
//! The server ends a session that has been silent for [`IDLE_TIMEOUT`], which releases its locks.
//! The holder gives up earlier, at the end of its lease, so a frozen or partitioned instance has
//! stopped before a standby starts. Locks are per server, so all instances need the same endpoint.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openssl::sha::sha256;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::source::BinlogSource;
use crate::model::{ConnectorIdentity, scale_interval};
use crate::source::advisory::QueryError;
use crate::source::mysql::announcement;
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;

const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time after a successful check for which the lock is taken to be held.
const LEASE: Duration = Duration::from_secs(12);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// A held lock. It is renewed in the background, and released when its connection closes.
pub(super) struct Claim {
    lease: Arc<Lease>,
    /// The replica id with which the holder reads.
    pub(super) server_id: u32,
    _renewal: JoinSet<()>,
}

struct Lease {
    connection: Arc<Connection>,
    lock: String,
    expiry: Mutex<Instant>,
    lost: CancellationToken,
    /// The server's error, if it has refused a renewal.
    refusal: OnceLock<String>,
}

/// The session that holds a connector's lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Holder(pub(super) u64);

impl Claim {
    /// Takes the lock unless another session has it.
    pub(super) async fn try_take(
        source: &BinlogSource,
        connection: &Arc<Connection>,
    ) -> Result<Option<Self>, MySqlError> {
        if find_holder(source, connection).await?.is_some() {
            return Ok(None);
        }
        // The address and the identity are visible before the lock is, and the timeouts apply before it is held.
        announcement::publish_address(connection).await;
        let (lock, seconds) = (lock_name(source), IDLE_TIMEOUT.as_secs());
        let identity = identity_lock(source, "CONNECTION_ID()");
        let sql = format!(
            "SET SESSION wait_timeout = {seconds}, net_read_timeout = {seconds}, \
             net_write_timeout = {seconds}; DO GET_LOCK({identity}, 0); SELECT GET_LOCK('{lock}', 0)"
        );
        let started = Instant::now();
        if !is_true(connection, &sql).await? {
            return Ok(None);
        }
        let lease = Arc::new(Lease {
            connection: Arc::clone(connection),
            lock,
            expiry: Mutex::new(started + LEASE),
            lost: CancellationToken::new(),
            refusal: OnceLock::new(),
        });
        let (mut renewal, renewed) = (JoinSet::new(), Arc::clone(&lease));
        renewal.spawn(async move {
            loop {
                sleep(scale_interval(RENEWAL_INTERVAL)).await;
                if renewed.renew().await.is_err() {
                    break;
                }
            }
        });
        Ok(Some(Self {
            lease,
            server_id: reserve_server_id(source, connection).await?,
            _renewal: renewal,
        }))
    }

    /// Asks the server whether the lock is still held.
    pub(super) async fn confirm(&self) -> Result<(), MySqlError> {
        self.lease.renew().await
    }

    /// Fails if the lock may have been lost, without asking the server.
    pub(super) fn ensure_held(&self) -> Result<(), MySqlError> {
        self.lease.expiry().map(drop)
    }

    /// Waits until a renewal has failed. Cancel-safe.
    pub(super) async fn lost(&self) -> MySqlError {
        self.lease.lost.cancelled().await;
        self.lease.lost_error()
    }
}

impl Lease {
    fn expiry(&self) -> Result<Instant, MySqlError> {
        let expiry = *self.expiry.lock();
        match self.lost.is_cancelled() || Instant::now() >= expiry {
            true => Err(self.lost_error()),
            false => Ok(expiry),
        }
    }

    async fn renew(&self) -> Result<(), MySqlError> {
        let started = Instant::now();
        // Behind a proxy, a working connection does not prove that the session is the same.
        let sql = format!("SELECT IS_USED_LOCK('{}') = CONNECTION_ID()", self.lock);
        let check = async {
            match timeout_at(self.expiry()?, is_true(&self.connection, &sql)).await {
                Ok(Ok(true)) => Ok(()),
                Ok(Err(error)) => Err(error),
                Ok(Ok(false)) | Err(_) => Err(self.lost_error()),
            }
        };
        check.await.inspect_err(|error: &MySqlError| {
            if error.is_refusal() {
                self.refusal.get_or_init(|| error.to_string());
            }
            self.lost.cancel();
        })?;

        let mut expiry = self.expiry.lock();
        *expiry = (started + LEASE).max(*expiry);
        Ok(())
    }

    fn lost_error(&self) -> MySqlError {
        if let Some(refusal) = self.refusal.get() {
            return MySqlError::NotYet(format!("could not renew the connector's lock: {refusal}"));
        }

        let cause = io::Error::other("the session has ended, or has not responded in time");
        let server = &self.connection.server().address;
        MySqlError::from_io(server, "holding the connector's lock", cause)
    }
}

impl Holder {
    /// Returns whether the holder has the same name, tables and destination (rule R17), or has gone.
    pub(super) async fn is_replica(
        self,
        source: &BinlogSource,
        connection: &Connection,
    ) -> Result<bool, MySqlError> {
        let (identity, lock) = (
            identity_lock(source, &self.0.to_string()),
            lock_name(source),
        );
        let sql = format!(
            "SELECT IS_USED_LOCK({identity}) IS NOT NULL OR NOT (IS_USED_LOCK('{lock}') <=> {})",
            self.0
        );
        is_true(connection, &sql).await
    }
}

pub(super) async fn find_holder(
    source: &BinlogSource,
    connection: &Connection,
) -> Result<Option<Holder>, MySqlError> {
    let sql = format!("SELECT IS_USED_LOCK('{}')", lock_name(source));
    let rows = connection.query(&sql).await?;
    Ok(rows.first().and_then(|row| row.parse(0)).map(Holder))
}

/// Returns the configured replica id, unless another connector of outboxd reads with it. Examples
/// are often copied with their id, and the two would disconnect each other.
async fn reserve_server_id(
    source: &BinlogSource,
    connection: &Connection,
) -> Result<u32, MySqlError> {
    let Some(id) = source.server_id else {
        return Ok(random_server_id());
    };
    // The previous holder's session may be in the middle of releasing its locks.
    let sql = format!("SELECT GET_LOCK('outboxd:server-id:{id}', 1)");
    if is_true(connection, &sql).await? {
        return Ok(id);
    }
    tracing::warn!(
        "Another connector reads the binlog at {} with the server id {id}, so this one uses a random \
         id; give each connector its own database.server.id.",
        connection.server().address
    );
    Ok(random_server_id())
}

/// Returns a replica id that is unlikely to disconnect another reader. People choose small ones.
fn random_server_id() -> u32 {
    fastrand::u32(1 << 30..1 << 31)
}

/// Returns the replica id of a session that reads without the lock. It is above every random id, and
/// is not the configured one. The connection's id separates it from those of other such sessions.
pub(super) fn watcher_server_id(connection: u32, configured: Option<u32>) -> u32 {
    let id = (3 << 30) | connection;
    if configured == Some(id) {
        id - (1 << 30)
    } else {
        id
    }
}

/// Returns the name of the connector's lock, which has at most 64 characters. Instances of different
/// releases must agree on it.
fn lock_name(source: &BinlogSource) -> String {
    let key = format!("{}\0{}", source.connector, source.topic_prefix);
    let digest = sha256(key.as_bytes());
    format!("outboxd:binlog:{}", hex::encode(digest.split_at(16).0))
}

/// Returns the expression for the name of the lock with which a session shows its identity.
fn identity_lock(source: &BinlogSource, session: &str) -> String {
    let mut digests = source.identity.to_bytes();
    digests.truncate(ConnectorIdentity::DIGEST_BYTES);
    format!("CONCAT('outboxd:{}:', {session})", hex::encode(digests))
}

async fn is_true(connection: &Connection, sql: &str) -> Result<bool, MySqlError> {
    let rows = connection.query(sql).await?;
    Ok(rows.last().and_then(|row| row.text(0)) == Some("1"))
}
