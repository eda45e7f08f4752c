//! Lists, retries and discards the dead events of a container.

use serde_json::{Value, json};

use super::outbox::now;
use super::{CosmosError, Database, EventDocument, PatchOperation, PatchOutcome, Query};
use crate::source::poll::{DeadRow, DeadSelection};

impl Database {
    /// Returns up to `limit` of the selected dead events.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn dead_rows(
        &self,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>, CosmosError> {
        let events = self.find_selected(selection, limit).await?;
        Ok(events.into_iter().map(to_dead_row).collect())
    }

    /// Resets the attempt count of the selected events so that they are retried, and returns them.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn retry(&self, selection: &DeadSelection) -> Result<Vec<DeadRow>, CosmosError> {
        let names = &self.options().outbox.names;
        self.patch_selected(selection, &[PatchOperation::Set(&names.attempts, json!(0))])
            .await
    }

    /// Marks the selected events as published, records the reason, and returns them.
    ///
    /// # Errors
    /// Fails if the server rejects the request or is unavailable.
    pub async fn discard(
        &self,
        selection: &DeadSelection,
        reason: &str,
    ) -> Result<Vec<DeadRow>, CosmosError> {
        let names = &self.options().outbox.names;
        let now = now();
        let mut changes = self.outbox().publish_operations(&now);
        changes.push(PatchOperation::Set(
            &names.error,
            json!(format!("discarded: {reason}")),
        ));
        self.patch_selected(selection, &changes).await
    }

    async fn patch_selected(
        &self,
        selection: &DeadSelection,
        changes: &[PatchOperation<'_>],
    ) -> Result<Vec<DeadRow>, CosmosError> {
        let mut patched_rows = Vec::new();
        for event in self.find_selected(selection, usize::MAX).await? {
            let outcome = self
                .container()
                .patch(&event.id, &event.key, &event.etag, changes)
                .await?;
            if matches!(outcome, PatchOutcome::Done(_)) {
                patched_rows.push(to_dead_row(event));
            }
        }
        Ok(patched_rows)
    }

    /// Returns the selected events without their values, because any number of them can be large.
    async fn find_selected(
        &self,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<EventDocument>, CosmosError> {
        let names = &self.options().outbox.names;
        let pending_sql = format!(
            "SELECT * FROM c WHERE c[{}] = @events AND c[{}] = false",
            json!(names.kind),
            json!(names.published)
        );
        let query = |condition: &str, value: Value| {
            let sql = format!("{pending_sql} AND {condition}");
            Query::new(&sql, [("@events", json!(names.events)), ("@value", value)])
        };
        let queries = match selection {
            DeadSelection::All => {
                let condition = format!("c[{}] >= @value", json!(names.attempts));
                vec![query(&condition, json!(self.options().outbox.max_attempts))]
            }
            DeadSelection::Ids(ids) => {
                let queries = ids.iter().map(|id| query("c.id = @value", json!(id)));
                queries.collect()
            }
        };
        const PAGE_SIZE: usize = 100;
        let mut events = Vec::new();
        for range in self.container().ranges().await? {
            for query in &queries {
                let mut continuation = None;
                while events.len() < limit {
                    let page = self
                        .container()
                        .query(&range, query, PAGE_SIZE, continuation.as_deref())
                        .await?;
                    let found = self.outbox().parse_events(&page)?.into_iter();
                    events.extend(found.map(EventDocument::without_values));
                    continuation = page.next;
                    if continuation.is_none() {
                        break;
                    }
                }
            }
        }
        events.truncate(limit);
        Ok(events)
    }
}

fn to_dead_row(event: EventDocument) -> DeadRow {
    DeadRow {
        key: Some(event.key().to_owned()),
        written: event.created_at_text(),
        attempts: Some(event.attempts),
        error: event.error,
        id: event.id,
    }
}
