//! Decides which connectors this replica leaves to the others.
//!
//! A connector's preferred replica always runs it, and *claims* it in its note to the group for as
//! long as it delivers or is ready to. Another replica stops a claimed connector cleanly, and starts
//! one only if it stays unclaimed. A claim grants nothing: the slot, lock or lease still decides who
//! delivers, so a wrong one costs balance or time, but no event.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::member::Member;
use super::plan::Mode;
use super::preference::{hash, map_to_partitions};
use super::store::Restarts;
use crate::model::{Cause, Problem, TargetState};
use crate::ops::Standing;
use crate::sink::{GroupView, ReplicaGroup};

/// The time for which a connector stays unclaimed before other replicas start it.
const RESERVATION_TIME: Duration = Duration::from_secs(20);
/// The time for which a replica is unable to deliver before its takeover counts as failed. It is
/// shorter than the reservation, so the replica knows of the failure before another takes over.
const FAILURE_TIME: Duration = Duration::from_secs(15);
/// The time of steady delivery after which a takeover counts as successful.
const PROBATION_TIME: Duration = Duration::from_secs(300);
/// The time without the group and the brokers after which a replica gives its sources up.
const CUT_OFF_TIME: Duration = Duration::from_secs(35);

pub(super) struct ConnectorSharing {
    group: Arc<dyn ReplicaGroup>,
    /// Whether a registered connector has run. The replica joins only then, so it first tries every
    /// connector, and one that cannot reach their databases does not become ready.
    has_joined: bool,
    /// Whether the last view of the group had other replicas.
    has_peers: bool,
    cut_off_since: Option<Instant>,
    connectors: BTreeMap<String, History>,
}

/// What this replica remembers of a connector, until that is updated or restarted.
struct History {
    revision: (Option<i64>, Restarts),
    /// The connector's standing here, and its start, while this replica is the preferred one.
    standing: Option<(Standing, Instant)>,
    takeover: TakeoverOutcome,
    /// The time since which the connector has been idle here without a claim.
    unclaimed_since: Option<Instant>,
}

/// The outcome of claiming a connector that another replica was delivering.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TakeoverOutcome {
    None,
    /// The replica has stood by, and has not had the source since.
    Pending,
    /// The replica has had the source, so it can reach the database unless that has an outage.
    OnProbation,
    /// The replica claims no more, because the connector would only move back and forth.
    Failed,
}

impl ConnectorSharing {
    pub(super) fn new(group: Arc<dyn ReplicaGroup>) -> Self {
        Self {
            group,
            has_joined: false,
            has_peers: false,
            cut_off_since: None,
            connectors: BTreeMap::new(),
        }
    }

    /// Changes the modes of the connectors that are left to other replicas, and claims the others.
    pub(super) fn divide(
        &mut self,
        members: &BTreeMap<String, Member>,
        modes: &mut BTreeMap<String, Mode>,
        obstacle: Option<&Problem>,
    ) {
        let view = self.group.view();
        let may_start = obstacle.is_none();
        let is_cut_off = self.track_cut_off(view.as_ref(), obstacle);
        let shared = members.iter().filter(|(name, member)| {
            let is_registered = member.version.is_some() && modes.contains_key(*name);
            is_registered && member.target != TargetState::Stopped
        });
        let names = BTreeSet::from_iter(shared.map(|(name, _)| name.as_str()));
        let preferred = find_preferred(&names, view.as_ref());
        let notes = view.iter().flat_map(|view| &view.notes);
        let foreign_claims = BTreeSet::from_iter(notes.flat_map(|note| note.split(' ')));

        let mut claims = Vec::new();
        let mut histories = std::mem::take(&mut self.connectors);
        for (name, mode) in modes {
            let can_run = names.contains(name.as_str()) && matches!(mode, Mode::Run | Mode::Held);
            let Some(member) = members.get(name).filter(|_| can_run) else {
                continue;
            };
            self.has_joined |= *mode == Mode::Run;
            // A connector with other brokers than the worker's may still deliver.
            if is_cut_off && *mode == Mode::Run && member.standing() == Standing::Unable {
                tracing::warn!(
                    connector = name,
                    "Stopping until the brokers respond, so that another replica can take over."
                );
                *mode = Mode::Held;
            }

            let mut history = History::continued(histories.remove(name), member);
            let claim = format!("{:x}", hash(name));
            if preferred.contains(name.as_str()) {
                claims.extend(history.may_claim(member).then_some(claim));
            } else {
                let facts = Circumstances {
                    is_claimed: foreign_claims.contains(claim.as_str()),
                    is_in_group: view.is_some(),
                    may_start,
                };
                *mode = history.defer(name, member, facts).unwrap_or(mode.clone());
            }
            self.connectors.insert(name.clone(), history);
        }

        if self.has_joined {
            self.group.publish(claims.join(" "));
        }
    }

