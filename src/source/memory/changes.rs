//! An in-memory change log and position store, for testing the loop without servers.
//!
//! It is small, so it also serves as an example.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::session::table;
use super::snapshot::MemorySnapshot;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorClass, Problem, TableSelection, Timestamp, advice};
use crate::source::changes::{
    Change, ChangeBatch, ChangeContext, ChangeSession, ChangeSource, Continuity, EarlierRows,
    LogGap, LogInspection, LogOrder, Obstacle, PositionStore, Result, SideRecord, SnapshotRows,
    SourcePosition, Suspicion,
};
use crate::source::table::StoredRow;
use crate::source::{DatabaseError, SourceOrigin};

/// The number of transactions before a position, and whether a snapshot is due there.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Offset(pub(crate) usize, pub(crate) bool);

impl Offset {
    pub(crate) fn to_json(self) -> Value {
        json!({"outboxd_number": self.0, "snapshot": self.1})
    }

    pub(crate) fn from_json(offset: &Value) -> Option<Self> {
        let number = usize::try_from(offset.get("outboxd_number")?.as_u64()?).ok()?;
        Some(Self(number, offset.get("snapshot")?.as_bool()?))
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl LogOrder for Offset {
    fn covers(&self, other: &Self) -> bool {
        self.0 >= other.0 && (other.1 || !self.1)
    }

    fn after_snapshot(&self) -> Option<Self> {
        self.1.then_some(Self(self.0, false))
    }
}

/// Returns the position after this many transactions.
pub(crate) fn position(transactions: usize) -> SourcePosition {
    SourcePosition::new(Offset(transactions, false))
}

/// Returns the record that a key of the offsets topic names, or `None` for the position.
pub(crate) fn side_record(key: &[u8]) -> Option<SideRecord> {
    let is_named = |record: &SideRecord| {
        key.starts_with(format!("[\"outboxd {} of ", record.name()).as_bytes())
    };
    [
        SideRecord::Ledger,
        SideRecord::Closures,
        SideRecord::Name(0),
    ]
    .into_iter()
    .find(is_named)
}

fn offset(position: &SourcePosition) -> Result<usize> {
    Ok(position.get::<Offset>()?.0)
}

fn obstacle(number: usize, kind: &'static str) -> Obstacle {
    Obstacle {
        place: number.to_string(),
        kind,
        problem: "Changes cannot be read.".to_owned(),
        remedy: None,
        since: None,
        cause: Cause::BinlogStopped,
    }
}

/// The server's state, which a test reads, changes and waits for.
#[derive(Default)]
pub(crate) struct MemoryLogState {
    /// The ID, route, key and payload of each transaction's events.
    pub(crate) transactions: Vec<Vec<[String; 4]>>,
    /// The number of entries that a read returns after its first.
    pub(crate) read_ahead: usize,
    /// The number of transactions that have been removed from the log.
    pub(crate) removed: usize,
    /// The indexes of the transactions that end with an obstacle, and its kind.
    pub(crate) obstacles: BTreeMap<usize, &'static str>,
    /// The indexes of the transactions that end with a suspicion.
    pub(crate) suspicions: Vec<usize>,
    /// Whether the server keeps inserts out of the log.
    pub(crate) is_bypassed: bool,
    /// The IDs of the events whose rows have been deleted from the table.
    pub(crate) deleted: Vec<String>,
    /// The IDs of the events that are in the second table, which exists only if this is set.
    pub(crate) second_table: Option<Vec<String>>,
    /// Whether a new connector starts with a snapshot, and whether it takes one after a gap.
    pub(crate) starts_with_snapshot: bool,
    pub(crate) accepts_gaps: bool,
    /// Whether the position belongs in the offsets topic.
    pub(crate) uses_topic: bool,
    pub(crate) stored: Option<usize>,
    /// Whether a snapshot is due at `stored`.
    pub(crate) is_snapshot_due: bool,
    pub(crate) records: BTreeMap<SideRecord, String>,
    /// Whether writes of those records fail.
    pub(crate) refuses_records: bool,
    pub(crate) is_claimed: bool,
    pub(crate) refused_claims: usize,
    /// The number of events that have been read for delivery.
    pub(crate) events_read: usize,
    /// The value of `events_read` at which the reader's connection is lost, once.
    pub(crate) disconnect_at: Option<usize>,
    /// The number of streams that were closed because they were not being read.
    pub(crate) closed_streams: usize,
    /// Whether the reader's next ping fails.
    pub(crate) drops_claim: bool,
}

impl MemoryLogState {
    pub(crate) fn offset(&self) -> Option<Offset> {
        self.stored.map(|it| Offset(it, self.is_snapshot_due))
    }

    pub(crate) fn set_offset(&mut self, Offset(number, is_due): Offset) {
        (self.stored, self.is_snapshot_due) = (Some(number), is_due);
    }

    /// Returns the position at which reading starts with a snapshot, or at the oldest change.
    fn start(&self, has_snapshot: bool) -> SourcePosition {
        SourcePosition::new(match has_snapshot {
            true => Offset(self.transactions.len(), true),
            false => Offset(self.removed, false),
        })
    }

    /// Returns the position at which reading resumes after a gap. A snapshot that is due stays so.
    fn after_gap(&self) -> SourcePosition {
        if self.accepts_gaps {
            return self.start(true);
        }
        SourcePosition::new(Offset(self.removed, self.is_snapshot_due))
    }

    fn table_of(&self, [id, ..]: &[String; 4]) -> usize {
        usize::from(self.second_table.iter().flatten().any(|other| other == id))
    }

    /// Adds the event or the end of a transaction at this place, if there is one, and moves on.
    fn read_entry(
        &self,
        (number, index): &mut (usize, usize),
        outboxes: &[usize],
        changes: &mut Vec<Change>,
    ) {
        let Some(events) = self.transactions.get(*number) else {
            return;
        };
        // A removed transaction is passed, as on a server. Only the batch's finding shows that.
        let Some(values) = events.get(*index).filter(|_| *number >= self.removed) else {
            if let Some(kind) = self.obstacles.get(number) {
                changes.push(Change::Obstacle(Box::new(obstacle(*number, kind))));
            }
            if self.suspicions.contains(number) {
                let suspicion = Suspicion::new("a statement was logged", None);
                changes.push(Change::Suspicion(Box::new(suspicion)));
            }
            (*number, *index) = (*number + 1, 0);
            return changes.push(Change::End(position(*number)));
        };
        changes.extend((*index == 0).then(|| Change::Begin {
            position: position(*number + 1),
            committed: Timestamp(0),
        }));
        let table_index = self.table_of(values);
        if outboxes.contains(&table_index) {
            let row = StoredRow::from_texts(values.clone().map(Some).into());
            changes.push(Change::Insert(table(table_index).relation.id, row));
        }
        *index += 1;
    }
}

/// The log of the in-memory tables. Clones share it.
#[derive(Clone)]
pub(crate) struct MemoryLog {
    pub(crate) tables: TableSelection,
    pub(crate) state: watch::Sender<MemoryLogState>,
}

impl MemoryLog {
    /// Returns the indexes of the tables that exist and are listed.
    fn outboxes(&self) -> Vec<usize> {
        let count = 1 + usize::from(self.state.borrow().second_table.is_some());
        let is_listed = |index: &usize| self.tables.includes(table(*index).name()).unwrap();
        (0..count).filter(is_listed).collect()
    }
}

#[async_trait]
impl ChangeSource for MemoryLog {
    fn location(&self) -> String {
        "an in-memory log".to_owned()
    }

    fn address(&self) -> String {
        self.location()
    }

    fn with_name(&self, _: &str, _: &str) -> Box<dyn ChangeSource> {
        Box::new(self.clone())
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "memory",
            tables: &self.tables,
            messages: None,
            large_objects: None,
        }
    }

    fn describe_retention(&self) -> &'static str {
        "Changes remain in memory"
    }

