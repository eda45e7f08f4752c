//! Describes a gap in the binlog, and selects the position at which delivery can resume.

use super::ServerLog;
use super::interface::LogServer;
use super::route::BinlogGap;
use crate::model::Cause;
use crate::source::changes::{LogGap, Obstacle, SourcePosition};
use crate::source::mysql::binlog::position::{BinlogPosition, to_timestamp};
use crate::source::mysql::binlog::source::BinlogStart;
use crate::source::mysql::error::MySqlError;

/// The allowance for the difference between two servers' clocks, in seconds.
const CLOCK_MARGIN: u32 = 3600;

impl<S: LogServer> ServerLog<'_, S> {
    pub(super) async fn describe_gap(
        &self,
        stored: &BinlogPosition,
        gap: &BinlogGap,
        mode: BinlogStart,
    ) -> Result<LogGap, MySqlError> {
        let mut resume = match gap {
            BinlogGap::Purged => self.oldest_position().await?,
            BinlogGap::Unavailable(_) | BinlogGap::Behind => self.translate(stored).await?,
            BinlogGap::Rewritten | BinlogGap::OtherServer => {
                match self.start_after_lost_end(stored).await? {
                    Some(start) => start,
                    None => self.start_before(stored).await?,
                }
            }
        };
        // Another log can have events of any age.
        let is_other_log = matches!(gap, BinlogGap::Rewritten | BinlogGap::OtherServer);
        let since = self.certain_time(stored).filter(|_| !is_other_log);

        let is_accepted = mode == BinlogStart::SnapshotWhenNeeded
            || *gap == BinlogGap::Behind
            // Debezium, too, would start its unfinished snapshot again at a new position.
            || stored.is_snapshot_due && stored.server.is_none();
        resume.epoch = stored.epoch.saturating_add(1);
        resume.time = since;
        resume.is_snapshot_due = is_accepted || stored.is_snapshot_due;
        // The missing part can have changed the tables.
        resume.tables = Default::default();

        let (cause, remedy) = self.explain(stored, gap);
        Ok(LogGap {
            obstacle: Obstacle {
                place: stored.to_string(),
                kind: gap.kind(),
                problem: format!(
                    "{cause} Events may be missing, and delivery can resume at {resume}."
                ),
                remedy: Some(remedy.to_owned()),
                since: since.map(to_timestamp),
                cause: Cause::BinlogGap,
            },
            resume: SourcePosition::new(resume),
            is_accepted,
        })
    }

    /// Returns the gap of a first start at the oldest file, if that file's header is damaged.
    pub(in crate::source::mysql::binlog) async fn describe_damaged_start(
        &self,
    ) -> Result<Option<LogGap>, MySqlError> {
        let oldest = self.state.oldest()?;
        let first = self.first_position(BinlogStart::Oldest).await?;

        Ok((first.file != *oldest).then(|| LogGap {
            obstacle: Obstacle {
                place: oldest.to_string(),
                kind: "the oldest binlog file was unreadable",
                problem: format!(
                    "The oldest binlog file at {}, {oldest}, is damaged. Events may be missing, and \
                     delivery begins at {first}.",
                    self.server.address()
                ),
                remedy: None,
                since: None,
                cause: Cause::BinlogGap,
            },
            resume: SourcePosition::new(first),
            is_accepted: true,
        }))
    }

    /// Returns what happened, and how to avoid it.
    fn explain(&self, stored: &BinlogPosition, gap: &BinlogGap) -> (String, &'static str) {
        const POINT_BACK: &str = "if the former server still exists, point database.hostname at it";
        let server = self.server.address();
        let uuid = &self.state.server;
        match gap {
            BinlogGap::Purged => (
                format!(
                    "This connector has read the binlog up to {stored}, but the server at {server} has \
                     purged that file, or it was deleted."
                ),
                "keep the binlog for longer than any outage of outboxd or the broker",
            ),
            BinlogGap::Rewritten => (
                format!(
                    "This connector has read the binlog up to {stored}, but the binlog at {server} does \
                     not contain what was read. It was reset or lost its end in a crash, that file was \
                     deleted, or the server was restored or replaced."
                ),
                POINT_BACK,
            ),
            BinlogGap::OtherServer => (
                format!(
                    "This connector has read the binlog of {} up to {stored}, but {server} is now the \
                     server {uuid}, and no GTIDs show where its binlog continues.",
                    (stored.server.as_ref())
                        .map_or("another server".to_owned(), |it| format!("the server {it}")),
                ),
                "if the former server still exists, point database.hostname at it; to continue after \
                 a failover, all servers need gtid_mode=ON",
            ),
            BinlogGap::Unavailable(gtids) => (
                format!(
                    "This connector has not read the transactions {gtids}, and the server {uuid} at \
                     {server} does not have them in its binlog. It has purged them, was created from a \
                     later backup, or did not log them as a replica."
                ),
                "if another server still has them in its binlog, point database.hostname at it",
            ),
            BinlogGap::Behind => (
                format!(
                    "This connector began its snapshot at {stored} on another server, and the server \
                     at {server} has not applied all transactions up to there. They are sent if it \
                     does."
                ),
                POINT_BACK,
            ),
        }
    }

    /// Returns the start of the next file, if the position's own is deleted, or is still the same
    /// file but now ends earlier. Everything that remains of it has then been read.
    async fn start_after_lost_end(
        &self,
        stored: &BinlogPosition,
    ) -> Result<Option<BinlogPosition>, MySqlError> {
        let is_short = |(file, size): &(_, u64)| *file == stored.file && *size < stored.offset;
        let is_same_server = stored.server.as_ref() == Some(&self.state.server);
        if !is_same_server || !self.state.files.iter().any(is_short) {
            return Ok(None);
        }

        let start = self.readable_start_of(&stored.file).await?;
        if start.is_some_and(|start| start.file_created != stored.file_created) {
            return Ok(None);
        }

        // The server may give the GTIDs of the lost transactions to new ones.
        let lost = BinlogPosition::new(stored.file.clone(), stored.offset);
        self.start_after(&lost).await
    }

    /// Returns the start of the newest file that was created well before the position was reached,
    /// or else of the oldest one. Debezium's time can be later than unread events.
    async fn start_before(&self, stored: &BinlogPosition) -> Result<BinlogPosition, MySqlError> {
        let time = stored.time.filter(|_| stored.server.is_some());
        let limit = time.map(|time| time.saturating_sub(CLOCK_MARGIN));
        self.find_last_start(|start| start.file_created < limit)
            .await
    }
}

impl BinlogGap {
    const fn kind(&self) -> &'static str {
        match self {
            Self::Purged => "unread binlog files were removed",
            Self::Rewritten => "the binlog was reset, cut short or restored",
            Self::OtherServer => "the server was replaced by one without common GTIDs",
            Self::Unavailable(_) => "unread transactions are not in the server's binlog",
            Self::Behind => "the snapshot moved to a server that is behind",
        }
    }
}
