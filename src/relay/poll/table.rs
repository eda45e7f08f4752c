//! The state that an instance keeps for each polled table.
//!
//! `failures` handles the rows that make a query fail, `blockers` names the rows that hold back
//! others, and `reports` counts the undelivered ones.

mod blockers;
mod failures;
mod reports;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::backoff::PollBackoff;
use super::blocked::{BlockedRows, max_dead_keys};
use super::count_log::CountLog;
use super::doubts::{DefaultMark, StoppedRow};
use super::held_topics::HeldTopics;
use super::marking::MarkOutcome;
use super::pace::Pace;
use super::refused_marks::{LOCK_GRACE_PERIOD, SentRow};
use super::retention::Retention;
use super::retry_scan::SLICE_ROWS;
use super::stranded::StrandedWatch;
use super::unmarked::UnmarkedRows;
use crate::clock;
use crate::config::{Instances, OnRefusal, PoisonPolicy, PollConfig};
use crate::convert;
use crate::model::{Problem, RelationId, Timestamp, quantity, scale_interval};
use crate::ops::QueueMetrics;
use crate::relay::error::Failure;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{
    Batch, Cursor, PolledRow, ReadRequest, RowHandle, RowSet, Share, TableMapping,
};
use crate::source::table::FetchSize;
use failures::Hold;

/// The size from which a batch is a backlog, even if it is not full.
pub(super) const MIN_BACKLOG_ROWS: usize = 100;
/// The interval between full rescans, which find rows that were fixed or committed very late.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// The longest time for which rows that were never tried postpone all retries.
const MAX_RETRY_POSTPONEMENT: Duration = Duration::from_secs(30);
/// The time for which a row whose state is unclear can stop delivery without being reported. A due
/// time that the application takes from its own clock can be slightly in the future.
const DOUBT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A polled table: where its next read starts, when that is due, and which rows it must leave out.
pub(super) struct PolledTable {
    pub(super) mapping: Arc<TableMapping>,
    pub(super) metrics: QueueMetrics,

    // Claims
    pub(super) share: Share,
    /// The number of claimed parts to release once no rows are in flight.
    surplus: usize,
    /// The role last logged: true for publishing, false for standby.
    logged_role: Option<bool>,
    /// The description of another instance that holds rows but has stopped working.
    frozen_instance: Option<Problem>,

    // Reads and marks
    cursor: Cursor,
    pub(super) fetch_size: FetchSize,
    pub(super) backoff: PollBackoff,
    /// The time of the next rescan from the beginning of the table.
    next_sweep: Instant,
    /// Whether rows changed while in flight. Reading then pauses until nothing is in flight, and
    /// restarts at the beginning of the table.
    is_stale: bool,
    /// Whether the last read found the end of the pending rows. Retries wait for that.
    has_reached_end: bool,
    /// Whether this process has marked any row of the table.
    pub(super) has_marked: bool,

    // Cost
    /// The part of a query's duration that is no work for the server.
    pub(super) round_trip: Duration,
    polls: Pace,
    counts: Pace,
    /// Whether the last read has left rows in the table. That is assumed before the first.
    has_backlog: bool,
    /// Whether the last count has succeeded.
    is_counted: bool,
    /// Whether the next count is needed whatever it costs.
    must_count: bool,
    next_explanation: Instant,

    // Rows that cannot be sent
    pub(super) blocked: BlockedRows,
    /// The last time at which blocked rows were released for a retry, or could have been.
    last_release: Instant,
    /// The row at which reads stop, because it is unclear whether it should be sent.
    stopped_row: StoppedRow,
    /// The row that reads cannot see, because another session has locked it.
    locked_row: StoppedRow,
    /// Set while a row whose key is unknown holds back the whole table.
    hold: Option<Hold>,
    /// Whether such a row does so, instead of being skipped or sent as a dead letter.
    waits_for_unknown_keys: bool,
    /// Whether the failing rows have been examined since the last read.
    are_failures_current: bool,

