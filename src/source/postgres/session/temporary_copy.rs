//! A temporary copy of a slot, which SQL can decode without locking or moving the slot itself.

use crate::model::SlotName;
use crate::source::postgres::{Database, SourceError};

const OPERATION: &str = "making a temporary copy of the replication slot";

/// A slot that the server drops at the end of its session, or at the session's next error.
pub(super) struct TemporaryCopy<'s> {
    session: &'s Database,
    pub(super) name: SlotName,
}

impl<'s> TemporaryCopy<'s> {
    pub(super) async fn create(
        session: &'s Database,
        slot: &SlotName,
        plugin: &str,
    ) -> Result<Self, SourceError> {
        let name = SlotName::for_trial();
        let sql = "SELECT pg_catalog.pg_copy_logical_replication_slot($1::text::name, $2::text::name, true, $3::text::name)";
        session
            .query(OPERATION, sql, &[&slot.as_str(), &name.as_str(), &plugin])
            .await?;
        Ok(Self { session, name })
    }

    /// Drops the copy, and returns the result of reading it.
    pub(super) async fn finish<T>(self, result: Result<T, SourceError>) -> Result<T, SourceError> {
        let cleanup = self.session.drop_slot(&self.name).await;
        result.and_then(|value| cleanup.map(|()| value))
    }
}

impl SourceError {
    /// Returns whether a slot could not be created because of `max_replication_slots`.
    pub(crate) fn is_out_of_slots(&self) -> bool {
        self.sqlstate() == Some("53400")
    }
}
