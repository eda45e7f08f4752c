//! Detection of the reasons why the change tables do not continue from a position.

use super::captured::CapturedTables;
use super::commit_time::CommitTime;
use super::resume_point::ReadTable;
use super::{CaptureInstance, ChangeTableSession, LogPosition, ResumePoint};
use crate::model::{Cause, Timestamp};
use crate::source::changes::{LogGap, Obstacle, Result, SourcePosition};
use crate::source::sql::time_text::parse_time;

/// The reason why events may be missing after a position.
#[derive(Debug, PartialEq)]
pub(super) enum Discontinuity<'t> {
    /// The log ends at this LSN, which is before the position.
    LogEndsEarlier(LogPosition),
    /// Another transaction precedes the position than when it was read.
    OtherHistory,
    /// The outbox is not the table that was read under its name.
    TableReplaced(&'t CaptureInstance),
    /// The position has advanced while the outbox was not captured.
    TableReturned(&'t CaptureInstance),
    /// The outbox's change table starts after changes that were not read.
    ChangesMissing(&'t CaptureInstance),
}

impl<'t> Discontinuity<'t> {
    /// Compares a position with the database. `captured` is the capture job's progress, and
    /// `last_commit` is what the database now has for [`ResumePoint::last_commit`].
    fn find(
        point: &ResumePoint,
        tables: &'t CapturedTables,
        captured: Option<LogPosition>,
        last_commit: CommitTime,
    ) -> Option<Self> {
        // A change table can start after everything that has been captured so far.
        let newest_start = tables.instances.iter().map(|table| table.start).max()?;
        let end = captured.map(|captured| captured.max(newest_start));
        if let Some(end) = end.filter(|end| *end < point.lsn) {
            return Some(Self::LogEndsEarlier(end));
        }

        // The cleanup job removes transactions, but only a restore puts others in their place.
        let has_changed = point.last_commit.is_some_and(|read| read != last_commit);
        if has_changed && last_commit != CommitTime::NONE {
            return Some(Self::OtherHistory);
        }

        let started = || tables.oldest().filter(|table| !table.start.is_none());
        if let Some(table) = started().find(|table| is_replaced(table, point)) {
            return Some(Self::TableReplaced(table));
        }
        if let Some(table) = started().find(|table| was_absent(table, point)) {
            return Some(Self::TableReturned(table));
        }
        let incomplete = started().find(|table| lacks_changes(table, point, tables));
        incomplete.map(Self::ChangesMissing)
    }

    fn kind(&self) -> &'static str {
        match self {
            Self::LogEndsEarlier(_) | Self::OtherHistory => "the database was restored or replaced",
            Self::TableReplaced(_) => "an outbox table was replaced",
            Self::TableReturned(_) => "an outbox table was not captured for a while",
            Self::ChangesMissing(_) => "changes expired or were not captured",
        }
    }

    pub(super) fn describe(&self, position: LogPosition) -> String {
        const RESTORED: &str = "The database was restored, or the position comes from another database. After a skip, all \
                                events in the change tables are sent, some of them again.";
        match self {
            Self::LogEndsEarlier(end) => format!(
                "The stored position is {position}, but this database's changes end at {end}. {RESTORED}"
            ),
            Self::OtherHistory => format!(
                "The transactions before the stored position {position} are not those that outboxd has read. {RESTORED}"
            ),
            Self::TableReplaced(instance) => format!(
                "Table {} was dropped or renamed, and another table has its name. The last events \
                 of the old table may be missing, and the first of the new one.",
                instance.describe_table()
            ),
            Self::TableReturned(instance) => format!(
                "Table {} was not captured for a while, or not visible to outboxd. Its events from that time were \
                 not sent.",
                instance.describe_table()
            ),
            Self::ChangesMissing(instance) => format!(
                "Events from {table} between {position} and {} were either removed from the change tables by \
                 the cleanup job before outboxd read them, or written while the table was not being captured. \
                 The rows may still exist in {table}.",
                instance.start,
                table = instance.describe_table()
            ),
        }
    }
}

fn is_replaced(instance: &CaptureInstance, point: &ResumePoint) -> bool {
    let is_new = point.table(instance.source).is_none();
    is_new && point.tables.iter().any(|read| read.has_name_of(instance))
}

fn was_absent(instance: &CaptureInstance, point: &ResumePoint) -> bool {
    let read = point.table(instance.source);
    read.is_some_and(|read| read.is_absent)
}

fn lacks_changes(instance: &CaptureInstance, point: &ResumePoint, tables: &CapturedTables) -> bool {
    if instance.start <= point.lsn.next() {
        return false;
    }
    if let Some(read) = point.table(instance.source) {
        return instance.start > read.start;
    }

    // A table that is new to the position lacks nothing. But without names, it could be the successor
    // of any table that has gone.
    let may_be_predecessor = |read: &ReadTable| read.name.is_none() && !tables.is_captured(read.id);
    point.tables.iter().any(may_be_predecessor)
}

impl ChangeTableSession {
    /// Returns why reading cannot continue after `point`. `captured` must have been read after it.
    pub(super) async fn find_discontinuity(
        &self,
        point: &ResumePoint,
        captured: Option<LogPosition>,
    ) -> Result<Option<Discontinuity<'_>>> {
        let last_commit = self.log.last_commit(point.lsn).await?;
        let found = Discontinuity::find(point, &self.tables, captured, last_commit);
        Ok(found)
    }

    /// Returns the gap after `point`, with a position from which every remaining change is read.
    pub(super) async fn find_gap(
        &self,
        point: &ResumePoint,
        captured: Option<LogPosition>,
    ) -> Result<Option<LogGap>> {
        let Some(discontinuity) = self.find_discontinuity(point, captured).await? else {
            return Ok(None);
        };

        let mut resume = ResumePoint {
            tables: self.tables_after(point),
            skipped_gaps: point.skipped_gaps.saturating_add(1),
            ..point.clone()
        };
        let mut since = None;
        match discontinuity {
            // Nothing shows where the two histories part.
            Discontinuity::LogEndsEarlier(_) | Discontinuity::OtherHistory => {
                resume.lsn = self.tables.before_oldest_change().unwrap_or_default();
                resume.last_commit = None;
                resume.since = None;
            }
            // These events can be older than the position.
            Discontinuity::TableReplaced(_) | Discontinuity::TableReturned(_) => {}
            Discontinuity::ChangesMissing(_) => since = self.time_before(point).await?,
        }

        Ok(Some(LogGap {
            obstacle: Obstacle {
                place: point.to_string(),
                kind: discontinuity.kind(),
                problem: discontinuity.describe(point.lsn),
                remedy: None,
                since,
                cause: Cause::ChangesExpired,
            },
            resume: SourcePosition::new(resume),
            is_accepted: false,
        }))
    }

    /// Returns a time before every commit that follows `point`, if one is known.
    async fn time_before(&self, point: &ResumePoint) -> Result<Option<Timestamp>> {
        if point.since.is_some() || self.newest_row() != Some(point.lsn) {
            return Ok(point.since);
        }

        // An earlier release has left a time only in the rows of the position table.
        let source = &self.source;
        let range = self
            .log
            .gap_time_range(&source.position_table, &source.connector, point.lsn);
        let [since, _] = range.await?;
        let since = since.as_deref().and_then(parse_time);
        Ok(since.map(|time| Timestamp::from_unix_micros(time.unix_timestamp() * 1_000_000)))
    }
}

