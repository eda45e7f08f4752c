//! The form in which every source reports its status.

mod details;
mod pending;

use serde::Serialize;
use serde_json::Value;

pub(crate) use details::{Details, Field, Remark, TableFields};
pub(crate) use pending::{PendingEvents, UnsentRows};

use crate::config::Settings;
use crate::model::finding::Finding;
use crate::model::{Cause, GapView, OldestEvent};
use crate::ops::BlockerView;
use crate::relay::{GapList, PreflightError};

/// A connector's status, ready to print.
pub(crate) struct Summary {
    pub(crate) details: Details,
    /// The source's own keys of the JSON form. They are only printed.
    pub(crate) json: Value,
    pub(crate) pending: PendingEvents,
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
    /// The rows of an unfinished snapshot or backfill. All are sent again, unless an instance says how far it has come.
    pub(crate) unsent_rows: Option<UnsentRows>,
}

/// The stored gaps of a connector that reads a log.
#[derive(Debug, Serialize)]
pub(super) struct GapStatus {
    #[serde(rename = "gaps")]
    pub(super) open: Vec<GapView>,
    /// The period that was left to a manual audit, if any. It does not affect the exit code.
    pub(super) unverified: Option<GapView>,
    /// Whether the connector can store gaps.
    #[serde(rename = "gaps_stored")]
    pub(super) is_stored: bool,
}

impl GapStatus {
    pub(super) fn new(gaps: &GapList, settings: &Settings) -> Self {
        Self {
            open: gaps.views(settings),
            unverified: gaps.unverified_view(settings),
            is_stored: gaps.is_stored,
        }
    }

    pub(super) fn remarks(&self) -> impl Iterator<Item = Remark> {
        self.open.iter().chain(&self.unverified).map(Remark::from)
    }
}

/// The result of `--for-upgrade`.
pub(crate) struct UpgradeCheck {
    pub(crate) text: String,
    pub(crate) is_safe: bool,
}

impl Summary {
    /// Adds the rows that a snapshot has yet to send to the log's pending events.
    pub(crate) fn add_unsent_rows(&mut self, rows: UnsentRows) {
        self.pending.add_unsent_rows(rows);

        let pending = self.pending.to_field();
        let fields = &mut self.details.fields;
        match fields.iter_mut().find(|field| field.name == pending.name) {
            Some(field) => *field = pending,
            None => fields.push(pending),
        }
    }
}

/// Returns the causes under which `run` would report the findings that prevent delivery.
pub(super) fn causes_of<'f>(findings: impl IntoIterator<Item = &'f Finding>) -> Vec<Cause> {
    let errors = findings.into_iter().map(std::slice::from_ref);
    let errors = errors.filter_map(PreflightError::from_findings);
    errors.map(|error| error.cause()).collect()
}
