//! Finds a position in the binlog of the server that is connected now, or shows that it is not there.
//!
//! The server itself accepts any file and offset that exist, and any GTID set that it can complete,
//! also after a reset or on an unrelated server (rule R8).
//!
//! - `interface` supplies the facts. Nothing else here does I/O, so a model can replace the server.
//! - `start` decides what a start must check.
//! - `route` decides from the server's files and GTIDs how the position can be found.
//! - `dump` opens the binlog, and reads the header of a file.
//! - `damage` tells a damaged file from a faulty connection.
//! - `gap` describes a position that cannot be found, and selects where to resume.

mod damage;
mod dump;
mod gap;
mod interface;
mod route;
mod start;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(super) use damage::is_lasting;
use dump::Dump;
pub(super) use interface::{LogServer, LogStream};
use route::{BinlogGap, Route};
pub(super) use start::{Start, decode_offset};

use super::event::Body;
use super::position::{BinlogFile, BinlogPosition, FIRST_EVENT, to_timestamp};
use super::server::{LogEnd, LogState};
use super::source::BinlogStart;
use super::stream::DumpStart;
use crate::model::finding::Finding;
use crate::model::{Cause, advice};
use crate::source::changes::{ChangeContext, Continuity, Suspicion};
use crate::source::mysql::error::{DumpRefusal, MySqlError};
use crate::source::mysql::gtid::GtidSet;

/// How much later than Debezium's last event its transaction may seem to begin, in seconds.
const CLOCK_TOLERANCE: u32 = 60;

/// The binlog of one server.
pub(super) struct ServerLog<'s, S> {
    server: &'s S,
    state: LogState,
}

/// A position that has been verified in a [`ServerLog`].
pub(super) struct Located {
    pub(super) position: BinlogPosition,
    pub(super) remarks: Vec<Remark>,
    /// The reason why events may be missing although the log seems to continue.
    pub(super) suspicion: Option<Suspicion>,
}

/// A doubt that does not stop delivery.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Remark {
    /// Transactions were read that this server does not have.
    Lacks(GtidSet),
    /// The server has applied transactions without logging them.
    Unlogged(GtidSet),
    /// Debezium's offset has nothing by which to recognise the log.
    Unverified,
    /// The log no longer has the stretch after the last transaction that was read.
    OnlyGtids,
}

impl<'s, S: LogServer> ServerLog<'s, S> {
    pub(super) async fn read(server: &'s S) -> Result<Self, MySqlError> {
        let state = server.read_state().await?;
        let mut log = Self { server, state };
        if log.state.has_deleted_files {
            log.state.purged = log.oldest_position().await?.gtids;
        }
        Ok(log)
    }

    /// Returns the position of a connector that has none.
    pub(super) async fn first_position(
        &self,
        mode: BinlogStart,
    ) -> Result<BinlogPosition, MySqlError> {
        // A replica can still receive transactions of any age.
        let is_current = !self.server.is_replica().await?;

        if mode == BinlogStart::Oldest {
            let mut position = self.oldest_position().await?;
            position.time = position.file_created.filter(|_| is_current);
            return Ok(position);
        }

        let (end, tables) = self.server.read_end().await?;
        let mut position = self.start_of(&end.file).await?;
        position.offset = end.offset;
        position.gtids = position.gtids.union(&end.gtids);
        position.time = is_current.then_some(self.state.now);
        position.is_snapshot_due = mode.takes_snapshot();
        position.tables = Arc::new(tables);
        Ok(position)
    }

    /// Reports whether the binlog continues from a stored position, and otherwise where it does.
    pub(super) async fn check(
        &self,
        stored: &BinlogPosition,
        mode: BinlogStart,
        context: &mut dyn ChangeContext,
    ) -> Result<Continuity, MySqlError> {
        Ok(match self.locate(stored).await? {
            Ok(located) => to_findings(&located.remarks, self.server.address(), context).into(),
            Err(gap) => Continuity {
                findings: Vec::new(),
                gap: Some(self.describe_gap(stored, &gap, mode).await?),
            },
        })
    }

    pub(super) async fn has_gap(&self, position: &BinlogPosition) -> Result<bool, MySqlError> {
        Ok(self.locate(position).await?.is_err())
    }

    /// Returns the start of the first readable file after a position's own, if there is one.
    pub(super) async fn start_after(
        &self,
        position: &BinlogPosition,
    ) -> Result<Option<BinlogPosition>, MySqlError> {
        let files = self.state.files.iter().map(|(file, _)| file);
        for file in files.skip_while(|file| **file != position.file).skip(1) {
            if let Some(mut start) = self.readable_start_of(file).await? {
                start.epoch = position.epoch.saturating_add(1);
                start.gtids = start.gtids.union(&position.gtids);
                start.time = position.time;
                // If the unreadable part has a migration, the catalog contradicts these lists.
                start.tables = Arc::clone(&position.tables);
                return Ok(Some(start));
            }
        }
        Ok(None)
    }

