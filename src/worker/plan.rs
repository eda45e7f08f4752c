//! Decides which connectors run, and with which share of the memory budget (rule R5).

use crate::config::{Connector, shared_slot};

/// The number of connectors that a worker accepts and runs.
pub(super) const MAX_CONNECTORS: usize = 64;
/// The least number of shares. A quarter of the default budget is enough for full speed.
const MIN_SHARES: usize = 4;

/// A connector that the worker knows.
pub(super) struct Candidate<'c> {
    /// The configuration, or the reason that it cannot be loaded.
    pub(super) config: Result<&'c Connector, &'c str>,
    pub(super) is_stopped: bool,
    /// Whether it runs already, or may be started.
    pub(super) may_run: bool,
}

/// What becomes of a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Mode {
    Run,
    Stopped,
    /// It could run, but nothing may be started.
    Held,
    /// Its preferred replica has claimed it.
    Elsewhere,
    /// It is left free for its preferred replica, which has not claimed it.
    Reserved,
    /// It cannot run, for this reason.
    Refused(String),
}

/// Returns the mode of each candidate. In a conflict, the earlier candidate wins.
pub(super) fn plan(candidates: &[Candidate<'_>]) -> Vec<Mode> {
    let mut admitted: Vec<&Connector> = Vec::new();
    let mut modes = Vec::new();
    for candidate in candidates {
        modes.push(match candidate.config {
            _ if candidate.is_stopped => Mode::Stopped,
            Err(reason) => Mode::Refused(reason.to_owned()),
            Ok(config) => match find_conflict(config, &admitted) {
                Some(reason) => Mode::Refused(reason),
                None => {
                    admitted.push(config);
                    if candidate.may_run {
                        Mode::Run
                    } else {
                        Mode::Held
                    }
                }
            },
        });
    }
    modes
}

/// Returns why a connector cannot run beside the others.
pub(super) fn find_conflict(config: &Connector, others: &[&Connector]) -> Option<String> {
    let slot_conflict = others.iter().find_map(|other| {
        Some(format!(
            "connector {} also reads replication slot {}, and each would consume the other's events; \
             give each its own slot.name, or stop or delete one",
            other.name,
            shared_slot(config, other)?
        ))
    });
    slot_conflict.or_else(|| (others.len() >= MAX_CONNECTORS).then(describe_limit))
}

pub(super) fn describe_limit() -> String {
    format!("a worker has at most {MAX_CONNECTORS} connectors; delete one, or use another worker")
}

/// Returns the number of shares for this many connectors. It grows in steps, so that most new
/// connectors get a share that no other has used.
pub(super) fn count_shares(connectors: usize) -> usize {
    connectors.next_power_of_two().max(MIN_SHARES)
}
