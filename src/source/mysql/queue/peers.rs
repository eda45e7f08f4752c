//! Shows the instances that poll a table, and their connectors (rule R17).

use std::collections::BTreeMap;

use super::locks::Lock;
use super::{Database, Result};
use crate::model::{ConnectorIdentity, RelationId};
use crate::source::mysql::announcement;
use crate::source::poll::{Instance, Peer};

impl Database {
    /// See [`PollSession::identify`](crate::source::poll::interface::PollSession::identify).
    pub(in crate::source::mysql) async fn identify(&self, own: &ConnectorIdentity) -> Result<()> {
        announcement::publish_connector(&self.connection, own).await?;
        announcement::publish_address(&self.connection).await;
        Ok(())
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
            let connector = announcement::read_connector(&self.connection, session).await?;
            // A session identifies itself before it becomes a member, so it must have ended.
            if connector.is_none() {
                continue;
            }

            let mut address = None;
            if has_claim {
                address = announcement::read_address(&self.connection, session).await;
            }
            peers.push(Peer {
                location: format!("connection {session}"),
                connector,
                address,
                tables,
                has_claim,
            });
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
