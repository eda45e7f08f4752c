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
use crate::model::MappingOptions;

/// Number of probe rounds. On a busy pool of two connections, each round fails to detect the
/// pooler with a probability of about one in eight.
const PROBE_ROUNDS: u32 = 8;
/// A query that takes longer than this is assumed to be queued for a server connection.
const QUEUE_WAIT_THRESHOLD: Duration = Duration::from_secs(1);

/// What a session requires of its backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Backend {
    Dedicated,
    /// A pooler in transaction mode is accepted, which is sufficient for polling.
    Any,
    /// Like `Any`, and the session holds no locks, because a lease table coordinates the instances.
    AnyWithLeases,
}

impl Backend {
    pub(crate) const fn for_polling(mapping: &MappingOptions) -> Self {
        match mapping.lease_table {
            Some(_) => Self::AnyWithLeases,
            None => Self::Any,
        }
    }
}

impl Database {
    /// Returns whether the session must be treated as sharing its backend. `reported_pid` is the
    /// process id that the server reported at startup.
    ///
    /// # Errors
    /// Fails if the session does not meet the requirement, or the pooler is in statement mode.
    pub(super) async fn detect_pooler(
        &self,
        options: &SourceOptions,
        reported_pid: Option<i32>,
        backend: Backend,
    ) -> Result<bool, SourceError> {
        // Poolers report a synthetic process id, but so do some proxies that do not share sessions.
        let pid = self.backend().await?;
        if reported_pid == Some(pid) {
            self.watchdog.confirm_pid(pid);
            return Ok(false);
        }
        // With leases nothing depends on the answer, and assuming the worst needs no probe.
        if backend != Backend::AnyWithLeases {
            let (other, _) = Self::log_in(options, self.server()).await?;
            let is_shared = self.shares_its_process_with(&other).await;
            // Its process id is invented, and a full pool may never have given it a process.
            other.watchdog.release();

            if !is_shared? {
                self.watchdog.confirm_pid(pid);
                return Ok(false);
            }
        }
        if backend == Backend::Dedicated {
            return Err(SourceError::Unusable(format!(
                "{} is a connection pooler in transaction or statement mode, which would leak outboxd's session \
                 settings and locks to the application; set database.hostname and database.port to the \
                 database server itself, or to a pool with pool_mode=session, or set outboxd.source.mode=poll",
                self.server()
            )));
        }
        self.require_transactions().await.map(|()| true)
    }

    async fn require_transactions(&self) -> Result<(), SourceError> {
        const OPERATION: &str = "testing the connection pooler";
        match self.execute_verbatim(OPERATION, "BEGIN").await {
            Ok(()) => self.execute_verbatim(OPERATION, "COMMIT").await,
            Err(SourceError::Server { message, .. }) if message.contains("statement pooling") => {
                Err(SourceError::Unusable(format!(
                    "{} is a connection pooler in statement mode, which does not allow transactions; use a pool \
                     with pool_mode=transaction or pool_mode=session",
                    self.server()
                )))
            }
            Err(error) => Err(error),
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
        let sessions = [(self, own_pid), (other, other_pid)];
        Ok(own_pid == other_pid || changes_backend(sessions, Self::backend).await?)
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

/// Returns whether either session gets another backend than the one that it is paired with.
async fn changes_backend<S: Copy, F: Future<Output = Result<i32, SourceError>>>(
    [own, other]: [(S, i32); 2],
    query_backend: impl Fn(S) -> F,
) -> Result<bool, SourceError> {
    for _ in 0..PROBE_ROUNDS {
        // Sessions that only took turns could keep in step with a round-robin pool of two.
        for (session, pid) in [other, other, own] {
            if query_backend(session).await? != pid {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn round_robin_pool_is_detected_whichever_backend_is_next() {
        for next in [0, 1] {
            let turn = Cell::new(next);
            let query_backend = |_| ready(Ok(turn.replace(turn.get() + 1) % 2));
            let is_shared = changes_backend([("own", 0), ("other", 1)], query_backend).await;
            assert!(is_shared.unwrap(), "{next}");
        }
    }
}