    fn earlier_rows(&self) -> EarlierRows {
        if self.state.borrow().starts_with_snapshot {
            EarlierRows::Sent
        } else {
            EarlierRows::Audited
        }
    }

    async fn connect(&self) -> Result<Box<dyn ChangeSession>> {
        Ok(Box::new(MemoryLogSession {
            log: self.clone(),
            outboxes: self.outboxes(),
            has_claim: false,
            is_lost: false,
            is_stream_closed: AtomicBool::new(false),
            next: (0, 0),
        }))
    }

    async fn open_snapshot(&self, _: Option<&SourcePosition>) -> Result<Box<dyn SnapshotRows>> {
        let outboxes = self.outboxes();
        let state = self.state.borrow();
        let rows_of = |index| {
            let rows = state.transactions.iter().flatten();
            let rows =
                rows.filter(|row| state.table_of(row) == index && !state.deleted.contains(&row[0]));
            (table(index), rows.cloned().collect())
        };
        Ok(Box::new(MemorySnapshot {
            tables: outboxes.into_iter().map(rows_of).collect(),
            unfetched: Default::default(),
        }))
    }
}

struct MemoryLogSession {
    log: MemoryLog,
    outboxes: Vec<usize>,
    has_claim: bool,
    is_lost: bool,
    is_stream_closed: AtomicBool,
    /// The index of the next transaction to read, and of its next event.
    next: (usize, usize),
}