    /// Returns whether this replica has lost the brokers for long, while others may still have them.
    fn track_cut_off(&mut self, view: Option<&GroupView>, obstacle: Option<&Problem>) -> bool {
        if let Some(view) = view {
            self.has_peers = view.owned.len() < view.partitions;
        }

        let lacks_brokers = obstacle.is_some_and(|it| it.cause == Cause::BrokerUnavailable);
        let since = self.cut_off_since.unwrap_or_else(Instant::now);
        let is_cut_off = self.has_peers && view.is_none() && lacks_brokers;
        self.cut_off_since = is_cut_off.then_some(since);
        is_cut_off && since.elapsed() >= CUT_OFF_TIME
    }

    pub(super) async fn leave(&self) {
        self.group.leave().await;
    }
}

/// Returns the connectors that prefer this replica.
fn find_preferred<'n>(names: &BTreeSet<&'n str>, view: Option<&GroupView>) -> BTreeSet<&'n str> {
    let Some(view) = view else {
        return BTreeSet::new();
    };
    let mapping = map_to_partitions(names, view.partitions).into_iter();
    let owned = mapping.filter(|(_, partition)| view.owned.contains(partition));
    owned.map(|(name, _)| name).collect()
}

/// The facts about a connector that does not prefer this replica.
#[derive(Clone, Copy)]
struct Circumstances {
    is_claimed: bool,
    is_in_group: bool,
    /// Whether this replica could start the connector again.
    may_start: bool,
}

impl History {
    fn continued(previous: Option<Self>, member: &Member) -> Self {
        let revision = (member.version, member.restarts);
        let current = previous.filter(|history| history.revision == revision);
        current.unwrap_or(Self {
            revision,
            standing: None,
            takeover: TakeoverOutcome::None,
            unclaimed_since: None,
        })
    }

    /// Returns whether the preferred replica should have the others leave the connector to it.
    fn may_claim(&mut self, member: &Member) -> bool {
        let standing = member.standing();
        // An outage says nothing about this replica, so its time does not count.
        if self.takeover == TakeoverOutcome::OnProbation && member.is_awaiting_database() {
            self.standing = None;
        }
        let unchanged = self.standing.filter(|(last, _)| *last == standing);
        let since = unchanged.map_or_else(Instant::now, |(_, since)| since);
        self.standing = Some((standing, since));
        self.unclaimed_since = None;

        self.takeover = match (self.takeover, standing) {
            (TakeoverOutcome::None | TakeoverOutcome::OnProbation, Standing::Standby) => {
                TakeoverOutcome::Pending
            }
            (TakeoverOutcome::Pending, Standing::Delivering | Standing::Snapshot) => {
                TakeoverOutcome::OnProbation
            }
            (TakeoverOutcome::Pending | TakeoverOutcome::OnProbation, Standing::Unable)
                if since.elapsed() >= FAILURE_TIME =>
            {
                TakeoverOutcome::Failed
            }
            (_, Standing::Delivering) if since.elapsed() >= PROBATION_TIME => TakeoverOutcome::None,
            (takeover, _) => takeover,
        };
        standing != Standing::Unable && self.takeover != TakeoverOutcome::Failed
    }

    /// Returns the mode in which another replica stays idle, or `None` if it runs the connector.
    fn defer(&mut self, name: &str, member: &Member, facts: Circumstances) -> Option<Mode> {
        self.standing = None;
        if self.takeover != TakeoverOutcome::Failed {
            self.takeover = TakeoverOutcome::None;
        }

        let unclaimed_since = self.unclaimed_since.take();
        let mode = member.task.as_ref().map(|task| &task.mode);
        if mode == Some(&Mode::Run) {
            let standing = member.standing();
            // An interrupted snapshot starts over, and unacknowledged events would be repeated.
            let is_stop_clean = !matches!(standing, Standing::Snapshot | Standing::Unable);
            if !facts.is_claimed || !facts.may_start || !is_stop_clean {
                return None;
            }
            if standing == Standing::Delivering {
                tracing::info!(connector = name, "Handing over to the preferred replica.");
            }
        }
        if facts.is_claimed {
            return Some(Mode::Elsewhere);
        }

        let is_idle = matches!(mode, Some(Mode::Elsewhere | Mode::Reserved));
        if !facts.may_start || !facts.is_in_group && !is_idle {
            return None;
        }
        let since = unclaimed_since.unwrap_or_else(Instant::now);
        self.unclaimed_since = Some(since);
        (since.elapsed() < RESERVATION_TIME).then_some(Mode::Reserved)
    }
}
