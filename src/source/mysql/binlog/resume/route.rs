//! Decides how a position can be found on a server, without I/O.

use crate::source::mysql::binlog::position::{BinlogFile, BinlogPosition};
use crate::source::mysql::binlog::server::LogState;
use crate::source::mysql::gtid::GtidSet;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// The file and the offset exist. The file's contents must still be recognised.
    File,
    /// The binlog has every transaction that is not in the position's GTID set.
    Gtids,
}

/// The reason why the binlog does not continue from a position.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum BinlogGap {
    /// The position's file has been removed.
    Purged,
    /// The binlog does not contain what was read from it.
    Rewritten,
    /// This is another server, and no GTIDs lead to the position.
    OtherServer,
    /// The server has executed these unread transactions, but they are not in its binlog.
    Unavailable(GtidSet),
    /// The server lacks transactions that precede the position, so a snapshot would miss their rows.
    Behind,
}

pub(super) fn select(position: &BinlogPosition, state: &LogState) -> Result<Route, BinlogGap> {
    let has_gtids = position.has_complete_gtids && state.has_gtids;
    match &position.server {
        // Offsets also cover transactions without a GTID, and are verified exactly.
        Some(server) if *server == state.server => match by_file(position, state) {
            Err(BinlogGap::Purged) if has_gtids && has_purged_only_read(position, state) => {
                by_gtids(position, state)
            }
            route => route,
        },
        _ if has_gtids => by_gtids(position, state),
        Some(_) => Err(BinlogGap::OtherServer),
        None => by_file(position, state),
    }
}

fn by_file(position: &BinlogPosition, state: &LogState) -> Result<Route, BinlogGap> {
    let mut files = state.files.iter();
    let may_follow = |file: &BinlogFile| {
        !file.has_same_base(&position.file) || file.number() > position.file.number()
    };

    match files.clone().find(|(file, _)| *file == position.file) {
        Some((_, size)) if position.offset <= *size => Ok(Route::File),
        None if files.all(|(file, _)| may_follow(file)) => Err(BinlogGap::Purged),
        _ => Err(BinlogGap::Rewritten),
    }
}

fn by_gtids(position: &BinlogPosition, state: &LogState) -> Result<Route, BinlogGap> {
    let lacking = position.gtids.difference(&state.executed);
    let is_same_server = position.server.as_ref() == Some(&state.server);

    // Only a reset or a restore removes transactions from a server. It would also give the numbers
    // of its own lost transactions to new ones.
    let lacks_own = (lacking.runs()).any(|run| run.origin.server.to_string() == *state.server);
    if lacks_own || is_same_server && !lacking.is_empty() {
        return Err(BinlogGap::Rewritten);
    }

    if lacking == position.gtids && !is_same_server {
        return Err(BinlogGap::OtherServer);
    }

    let unavailable = state.purged.difference(&position.gtids);
    match unavailable.is_empty() {
        true if position.is_snapshot_due && !lacking.is_empty() => Err(BinlogGap::Behind),
        true => Ok(Route::Gtids),
        false => Err(BinlogGap::Unavailable(unavailable)),
    }
}

/// Returns whether the binlog still has a transaction that was read. It then has all later ones too,
/// even those without a GTID.
pub(super) fn reaches_back(position: &BinlogPosition, state: &LogState) -> bool {
    let remaining = state.executed.difference(&state.purged);
    remaining.difference(&position.gtids) != remaining
}

/// Returns whether the removed files ended exactly at the position. If a transaction that was read
/// before them seems to be in the remaining files, its GTID has been reused after a reset.
fn has_purged_only_read(position: &BinlogPosition, state: &LogState) -> bool {
    state.purged.is_subset(&position.gtids) && !reaches_back(position, state)
}