    /// See [`is_lasting`].
    pub(super) async fn is_lasting(&self, error: &MySqlError) -> bool {
        is_lasting(error, |request| self.server.dump(request)).await
    }

    async fn oldest_position(&self) -> Result<BinlogPosition, MySqlError> {
        let oldest = self.state.oldest()?;
        match self.start_of(oldest).await {
            Err(error) if error.is_damage() && self.is_lasting(&error).await => {
                let damaged = BinlogPosition::new(oldest.clone(), FIRST_EVENT);
                self.start_after(&damaged).await?.ok_or(error)
            }
            start => start,
        }
    }

    /// Returns a position's time if no unread event can be older. A restore can bring such events
    /// back, and leaves no other trace than a restart once the position's file is gone.
    fn certain_time(&self, position: &BinlogPosition) -> Option<u32> {
        let is_same_server = position.server.as_ref() == Some(&self.state.server);
        // The start can seem a second late.
        let earliest = self.state.started.saturating_sub(1);
        let is_same_run = position.file_created >= Some(earliest);
        position.time.filter(|_| is_same_server && is_same_run)
    }

    /// Verifies a position. On another server, or in another file, the result has a later epoch.
    async fn locate(
        &self,
        position: &BinlogPosition,
    ) -> Result<Result<Located, BinlogGap>, MySqlError> {
        let state = &self.state;
        let mut remarks = Vec::new();
        let route = route::select(position, state);
        let is_by_file = route == Ok(Route::File);
        let mut found = match route {
            Err(gap) => return Ok(Err(gap)),
            Ok(Route::File) => match self.recognise(position).await? {
                Some(found) => found,
                None => return Ok(Err(BinlogGap::Rewritten)),
            },
            Ok(Route::Gtids) => {
                let lacking = position.gtids.difference(&state.executed);
                remarks.extend((!lacking.is_empty()).then_some(Remark::Lacks(lacking)));
                if !route::reaches_back(position, state) {
                    remarks.push(Remark::OnlyGtids);
                }
                self.translate(position).await?
            }
        };
        let unlogged = state.purged.difference(&position.gtids);
        if position.server.is_some() && !unlogged.is_empty() {
            remarks.push(Remark::Unlogged(unlogged));
        }
        if position.server.is_none() && is_by_file {
            remarks.extend(position.interrupted.is_none().then_some(Remark::Unverified));
        }
        let suspicion = suspect(position, is_by_file, &remarks);

        found.gtids = found.gtids.union(&state.purged);
        found.interrupted = None;
        // Debezium's time can be later than unread events.
        found.time = found.time.filter(|_| position.server.is_some());
        if found.server.as_ref() != Some(&state.server) {
            found.epoch = position.epoch.saturating_add(1);
            found.server = Some(Arc::clone(&state.server));
        }
        Ok(Ok(Located {
            position: found,
            remarks,
            suspicion,
        }))
    }

    /// Verifies a position, or else takes the oldest, and opens the binlog there. With a replica
    /// id, the stream waits for new events. A gap is an error to retry, because the next attempt's
    /// checks explain it.
    pub(super) async fn open(
        &self,
        after: Option<&BinlogPosition>,
        server_id: Option<u32>,
    ) -> Result<(Located, S::Stream), MySqlError> {
        let located = match after {
            Some(after) => (self.locate(after).await?).map_err(|_| interruption(after))?,
            None => Located {
                position: self.oldest_position().await?,
                remarks: Vec::new(),
                suspicion: None,
            },
        };

        let position = &located.position;
        let start = at(&position.file, position.offset);
        let dump = Dump::open(self.server, &self.state.server, start, server_id).await?;
        if position.file_created != Some(dump.created) {
            let message = format!("{} was replaced while it was being opened", position.file);
            return Err(MySqlError::NotYet(message));
        }
        Ok((located, dump.stream))
    }

    async fn probe(&self, start: DumpStart) -> Result<Dump<S>, MySqlError> {
        Dump::open(self.server, &self.state.server, start, None).await
    }

    /// Returns the position before a file's first transaction.
    async fn start_of(&self, file: &BinlogFile) -> Result<BinlogPosition, MySqlError> {
        self.read_header(at(file, FIRST_EVENT)).await
    }

    /// Like [`Self::start_of`], but returns `None` if the file is deleted or its header is damaged.
    async fn readable_start_of(
        &self,
        file: &BinlogFile,
    ) -> Result<Option<BinlogPosition>, MySqlError> {
        match self.start_of(file).await {
            Err(error) if error.is_damage() && self.is_lasting(&error).await => Ok(None),
            start => start.map(Some),
        }
    }

