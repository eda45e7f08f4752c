//! Shows the instances that poll a table, and their connectors (rule R17).
//!
//! An ordinary account can test a lock, but cannot list them. A session therefore holds one lock for
//! each bit that is set in its connector's digests.

use std::collections::BTreeMap;

use super::locks::Lock;
use super::{Database, Result};
use crate::model::{ConnectorIdentity, RelationId};
use crate::source::poll::{Instance, Peer};

const BITS: usize = 8 * ConnectorIdentity::DIGEST_BYTES;

/// Returns the name of the lock for each bit, and of a last one that is always held. That one shows
/// that the session has not ended while the others were tested.
fn identity_locks(session: u64) -> impl Iterator<Item = String> {
    (0..=BITS).map(move |bit| format!("outboxd:poll:connector:{session}:{bit}"))
}

impl Database {
    /// See [`PollSession::identify`](crate::source::poll::interface::PollSession::identify).
    pub(in crate::source::mysql) async fn identify(&self, own: &ConnectorIdentity) -> Result<()> {
        let bytes = own.to_bytes();
        let bits = bytes
            .iter()
            .flat_map(|it| (0..8).rev().map(move |bit| it >> bit & 1 == 1));
        let locks = identity_locks(self.session_id).zip(bits.take(BITS).chain([true]));
        let names = Vec::from_iter(locks.filter_map(|(name, is_set)| is_set.then_some(name)));
        self.try_locks(&names).await.map(drop)
    }

    async fn connector_of(&self, session: u64) -> Result<Option<ConnectorIdentity>> {
        let names = Vec::from_iter(identity_locks(session));
        let holders = self.find_holders(&names).await?;
        let (bytes, [Some(_)]) = holders.as_chunks::<8>() else {
            return Ok(None);
        };
        let bytes = bytes.iter().map(|bits| {
            let bits = bits.iter().map(|holder| u8::from(holder.is_some()));
            bits.fold(0, |byte, bit| byte << 1 | bit)
        });
        Ok(ConnectorIdentity::from_bytes(&Vec::from_iter(bytes)))
    }

    /// Returns the sessions that poll a table, each with the number of its parts.
    async fn members(&self, table: RelationId) -> Result<BTreeMap<u64, u32>> {
        let members = self.holders(table, Lock::Member).await?.into_iter();
        let mut members: BTreeMap<u64, u32> = members.flatten().map(|id| (id, 0)).collect();
        for kind in [Lock::Table, Lock::Part] {
            for holder in self.holders(table, kind).await?.into_iter().flatten() {
                *members.entry(holder).or_default() += 1;
            }
        }
        Ok(members)
    }

    /// See [`PollSession::peers`](crate::source::poll::interface::PollSession::peers).
    pub(in crate::source::mysql) async fn peers(&self, tables: &[RelationId]) -> Result<Vec<Peer>> {
        let mut sessions = BTreeMap::<u64, (Vec<RelationId>, bool)>::new();
        for &table in tables {
            for (session, parts) in self.members(table).await? {
                let (tables, has_claim) = sessions.entry(session).or_default();
                tables.push(table);
                *has_claim |= parts > 0;
            }
        }
        sessions.remove(&self.session_id);
        let mut peers = Vec::new();
        for (session, (tables, has_claim)) in sessions {
            // A session identifies itself before it becomes a member, so it must have ended.
            peers.extend(self.connector_of(session).await?.map(|connector| Peer {
                location: format!("connection {session}"),
                connector: Some(connector),
                tables,
                has_claim,
            }));
        }
        Ok(peers)
    }

    /// See [`PollSession::instances`](crate::source::poll::interface::PollSession::instances).
    pub(in crate::source::mysql) async fn instances(
        &self,
        table: RelationId,
    ) -> Result<Vec<Instance>> {
        let mut instances = Vec::new();
        for (session, parts) in self.members(table).await? {
            // Without the PROCESS privilege, this shows only the account's own sessions.
            let sql = format!(
                "SELECT USER, HOST FROM information_schema.PROCESSLIST WHERE ID = {session}"
            );
            let rows = self.connection.query(&sql).await?;
            let text = |index| Some(rows.first()?.text(index)?.to_owned());
            instances.push(Instance {
                pid: i32::try_from(session).unwrap_or(i32::MAX),
                application: None,
                role: text(0),
                client: text(1),
                since: None,
                parts,
            });
        }
        Ok(instances)
    }
}
