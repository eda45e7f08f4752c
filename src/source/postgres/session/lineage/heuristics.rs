//! Heuristics for detecting that a table may have been an outbox before outboxd started.

use std::collections::BTreeMap;

use super::history::{Age, NameHistory, TableHistories};
use crate::model::{MatchError, RelationId, TableName, TableSelection};

/// A table that has outbox columns but whose name does not match the table lists.
pub(super) struct OutboxCandidate<'c> {
    pub(super) id: RelationId,
    /// The table's name in the stream.
    pub(super) name: &'c TableName,
    /// The table's history, or `None` if it was dropped.
    pub(super) history: Option<&'c NameHistory>,
    pub(super) histories: &'c TableHistories,
}

impl OutboxCandidate<'_> {
    /// Returns the outbox whose events the table may contain.
    pub(super) fn former_outbox(
        &self,
        known_outboxes: &BTreeMap<RelationId, TableName>,
        selection: &TableSelection,
    ) -> Result<Option<TableName>, MatchError> {
        if let Some(name) = self.name_from_primary_key()
            && selection.includes(&name)?
        {
            return Ok(Some(name));
        }
        let existing_outboxes = known_outboxes
            .iter()
            .filter_map(|(id, name)| Some((self.histories.tables.get(id)?, name)));
        let mut related_outboxes = existing_outboxes.clone().filter(|(outbox, _)| {
            self.was_replaced_by(outbox) || self.shares_partitions_with(outbox)
        });
        if let Some((_, name)) = related_outboxes.next() {
            return Ok(Some(name.clone()));
        }
        if self
            .rename_age()
            .is_none_or(|age| age > self.histories.horizon_age)
        {
            return Ok(None);
        }
        // The table was renamed recently, so look for an outbox name that is now unused.
        let same_schema_names = known_outboxes
            .values()
            .map(|outbox| self.qualify(&outbox.name));
        for name in selection
            .named_outboxes()?
            .into_iter()
            .chain(same_schema_names)
        {
            if selection.includes(&name)?
                && !existing_outboxes
                    .clone()
                    .any(|(outbox, _)| outbox.name == name)
            {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Infers the original table name from `outbox_pkey`, `outbox_pkey1` or `PK_outbox`.
    fn name_from_primary_key(&self) -> Option<TableName> {
        let key = self.history?.primary_key.as_deref()?;
        let name = key
            .trim_end_matches(|c: char| c.is_ascii_digit())
            .strip_suffix("_pkey");
        let name = name
            .or(key.strip_prefix("PK_"))
            .or(key.strip_prefix("pk_"))?;
        Some(self.qualify(name))
    }

    fn qualify(&self, name: &str) -> TableName {
        TableName {
            schema: self.name.schema.clone(),
            name: name.to_owned(),
        }
    }

    /// Returns the age of the last rename. A dropped table is assumed to have been renamed
    /// recently.
    fn rename_age(&self) -> Option<Age> {
        match self.history {
            Some(history) => {
                (history.was_renamed || history.name != *self.name).then_some(history.name_age)
            }
            None => Some(self.histories.horizon_age),
        }
    }

    /// Returns whether the outbox may have taken over this table's name.
    fn was_replaced_by(&self, outbox: &NameHistory) -> bool {
        let TableHistories {
            horizon_age: horizon,
            event_age: event,
            ..
        } = *self.histories;
        let event_precedes_outbox = event >= outbox.name_age;
        let is_table_replaced = self.rename_age().is_some_and(|rename_age| {
            event_precedes_outbox
                || rename_age == outbox.name_age
                || (outbox.name_age..=horizon).contains(&rename_age)
        });
        let schema_altered_age = self.history.and_then(|history| history.schema_altered_age);
        let is_schema_replaced = schema_altered_age
            .is_some_and(|altered_age| altered_age <= horizon)
            && self.name.name == outbox.name.name
            && event_precedes_outbox;
        is_table_replaced || is_schema_replaced
    }

    /// Returns whether the outbox is a partition of this table, or this table may have been a
    /// partition of the outbox when the row was written.
    fn shares_partitions_with(&self, outbox: &NameHistory) -> bool {
        let may_be_detached = self
            .history
            .is_none_or(|history| history.altered_age <= self.histories.event_age);
        outbox.ancestors.contains(&self.id)
            || outbox.is_partitioned
                && may_be_detached
                && self
                    .name
                    .name
                    .starts_with(&format!("{}_", outbox.name.name))
    }
}
