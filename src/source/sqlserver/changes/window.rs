//! Merged reading of several change tables in transaction log order.

use std::collections::VecDeque;
use std::sync::Arc;

use super::captured::{CapturedSchema, CapturedTables};
use super::commit_time::EntryTime;
use super::{CaptureInstance, ChangeLog, ChangePosition, LogPosition, ResumePoint, TimedInsert};
use crate::model::{RelationId, Timestamp};
use crate::source::changes::{Change, ChangeBatch, SourcePosition};
use crate::source::sqlserver::SqlServerError;
use crate::source::table::FetchSize;

/// A reader that merges the changes in a range of positions from all change tables, in transaction
/// log order. Only a few changes are in memory at a time.
pub(super) struct ChangeWindow {
    cursors: Vec<TableCursor>,
    until: ResumePoint,
    /// The position after the transaction that has begun but not ended.
    open_commit: Option<ResumePoint>,
}

/// A cursor over one change table's part of the window.
struct TableCursor {
    instance: CaptureInstance,
    schema: Arc<CapturedSchema>,
    /// The position up to which changes have been fetched.
    fetched_position: ChangePosition,
    until: LogPosition,
    /// Changes that have been fetched but not yet consumed.
    changes: VecDeque<TimedInsert>,
    fetch_size: FetchSize,
    /// Whether there is nothing more to fetch.
    is_done: bool,
}

impl ChangeWindow {
    /// Creates a window whose change tables share a read buffer of `max_bytes`.
    pub(super) fn new(
        tables: &CapturedTables,
        after: LogPosition,
        until: ResumePoint,
        max_bytes: usize,
    ) -> Self {
        let ranges = tables.ranges(after, until.lsn);
        let max_bytes = max_bytes / ranges.len().max(1);
        let cursors = ranges.into_iter().filter_map(|range| {
            Some(TableCursor {
                instance: range.instance.clone(),
                schema: Arc::clone(tables.schema(range.instance)?),
                fetched_position: ChangePosition::after(range.after),
                until: range.until,
                changes: VecDeque::new(),
                fetch_size: FetchSize::new(max_bytes),
                is_done: range.until <= range.after,
            })
        });
        Self {
            cursors: cursors.collect(),
            until,
            open_commit: None,
        }
    }

    /// Fetches changes, and appends those that can be merged without another query.
    pub(super) async fn read_into(
        &mut self,
        batch: &mut ChangeBatch,
        log: &ChangeLog,
    ) -> Result<(), SqlServerError> {
        self.fetch(log).await?;
        let end = |position| Change::End(SourcePosition::new(position));

        while let Some((relation, change)) = self.pop() {
            let insert = change.insert;
            let commit = insert.place.commit;
            let is_open = self.open_commit.as_ref().map(|open| open.lsn) == Some(commit);
            if change.is_update {
                // An update can complete only an event of its own transaction.
                if is_open {
                    batch.changes.push(Change::Update(relation, insert.row));
                }
                continue;
            }

            if !is_open {
                let after_commit = ResumePoint {
                    lsn: commit,
                    last_commit: change.time.map(EntryTime::to_commit_time),
                    since: change.time.map(EntryTime::earliest),
                    ..self.until.clone()
                };
                let finished = self.open_commit.replace(after_commit);
                batch.changes.extend(finished.map(end));
                batch.changes.push(Change::Begin {
                    position: SourcePosition::new(ResumePoint::at(commit)),
                    committed: Timestamp::from_unix_micros(insert.committed),
                });
            }
            batch.changes.push(Change::Insert(relation, insert.row));
        }

        batch.has_more = self.needs_fetch();
        if !batch.has_more {
            batch.changes.extend(self.open_commit.take().map(end));
            batch.changes.push(end(self.until.clone()));
        }
        Ok(())
    }

    /// Returns whether the next change requires a query to the server.
    pub(super) fn needs_fetch(&self) -> bool {
        self.cursors.iter().any(TableCursor::needs_fetch)
    }

    /// Fetches the next changes. No cursor moves until they are known to be complete, so an error or a
    /// cancellation leaves the window as it was.
    pub(super) async fn fetch(&mut self, log: &ChangeLog) -> Result<(), SqlServerError> {
        let mut fetched = Vec::new();
        for cursor in &mut self.cursors {
            if cursor.needs_fetch() {
                let batch = Box::pin(cursor.fetch(log)).await?;
                fetched.push((cursor, batch));
            }
        }
        if fetched.is_empty() {
            return Ok(());
        }

        let instances = log.instances().await?;
        for (cursor, _) in &fetched {
            cursor.check_not_cleaned_up(&instances)?;
        }

        for (cursor, (changes, has_more)) in fetched {
            cursor.advance(changes, has_more);
        }
        Ok(())
    }

    /// Returns the next change and the ID of its change table, unless that requires a query.
    pub(super) fn pop(&mut self) -> Option<(RelationId, TimedInsert)> {
        if self.needs_fetch() {
            return None;
        }
        let cursors = self.cursors.iter_mut();
        let cursors = cursors.filter(|cursor| !cursor.changes.is_empty());
        let first =
            cursors.min_by_key(|cursor| cursor.changes.front().map(|next| next.insert.place))?;
        Some((first.instance.id, first.changes.pop_front()?))
    }
}

impl TableCursor {
    fn needs_fetch(&self) -> bool {
        !self.is_done && self.changes.is_empty()
    }

    /// Returns the next changes, and whether more follow.
    async fn fetch(&self, log: &ChangeLog) -> Result<(Vec<TimedInsert>, bool), SqlServerError> {
        let selection = self.schema.selection();
        let fetch_future = log.read_batch(
            &self.instance,
            &selection,
            self.fetched_position,
            self.until,
            self.fetch_size.rows(),
            self.fetch_size.max_bytes(),
        );
        let result = fetch_future.await;
        let is_affected_by_types = match &result {
            Ok((changes, _)) => !changes.is_empty(),
            // A cast can fail on a column's new type.
            Err(error) => error.number().is_some() && !error.class().is_transient(),
        };
        if is_affected_by_types {
            self.schema.verify(log, &self.instance).await?;
        }
        result
    }

    fn advance(&mut self, changes: Vec<TimedInsert>, has_more: bool) {
        self.is_done = !has_more;
        self.fetch_size
            .learn(changes.iter().map(|change| &change.insert.row));
        if let Some(last) = changes.last() {
            self.fetched_position = last.insert.place;
        }
        self.changes = changes.into();
    }

    /// Checks that cleanup has not removed any of the rows that were just read.
    ///
    /// A window can stay open for days while the broker is unavailable. Cleanup advances a change
    /// table's start position before it deletes rows, so checking it after the read is sufficient.
    fn check_not_cleaned_up(&self, instances: &[CaptureInstance]) -> Result<(), SqlServerError> {
        let start = self.instance.start.max(self.fetched_position.commit);
        let is_intact =
            |current: &CaptureInstance| current.id == self.instance.id && current.start <= start;
        if instances.iter().any(is_intact) {
            return Ok(());
        }

        Err(SqlServerError::NotYet(format!(
            "the change table of capture instance {} was cleaned up or dropped while it was being read; the read will be retried",
            self.instance.name
        )))
    }
}
