use std::collections::VecDeque;

use super::captured::CapturedTables;
use crate::model::{Relation, RelationId};
use crate::source::postgres::FetchSize;
use crate::source::sqlserver::{
    CaptureInstance, Change, ChangeLog, ChangePlace, LogPosition, SqlServerError,
};

/// The changes behind one position and up to another, of all change tables in the order of the log. Few of them are
/// in memory at a time.
pub(super) struct Window<'w> {
    log: &'w ChangeLog,
    parts: Vec<Part<'w>>,
}

/// What one change table has of it.
struct Part<'w> {
    instance: &'w CaptureInstance,
    relation: &'w Relation,
    /// Everything up to here was fetched.
    fetched: ChangePlace,
    until: LogPosition,
    /// Fetched, and not taken yet.
    changes: VecDeque<Change>,
    fetch_size: FetchSize,
    /// Whether there is nothing more to fetch.
    is_done: bool,
}

impl<'w> Window<'w> {
    pub(super) fn new(
        log: &'w ChangeLog,
        tables: &'w CapturedTables,
        behind: LogPosition,
        until: LogPosition,
    ) -> Self {
        let parts = tables.parts(behind, until).into_iter().filter_map(|part| {
            Some(Part {
                instance: part.instance,
                relation: tables.relation(part.instance)?,
                fetched: ChangePlace::behind(part.behind),
                until: part.until,
                changes: VecDeque::new(),
                fetch_size: FetchSize::default(),
                is_done: part.until <= part.behind,
            })
        });
        let parts = parts.collect();
        Self { log, parts }
    }

    /// Whether the server has to be asked for the next change.
    pub(super) fn has_to_ask(&self) -> bool {
        self.parts.iter().any(Part::has_to_ask)
    }

    /// The next change, and the change table that has it.
    pub(super) async fn next(&mut self) -> Result<Option<(RelationId, Change)>, SqlServerError> {
        for part in self.parts.iter_mut().filter(|part| part.has_to_ask()) {
            Box::pin(part.fetch(self.log)).await?;
        }
        let place = |part: &Part<'_>| part.changes.front().map(|change| change.place);
        let parts = self
            .parts
            .iter_mut()
            .filter(|part| !part.changes.is_empty());
        let first = parts.min_by_key(|part| place(part));
        Ok(first.and_then(|part| Some((part.relation.id, part.changes.pop_front()?))))
    }
}

impl Part<'_> {
    fn has_to_ask(&self) -> bool {
        !self.is_done && self.changes.is_empty()
    }

    /// A window can take days while the broker is away. Cleanup moves a change table's beginning before it deletes, so
    /// whoever asks for that after reading knows whether the rows were complete.
    async fn was_not_overtaken(&self, log: &ChangeLog) -> Result<(), SqlServerError> {
        let needed = self.instance.start.max(self.fetched.commit);
        let is_whole = |now: &CaptureInstance| now.id == self.instance.id && now.start <= needed;
        match log.instances().await?.iter().any(is_whole) {
            true => Ok(()),
            false => Err(SqlServerError::NotYet(format!(
                "the change table of {} was cleaned up or dropped while it was read, and has to be read again",
                self.instance.name
            ))),
        }
    }

    async fn fetch(&mut self, log: &ChangeLog) -> Result<(), SqlServerError> {
        let most = self.fetch_size.rows();
        let fetching = log.inserted(self.instance, self.relation, self.fetched, self.until, most);
        let changes = fetching.await?;
        self.was_not_overtaken(log).await?;
        self.is_done = changes.len() < most;
        self.fetch_size
            .learn(changes.iter().map(|change| &change.row));
        if let Some(last) = changes.last() {
            self.fetched = last.place;
        }
        self.changes = changes.into();
        Ok(())
    }
}
