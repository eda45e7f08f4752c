//! Keeps a connector away from the tables that another connector polls (rule R17).

use std::collections::HashSet;
use std::fmt::Display;

use super::table::PolledTable;
use crate::config::{Instances, PollConfig};
use crate::model::finding::{Finding, Severity};
use crate::model::{ConnectorIdentity, RelationId, ReplicaAddress, advice, list_names};
use crate::relay::error::{Failure, PreflightError};
use crate::relay::peers::{Resource, to_wait};
use crate::source::poll::interface::PollSession;
use crate::source::poll::{Peer, TableMapping};

const SEPARATION: &str = "give this connector its own name and its own outbox";

/// A peer that is no exact replica, with only the tables that both poll.
struct Overlap {
    peer: Peer,
    finding: Finding,
    /// Whether the peer would send different things, although each row reaches only one of the two.
    is_conflict: bool,
}

/// What a connector has seen of the other instances that poll its tables.
pub(crate) struct TableGuard {
    pub(super) identity: ConnectorIdentity,
    instances: Instances,
    /// The other connectors. One that has disappeared may only be restarting, so it is remembered.
    rivals: Vec<Overlap>,
    /// The tables that this process has published while it saw no rival. It takes them back.
    own_tables: HashSet<RelationId>,
    /// The warnings of the last search, which are logged only when they appear.
    warnings: Vec<Finding>,
    /// The first of those about a peer that would send different things.
    pub(super) conflict: Option<String>,
    /// The address of a peer that the last search has found to hold rows.
    pub(super) publisher: Option<ReplicaAddress>,
}

impl TableGuard {
    pub(crate) fn new(config: PollConfig<'_>) -> Self {
        Self {
            identity: config.identity(),
            instances: config.polling.instances,
            rivals: Vec::new(),
            own_tables: HashSet::new(),
            warnings: Vec::new(),
            conflict: None,
            publisher: None,
        }
    }

    /// Returns the findings about these peers, for a command.
    pub(crate) fn judge(&self, peers: Vec<Peer>, tables: &[&TableMapping]) -> Vec<Finding> {
        let overlaps = peers.into_iter().filter_map(|it| self.overlap(it, tables));
        overlaps.map(|overlap| overlap.finding).collect()
    }

    /// Searches for peers and returns the findings about them, for a command.
    ///
    /// # Errors
    /// Returns a warning if the search fails.
    pub(crate) async fn check(
        &self,
        session: &dyn PollSession,
        tables: &[TableMapping],
    ) -> Result<Vec<Finding>, Finding> {
        let tables: Vec<_> = tables.iter().collect();
        match session.peers(&self.identity, &ids(&tables)).await {
            Ok(peers) => Ok(self.judge(peers, &tables)),
            Err(error) => Err(Self::unknown_peers(&error)),
        }
    }

    /// Returns the warning for a search that has failed or is incomplete.
    pub(crate) fn unknown_peers(cause: &dyn Display) -> Finding {
        Finding::hazard(
            format!(
                "It is unknown whether another connector polls the same outbox: {}.",
                cause.to_string().trim_end_matches('.')
            ),
            advice("fix the cause, and run outboxd check"),
        )
    }

    fn overlap(&self, mut peer: Peer, tables: &[&TableMapping]) -> Option<Overlap> {
        let theirs: HashSet<RelationId> = peer.tables.drain(..).collect();
        let mut shared = tables.to_vec();
        shared.retain(|table| theirs.contains(&table.relation().id));
        peer.tables = ids(&shared);
        let noun = match shared.len() {
            0 => return None,
            1 => "outbox",
            _ => "outboxes",
        };
        let name = format!("{noun} {}", list_names(shared.iter().map(|it| it.name())));
        let difference = (peer.connector.as_ref()).map(|it| self.identity.compare(it));
        // Row locks let two connectors share a table if they take different rows or marks.
        let can_coexist = difference.is_some_and(|it| it.name && it.rows)
            && (self.instances == Instances::Any || !peer.has_claim);
        let finding = if can_coexist {
            Finding::hazard(
                format!(
                    "Another connector ({}) polls {name} with a different selection of rows.",
                    peer.location
                ),
                advice("make sure that neither marks or deletes rows that the other needs"),
            )
        } else {
            let separation = SEPARATION;
            let resource = Resource { name, separation };
            resource.judge(&self.identity, peer.connector.as_ref(), &peer.location)?
        };
        Some(Overlap {
            peer,
            finding,
            is_conflict: !can_coexist && difference.is_some_and(|it| it.affects_events()),
        })
    }

