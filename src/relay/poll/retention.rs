//! Deletion of delivered rows after `outboxd.poll.keep.days`.
//!
//! The number of expired rows is logged before the first deletion.

use std::time::{Duration, Instant};

use super::outboxes::PollPlanner;
use super::pace::Pace;
use crate::clock;
use crate::config::{PollConfig, Settings};
use crate::model::finding::Finding;
use crate::model::{ErrorClass, MappingOptions, advice, quantity, scale_interval};
use crate::ops::QueueMetrics;
use crate::relay::error::Failure;
use crate::source::DatabaseError;
use crate::source::advisory::QueryError;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{Keep, Purge, PurgedPage, RowId, TableMapping};

const KEEP_DAYS: &str = "outboxd.poll.keep.days";
/// The length of a cleanup time slice, which bounds the delay to delivery.
const TIME_SLICE: Duration = Duration::from_millis(50);
/// The duty cycle of cleanup: while expired rows remain, it runs for one in this many time slices.
const DUTY_CYCLE_DIVISOR: u32 = 5;
/// The delay after a complete pass.
const INTERVAL: Duration = Duration::from_secs(3600);

/// The cleanup state of one table. A pass scans the delivered rows page by page.
#[derive(Debug)]
pub(super) struct Retention {
    /// The number of expired rows counted so far. Nothing is deleted until a counting pass has
    /// found expired rows and logged their number, after which this is `None`.
    expired_count: Option<u64>,
    /// The row after which the next page starts.
    resume_after: Option<RowId>,
    /// Whether the current pass has found an expired row.
    has_work: bool,
    pace: Pace,
    next_run: Instant,
}

impl Retention {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            expired_count: Some(0),
            resume_after: None,
            has_work: false,
            pace: Pace::UPKEEP,
            next_run: now,
        }
    }

    /// Returns the time at which cleanup is next due.
    pub(super) fn next_run(&self) -> Instant {
        self.next_run
    }

    /// Runs cleanup for one time slice if it is due.
    pub(super) async fn run(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
        metrics: &QueueMetrics,
        round_trip: Duration,
    ) -> Result<(), Failure> {
        let started = clock::now();
        let mut network_time = Duration::ZERO;
        while started >= self.next_run {
            if clock::elapsed(started) >= TIME_SLICE {
                self.next_run = started + clock::elapsed(started) * DUTY_CYCLE_DIVISOR;
                if !self.has_work {
                    self.pace.record(started, clock::now(), network_time);
                    self.next_run += self.pace.pause();
                    // Such a pass can take long, which does not mean that cleanup has fallen behind.
                    metrics.record_cleanup(clock::wall_time());
                }
                break;
            }

            network_time = network_time.saturating_add(round_trip);
            let purge = match self.expired_count {
                Some(_) => Purge::Count,
                None => Purge::Delete,
            };
            let PurgedPage { resume_after, rows } =
                match self.purge_page(session, table, purge).await {
                    Err(error) if error.is_refusal() || error.class() == ErrorClass::Fatal => {
                        tracing::warn!(
                            "Could not delete old rows from {}: {}. Delivery is not affected.",
                            table.name(),
                            error.to_safe_text()
                        );
                        self.next_run = started + scale_interval(INTERVAL);
                        return Ok(());
                    }
                    page => page?,
                };

            match &mut self.expired_count {
                Some(expired_count) => *expired_count += rows,
                None => metrics.record_deleted(rows),
            }
            self.has_work |= rows > 0;
            self.resume_after = resume_after;
            if self.resume_after.is_none() && !self.log_expired_rows(table) {
                self.has_work = false;
                metrics.record_cleanup(clock::wall_time());
                self.next_run = started + scale_interval(INTERVAL);
            }
        }
        Ok(())
    }

    /// Purges the next page. If one of its rows cannot be deleted, the pass continues after the page.
    async fn purge_page(
        &self,
        session: &dyn PollSession,
        table: &TableMapping,
        purge: Purge,
    ) -> Result<PurgedPage, DatabaseError> {
        let after = self.resume_after.as_ref();
        let page = session.purge(table, after, purge).await;
        let failure = page.as_ref().err().and_then(DatabaseError::row_failure);
        let Some(failure) = failure.filter(|_| purge == Purge::Delete) else {
            return page;
        };

        tracing::warn!(
            "Some old rows of {} are kept until the next cleanup, because one cannot be deleted: {failure}.",
            table.name()
        );
        let skipped = session.purge(table, after, Purge::Count).await?;
        Ok(PurgedPage { rows: 0, ..skipped })
    }

    /// Logs the result of a counting pass, which enables deletion. Returns whether rows were found.
    fn log_expired_rows(&mut self, table: &TableMapping) -> bool {
        let Some(finding) = self.expired_count.and_then(|rows| finding(table, rows)) else {
            return false;
        };
        tracing::info!("{finding}.");
        self.expired_count = None;
        true
    }
}

/// Returns a finding for the upcoming deletion of `rows` rows, or `None` if no rows are expired.
fn finding(table: &TableMapping, rows: u64) -> Option<Finding> {
    let (Keep::Days(days), 1..) = (table.keep(), rows) else {
        return None;
    };
    Some(Finding::ok(format!(
        "outboxd run will delete {} older than {} from table {} ({KEEP_DAYS}).",
        quantity(rows, "delivered row", "delivered rows"),
        quantity(days, "day", "days"),
        table.name()
    )))
}

/// Returns a finding for the result of counting the rows that `run` would delete now.
pub(crate) fn expired_rows_finding(
    table: &TableMapping,
    expired_count: Result<u64, Failure>,
) -> Option<Finding> {
    match expired_count {
        Ok(rows) => finding(table, rows),
        Err(error) => Some(Finding::unknown(
            format!(
                "outboxd run will delete old delivered rows from table {}, but they could not be counted: {error}.",
                table.name()
            ),
            advice(format!("set {KEEP_DAYS}=forever to keep them")),
        )),
    }
}

/// Warns that delivered rows accumulate, if the file has left that open. A mapping describes an
/// application's own table, whose rows are its own to delete.
pub(super) fn check_is_chosen(config: &Settings) -> Option<Finding> {
    let is_chosen = config.is_set(KEEP_DAYS) || config.is_set(MappingOptions::PENDING);
    (!is_chosen).then(|| {
        Finding::warning(
            format!("Delivered events are never deleted, because {KEEP_DAYS} is not set."),
            advice(format!(
                "set {KEEP_DAYS}=7 to delete them after a week, or {KEEP_DAYS}=forever to keep them"
            )),
        )
    })
}

/// Reports the number of rows that `run` would delete from a table now.
pub(super) async fn preview(session: &dyn PollSession, table: &TableMapping) -> Option<Finding> {
    let count = async {
        let (mut after, mut total) = (None, 0);
        loop {
            let page = session.purge(table, after.as_ref(), Purge::Count).await?;
            total += page.rows;
            after = page.resume_after;
            if after.is_none() {
                return Ok(total);
            }
        }
    };
    expired_rows_finding(table, count.await)
}

/// Connects and reports the number of expired rows in every table that can be polled.
pub(crate) async fn preview_retention(config: PollConfig<'_>) -> Result<Vec<Finding>, Failure> {
    let session = config.source.connect().await?;
    let mut planner = PollPlanner::new(config, "")?;
    let mut findings = Vec::new();
    for table in session.inspect(config.polling, &mut planner).await?.tables {
        findings.extend(preview(&*session, &table).await);
    }
    Ok(findings)
}