    // Maintenance and reports
    default_mark: DefaultMark,
    retention: Retention,
    stranded: StrandedWatch,
    dead_log: CountLog,
    /// The number of consecutive refusals of each query that only gives advice.
    refusals: Mutex<HashMap<&'static str, u64>>,
    /// The first dead rows.
    named_dead_rows: Vec<Problem>,
}

impl PolledTable {
    /// Creates the state of a table. Without a `share`, it must [inherit](Self::inherit) one.
    pub(super) fn new(
        mapping: TableMapping,
        share: Option<Share>,
        config: PollConfig<'_>,
        metrics: QueueMetrics,
    ) -> Self {
        let polling = config.polling;
        let now = clock::now();
        Self {
            share: share.unwrap_or_else(|| Share::unclaimed(mapping.relation().id)),
            logged_role: None,
            mapping: Arc::new(mapping),
            metrics,
            cursor: Cursor::default(),
            fetch_size: FetchSize::new(config.common.delivery.max_read_bytes()),
            backoff: PollBackoff::new(polling.shortest_pause, polling.longest_pause, now),
            blocked: BlockedRows::new(polling.on_refusal),
            surplus: 0,
            next_sweep: now,
            is_stale: false,
            has_reached_end: false,
            last_release: now,
            frozen_instance: None,
            stopped_row: StoppedRow::new(DOUBT_GRACE_PERIOD),
            locked_row: StoppedRow::new(scale_interval(LOCK_GRACE_PERIOD)),
            hold: None,
            waits_for_unknown_keys: polling.on_refusal == OnRefusal::Hold
                && matches!(config.common.poison, PoisonPolicy::Stop),
            are_failures_current: false,
            has_marked: false,
            round_trip: Duration::ZERO,
            polls: Pace::POLLS,
            counts: Pace::UPKEEP,
            has_backlog: true,
            is_counted: false,
            must_count: false,
            next_explanation: now,
            refusals: Mutex::default(),
            default_mark: match polling.instances {
                Instances::Single => DefaultMark::Unexamined,
                Instances::Keys | Instances::Any => DefaultMark::Trusted,
            },
            retention: Retention::new(now),
            stranded: StrandedWatch::new(now),
            dead_log: CountLog::default(),
            named_dead_rows: Vec::new(),
        }
    }

    /// Takes over the state of the same table from an earlier inspection. Returns whether the IDs
    /// of its rows are still valid.
    pub(super) fn inherit(&mut self, previous: Self, is_same_session: bool) -> bool {
        if is_same_session {
            self.share = previous.share;
            self.logged_role = previous.logged_role;
        }
        if self.mapping.name() == previous.mapping.name() {
            // They include a series for each state that has been seen.
            self.metrics = previous.metrics;
        }
        if !self.mapping.has_same_row_ids(&previous.mapping) {
            return false;
        }

        self.blocked = previous.blocked;
        self.last_release = previous.last_release;
        self.stopped_row = previous.stopped_row;
        self.has_marked = previous.has_marked;
        self.stranded = previous.stranded;
        self.dead_log = previous.dead_log;

        // Without the claim, another instance may have marked rows.
        let is_current = is_same_session || previous.default_mark == DefaultMark::InEffect;
        if is_current && previous.mapping.has_default_mark() {
            self.default_mark = previous.default_mark;
        }
        true
    }

    pub(super) fn id(&self) -> RelationId {
        self.mapping.relation().id
    }