impl MemoryLogSession {
    /// Runs a statement on the server.
    fn execute<T>(&self, statement: impl FnOnce(&mut MemoryLogState) -> T) -> Result<T> {
        let mut result = None;
        if !self.is_lost {
            (self.log.state).send_modify(|state| result = Some(statement(state)));
        }
        result.ok_or_else(|| DatabaseError::new(ErrorClass::Retry, "the connection is lost"))
    }

    fn release_claim(&mut self) {
        if std::mem::take(&mut self.has_claim) {
            self.log.state.send_modify(|state| state.is_claimed = false);
        }
    }

    fn check_retention(&self, after: usize) -> Vec<Finding> {
        let has_gap = after < self.log.state.borrow().removed;
        let gap = || Finding::error("Unread changes were removed.", advice("replay them"));
        Vec::from_iter(has_gap.then(gap))
    }
}

impl Drop for MemoryLogSession {
    fn drop(&mut self) {
        self.release_claim();
    }
}

#[async_trait]
impl ChangeSession for MemoryLogSession {
    async fn inspect(&mut self, context: &mut dyn ChangeContext) -> Result<LogInspection> {
        let mut inspection = LogInspection::default();
        for table in self.outboxes.iter().copied().map(table) {
            if context.register(&table)?.is_some() {
                inspection.tables.push(table);
            }
        }
        if self.log.state.borrow().is_bypassed {
            inspection.bypass = Some("inserts were not logged".to_owned());
            let error = Finding::error("Inserts are not logged.", advice("log them"));
            inspection.findings.push(error);
        }
        Ok(inspection)
    }

    fn position_store(&mut self) -> Option<&mut dyn PositionStore> {
        let uses_topic = self.log.state.borrow().uses_topic;
        (!uses_topic).then_some(self as _)
    }

    fn encode_offset(&mut self, position: &SourcePosition) -> Result<Value> {
        Ok(position.get::<Offset>()?.to_json())
    }

    async fn decode_offset(&mut self, offset: &Value) -> Result<SourcePosition> {
        let position = Offset::from_json(offset).map(SourcePosition::new);
        position.ok_or_else(|| DatabaseError::new(ErrorClass::Fatal, "the offset is invalid"))
    }

    async fn former_offset(&self) -> Result<Option<Value>> {
        self.execute(|state| state.offset().map(Offset::to_json))
    }

    async fn former_record(&self, record: SideRecord) -> Result<Option<String>> {
        self.read_record(record).await
    }

    async fn check_position(
        &self,
        stored: Option<&SourcePosition>,
        _: &mut dyn ChangeContext,
    ) -> Result<Continuity> {
        let stored = stored.map(offset).transpose()?;
        self.execute(|state| Continuity {
            findings: Vec::new(),
            gap: stored.filter(|it| *it < state.removed).map(|it| LogGap {
                obstacle: obstacle(it, "changes were removed"),
                resume: state.after_gap(),
                is_accepted: state.accepts_gaps,
            }),
        })
    }

    async fn first_position(&self) -> Result<Option<SourcePosition>> {
        self.execute(|state| Some(state.start(state.starts_with_snapshot)))
    }

    fn describe(&self) -> String {
        self.log.location()
    }

