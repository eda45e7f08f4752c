//! Finds the connectors of the other instances that hold rows of a table.
//!
//! A user can test a lock but cannot list them. A session therefore holds one lock for each
//! hexadecimal digit of its connector's digests, and the others test all 16 values of each. The
//! connector's name would take too many locks.

use super::Database;
use super::assignment::part_prefix;
use super::liveness::holder_prefix;
use crate::model::{ConnectorIdentity, RelationId};
use crate::source::poll::{Peer, Share};
use crate::source::sqlserver::SqlServerError;

const DIGITS: i64 = 2 * ConnectorIdentity::DIGEST_BYTES as i64;

pub(super) fn identity_prefix(session: i64) -> String {
    format!("outboxd:connector:{session}:")
}

/// Returns the names of the locks that publish a session's connector.
pub(super) fn identity_locks(session: i64, identity: &ConnectorIdentity) -> Vec<String> {
    let (prefix, bytes) = (identity_prefix(session), identity.to_bytes());
    let digits = (0..DIGITS).zip(bytes.iter().flat_map(|byte| [byte / 16, byte % 16]));
    digits
        .map(|(index, digit)| format!("{prefix}{}", index * 16 + i64::from(digit)))
        .collect()
}

impl Database {
    async fn connector_of(
        &self,
        session: i64,
    ) -> Result<Option<ConnectorIdentity>, SqlServerError> {
        let prefix = identity_prefix(session);
        let held = self.find_held_locks(&prefix, 0..DIGITS * 16).await?;
        let pairs = held.as_chunks().0.iter();
        let bytes = pairs.filter_map(|[high, low]| u8::try_from(high % 16 * 16 + low % 16).ok());
        Ok(ConnectorIdentity::from_bytes(&Vec::from_iter(bytes)))
    }

    /// See [`PollSession::peers`](crate::source::poll::interface::PollSession::peers).
    pub(in crate::source::sqlserver) async fn peers(
        &self,
        own: &ConnectorIdentity,
        tables: &[RelationId],
    ) -> Result<Vec<Peer>, SqlServerError> {
        let mut peers = Vec::new();
        for session in self.find_other_sessions().await? {
            let connector = self.connector_of(session).await?;
            if connector.as_ref().is_some_and(|it| it.is_replica_of(own)) {
                continue;
            }
            let mut peer = Peer {
                location: format!("SQL Server session {session}"),
                connector,
                address: None,
                tables: Vec::new(),
                has_claim: false,
            };
            for &table in tables {
                let (holder, parts) = (holder_prefix(table), part_prefix(table));
                let held = self.find_held_locks(&holder, session..=session).await?;
                if !held.is_empty() {
                    peer.tables.push(table);
                    let claimed = self.find_held_locks(&parts, 0..Share::PARTS.into());
                    peer.has_claim |= !claimed.await?.is_empty();
                }
            }
            peers.push(peer);
        }
        Ok(peers)
    }
}
