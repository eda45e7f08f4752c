//! The form in which every source reports its status.

mod details;

use serde::Serialize;
use serde_json::Value;

pub(crate) use details::{Details, Field, Remark, TableFields};

use super::CommandError;
use crate::model::finding::Finding;
use crate::model::quantity;
use crate::model::{Cause, OldestEvent};
use crate::ops::BlockerView;
use crate::relay::PreflightError;

/// A connector's status, ready to print.
pub(crate) struct Summary {
    pub(crate) details: Details,
    pub(crate) json: Value,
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

/// The number of rows that a snapshot has yet to send.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnsentRows {
    pub(crate) count: u64,
    pub(crate) is_lower_bound: bool,
}

impl From<Option<u64>> for UnsentRows {
    fn from(count: Option<u64>) -> Self {
        Self {
            count: count.unwrap_or_default(),
            is_lower_bound: count.is_none(),
        }
    }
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

    /// Adds the rows that a snapshot has yet to send to the log's pending events.
    pub(crate) fn add_unsent_rows(&mut self, rows: UnsentRows) {
        let Some(json) = self.json.as_object_mut() else {
            return;
        };
        let in_log = json.get("pending_events").and_then(Value::as_u64);
        let is_exact = json.get("pending_events_more") == Some(&Value::Bool(false));
        let has_more = rows.is_lower_bound || in_log.is_none() || !is_exact;
        let events = in_log.unwrap_or_default() + rows.count;

        json.insert("pending_events".to_owned(), events.into());
        json.insert("pending_events_more".to_owned(), has_more.into());
        if let Some(reason) = json.get_mut("pending_events_unknown") {
            *reason = Value::Null;
        }

        let bound = if has_more { " or more" } else { "" };
        let value = if events == 0 && has_more {
            "unknown: the unsent existing rows cannot be counted from here".to_owned()
        } else {
            let events = quantity(events, "event", "events");
            format!("{events}{bound}, including the unsent existing rows")
        };
        let field = Field::new("pending", value);
        match self
            .details
            .fields
            .iter_mut()
            .find(|it| it.name == field.name)
        {
            Some(own) => *own = field,
            None => self.details.fields.push(field),
        }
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
