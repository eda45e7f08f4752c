//! What it takes to apply an update to an event of the same transaction.

use super::EventTranslator;
use crate::model::{RelationId, Row, Value};

impl EventTranslator {
    /// Returns whether an event has the values that its transaction committed. Otherwise it has those
    /// of its insert, as in Debezium.
    pub(crate) fn applies_updates(&self) -> bool {
        self.router.settings().message().applies_updates
    }

    /// Returns the columns by which the log identifies an updated row of a routed outbox.
    pub(crate) fn row_identity(&self, relation: RelationId) -> Option<&[usize]> {
        Some(&self.tables.outbox(relation)?.identity)
    }

    /// Returns whether a routed outbox's row has no payload, so that it may become a tombstone.
    pub(crate) fn lacks_payload(&self, relation: RelationId, row: &Row<'_>) -> bool {
        let plan = self.plan(relation);
        match plan.and_then(|plan| row.get(plan.payload_column())) {
            Some(Value::Null) => true,
            Some(Value::Text([])) => self.router.settings().tombstone_on_empty,
            _ => false,
        }
    }
}
