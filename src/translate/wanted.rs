//! Decides which changes to a table are events, before any is translated.

use super::tables::StreamTable;
use super::{EventRow, EventTranslator, Operation};
use crate::model::RelationId;

impl EventTranslator {
    /// Returns whether the table's changes are sent without the router.
    pub(crate) fn sends_changes(&self, relation: RelationId) -> bool {
        let selection = &self.settings.selection;
        selection.unrouted().is_some()
            && match self.tables.described.get(&relation) {
                Some(StreamTable::Unrouted(_)) => true,
                Some(StreamTable::PossiblyRenamed { known, .. }) => selection.is_unrouted(known),
                _ => false,
            }
    }

    /// Returns whether this part of a change to such a table must be translated.
    pub(crate) fn has_record(&self, change: &EventRow<'_>) -> bool {
        match self.tables.described.get(&change.relation) {
            Some(StreamTable::Unrouted(table)) => table.changes.has_record(change),
            // Its translation fails, which blocks the stream (rule R12).
            Some(StreamTable::PossiblyRenamed { known, .. }) => {
                let wanted = self.settings.selection.wanted_operations(known);
                match change.operation {
                    Operation::Insert => true,
                    Operation::Update => wanted.updates,
                    Operation::Delete => wanted.deletes,
                }
            }
            _ => false,
        }
    }

    /// Returns whether a record can show anything of its envelope's `source` block.
    pub(crate) fn can_show_source(&self) -> bool {
        let settings = &self.settings;
        settings.selection.has_unrouted() || settings.chain.reshapes().next().is_some()
    }
}
