//! Samples and counts the documents of a container, from which `outboxd init` infers a mapping.

use serde_json::Value;

use super::mapping::{DocumentMapping, exclude_leases};
use super::sample::Sample;
use super::{CosmosError, CosmosOptions, Database, Query, SampleEnd};
use crate::source::poll::Mapped;
use crate::source::table::survey::{SAMPLE_ROWS, SEARCH_TIMEOUT};

impl Mapped<CosmosOptions> {
    /// Returns the query conditions for pending, postponed, delivered and ignored events, and for
    /// other documents. A class that the mapping does not have is `None`.
    pub(crate) fn document_classes(&self) -> [Option<String>; 5] {
        let documents = &self.mapping.documents;
        let mapping = DocumentMapping::new(&self.outbox, documents);
        let (events, pending) = (mapping.events.sql(), mapping.pending_sql());
        let is_not_due = documents.due.as_ref().map(|due| due.complement_sql());
        [
            Some(mapping.due_sql()),
            is_not_due.map(|condition| format!("{pending} AND {condition}")),
            Some(format!("{events} AND {}", mapping.states.delivered.sql())),
            Some(mapping.stranded_sql()),
            Some(mapping.events.complement_sql()),
        ]
    }
}

impl Database {
    /// Reads up to [`SAMPLE_ROWS`] of the application's documents that match a query condition, and
    /// collects what `reduce` makes of them.
    pub(crate) async fn sample_documents<T>(
        &self,
        condition: &str,
        end: SampleEnd,
        reduce: impl FnMut(Value) -> Option<T>,
    ) -> Result<Sample<T>, CosmosError> {
        let condition = format!("{condition} AND {}", exclude_leases().sql());
        let sample = self
            .container()
            .sample(&condition, (end, SAMPLE_ROWS), reduce);
        sample.await
    }

    /// Counts the application's documents that match a condition. Returns `None` if that takes
    /// longer than [`SEARCH_TIMEOUT`].
    pub(crate) async fn count_documents(
        &self,
        condition: &str,
    ) -> Result<Option<u64>, CosmosError> {
        let own = exclude_leases().sql();
        let sql = format!("SELECT VALUE COUNT(1) FROM c WHERE {condition} AND {own}");
        let count = async {
            let (container, query, mut count) = (self.container(), Query::new(&sql, []), 0);
            for range in container.ranges().await? {
                count += container.count(&range, &query).await?;
            }
            Ok(count)
        };
        tokio::time::timeout(SEARCH_TIMEOUT, count)
            .await
            .ok()
            .transpose()
    }
}
