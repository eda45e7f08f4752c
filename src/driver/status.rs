//! The form in which every source reports its status.

mod details;

use serde::Serialize;

pub(crate) use details::{Details, Field, Remark, TableFields};

use super::CommandError;
use crate::model::finding::Finding;
use crate::model::{Cause, OldestEvent};
use crate::ops::BlockerView;
use crate::relay::PreflightError;

/// A connector's status, ready to print.
pub(crate) struct Summary {
    pub(crate) details: Details,
    pub(crate) json: serde_json::Value,
    /// The causes of the problems that `details` describes.
    pub(crate) causes: Vec<Cause>,
    /// The blockers that the database itself shows.
    pub(crate) blockers: Vec<BlockerView>,
    pub(crate) backlog: SourceBacklog,
    pub(crate) is_healthy: bool,
    /// `None` if `--for-upgrade` does not apply to the source.
    pub(crate) upgrade: Option<UpgradeCheck>,
}

/// The facts about a connector's undelivered events that the database shows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SourceBacklog {
    pub(crate) oldest: OldestEvent,
    /// Whether an instance holds the source; `None` if the database cannot tell.
    pub(crate) has_reader: Option<bool>,
    /// Whether that instance is sending its snapshot.
    pub(crate) is_in_snapshot: bool,
}

/// The result of `--for-upgrade`.
pub(crate) struct UpgradeCheck {
    pub(crate) text: String,
    pub(crate) is_safe: bool,
}

impl Summary {
    pub(super) fn new(
        status: &impl Serialize,
        details: Details,
        (is_healthy, causes): (bool, Vec<Cause>),
        backlog: SourceBacklog,
        upgrade: Option<UpgradeCheck>,
    ) -> Result<Self, CommandError> {
        let json = serde_json::to_value(status).map_err(CommandError::failed)?;
        Ok(Self {
            details,
            json,
            causes,
            blockers: Vec::new(),
            backlog,
            is_healthy,
            upgrade,
        })
    }
}

/// Returns the causes under which `run` would report the findings that prevent delivery.
pub(super) fn causes_of<'f>(findings: impl IntoIterator<Item = &'f Finding>) -> Vec<Cause> {
    let errors = findings.into_iter().map(std::slice::from_ref);
    let errors = errors.filter_map(PreflightError::from_findings);
    errors.map(|error| error.cause()).collect()
}

/// Says who reads a change log.
pub(super) fn describe_reader(is_claimed: Option<bool>) -> &'static str {
    match is_claimed {
        Some(true) => "an outboxd instance",
        Some(false) => "none",
        None => "unknown",
    }
}
