//! Reads the column metadata of all outboxes at once when the stream needs that of many.
//!
//! Every connection describes each table again, so a backlog of many tenants would otherwise wait for
//! one catalog query per tenant.

use std::collections::HashMap;

use crate::model::{Begin, Lsn, RelationId, TableFacts, Xid};
use crate::source::postgres::{SlotSession, SourceError, SourceOptions};

/// The number of queries for single tables after which all are read.
const MAX_MISSES: usize = 20;

/// Column metadata for the transactions of one stream that committed before it was read.
#[derive(Debug, Default)]
pub(super) struct FactsCache {
    read_at: Lsn,
    /// The transactions whose changes may be missing although they committed before that.
    invisible: Vec<Xid>,
    tables: HashMap<RelationId, TableFacts>,
    misses: usize,
}

impl FactsCache {
    /// Returns metadata that is at least as new as the stream's transaction.
    pub(super) async fn get(
        &mut self,
        database: &dyn SlotSession,
        source: &SourceOptions,
        outboxes: &[RelationId],
        table: RelationId,
        transaction: Option<Begin>,
    ) -> Result<TableFacts, SourceError> {
        let is_current = transaction.is_some_and(|begin| {
            begin.final_lsn < self.read_at && !self.invisible.contains(&begin.xid)
        });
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

        database
            .wait_for_catalog(transaction.map(|begin| begin.xid))
            .await?;
        database.table_facts(table).await
    }

    async fn read(
        database: &dyn SlotSession,
        source: &SourceOptions,
        outboxes: &[RelationId],
    ) -> Result<Self, SourceError> {
        Ok(Self {
            read_at: database.observe(source, &[]).await?.log_end,
            invisible: database.invisible_schema_changes().await?,
            tables: database.tables_facts(outboxes).await?,
            misses: 0,
        })
    }
}