    /// Returns the other connectors that poll these tables, and logs lesser differences.
    async fn find_rivals(
        &mut self,
        session: &dyn PollSession,
        tables: &[&TableMapping],
    ) -> Result<Vec<Overlap>, Failure> {
        if tables.is_empty() {
            self.conflict = None;
            return Ok(Vec::new());
        }
        let ids = ids(tables);
        let peers = session.peers(&self.identity, &ids).await?;
        let has_rows =
            |peer: &&Peer| peer.has_claim && peer.tables.iter().any(|id| ids.contains(id));
        let publisher = peers.iter().find(has_rows);
        self.publisher = publisher.and_then(|peer| peer.address.clone());

        let overlaps = peers.into_iter().filter_map(|it| self.overlap(it, tables));
        let (rivals, others): (Vec<_>, Vec<_>) =
            overlaps.partition(|it| it.finding.severity == Severity::Error);
        let conflict = others.iter().find(|overlap| overlap.is_conflict);
        self.conflict = conflict.map(|overlap| overlap.finding.to_string());
        let warnings: Vec<Finding> = others.into_iter().map(|it| it.finding).collect();
        for warning in warnings.iter().filter(|it| !self.warnings.contains(it)) {
            tracing::warn!("{warning}.");
        }
        self.warnings = warnings;
        Ok(rivals)
    }

    fn is_contested(&self, table: &TableMapping) -> bool {
        let mut rivals = self.rivals.iter();
        rivals.any(|rival| rival.peer.tables.contains(&table.relation().id))
    }

    /// Removes the tables of other connectors before the session registers for them. Returns the
    /// reasons.
    pub(super) async fn admit(
        &mut self,
        session: &dyn PollSession,
        tables: &mut Vec<TableMapping>,
        is_registered: impl Fn(RelationId) -> bool,
    ) -> Result<Vec<Finding>, Failure> {
        let existing: HashSet<RelationId> = tables.iter().map(|it| it.relation().id).collect();
        self.rivals.retain_mut(|Overlap { peer, .. }| {
            (peer.tables).retain(|id| existing.contains(id) && !self.own_tables.contains(id));
            !peer.tables.is_empty()
        });
        let mut candidates: Vec<_> = tables.iter().collect();
        candidates.retain(|it| !is_registered(it.relation().id) && !self.is_contested(it));
        let rivals = self.find_rivals(session, &candidates).await?;
        self.rivals.extend(rivals);
        tables.retain(|table| !self.is_contested(table));
        Ok(refusals(&self.rivals))
    }

    /// Finds a connector that has registered at the same time as this one, or has replaced the replica
    /// for which this instance stands by.
    ///
    /// # Errors
    /// Fails, so that the session ends, if this connector has to give way. The one with a claim stays,
    /// or else the one with the higher identity.
    pub(super) async fn recheck(
        &mut self,
        session: &dyn PollSession,
        tables: &[PolledTable],
    ) -> Result<(), Failure> {
        let is_publishing = |table: &&PolledTable| !table.share.is_empty();
        let published: HashSet<_> = tables
            .iter()
            .filter(is_publishing)
            .map(PolledTable::id)
            .collect();
        let mut shared: Vec<&TableMapping> = tables.iter().map(|it| &*it.mapping).collect();
        if self.instances == Instances::Single {
            shared.retain(|table| !published.contains(&table.relation().id));
        }
        shared.sort_by_key(|table| table.name());
        let mut rivals = self.find_rivals(session, &shared).await?;
        rivals.retain(|Overlap { peer, .. }| {
            let has_claim = self.instances != Instances::Any
                && peer.tables.iter().any(|id| published.contains(id));
            (peer.has_claim, peer.connector.as_ref()) > (has_claim, Some(&self.identity))
        });
        let Some(error) = PreflightError::from_findings(&refusals(&rivals)) else {
            self.own_tables.extend(published);
            return Ok(());
        };
        self.rivals.extend(rivals);
        session.deregister().await?;
        Err(error.into())
    }
}

fn ids(tables: &[&TableMapping]) -> Vec<RelationId> {
    tables.iter().map(|table| table.relation().id).collect()
}

fn refusals(rivals: &[Overlap]) -> Vec<Finding> {
    rivals
        .iter()
        .map(|it| to_wait(it.finding.clone()))
        .collect()
}