#[cfg(test)]
mod tests {
    use super::Discontinuity::{ChangesMissing, LogEndsEarlier, OtherHistory, TableReplaced};
    use super::*;
    use crate::model::{RelationId, TableName};

    fn lsn(number: u16) -> LogPosition {
        format!("00000027:00000000:{number:04x}").parse().unwrap()
    }

    /// Returns outboxes with these IDs, names and starts.
    fn captured(tables: &[(u32, &str, u16)]) -> CapturedTables {
        let instances = tables.iter().map(|&(id, name, start)| CaptureInstance {
            id: RelationId(id + 100),
            name: name.to_owned(),
            source: RelationId(id),
            table: Some(TableName {
                schema: "dbo".to_owned(),
                name: name.to_owned(),
            }),
            start: lsn(start),
        });
        let mut tables = CapturedTables::default();
        tables.instances = instances.collect();
        tables
    }

    /// Returns position 50, at which these outboxes were read.
    fn read(tables: &[(u32, &str, u16)]) -> ResumePoint {
        ResumePoint {
            tables: captured(tables).oldest().map(ReadTable::of).collect(),
            ..ResumePoint::at(lsn(50))
        }
    }

    fn find<'t>(point: &ResumePoint, tables: &'t CapturedTables) -> Option<Discontinuity<'t>> {
        Discontinuity::find(point, tables, Some(lsn(90)), CommitTime::NONE)
    }

    #[test]
    fn only_another_transaction_before_the_position_shows_a_restore() {
        let tables = captured(&[(1, "a", 10)]);
        let [first, second] = [1, 2].map(CommitTime);
        for (stored, current, expected) in [
            (Some(first), first, None),
            (Some(first), CommitTime::NONE, None),
            (None, first, None),
            (Some(first), second, Some(OtherHistory)),
            (Some(second), first, Some(OtherHistory)),
            (Some(CommitTime::NONE), first, Some(OtherHistory)),
        ] {
            let point = ResumePoint {
                last_commit: stored,
                ..read(&[(1, "a", 10)])
            };
            let found = Discontinuity::find(&point, &tables, Some(lsn(90)), current);
            assert_eq!(found, expected, "{stored:?} {current:?}");
        }
    }

    #[test]
    fn log_ends_with_the_last_capture_or_the_newest_change_table() {
        for (start, expected) in [(10, Some(LogEndsEarlier(lsn(40)))), (51, None)] {
            let tables = captured(&[(1, "a", start)]);
            let point = read(&[(1, "a", start)]);
            let found = Discontinuity::find(&point, &tables, Some(lsn(40)), CommitTime::NONE);
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn change_table_may_not_start_after_unread_changes() {
        for (earlier_start, start, is_gap) in [
            (10, 51, false),
            (10, 52, true),
            (60, 60, false),
            (60, 61, true),
        ] {
            let tables = captured(&[(1, "a", start)]);
            let expected = is_gap.then_some(ChangesMissing(&tables.instances[0]));
            assert_eq!(find(&read(&[(1, "a", earlier_start)]), &tables), expected);
        }
    }

    #[test]
    fn tables_are_told_apart_by_id_and_name() {
        let point = read(&[(1, "a", 10)]);
        for start in [10, 60] {
            let replaced = captured(&[(2, "a", start)]);
            let expected = TableReplaced(&replaced.instances[0]);
            assert_eq!(find(&point, &replaced), Some(expected));
            assert_eq!(find(&point, &captured(&[(2, "b", start)])), None);
        }
        assert_eq!(find(&point, &captured(&[(1, "renamed", 10)])), None);
    }

    #[test]
    fn without_names_any_new_table_can_be_a_recreated_one() {
        let point = ResumePoint::of_tables(lsn(50), [RelationId(1)]);
        assert_eq!(find(&point, &captured(&[(1, "a", 10), (2, "b", 60)])), None);

        let recreated = captured(&[(2, "a", 60)]);
        let expected = ChangesMissing(&recreated.instances[0]);
        assert_eq!(find(&point, &recreated), Some(expected));
    }
}
