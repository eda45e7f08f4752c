//! Lists, retries and discards the dead events of a container.

use std::borrow::Cow;

use serde_json::json;
use time::OffsetDateTime;

use super::mapping::{Changes, PatchTarget};
use super::sample::select;
use super::{CosmosError, Database, EventDocument, PatchOutcome};
use crate::model::PropertyPath;
use crate::source::poll::{DeadRow, DeadSelection, EventColumns, TableMapping};

impl Database {
    /// Returns up to `limit` of the selected dead events, with the ids and keys that `columns` select.
    pub(super) async fn list_dead(
        &self,
        columns: Option<&EventColumns>,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>, CosmosError> {
        let events = self.find_selected(columns, selection, limit).await?;
        Ok(events.into_iter().map(|(row, _)| row).collect())
    }

    /// Resets the attempts of the selected events, and returns them with the ids and keys that `columns` select.
    pub(super) async fn retry_dead(
        &self,
        columns: Option<&EventColumns>,
        selection: &DeadSelection,
    ) -> Result<Vec<DeadRow>, CosmosError> {
        let attempts = &self.outbox().mapping().attempts;
        self.patch_selected(columns, selection, None, |_| vec![(attempts, json!(0))])
            .await
    }

    /// Marks the selected events as published, records the reason, and returns them with the ids and keys that `columns` select.
    pub(super) async fn discard_dead(
        &self,
        columns: Option<&EventColumns>,
        selection: &DeadSelection,
        reason: &str,
        max_rows: Option<usize>,
    ) -> Result<Vec<DeadRow>, CosmosError> {
        let (mapping, now) = (self.outbox().mapping(), OffsetDateTime::now_utc());
        let changes = |target: &PatchTarget| {
            let mut changes = mapping.marks(target, now);
            changes.push((
                &mapping.error,
                json!(format!("{}{reason}", TableMapping::DISCARDED)),
            ));
            changes
        };
        self.patch_selected(columns, selection, max_rows, changes)
            .await
    }

    async fn patch_selected<'m>(
        &self,
        columns: Option<&EventColumns>,
        selection: &DeadSelection,
        max_rows: Option<usize>,
        changes: impl Fn(&PatchTarget) -> Changes<'m>,
    ) -> Result<Vec<DeadRow>, CosmosError> {
        let selected = self.find_selected(columns, selection, usize::MAX).await?;
        if max_rows.is_some_and(|max| selected.len() > max) {
            return Ok(Vec::new());
        }

        let mut patched_rows = Vec::new();
        for (row, event) in selected {
            let patch = event.target.operations(&changes(&event.target));
            let outcome = self
                .container()
                .patch(&event.id, &event.key, &event.etag, &patch)
                .await?;
            if matches!(outcome, PatchOutcome::Done(_)) {
                patched_rows.push(row);
            }
        }
        Ok(patched_rows)
    }

    /// Returns the selected events without their values, because any number of them can be large.
    async fn find_selected(
        &self,
        columns: Option<&EventColumns>,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<(DeadRow, EventDocument)>, CosmosError> {
        let pending = self.outbox().mapping().pending_sql();
        let query = |condition: String| select(&format!("{pending} AND {condition}"), None);
        let queries = match selection {
            DeadSelection::All => vec![query(self.outbox().dead_sql())],
            DeadSelection::Ids(ids) => {
                let conditions = ids.iter().map(|id| id_condition(columns, id));
                conditions.map(query).collect()
            }
        };
        const PAGE_SIZE: usize = 100;
        let mut names = self.options().columns.iter();
        let id_index = columns.and_then(|it| names.position(|name| *name == it.id));
        let to_dead_row = |event: &EventDocument| {
            let id = id_index.and_then(|index| event.value(index));
            DeadRow {
                id: id.unwrap_or(&event.id).to_owned(),
                key: event.record_key(columns).map(Cow::into_owned),
                written: event.created_at_text(),
                attempts: Some(event.attempts),
                error: event.error.clone(),
            }
        };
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
                    events.extend(found.map(|it| (to_dead_row(&it), it.without_values())));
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

/// Returns the query condition for the documents that have this as their own id or their event id.
fn id_condition(columns: Option<&EventColumns>, id: &str) -> String {
    let mut terms = vec![format!("c.id = {}", json!(id))];
    if let Some(columns) = columns.filter(|it| it.id != "id") {
        let property = PropertyPath::new(&columns.id).sql();
        terms.push(format!("{property} = {}", json!(id)));
        terms.extend(
            id.parse::<i64>()
                .map(|number| format!("{property} = {number}")),
        );
    }
    format!("({})", terms.join(" OR "))
}
