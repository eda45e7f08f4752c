//! A connection to the change tables as a [`ChangeSession`].

use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use super::captured::CapturedTables;
use super::window::ChangeWindow;
use super::{
    CaptureInstance, ChangeLog, ChangeTableSource, LogPosition, ResumePoint, StoredPosition,
    access_findings,
};
use crate::model::finding::Finding;
use crate::model::{CaptureView, ErrorClass, Problem, Timestamp, scale_interval};
use crate::source::DatabaseError;
use crate::source::advisory::Advisory;
use crate::source::changes::{
    Change, ChangeBatch, ChangeContext, ChangeSession, ConnectorRows, Continuity, LogInspection,
    PendingCount, PositionStore, Result, SideRecord, SourcePosition,
};
use crate::source::table::{FetchSize, Table};

/// A connection, with what it knows about one connector's change tables and positions.
pub(crate) struct ChangeTableSession {
    pub(super) source: ChangeTableSource,
    pub(super) log: ChangeLog,
    /// The name of the database as the server spells it.
    database: String,
    pub(super) tables: CapturedTables,
    /// The connector's rows in the position table, as they were loaded or added.
    pub(super) rows: Vec<StoredPosition>,
    /// Whether the position belongs in the offsets topic.
    pub(super) uses_topic: bool,
    /// Whether the last attempt to claim the connector has found a reader that differs.
    is_rival_reading: bool,
    /// What the first batch says about the outboxes. A change to them ends the session.
    opening: Vec<Change>,
    /// The range of the log that is being read.
    window: Option<ChangeWindow>,
    /// Present while the session reads for delivery.
    follower: Option<Follower>,
    /// The newest commit at the previous measurement.
    measured: Option<LogPosition>,
}

/// The state between two windows of a session that follows the capture job.
#[derive(Clone)]
struct Follower {
    /// The end of the last window.
    position: ResumePoint,
    max_bytes: usize,
    /// The time of the next query for the capture job's progress.
    next_poll: Instant,
}

