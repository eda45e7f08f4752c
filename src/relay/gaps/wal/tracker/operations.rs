//! Notices that the publication has stopped publishing updates or deletes that are sent.
//!
//! A publication that never had them gets only a warning, because no consumer has relied on them.

use crate::model::{Operations, TableName};

#[derive(Debug, Default)]
pub(in crate::relay::gaps::wal) struct TrackedOperations {
    /// The operations that have ever been both wanted and published.
    pub(super) streamed: Operations,
    /// The tables that want an operation which the last inspection found unpublished.
    unpublished: Vec<(TableName, Operations)>,
}

impl TrackedOperations {
    /// Records the result of an inspection. `wanted` has the operations that each outbox sends.
    pub(in crate::relay::gaps::wal) fn update<'t>(
        &mut self,
        published: Option<Operations>,
        wanted: impl Iterator<Item = (&'t TableName, Operations)>,
    ) {
        self.unpublished.clear();
        let Some(published) = published else {
            return;
        };

        for (table, wanted) in wanted {
            let lacking = wanted.without(published);
            self.streamed = self.streamed.union(wanted.without(lacking));
            if !lacking.is_inserts_only() {
                self.unpublished.push((table.clone(), lacking));
            }
        }
    }

    /// Returns each table that has lost an operation, with the problem and its fix.
    pub(super) fn losses(&self, publication: &str) -> Vec<(TableName, String)> {
        let never_streamed = Operations::ALL.without(self.streamed);
        let describe = |(table, lacking): &(TableName, Operations)| {
            let lost = lacking.without(never_streamed).describe_others()?;
            let problem = format!(
                "Publication {publication} no longer publishes the {lost} of {table}; `outboxd check FILE` says how \
                 to publish them again, or list them in skipped.operations"
            );
            Some((table.clone(), problem))
        };
        self.unpublished.iter().filter_map(describe).collect()
    }
}
