//! A connection to the change tables as a [`ChangeSession`].

use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use super::captured::CapturedTables;
use super::gaps::{check_foreign_position, instances_with_gap};
use super::window::ChangeWindow;
use super::{
    CaptureInstance, ChangeLog, ChangeTableSource, LogPosition, StoredPosition, access_findings,
};
use crate::model::finding::Finding;
use crate::model::{CaptureView, scale_interval};
use crate::source::changes::{
    Batch, ChangeContext, ChangeSession, Continuity, Inspection, PositionStore, Result,
    SourcePosition,
};
use crate::source::table::FetchSize;

/// A connection, with what it knows about one connector's change tables and positions.
pub(crate) struct ChangeTableSession {
    pub(super) source: ChangeTableSource,
    pub(super) log: ChangeLog,
    /// The capture instances at the inspection, including those of other tables.
    pub(super) all_instances: Vec<CaptureInstance>,
    pub(super) tables: CapturedTables,
    /// The rows of the position table as they were loaded or added.
    pub(super) positions: Vec<StoredPosition>,
    /// Whether those come from an offset, and are not in the table.
    pub(super) is_from_offset: bool,
    /// Whether the position belongs in the offsets topic.
    pub(super) uses_topic: bool,
    /// The range of the log that is being read.
    window: Option<ChangeWindow>,
    /// Present while the session reads for delivery.
    follower: Option<Follower>,
    /// The newest commit at the previous measurement.
    measured: Option<LogPosition>,
}

/// The state between two windows of a session that follows the capture job.
#[derive(Clone, Copy)]
struct Follower {
    /// The end of the last window.
    position: LogPosition,
    max_bytes: usize,
    /// The time of the next query for the capture job's progress.
    next_poll: Instant,
}

impl ChangeTableSession {
    pub(crate) async fn connect(source: ChangeTableSource) -> Result<Self> {
        Ok(Self {
            log: ChangeLog::connect(&source.options).await?,
            source,
            all_instances: Vec::new(),
            tables: CapturedTables::default(),
            positions: Vec::new(),
            is_from_offset: false,
            uses_topic: false,
            window: None,
            follower: None,
            measured: None,
        })
    }

    pub(crate) fn log(&self) -> &ChangeLog {
        &self.log
    }

    /// Returns the capture instances of the outboxes.
    pub(crate) fn instances(&self) -> &[CaptureInstance] {
        &self.tables.instances
    }

    /// Returns whether the position is in the offsets topic, and not in a table.
    pub(crate) fn uses_topic(&self) -> bool {
        self.uses_topic
    }

    /// Returns the newest captured commit, if any.
    async fn newest(&self) -> Result<Option<LogPosition>> {
        Ok(self.log.capture_progress().await?.map(|it| it.position))
    }

    /// Opens a window on everything that has been captured since the last one. Returns the
    /// findings that prevent this.
    async fn poll(
        &mut self,
        follower: Follower,
        context: &mut dyn ChangeContext,
    ) -> Result<Vec<Finding>> {
        let after = follower.position;
        let Some(until) = self.newest().await? else {
            return Ok(Vec::new());
        };
        if until <= after {
            let foreign = check_foreign_position(&self.source, &self.tables, until, after, context);
            return self.interrupt_for(Vec::from_iter(foreign));
        }
        let findings = self.refresh(after, context).await?;
        if findings.is_empty() {
            let window = ChangeWindow::new(&self.tables, after, until, follower.max_bytes);
            self.window = Some(window);
            self.follower = Some(Follower {
                position: until,
                ..follower
            });
        }
        Ok(findings)
    }
}

#[async_trait]
impl ChangeSession for ChangeTableSession {
    async fn check_privileges(&self) -> Result<Vec<Finding>> {
        Ok(access_findings::check_metadata(&self.log, &self.source).await?)
    }

    async fn inspect(&mut self, context: &mut dyn ChangeContext) -> Result<Inspection> {
        self.inspect_tables(context).await
    }

    fn position_store(&mut self) -> Option<&mut dyn PositionStore> {
        match self.uses_topic {
            true => None,
            false => Some(self),
        }
    }

    fn encode_offset(&mut self, position: &SourcePosition) -> Result<Value> {
        Ok(self.store_offset(*position.get()?))
    }

    async fn decode_offset(&mut self, offset: &Value) -> Result<SourcePosition> {
        self.load_offset(offset).map(SourcePosition::new)
    }

    async fn check_position(
        &self,
        stored: Option<&SourcePosition>,
        context: &mut dyn ChangeContext,
    ) -> Result<Continuity> {
        let stored = stored.map(SourcePosition::get).transpose()?;
        self.check_continuity(stored.copied(), context).await
    }

    async fn first_position(&self) -> Result<Option<SourcePosition>> {
        let starts = self.tables.instances.iter().map(|instance| instance.start);
        let oldest = starts.min().map(LogPosition::previous);
        let first = match self.source.starts_at_oldest {
            true => oldest,
            // A change table can start after everything that has been captured so far.
            false => oldest.max(self.newest().await?),
        };
        Ok(first.filter(|it| !it.is_none()).map(SourcePosition::new))
    }