    async fn claim(&mut self) -> Result<bool> {
        self.has_claim = self.execute(|state| {
            state.refused_claims += usize::from(state.is_claimed);
            !std::mem::replace(&mut state.is_claimed, true)
        })?;
        Ok(self.has_claim)
    }

    async fn is_claimed(&self) -> Result<bool> {
        self.execute(|state| state.is_claimed)
    }

    fn describe_rival(&self) -> Option<String> {
        None
    }

    fn standstill(&self) -> Option<Problem> {
        None
    }

    async fn ping(&self) -> Result<()> {
        match self.execute(|state| std::mem::take(&mut state.drops_claim))? {
            true => Err(DatabaseError::new(ErrorClass::Retry, "the claim is lost")),
            false => Ok(()),
        }
    }

    async fn follow(&mut self, after: &SourcePosition, _: usize) -> Result<()> {
        self.scan(Some(after)).await
    }

    async fn scan(&mut self, after: Option<&SourcePosition>) -> Result<()> {
        let after = after.map(offset).transpose()?;
        self.next = (self.execute(|state| after.unwrap_or(state.removed))?, 0);
        Ok(())
    }

    fn stop_reading(&self) {
        self.is_stream_closed.store(true, Ordering::Relaxed);
        self.log
            .state
            .send_modify(|state| state.closed_streams += 1);
    }

    fn has_outbox(&self) -> bool {
        !self.outboxes.is_empty()
    }

    async fn readable(&mut self) {
        if *self.is_stream_closed.get_mut() {
            return;
        }
        let (mut state, (next, _)) = (self.log.state.subscribe(), self.next);
        // The sender is in `self`, so the channel stays open.
        let _ = state.wait_for(|it| it.transactions.len() > next).await;
    }

    /// Returns few entries at a time, so that batches end inside transactions.
    async fn read(&mut self, _: &mut dyn ChangeContext) -> Result<ChangeBatch> {
        if *self.is_stream_closed.get_mut() {
            return Err(DatabaseError::new(
                ErrorClass::Retry,
                "the stream was closed",
            ));
        }
        if self.execute(|it| {
            it.disconnect_at
                .take_if(|at| *at == it.events_read)
                .is_some()
        })? {
            self.is_lost = true;
            self.release_claim();
        }
        let (findings, mut next) = (self.check_retention(self.next.0), self.next);
        let changes = self.execute(|state| {
            let mut changes = Vec::new();
            for _ in 0..=state.read_ahead {
                state.read_entry(&mut next, &self.outboxes, &mut changes);
            }
            let events = changes.iter().filter(|it| matches!(it, Change::Insert(..)));
            state.events_read += events.count() * usize::from(self.has_claim);
            changes
        })?;
        Ok(ChangeBatch {
            has_more: std::mem::replace(&mut self.next, next) != next,
            changes,
            findings,
        })
    }
}

#[async_trait]
impl PositionStore for MemoryLogSession {
    async fn load(&mut self, _: &mut Vec<Finding>) -> Result<Option<SourcePosition>> {
        self.execute(|state| state.offset().map(SourcePosition::new))
    }

    async fn initialise(&mut self, start: &SourcePosition) -> Result<()> {
        let start = *start.get()?;
        self.execute(|state| state.set_offset(state.offset().unwrap_or(start)))
    }

    async fn store(&mut self, previous: &SourcePosition, position: &SourcePosition) -> Result<()> {
        let (previous, position) = (*previous.get()?, *position.get()?);
        let result = self.execute(|state| {
            (state.offset() == Some(previous)).then(|| state.set_offset(position))
        })?;
        result.ok_or_else(|| DatabaseError::new(ErrorClass::Retry, "the position has changed"))
    }

    async fn read_record(&self, record: SideRecord) -> Result<Option<String>> {
        self.execute(|state| state.records.get(&record).cloned())
    }

    async fn write_record(&self, record: SideRecord, text: &str) -> Result<()> {
        if self.log.state.borrow().refuses_records {
            return Err(DatabaseError::new(
                ErrorClass::Retry,
                "the record is locked",
            ));
        }
        self.execute(|state| drop(state.records.insert(record, text.to_owned())))
    }
}