    /// Returns the last start of a file that satisfies a condition, or else the oldest. The files
    /// that satisfy it must precede all others.
    async fn find_last_start(
        &self,
        condition: impl Fn(&BinlogPosition) -> bool,
    ) -> Result<BinlogPosition, MySqlError> {
        let mut start = self.oldest_position().await?;
        let later = self.state.files.iter().skip(1);
        let existing = Vec::from_iter(later.filter(|(_, size)| *size > 0));

        let mut later = existing.as_slice();
        while let Some((before, [(file, _), after @ ..])) = later.split_at_checked(later.len() / 2)
        {
            match self.readable_start_of(file).await?.filter(&condition) {
                Some(candidate) => (start, later) = (candidate, after),
                None => later = before,
            }
        }
        Ok(start)
    }

    async fn read_header(&self, start: DumpStart) -> Result<BinlogPosition, MySqlError> {
        let mut dump = self.probe(start).await?;
        let mut position = BinlogPosition::new(dump.file.clone(), FIRST_EVENT);
        position.on_format_description(dump.created);
        position.gtids = dump.previous_gtids().await?.union(&self.state.purged);
        position.has_complete_gtids = self.state.has_gtids;
        position.server = Some(Arc::clone(&self.state.server));
        Ok(position)
    }

    /// Returns the position with its file's creation time, if the file is the one that was read.
    async fn recognise(
        &self,
        position: &BinlogPosition,
    ) -> Result<Option<BinlogPosition>, MySqlError> {
        let compare = async {
            let offset = position.last.map_or(position.offset, |last| last.start);
            let mut dump = self.probe(at(&position.file, offset)).await?;
            if position.file_created.is_some_and(|it| it != dump.created) {
                return Ok(None);
            }
            let event = match dump.stream.next().await {
                // The server withholds what it logged in another GTID mode.
                Err(error) if error.refusal() == Some(DumpRefusal::GtidsOff) => {
                    return Ok(Some(dump.created));
                }
                event => event?,
            };
            let is_same = match (position.last, position.interrupted) {
                (Some(last), _) => event.is_some_and(|it| it.checksum == last.checksum),
                (None, Some(server_id)) => event.is_some_and(|it| {
                    let latest = position.time.map(|it| it.saturating_add(CLOCK_TOLERANCE));
                    matches!(it.body, Body::Query { .. } | Body::Gtid { .. })
                        && it.server_id == server_id
                        && latest.is_none_or(|latest| it.timestamp <= latest)
                }),
                (None, None) => true,
            };
            Ok::<_, MySqlError>(is_same.then_some(dump.created))
        };
        match compare.await {
            Ok(created) => Ok(created.map(|created| BinlogPosition {
                file_created: Some(created),
                ..position.clone()
            })),
            Err(error) => match error.refusal() {
                Some(DumpRefusal::PastEnd | DumpRefusal::Unreadable)
                    if self.is_lasting(&error).await =>
                {
                    Ok(None)
                }
                _ => Err(error),
            },
        }
    }

    /// Returns the start of the first file that can have an unread transaction. The reader passes
    /// over the others by their GTIDs. Those that the server lacks count as unread again, because
    /// their origin can be rebuilt from this server, and then gives their numbers to new transactions.
    async fn translate(&self, position: &BinlogPosition) -> Result<BinlogPosition, MySqlError> {
        let read = position.gtids.union(&self.state.purged);
        let common = read.difference(&read.difference(&self.state.executed));
        let mut found = match self.read_header(DumpStart::Gtids(common.clone())).await {
            // The server gives up its search at a file that it cannot read.
            Err(error) if error.is_damage() => {
                let precedes_unread = |start: &BinlogPosition| start.gtids.is_subset(&common);
                self.find_last_start(precedes_unread).await?
            }
            found => found?,
        };
        if !found.gtids.is_subset(&read) {
            let problem = format!("unread transactions precede {}", found.file);
            return Err(MySqlError::Protocol(problem));
        }
        // The server has passed over any files whose transactions have no GTID.
        if found.gtids == common {
            let has_more_to_pass = |start: &BinlogPosition| !common.is_subset(&start.gtids);
            found = self.find_last_start(has_more_to_pass).await?;
        }

        found.epoch = position.epoch.saturating_add(1);
        // A transaction that the server lacks can have been a migration.
        if common == read {
            found.tables = Arc::clone(&position.tables);
        }
        found.gtids = common;
        found.time = self.certain_time(position);
        found.is_snapshot_due = position.is_snapshot_due;
        Ok(found)
    }
}