    fn warnings(&self) -> Vec<Finding> {
        self.tables_left_behind()
    }

    async fn check_environment(&self) -> Result<Vec<Finding>> {
        self.check_source_tables().await
    }

    fn describe(&self) -> String {
        let (names, database, server) = (self.tables.names(), self.log.name(), self.log.server());
        format!("the change tables of {names} in database {database} at {server}")
    }

    fn summary(&self) -> String {
        let (names, database, server) = (self.tables.names(), self.log.name(), self.log.server());
        format!("Database {database} at {server} has capture instances {names}.")
    }

    async fn claim(&mut self) -> Result<bool> {
        Ok(self.log.claim(&self.source.connector).await?)
    }

    async fn is_claimed(&self) -> Result<bool> {
        Ok(!self.log.is_free(&self.source.connector).await?)
    }

    async fn ping(&self) -> Result<()> {
        self.newest().await.map(drop)
    }

    async fn follow(&mut self, after: &SourcePosition, max_bytes: usize) -> Result<()> {
        self.window = None;
        self.follower = Some(Follower {
            position: *after.get()?,
            max_bytes,
            next_poll: Instant::now(),
        });
        Ok(())
    }

    async fn scan(&mut self, after: Option<&SourcePosition>) -> Result<()> {
        let after = after.map(SourcePosition::get).transpose()?;
        let (after, newest) = (after.copied().unwrap_or_default(), self.newest().await?);
        let open = |until| ChangeWindow::new(&self.tables, after, until, FetchSize::MAX_BYTES);
        self.window = newest.filter(|until| *until > after).map(open);
        self.follower = None;
        Ok(())
    }

    async fn readable(&mut self) {
        if let (None, Some(follower)) = (&self.window, self.follower) {
            sleep_until(follower.next_poll).await;
        }
    }

    async fn read(&mut self, context: &mut dyn ChangeContext) -> Result<Batch> {
        let mut findings = Vec::new();
        if let (None, Some(follower)) = (&self.window, self.follower) {
            findings = self.poll(follower, context).await?;
        }
        let batch = match &mut self.window {
            Some(window) => window.read(&self.log).await?,
            None => Batch::default(),
        };
        if !batch.has_more {
            self.window = None;
        }
        if let Some(follower) = &mut self.follower {
            follower.next_poll = Instant::now() + scale_interval(self.source.poll_interval);
        }
        Ok(Batch { findings, ..batch })
    }

    async fn measure(&mut self, stored: Option<&SourcePosition>) -> Result<Option<CaptureView>> {
        let Some(progress) = self.log.capture_progress().await? else {
            return Ok(None);
        };
        let age = u64::try_from(progress.age).unwrap_or_default();
        let previous = self.measured.replace(progress.position);
        let has_advanced = previous.is_some_and(|previous| previous != progress.position);
        let (table, connector) = (&self.source.position_table, &self.source.connector);
        let positions = self.log.positions(table, connector).await?;
        self.positions = positions.unwrap_or_default();
        let stored = stored.map(SourcePosition::get).transpose()?;
        let lag = match self.stored_position().or(stored.copied()) {
            Some(position) => self.log.lag(position).await?,
            None => 0,
        };
        Ok(Some(CaptureView {
            latency: has_advanced.then_some(age),
            age,
            lag,
            retention: self.log.retention().await?,
        }))
    }

    async fn count_pending(&self, after: &SourcePosition) -> Result<Option<u64>> {
        let (after, mut count) = (*after.get()?, 0);
        if let Some(until) = self.newest().await? {
            for range in self.tables.ranges(after, until) {
                count += self
                    .log
                    .count(range.instance, range.after, range.until)
                    .await?;
            }
        }
        Ok(Some(count.min(ChangeLog::MAX_COUNT)))
    }

    fn position_after_gaps(&self, position: &SourcePosition) -> Result<SourcePosition> {
        // Recovery from a gap resumes after the gap, for all tables.
        let position = *position.get()?;
        let instances = instances_with_gap(&self.tables, &self.positions, position);
        let end = instances.map(|instance| instance.start.previous()).max();
        Ok(SourcePosition::new(end.unwrap_or(position)))
    }

    /// The boundary is the midpoint of the period that the change tables cover, so that clock skew
    /// and long transactions do not affect the result.
    async fn capture_boundary(&self) -> Result<Option<SystemTime>> {
        let Some(progress) = self.log.capture_progress().await? else {
            return Ok(Some(SystemTime::UNIX_EPOCH));
        };
        let now = SystemTime::now();
        let start = self.tables.oldest().map(|instance| instance.start).max();
        let span = self.log.lag(start.unwrap_or_default().previous()).await?;
        let age = Duration::from_secs(progress.age.max(0).unsigned_abs() + span / 2);
        Ok(Some(now.checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH)))
    }
}
