//! Detection of connection poolers in transaction or statement mode.
//!
//! Such a pooler shares server connections between clients, including their settings, locks and
//! prepared statements, so detection must run before any session state is set.
//!
//! The checks here use only the simple query protocol and leave no state behind.

use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

use super::{Database, SourceError, SourceOptions};

/// Number of probe rounds. On a busy pool of two connections, each round fails to detect the
/// pooler with a probability of at most 25%.
const PROBE_ROUNDS: u32 = 12;
/// A query that takes longer than this is assumed to be queued for a server connection.
const QUEUE_WAIT_THRESHOLD: Duration = Duration::from_secs(1);

impl Database {
    /// Checks that the session has a dedicated backend. `reported_pid` is the process id that the
    /// server reported at startup.
    pub(super) async fn require_dedicated_backend(
        &self,
        options: &SourceOptions,
        reported_pid: Option<i32>,
    ) -> Result<(), SourceError> {
        // Poolers report a synthetic process id, but so do some proxies that do not share sessions.
        if reported_pid == Some(self.backend().await?) {
            return Ok(());
        }
        let (other, _) = Self::log_in(options, self.server()).await?;
        match self.shares_its_process_with(&other).await? {
            false => Ok(()),
            true => Err(SourceError::Unusable(format!(
                "{} is a connection pooler in transaction or statement mode, which would leak outboxd's session \
                 settings and locks to the application; set database.hostname and database.port to the \
                 database server itself, or to a pool with pool_mode=session",
                self.server()
            ))),
        }
    }

    /// Returns whether a pooler moves sessions between backends. `other` is a second session opened
    /// with the same options.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn shares_its_process_with(&self, other: &Self) -> Result<bool, SourceError> {
        let own_pid = self.backend().await?;
        let Some(other_pid) = self.try_backend_pid(other).await? else {
            return Ok(false);
        };
        // A LIFO pool gives both sessions the same backend; a round-robin pool gives each session
        // several.
        for _ in 0..PROBE_ROUNDS {
            if own_pid == other_pid
                || other.backend().await? != other_pid
                || self.backend().await? != own_pid
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the other session's backend PID, or `None` if that session is still waiting for a
    /// server connection while this session's queries complete. This happens only with an exhausted
    /// pool in session mode; in the other modes both sessions would wait in the same queue.
    async fn try_backend_pid(&self, other: &Self) -> Result<Option<i32>, SourceError> {
        let mut other_query = pin!(other.backend());
        for _ in 0..3 {
            match timeout(QUEUE_WAIT_THRESHOLD, &mut other_query).await {
                Ok(backend) => return backend.map(Some),
                Err(_) => self.backend().await?,
            };
        }
        Ok(None)
    }
}
