//! The facts that a database reports for `status`.

use serde_json::Value;

use crate::driver::status::{Field, PendingEvents};
use crate::relay::changes::ChangeStatus;

/// What a database reports about its log, and about the connector's progress in it.
pub(crate) struct LogReport {
    pub(crate) state: ChangeStatus,
    pub(crate) pending: PendingEvents,
    pub(crate) fields: Vec<Field>,
    /// The database's own keys of the JSON form.
    pub(crate) json: Value,
}

impl LogReport {
    /// Starts a report without fields. The source stops counting pending events at `max_count`.
    pub(in crate::driver) fn new(state: ChangeStatus, max_count: u64, json: Value) -> Self {
        Self {
            pending: PendingEvents::new(state.pending, state.pending >= Some(max_count)),
            state,
            fields: Vec::new(),
            json,
        }
    }

    pub(in crate::driver) fn reader_field(&self) -> Field {
        let reader = match self.state.is_claimed {
            Some(true) => "an outboxd instance",
            Some(false) => "none",
            None => "unknown",
        };
        Field::new("read by", reader)
    }

    pub(in crate::driver) fn delivered_field(&self) -> Field {
        let delivered = match &self.state.position {
            Some(_) if self.state.is_snapshot_due => "an unfinished snapshot".to_owned(),
            Some(position) => format!("up to {position}"),
            None => "nothing yet".to_owned(),
        };
        Field::new("delivered", delivered)
    }
}
