//! Describes a gap in the binlog, and selects the position at which delivery can resume.

use super::Log;
use super::interface::LogServer;
use super::route::Gap;
use crate::model::Timestamp;
use crate::source::changes::{LogGap, Obstacle, SourcePosition};
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::source::BinlogStart;
use crate::source::mysql::error::MySqlError;

pub(super) const GAP_RUNBOOK: &str = "binlog-gap";

/// The allowance for the difference between two servers' clocks, in seconds.
const CLOCK_MARGIN: u32 = 3600;

impl<S: LogServer> Log<'_, S> {
    pub(super) async fn describe_gap(
        &self,
        stored: &BinlogPosition,
        gap: &Gap,
        mode: BinlogStart,
    ) -> Result<LogGap, MySqlError> {
        let mut resume = match gap {
            Gap::Purged => self.oldest_position().await?,
            Gap::Unavailable(_) | Gap::Behind => self.translate(stored).await?,
            Gap::Rewritten | Gap::OtherServer => self.start_before(stored.time).await?,
        };
        let is_accepted = mode == BinlogStart::SnapshotWhenNeeded
            || *gap == Gap::Behind
            // Debezium, too, would start its unfinished snapshot again at a new position.
            || stored.is_snapshot_due && stored.server.is_none();
        resume.epoch = stored.epoch.saturating_add(1);
        resume.time = stored.time;
        resume.is_snapshot_due = is_accepted || stored.is_snapshot_due;
        // The missing part can have changed the tables.
        resume.tables = Default::default();
        // A file's header cannot end the period: it has the time at which a statement began.
        let until = self.state.now;
        let timestamp = |seconds| Timestamp::from_unix_micros(i64::from(seconds) * 1_000_000);
        let period = |since: u32| (timestamp(since.min(until)), timestamp(until));
        let (cause, remedy) = self.explain(stored, gap);
        Ok(LogGap {
            obstacle: Obstacle {
                place: stored.to_string(),
                problem: format!(
                    "{cause} Events may be missing, and delivery can resume at {resume}."
                ),
                remedy: Some(remedy.to_owned()),
                period: stored.time.map(period),
                runbook: Some(GAP_RUNBOOK),
            },
            resume: SourcePosition::new(resume),
            is_accepted,
        })
    }

    /// Returns what happened, and how to avoid it.
    fn explain(&self, stored: &BinlogPosition, gap: &Gap) -> (String, &'static str) {
        const POINT_BACK: &str = "if the former server still exists, point database.hostname at it";
        let server = self.server.address();
        let uuid = &self.state.server;
        match gap {
            Gap::Purged => (
                format!(
                    "This connector has read the binlog up to {stored}, but the server at {server} has \
                     purged that file."
                ),
                "keep the binlog for longer than any outage of outboxd or the broker",
            ),
            Gap::Rewritten => (
                format!(
                    "This connector has read the binlog up to {stored}, but the binlog at {server} does \
                     not contain what was read. It was reset or lost its end in a crash, or the server \
                     was restored or replaced."
                ),
                POINT_BACK,
            ),
            Gap::OtherServer => (
                format!(
                    "This connector has read the binlog of {} up to {stored}, but {server} is now the \
                     server {uuid}, and no GTIDs show where its binlog continues.",
                    (stored.server.as_ref())
                        .map_or("another server".to_owned(), |it| format!("the server {it}")),
                ),
                "if the former server still exists, point database.hostname at it; to continue after \
                 a failover, all servers need gtid_mode=ON",
            ),
            Gap::Unavailable(gtids) => (
                format!(
                    "This connector has not read the transactions {gtids}, and the server {uuid} at \
                     {server} does not have them in its binlog. It has purged them, was created from a \
                     later backup, or did not log them as a replica."
                ),
                "if another server still has them in its binlog, point database.hostname at it",
            ),
            Gap::Behind => (
                format!(
                    "This connector began its snapshot at {stored} on another server, and the server \
                     at {server} has not applied all transactions up to there. They are sent if it \
                     does."
                ),
                POINT_BACK,
            ),
        }
    }

    /// Returns the start of the newest file that was created well before this time, or else of the
    /// oldest one. Whatever earlier files have was committed before the position was reached.
    async fn start_before(&self, time: Option<u32>) -> Result<BinlogPosition, MySqlError> {
        let limit = time.map(|time| time.saturating_sub(CLOCK_MARGIN));
        self.find_last_start(|start| start.file_created < limit)
            .await
    }
}