impl ChangeTableSession {
    pub(crate) async fn connect(source: ChangeTableSource) -> Result<Self> {
        let log = ChangeLog::connect(&source.options).await?;
        Ok(Self {
            database: log.canonical_name().await?,
            log,
            source,
            tables: CapturedTables::default(),
            rows: Vec::new(),
            uses_topic: false,
            is_rival_reading: false,
            opening: Vec::new(),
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
    pub(super) async fn newest(&self) -> Result<Option<LogPosition>> {
        Ok(self.log.capture_progress().await?.map(|it| it.position))
    }

    /// Returns the position that any instance has stored in the position table. A missing table is
    /// queried only once, because the client logs each failure.
    async fn position_in_table(&mut self) -> Result<Option<LogPosition>> {
        if self.uses_topic {
            return Ok(None);
        }
        let table = &self.source.position_table;
        let rows = self.log.positions(table, &self.source.connector).await?;
        self.uses_topic = self.source.may_use_topic && rows.is_none();
        Ok(rows.iter().flatten().map(|row| row.position).max())
    }

    /// Returns the position before the oldest change or after the newest, if the log has one.
    async fn starting_position(&self, is_at_oldest: bool) -> Result<Option<SourcePosition>> {
        let oldest = self.tables.before_oldest_change().unwrap_or_default();
        let mut first = ResumePoint::at(oldest);

        // A change table can start after everything that has been captured so far.
        if !is_at_oldest
            && let Some(newest) = self.newest().await?.filter(|newest| *newest > oldest)
        {
            first = self.log.point_at(newest).await?;
        }

        first.tables = self.tables_after(&first);
        Ok((!first.lsn.is_none()).then(|| SourcePosition::new(first)))
    }

    /// Opens a window on everything that has been captured since the last one. Returns the
    /// warnings and suspicions that precede its changes.
    async fn poll(
        &mut self,
        follower: Follower,
        context: &mut dyn ChangeContext,
    ) -> Result<ChangeBatch> {
        let after = &follower.position;
        let Some(newest) = self.newest().await?.filter(|newest| *newest != after.lsn) else {
            return Ok(ChangeBatch::default());
        };
        self.refresh(after, newest, context).await?;
        if newest < after.lsn {
            return Ok(ChangeBatch::default());
        }

        let until = ResumePoint {
            tables: self.tables_after(after),
            skipped_gaps: after.skipped_gaps,
            ..self.log.point_at(newest).await?
        };
        let window = ChangeWindow::new(&self.tables, after.lsn, until.clone(), follower.max_bytes);
        let suspicions = self.suspect_lost_tables(after).into_iter().map(Box::new);
        let preface = ChangeBatch {
            changes: suspicions.map(Change::Suspicion).collect(),
            findings: self.tables_no_longer_read(after),
            has_more: false,
        };

        self.window = Some(window);
        self.follower = Some(Follower {
            position: until,
            ..follower
        });
        Ok(preface)
    }
}

#[async_trait]
impl ChangeSession for ChangeTableSession {
    async fn check_privileges(&self) -> Result<Vec<Finding>> {
        Ok(access_findings::check_metadata(&self.log, &self.source).await?)
    }

    async fn inspect(&mut self, context: &mut dyn ChangeContext) -> Result<LogInspection> {
        self.inspect_tables(context).await
    }

    fn may_have_migrated(&self, table: &Table, _: &SourcePosition) -> bool {
        !table.facts.later_columns.added.is_empty()
    }

    fn position_store(&mut self) -> Option<&mut dyn PositionStore> {
        match self.uses_topic {
            true => None,
            false => Some(self),
        }
    }

    fn encode_offset(&mut self, position: &SourcePosition) -> Result<Value> {
        Ok(position.get::<ResumePoint>()?.to_offset())
    }

    async fn decode_offset(&mut self, offset: &Value) -> Result<SourcePosition> {
        self.parse_offset(offset).map(SourcePosition::new)
    }

    async fn former_offset(&self) -> Result<Option<Value>> {
        let former = self.find_former_table().await?;
        Ok(former.map(|(_, point)| point.to_offset()))
    }

    async fn former_record(&self, record: SideRecord) -> Result<Option<String>> {
        match self.find_former_table().await? {
            Some((table, _)) => self.read_record_in(&table, record).await,
            None => Ok(None),
        }
    }

    async fn connector_rows(&self, records: &[SideRecord]) -> Result<Vec<ConnectorRows>> {
        self.find_rows(records).await
    }

    async fn delete_rows(&self, rows: &ConnectorRows) -> Result<()> {
        let operation = "deleting the stored position";
        self.log
            .session
            .query(operation, &rows.deletion, &[])
            .await?;
        Ok(())
    }

    fn debezium_partition(&self) -> Option<Vec<(&'static str, String)>> {
        let is_respelled = self.database != self.source.options.database;
        is_respelled.then(|| vec![("database", self.database.clone())])
    }

    async fn check_position(
        &self,
        stored: Option<&SourcePosition>,
        _context: &mut dyn ChangeContext,
    ) -> Result<Continuity> {
        let stored = stored.map(SourcePosition::get).transpose()?;
        self.check_continuity(stored).await
    }

    async fn first_position(&self) -> Result<Option<SourcePosition>> {
        self.starting_position(self.source.starts_at_oldest).await
    }

    fn warnings(&self) -> Vec<Finding> {
        Vec::from_iter(self.source.options.check_tls())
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
        if self.log.claim(&self.source.connector).await? {
            self.show_identity().await?;
            return Ok(true);
        }
        self.is_rival_reading = self.has_rival().await.unless_refused()? == Some(true);
        Ok(false)
    }

    fn describe_rival(&self) -> Option<String> {
        let description = "The instance that reads the change tables has the same name as this one, but other \
            tables or another destination; unless the configuration is being changed, give each connector its own name.";
        self.is_rival_reading.then(|| description.to_owned())
    }

    async fn is_claimed(&self) -> Result<bool> {
        Ok(!self.log.is_free(&self.source.connector).await?)
    }

    async fn ping(&self) -> Result<()> {
        self.newest().await.map(drop)
    }

    async fn follow(&mut self, after: &SourcePosition, max_bytes: usize) -> Result<()> {
        self.opening = self.report_outboxes(after.get()?);
        self.window = None;
        self.follower = Some(Follower {
            position: after.get::<ResumePoint>()?.clone(),
            max_bytes,
            next_poll: Instant::now(),
        });
        Ok(())
    }

    async fn scan(&mut self, after: Option<&SourcePosition>) -> Result<()> {
        let after = after.map(lsn_of).transpose()?.unwrap_or_default();
        let until = self.newest().await?.filter(|newest| *newest > after);
        let open = |until| ChangeWindow::new(&self.tables, after, until, FetchSize::MAX_BYTES);
        self.window = until.map(ResumePoint::at).map(open);
        self.follower = None;
        Ok(())
    }

    async fn watch(&mut self) -> Result<()> {
        let Some(end) = self.starting_position(false).await? else {
            let message = "the capture job has not processed the outbox yet; check that SQL Server \
                Agent is running, and try again";
            return Err(DatabaseError::new(ErrorClass::Retry, message));
        };
        self.follow(&end, FetchSize::MAX_BYTES).await
    }

    async fn readable(&mut self) {
        if let (None, Some(follower)) = (&self.window, &self.follower) {
            sleep_until(follower.next_poll).await;
        }
    }

    async fn read(&mut self, context: &mut dyn ChangeContext) -> Result<ChangeBatch> {
        let mut batch = ChangeBatch::default();
        if let (None, Some(follower)) = (&self.window, self.follower.clone()) {
            batch = self.poll(follower, context).await?;
        }
        batch.changes.append(&mut self.opening);
        if let Some(window) = &mut self.window {
            window.read_into(&mut batch, &self.log).await?;
        }

        if !batch.has_more {
            self.window = None;
        }
        if let Some(follower) = &mut self.follower {
            follower.next_poll = Instant::now() + scale_interval(self.source.poll_interval);
        }
        Ok(batch)
    }

    fn limit_batches(&mut self, max_bytes: usize) {
        if let Some(follower) = &mut self.follower {
            follower.max_bytes = max_bytes;
        }
    }

    /// Each query has been read to its end, so the server never waits for this session.
    fn stop_reading(&self) {}

    /// A missing outbox is an error.
    fn has_outbox(&self) -> bool {
        true
    }

    /// A change of the primary ends the session.
    fn standstill(&self) -> Option<Problem> {
        None
    }

    async fn measure(&mut self, stored: Option<&SourcePosition>) -> Result<Option<CaptureView>> {
        let Some(progress) = self.log.capture_progress().await? else {
            return Ok(None);
        };
        let age = u64::try_from(progress.age).unwrap_or_default();
        let previous = self.measured.replace(progress.position);
        let has_advanced = previous.is_some_and(|previous| previous != progress.position);
        let in_table = self.position_in_table().await?;
        let lag = match in_table.or(stored.map(lsn_of).transpose()?) {
            Some(position) => self.log.lag(position).await?,
            None => 0,
        };
        Ok(Some(CaptureView {
            latency: has_advanced.then_some(age),
            age,
            lag,
            retention: self.log.retention().await.unless_refused()?.flatten(),
        }))
    }

    async fn current_time(&self) -> Result<Option<Timestamp>> {
        let Some(progress) = self.log.capture_progress().await? else {
            return Ok(None);
        };

        let age = progress.age.saturating_mul(1_000_000);
        let newest = self.log.next_entry(progress.position).await?;
        Ok(
            newest
                .map(|entry| Timestamp::from_unix_micros(entry.unix_micros().saturating_add(age))),
        )
    }

    /// The unit is a second between the oldest and the newest captured commit.
    async fn backlog_size(&self, after: &SourcePosition) -> Result<Option<u64>> {
        Ok(Some(self.log.lag(lsn_of(after)?).await?))
    }

    async fn count_pending(&self, after: &SourcePosition) -> Result<PendingCount> {
        let after = lsn_of(after)?;
        let mut count = 0;
        if let Some(until) = self.newest().await? {
            for range in self.tables.ranges(after, until) {
                count += self
                    .log
                    .count(range.instance, range.after, range.until)
                    .await?;
            }
        }
        Ok(PendingCount {
            events: Some(count.min(ChangeLog::MAX_COUNT)),
            oldest: None,
        })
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

fn lsn_of(position: &SourcePosition) -> Result<LogPosition> {
    Ok(position.get::<ResumePoint>()?.lsn)
}