    /// Returns the value of the column that selects the row's topic.
    pub(super) fn route<'r>(&self, row: &'r PolledRow) -> Result<&'r str, Failure> {
        let mut names = self.mapping.table().value_names();
        let index = names.position(|name| name == self.mapping.event_columns().route);
        let value = index.map(|index| row.values.get(index)).transpose()?;
        Ok(value.flatten().unwrap_or_default())
    }

    /// Returns the key within which the row keeps its order, if it has one.
    pub(super) fn key<'r>(&self, row: &'r PolledRow) -> Result<Option<Cow<'r, str>>, Failure> {
        let columns = self.mapping.event_columns();
        let value = row.values.get(columns.key_index)?;
        Ok(columns.key_source.extract(value))
    }

    /// Returns what must be kept of a row until it is marked.
    pub(super) fn sent_row(&self, row: &PolledRow, key: Option<&str>) -> SentRow {
        SentRow {
            handle: row.handle.clone(),
            key: key.map(Into::into),
            event: self.mapping.event_id(row).into(),
        }
    }

    /// Returns the time at which a row was created, if the table records it.
    pub(super) fn created_at(&self, row: &PolledRow) -> Result<Option<Timestamp>, Failure> {
        let Some(created_index) = self.mapping.created() else {
            return Ok(None);
        };
        let micros = row
            .values
            .get(created_index)?
            .and_then(convert::unix_micros);
        Ok(micros.map(|micros| self.mapping.creation_instant(micros)))
    }

    /// Returns whether this instance may read rows now.
    pub(super) fn is_readable(&self) -> bool {
        !self.share.is_empty() && self.surplus == 0 && !self.is_stale && !self.is_held()
    }

    /// Returns whether this instance has nothing more to read for now.
    pub(super) fn has_nothing_to_read(&self) -> bool {
        self.has_reached_end || self.share.is_empty() || self.is_held()
    }

    /// Returns whether a read has reached the end since rows were last changed in flight, and no
    /// rejected row hides the others with its key.
    pub(super) fn has_read_every_row(&self) -> bool {
        self.has_reached_end && !self.is_stale && self.blocked.count() == 0
    }

    /// Returns why rows are delayed, if an operator must act.
    pub(super) fn problem(&self, unmarked: &UnmarkedRows) -> Option<Problem> {
        let name = self.mapping.name();
        let refused = unmarked.refused(self.id());
        let own = Problem::most_urgent([
            self.hold.as_ref().map(Hold::problem),
            refused.and_then(|refused| refused.problem(name, clock::now())),
            self.stopped_row.problem(),
            self.locked_row.problem(),
            self.default_mark.problem(&self.mapping),
        ]);

        Problem::most_urgent([
            self.frozen_instance.clone(),
            own.filter(|_| !self.share.is_empty()),
            self.blocked.problem(name),
        ])
    }

    /// Makes rows that earlier reads excluded eligible again.
    pub(super) fn restart(&mut self, now: Instant) {
        self.cursor.restart();
        self.backoff.on_released(now);
        self.has_reached_end = false;
    }

    /// Makes the next read start at the beginning, because rows of the last one were not sent.
    pub(super) fn on_rows_held(&mut self) {
        self.cursor.restart();
    }

    /// Returns the times at which work is due.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        let times = [
            Some(self.next_sweep),
            self.blocked.next_retry(),
            self.hold.as_ref().and_then(Hold::next_attempt),
            self.is_readable().then(|| self.backoff.next()),
            Some(self.retention.next_run()),
            Some(self.stranded.next_run),
        ];
        times.into_iter().flatten()
    }

    /// Reads up to `limit` rows, and returns those to send. The read leaves out `in_flight`, which
    /// have been sent, and `blocked_keys`, which wait for a refused mark.
    pub(super) async fn read(
        &mut self,
        session: &dyn PollSession,
        limit: usize,
        in_flight: &RowSet,
        mut blocked_keys: Vec<&str>,
        held_topics: &HeldTopics,
    ) -> Result<Vec<PolledRow>, Failure> {
        if self.hold_for_other_share(session).await? {
            return Ok(Vec::new());
        }

        let limit = self.limit_read(limit);
        let held = self.blocked.held(held_topics);
        // Held rows can be released at any time, and must not be overtaken then.
        if !held.is_empty() {
            self.cursor.rewind();
        }

        blocked_keys.extend(self.blocked.keys());
        let request = ReadRequest {
            limit,
            max_bytes: self.fetch_size.max_bytes(),
            in_flight,
            blocked_rows: self.blocked.rows().collect(),
            blocked_keys,
            held,
        };

        let started = clock::now();
        let batch = session.read(&self.mapping, &self.share, &mut self.cursor, request);
        let batch = batch.await;
        let Some(batch) = self.isolate_failure(session, batch).await? else {
            return Ok(Vec::new());
        };
        self.metrics.record_read(clock::elapsed(started));
        self.hold = None;

        let rows = self.on_read(batch, started);
        self.confirm_failures(session, rows).await
    }

    /// Lowers the size of a read whose rows are unlikely to be sent as one batch.
    fn limit_read(&self, limit: usize) -> usize {
        if self.stopped_row.is_reported() || self.hold.is_some() {
            // The rows after the first would probably be discarded.
            1
        } else if self.blocked.is_isolating() || self.mapping.failing_rows().is_full() {
            limit.min(SLICE_ROWS)
        } else {
            limit
        }
    }

    /// Schedules the next read, and returns the rows to send.
    fn on_read(&mut self, batch: Batch, started: Instant) -> Vec<PolledRow> {
        let Batch::Rows { mut rows, has_more } = batch else {
            self.is_stale = true;
            return Vec::new();
        };

        let had_rows = !rows.is_empty();
        let now = clock::now();
        // A pending row shows that new rows do not all look delivered (rule R22).
        if had_rows {
            self.default_mark = DefaultMark::Trusted;
        }
        self.fetch_size.learn(rows.iter().map(|row| &row.values));

        // The batch ends before the first row of which it is unclear whether it should be sent.
        let unclear_row = self.mapping.cut_at_doubt(&mut rows);
        let is_stopped = unclear_row.is_some();
        if is_stopped {
            self.on_rows_held();
        }
        self.stopped_row.on_read(unclear_row, now);
        self.locked_row.on_read(self.cursor.locked_row.take(), now);

        self.has_reached_end = !has_more && !is_stopped && !self.blocked.is_retrying();
        self.blocked.on_read(had_rows, has_more || is_stopped);

        // The duration of a large read shows the work on its rows, and not that of finding them.
        self.has_backlog = has_more && !is_stopped;
        let mut pause = Duration::ZERO;
        if !self.has_backlog && rows.len() < MIN_BACKLOG_ROWS {
            self.polls.record(started, now, self.round_trip);
            pause = self.poll_pause();
        }

        let is_active = had_rows && !self.stopped_row.is_reported();
        self.backoff.on_polled(is_active, self.has_backlog, now);
        self.backoff.pause_until(now + pause);
        rows
    }

    /// Returns the pause for the cost of a poll. Payloads, marks and further round trips also make a
    /// read slow. A count finds the same rows without those, so a poll never waits longer than it.
    fn poll_pause(&self) -> Duration {
        if self.is_counted {
            self.polls.pause().min(self.counts.pause())
        } else {
            self.polls.pause()
        }
    }

    /// Records that these rows have been marked, unless another session has changed them.
    pub(super) fn on_marked(&mut self, rows: &[RowHandle], outcome: &MarkOutcome) {
        let missing = (rows.len() as u64).saturating_sub(outcome.count);
        self.is_stale |= missing > 0;
        self.has_marked |= outcome.count > 0;
        self.stranded.new_rows += outcome.count;

        // After a failed statement the count can be too low, so it proves no change by others.
        let unmatched = if outcome.was_repeated { 0 } else { missing };
        self.metrics.record_marked(outcome.duration, unmatched);
        if unmatched > 0 {
            tracing::warn!(
                "{} changed, marked or deleted by another session while in flight from {}. Any that are \
                 still pending will be resent.",
                quantity(unmatched, "row was", "rows were"),
                self.mapping.name()
            );
        }

        for row in rows {
            self.blocked.on_delivered(row.id());
        }
    }

    /// Searches for stranded rows and deletes expired ones, if that is due.
    pub(super) async fn maintain(&mut self, session: &dyn PollSession) -> Result<(), Failure> {
        if !self.has_backlog {
            if clock::now() >= self.stranded.next_run {
                let search = self.stranded.run(session, &self.mapping, self.round_trip);
                search.await?;
                self.record_stranded_rows();
            }
            self.explain_pause(session).await?;
        }

        self.retention
            .run(session, &self.mapping, &self.metrics, self.round_trip)
            .await
    }

    /// Records the outcome of a claim, before which the share had this size.
    pub(super) fn on_claimed(&mut self, previous_size: usize, surplus: usize) {
        self.surplus = surplus;
        // The rows of new parts may precede the cursor, and may have dead keys.
        if self.share.size() > previous_size {
            self.next_sweep = clock::now();
        }
        self.log_role();
    }

    /// Releases surplus parts, and rows and keys that are no longer blocked.
    pub(super) async fn refresh(
        &mut self,
        session: &dyn PollSession,
        has_unmarked_rows: bool,
    ) -> Result<(), Failure> {
        let now = clock::now();
        if self.surplus > 0 && !has_unmarked_rows {
            session.release(&mut self.share, self.surplus).await?;
            self.surplus = 0;
        }

        let mut is_released = self.release_rows(now, has_unmarked_rows);

        if now >= self.next_sweep && !self.share.is_empty() && !self.is_held() {
            if self.blocked.blocks_keys() {
                let Some(keys) = self.fetch_dead_keys(session).await? else {
                    return Ok(());
                };
                is_released |= self.blocked.set_dead_keys(keys);
            }
            self.cursor.rewind();
            self.next_sweep = now + scale_interval(SWEEP_INTERVAL);
        }

        if is_released {
            self.restart(now);
        }
        Ok(())
    }

    /// Ends the waits that are over, and returns whether any rows have become eligible again.
    fn release_rows(&mut self, now: Instant, has_unmarked_rows: bool) -> bool {
        // Retries are slow, so the rows that were never tried come first.
        let may_retry = self.has_reached_end || now >= self.last_release + MAX_RETRY_POSTPONEMENT;
        let mut is_released = self.blocked.release(now, may_retry);
        if is_released || self.has_reached_end {
            self.last_release = now;
        }

        if self.is_stale && !has_unmarked_rows {
            self.cursor.reset();
            self.is_stale = false;
            is_released = true;
        }

        is_released |= self.hold.as_mut().is_some_and(|hold| hold.release(now));
        is_released
    }

    /// Returns the keys of the dead rows, or `None` if the query fails and the table is now held.
    async fn fetch_dead_keys(
        &mut self,
        session: &dyn PollSession,
    ) -> Result<Option<Vec<String>>, Failure> {
        // No row may be read until the keys are known, so the query is repeated after a failure.
        loop {
            let keys = session.dead_keys(&self.mapping, max_dead_keys() + 1).await;
            let keys = self.isolate_failure(session, keys).await?;
            if keys.is_some() || self.is_held() {
                return Ok(keys);
            }
        }
    }

    /// Logs whether this instance publishes the table, if that has changed.
    fn log_role(&mut self) {
        let is_publishing = !self.share.is_empty();
        if self.logged_role.replace(is_publishing) == Some(is_publishing) {
            return;
        }

        self.must_count = true;
        self.metrics.set_owned(is_publishing);
        if is_publishing && self.mapping.cleans_up() {
            self.metrics.record_cleanup(clock::wall_time());
        } else {
            self.metrics.clear_last_cleanup();
        }

        let table = self.mapping.name();
        if is_publishing {
            tracing::info!("Publishing {table}.");
        } else {
            tracing::info!(
                "Another instance is publishing {table}; this instance will take over when that one stops."
            );
        }
    }
}
