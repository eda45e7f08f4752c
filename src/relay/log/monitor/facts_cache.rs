//! Reads the column metadata of all outboxes at once when the stream needs that of many.
//!
//! Every connection describes each table again, so a backlog of many tenants would otherwise wait for
//! one catalog query per tenant.

use std::collections::HashMap;

use crate::model::{Lsn, RelationId};
use crate::source::postgres::{Database, SourceError, SourceOptions, TableFacts};

/// The number of queries for single tables after which all are read.
const MAX_MISSES: usize = 20;

/// Column metadata for the transactions of one stream that committed before it was read.
#[derive(Debug, Default)]
pub(super) struct FactsCache {
    read_at: Lsn,
    tables: HashMap<RelationId, TableFacts>,
    misses: usize,
}

impl FactsCache {
    /// Returns metadata that is at least as new as the transaction that commits at `commit`.
    pub(super) async fn get(
        &mut self,
        (database, source): (&Database, &SourceOptions),
        outboxes: &[RelationId],
        table: RelationId,
        commit: Option<Lsn>,
    ) -> Result<TableFacts, SourceError> {
        let is_current = commit.is_some_and(|commit| commit < self.read_at);
        if let Some(facts) = self.tables.get(&table).filter(|_| is_current) {
            return Ok(facts.clone());
        }
        self.misses += 1;
        if self.misses == MAX_MISSES {
            // Another outbox's problem must not affect this one.
            *self = Self::read(database, source, outboxes)
                .await
                .unwrap_or_default();
        }
        database.table_facts(table).await
    }

    async fn read(
        database: &Database,
        source: &SourceOptions,
        outboxes: &[RelationId],
    ) -> Result<Self, SourceError> {
        Ok(Self {
            read_at: database.observe(source, &[]).await?.log_end,
            tables: database.tables_facts(outboxes).await?,
            misses: 0,
        })
    }
}
