//! Finds instances that hold locks but have stopped working.
//!
//! SQL Server has no idle timeout for a session, and only an administrator can list or end other
//! sessions. An instance therefore publishes what the others need in the names of locks, which any
//! user can test: its session ID, its tables, and the period of server time in which it was last
//! active. These locks exclude nobody.

use std::time::{Duration, Instant};

use super::Database;
use super::catalog::number;
use super::locks::{LockMode, OPERATION};
use super::peers::identity_locks;
use crate::model::{ConnectorIdentity, RelationId, scale_interval};
use crate::source::poll::TableMapping;
use crate::source::sqlserver::{SqlServerError, row_to_text};

const PERIOD_SECS: i64 = 10;
/// The number of complete periods without activity after which an instance is reported.
const MAX_SILENT_PERIODS: i64 = 3;
const SIGNAL_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which the result of a search is used for all tables.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// Session IDs are below 32,768. They are searched in two steps: first their groups, then the IDs.
const GROUPS: i64 = 128;
const GROUP_SIZE: i64 = 256;
pub(super) const GROUP_PREFIX: &str = "outboxd:sessions:";
pub(super) const SESSION_PREFIX: &str = "outboxd:session:";

#[derive(Default)]
pub(super) struct Liveness {
    connector: Option<ConnectorIdentity>,
    signal: Option<Signal>,
    /// The IDs of the silent sessions, and the time of that search.
    silent: Option<(Vec<i64>, Instant)>,
}

/// The latest activity that this session has published.
#[derive(Clone, Copy)]
struct Signal {
    session: i64,
    period: i64,
    sent_at: Instant,
}

pub(super) fn activity_prefix(session: i64) -> String {
    format!("outboxd:active:{session}:")
}

pub(super) fn holder_prefix(table: RelationId) -> String {
    format!("outboxd:{}:holder:", table.0)
}

impl Database {
    /// Returns the ID of this session and the current period.
    async fn session_and_period(&self) -> Result<(i64, i64), SqlServerError> {
        let sql = "SELECT @@SPID, DATEDIFF_BIG(second, '20200101', SYSUTCDATETIME())";
        let results = self.session.query(OPERATION, sql, &[]).await?;
        let row = results.into_iter().flatten().next().map(row_to_text);
        let row = row.unwrap_or_default();
        Ok((number(&row, 0), number::<i64>(&row, 1) / PERIOD_SECS))
    }

    /// Sets the connector that [`Self::announce`] publishes.
    pub(in crate::source::sqlserver) async fn identify(&self, connector: &ConnectorIdentity) {
        self.liveness.lock().await.connector = Some(connector.clone());
    }

    /// Publishes that this session holds rows of the table.
    pub(super) async fn announce(&self, table: RelationId) -> Result<(), SqlServerError> {
        let mut liveness = self.liveness.lock().await;
        let mut locks = Vec::new();
        let Signal { session, .. } = match liveness.signal {
            Some(signal) => signal,
            None => {
                let (session, period) = self.session_and_period().await?;
                if let Some(connector) = &liveness.connector {
                    locks = identity_locks(session, connector);
                }
                locks.extend([
                    format!("{}{period}", activity_prefix(session)),
                    format!("{SESSION_PREFIX}{session}"),
                    format!("{GROUP_PREFIX}{}", session / GROUP_SIZE),
                ]);
                let sent_at = Instant::now();
                *liveness.signal.insert(Signal {
                    session,
                    period,
                    sent_at,
                })
            }
        };
        locks.push(format!("{}{session}", holder_prefix(table)));
        self.try_locks(locks, LockMode::Shared).await.map(drop)
    }

    /// Returns the name of the lock that [`Self::announce`] acquired for the table.
    pub(super) async fn announcement(&self, table: RelationId) -> Option<String> {
        let session = self.liveness.lock().await.signal?.session;
        Some(format!("{}{session}", holder_prefix(table)))
    }

    /// Publishes that this session is active, if it has announced a table and that is due.
    pub(in crate::source::sqlserver) async fn signal_liveness(&self) -> Result<(), SqlServerError> {
        let mut liveness = self.liveness.lock().await;
        let is_due = |it: &&mut Signal| it.sent_at.elapsed() >= scale_interval(SIGNAL_INTERVAL);
        let Some(signal) = liveness.signal.as_mut().filter(is_due) else {
            return Ok(());
        };
        let (session, period) = self.session_and_period().await?;
        signal.sent_at = Instant::now();
        if period != signal.period {
            let prefix = activity_prefix(session);
            self.try_lock(format!("{prefix}{period}"), LockMode::Shared)
                .await?;
            let previous = std::mem::replace(&mut signal.period, period);
            self.unlock(vec![format!("{prefix}{previous}")]).await?;
        }
        Ok(())
    }

    /// Returns those of the numbers for which another session holds the lock.
    pub(super) async fn find_held_locks(
        &self,
        prefix: &str,
        numbers: impl Iterator<Item = i64> + Clone,
    ) -> Result<Vec<i64>, SqlServerError> {
        let free = self.find_free_locks(prefix, numbers.clone()).await?;
        Ok(numbers.filter(|number| !free.contains(number)).collect())
    }

    /// Returns the IDs of the other sessions that have announced a table.
    pub(super) async fn find_other_sessions(&self) -> Result<Vec<i64>, SqlServerError> {
        let mut sessions = Vec::new();
        for group in self.find_held_locks(GROUP_PREFIX, 0..GROUPS).await? {
            let ids = group * GROUP_SIZE..(group + 1) * GROUP_SIZE;
            sessions.extend(self.find_held_locks(SESSION_PREFIX, ids).await?);
        }
        Ok(sessions)
    }

    async fn find_silent_sessions(&self) -> Result<Vec<i64>, SqlServerError> {
        let mut silent = Vec::new();
        for session in self.find_other_sessions().await? {
            let (_, now) = self.session_and_period().await?;
            // The next period can start during the query.
            let recent = now - MAX_SILENT_PERIODS..now + 2;
            let active = self
                .find_held_locks(&activity_prefix(session), recent)
                .await?;
            silent.extend(active.is_empty().then_some(session));
        }
        Ok(silent)
    }

    /// See [`PollSession::find_frozen_instance`](crate::source::poll::interface::PollSession::find_frozen_instance).
    pub(in crate::source::sqlserver) async fn find_frozen_instance(
        &self,
        table: &TableMapping,
    ) -> Result<Option<String>, SqlServerError> {
        let mut liveness = self.liveness.lock().await;
        let (silent, _) = match &mut liveness.silent {
            Some(search) if search.1.elapsed() < scale_interval(SEARCH_INTERVAL) => search,
            search => search.insert((self.find_silent_sessions().await?, Instant::now())),
        };
        let prefix = holder_prefix(table.relation().id);
        let holders = self
            .find_held_locks(&prefix, silent.iter().copied())
            .await?;
        Ok(holders.first().map(|session| {
            format!(
                "the instance in SQL Server session {session} holds rows of {} but has been inactive for more than \
                 {} s; to let another instance take over, stop its process, or have an administrator run: KILL {session}",
                table.name(),
                MAX_SILENT_PERIODS * PERIOD_SECS
            )
        }))
    }
}