/// Returns the suspicion that remains unless the position's file was compared. GTIDs show
/// neither a transaction without one, nor a number that was used twice.
fn suspect(position: &BinlogPosition, is_by_file: bool, remarks: &[Remark]) -> Option<Suspicion> {
    let has_unlogged = (remarks.iter()).any(|remark| matches!(remark, Remark::Unlogged(_)));
    let is_behind = (remarks.iter()).any(|remark| matches!(remark, Remark::Lacks(_)));
    let cause = if has_unlogged {
        "the server has applied transactions without logging them"
    } else if is_behind {
        "the new server lacked transactions that had been read"
    } else if !is_by_file {
        "only GTIDs showed where the binlog continues"
    } else if remarks.contains(&Remark::Unverified) {
        "Debezium's offset could not be verified"
    } else {
        return None;
    };

    // The time is not certain after a restore. But an audit of all rows at every failover would
    // exceed its limits, and so find less. A loaded dump has rows of any age.
    let since = position.time.filter(|_| !has_unlogged);
    Some(Suspicion {
        is_routine: !has_unlogged && !is_behind,
        ..Suspicion::new(cause, since.map(to_timestamp))
    })
}

/// Fails if the binlog was reset under a stream that has reached this position. A stream does not
/// notice a reset while it waits, and one that was held up can go on with a file of the new log.
pub(super) async fn ensure_not_reset(
    server: &impl LogServer,
    position: &BinlogPosition,
    end: &LogEnd,
    was_stalled: bool,
) -> Result<(), MySqlError> {
    if end.compare(&position.file, position.offset).is_lt() {
        return Err(interruption(position));
    }

    if was_stalled
        && ServerLog::read(server).await?.locate(position).await?.err()
            == Some(BinlogGap::Rewritten)
    {
        return Err(interruption(position));
    }
    Ok(())
}

/// Fails if a snapshot's connection has reached a server that may lack rows from before its position.
pub(super) fn ensure_applied(
    position: &BinlogPosition,
    state: &LogState,
) -> Result<(), MySqlError> {
    // The snapshot of a new outbox needs the same rows as one that is due.
    let due = BinlogPosition {
        is_snapshot_due: true,
        ..position.clone()
    };

    match route::select(&due, state) {
        // A purge removes no rows. It is reported when the binlog is read.
        Ok(_) | Err(BinlogGap::Purged) => Ok(()),
        Err(BinlogGap::Behind) if !position.is_snapshot_due => Err(MySqlError::NotYet(format!(
            "the rows of a new outbox cannot be sent, because the server lacks transactions from \
             before {position}; if it will never receive them, start outboxd once without that table"
        ))),
        Err(_) => Err(interruption(position)),
    }
}

pub(super) fn interruption(position: &BinlogPosition) -> MySqlError {
    MySqlError::NotYet(format!("the binlog no longer continues from {position}"))
}

pub(super) fn to_findings(
    remarks: &[Remark],
    server: &str,
    context: &dyn ChangeContext,
) -> Vec<Finding> {
    let to_finding = |remark: &Remark| remark.to_finding(server, context);
    remarks.iter().map(to_finding).collect()
}

impl Remark {
    fn to_finding(&self, server: &str, context: &dyn ChangeContext) -> Finding {
        let audit = context.recovery_command();
        let compare = format!("to compare the tables with the destination, run `{audit}`");
        let finding = match self {
            Self::Lacks(gtids) => Finding::warning(
                format!(
                    "The server at {server} lacks the transactions {gtids}, which this connector has \
                     already read, so consumers may have received events whose rows do not exist there. \
                     Delivery continues with the transactions that it has."
                ),
                advice(format!(
                    "if the server is a replica that is catching up, expect duplicates; if it was promoted, \
                     recover those transactions from the former primary; {compare}"
                )),
            ),
            Self::Unlogged(gtids) => Finding::warning(
                format!(
                    "The server at {server} has applied the transactions {gtids} without writing them \
                     to its binlog, as when a dump is loaded. Any events in them are not sent."
                ),
                advice(compare),
            ),
            Self::Unverified => {
                let what = format!(
                    "Debezium's offset exists in the binlog at {server}, but does not show whether it \
                     was stored for this binlog."
                );
                let fix = format!("if the server was replaced or reset since then: {compare}");
                return Finding::unknown(what, advice(fix));
            }
            Self::OnlyGtids => {
                let what = format!(
                    "The binlog at {server} no longer reaches back to the position. Its GTIDs show no \
                     missing transaction, but they cannot show one that had no GTID."
                );
                let fix = format!("if gtid_mode has not always been ON since then: {compare}");
                return Finding::unknown(what, advice(fix));
            }
        };
        finding.with_cause(Cause::BinlogGap)
    }
}

fn at(file: &BinlogFile, offset: u64) -> DumpStart {
    let name = file.name().to_owned();
    DumpStart::File { name, offset }
}
