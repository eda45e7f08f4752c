//! The extent of a transaction in the binlog, and which of its events count.
//!
//! The server normally removes rolled-back changes before it logs a transaction. It keeps them, and
//! logs `ROLLBACK` or `ROLLBACK TO`, if the session has also done something that cannot be undone.
//! A prepared XA transaction is logged before its outcome is known. No row is therefore certain
//! until its transaction has been read to the end.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use super::event::{BinlogEvent, Body};
use super::position::TransactionMark;
use super::statement::{Statement, XaId};
use crate::model::Timestamp;
use crate::source::mysql::gtid::Gtid;

/// The number of savepoints that are remembered (rule R5). Their release is not logged.
const MAX_SAVEPOINTS: usize = 100_000;

/// What became of a transaction's changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed(Undone),
    RolledBack,
    /// The next transaction or file begins before this transaction has ended.
    Unfinished,
    /// It was committed after a rollback to a savepoint that cannot be identified.
    Uncertain,
}

/// The numbers of the events that were rolled back to a savepoint, as ascending ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Undone(Vec<Range<u64>>);

/// The end of a transaction's events.
pub(super) enum Ending {
    Decided(Outcome),
    /// `XA PREPARE`. A later transaction commits it or rolls it back.
    Prepared,
}

/// A transaction that is being read.
pub(super) struct BinlogTransaction {
    pub(super) mark: TransactionMark,
    pub(super) gtid: Option<Gtid>,
    /// The commit time on the server that ran it.
    pub(super) committed: Timestamp,
    /// The end of the latest event.
    pub(super) end: u64,
    /// The number of the latest event.
    pub(super) event_number: u64,
    pub(super) xa_id: Option<XaId>,
    /// Whether it needs a commit. Otherwise it consists of one statement, such as ALTER TABLE.
    has_begun: bool,
    /// The hash of each savepoint's name, and the number of its event.
    savepoints: VecDeque<(u64, u64)>,
    /// Whether `savepoints` may lack one that the server would find.
    has_lost_savepoints: bool,
    is_uncertain: bool,
    undone: Undone,
}

impl Outcome {
    /// Returns whether the rows of the event with this number were committed.
    pub(super) fn keeps(&self, event_number: u64) -> bool {
        let Self::Committed(Undone(ranges)) = self else {
            return false;
        };
        let next = ranges.get(ranges.partition_point(|range| range.end <= event_number));
        !next.is_some_and(|range| range.contains(&event_number))
    }
}

/// Returns whether an event cannot occur inside a transaction.
pub(super) const fn is_boundary(body: &Body<'_>) -> bool {
    matches!(
        body,
        Body::Gtid { .. } | Body::Rotate { .. } | Body::FormatDescription | Body::PreviousGtids(_)
    )
}

/// Returns the meaning of a query event.
pub(super) fn to_statement(body: &Body<'_>) -> Option<Statement> {
    match *body {
        Body::Query {
            database,
            sql,
            sql_mode,
            ..
        } => Some(Statement::parse(sql, database, sql_mode)),
        _ => None,
    }
}

impl BinlogTransaction {
    /// Starts at an event, which must then be passed to [`Self::advance`] as well.
    pub(super) fn new(first: &BinlogEvent<'_>) -> Self {
        let (gtid, micros) = match first.body {
            Body::Gtid {
                gtid,
                commit_micros,
            } => (gtid, commit_micros.and_then(|it| i64::try_from(it).ok())),
            _ => (None, None),
        };
        let micros = micros.unwrap_or(i64::from(first.timestamp) * 1_000_000);
        Self {
            mark: TransactionMark {
                start: first.start,
                checksum: first.checksum,
                server_id: first.server_id,
            },
            gtid,
            committed: Timestamp::from_unix_micros(micros),
            end: first.end,
            event_number: 0,
            xa_id: None,
            has_begun: false,
            savepoints: VecDeque::new(),
            has_lost_savepoints: false,
            is_uncertain: false,
            undone: Undone::default(),
        }
    }

    /// Passes an event other than a heartbeat, and returns how the transaction ends with it.
    pub(super) fn advance(
        &mut self,
        event: &BinlogEvent<'_>,
        statement: Option<&Statement>,
    ) -> Option<Ending> {
        self.event_number += 1;
        self.end = event.end;
        match (&event.body, statement) {
            (Body::Xid | Body::XaPrepare { is_one_phase: true }, _)
            | (_, Some(Statement::Commit)) => {
                return Some(Ending::Decided(self.commit()));
            }
            (Body::XaPrepare { .. }, _) => {
                // Many prepared transactions can wait at once (rule R5).
                self.savepoints = VecDeque::new();
                return Some(Ending::Prepared);
            }
            (_, Some(Statement::Rollback)) => return Some(Ending::Decided(Outcome::RolledBack)),
            (Body::TableMap { .. }, _) | (_, Some(Statement::Begin)) => self.has_begun = true,
            (_, Some(Statement::XaStart(id))) => {
                (self.has_begun, self.xa_id) = (true, Some(id.clone()));
            }
            (Body::Query { .. } | Body::Incident | Body::Unknown(_), _) if !self.has_begun => {
                return Some(Ending::Decided(self.commit()));
            }
            (_, Some(Statement::Savepoint(name))) => self.add_savepoint(name.as_deref()),
            (_, Some(Statement::RollbackTo(name))) => self.roll_back_to(name.as_deref()),
            _ => {}
        }
        None
    }

    /// Returns the outcome of a prepared transaction, if this later statement decides it.
    pub(super) fn decide(&mut self, statement: &Statement) -> Option<Outcome> {
        let own = self.xa_id.as_ref()?;
        match statement {
            Statement::XaDecision { id, is_committed } if id == own && *is_committed => {
                Some(self.commit())
            }
            Statement::XaDecision { id, .. } if id == own => Some(Outcome::RolledBack),
            // The identifier is free again, so the decision was not logged.
            Statement::XaStart(id) if id == own => Some(Outcome::Unfinished),
            _ => None,
        }
    }

    /// Returns the outcome if the transaction is committed now.
    fn commit(&mut self) -> Outcome {
        match self.is_uncertain {
            true => Outcome::Uncertain,
            false => Outcome::Committed(std::mem::take(&mut self.undone)),
        }
    }

    fn add_savepoint(&mut self, name: Option<&str>) {
        if self.savepoints.len() == MAX_SAVEPOINTS || hash_name(name).is_none() {
            // The server ignores accents, so a name that is not ASCII can replace any other.
            let forgotten = hash_name(name).map_or(self.savepoints.len(), |_| 1);
            self.savepoints.drain(..forgotten);
            self.has_lost_savepoints = true;
        }
        let savepoint = hash_name(name).map(|hash| (hash, self.event_number));
        self.savepoints.extend(savepoint);
    }

    fn roll_back_to(&mut self, name: Option<&str>) {
        let hash = hash_name(name);
        let index = self.savepoints.iter().rposition(|it| Some(it.0) == hash);
        self.savepoints.truncate(index.map_or(0, |index| index + 1));
        // A savepoint that precedes all changes is not logged.
        let start = self.savepoints.back().map_or(0, |it| it.1);
        self.is_uncertain |= index.is_none() && (self.has_lost_savepoints || hash.is_none());
        let ranges = &mut self.undone.0;
        ranges.truncate(ranges.partition_point(|range| range.start < start));
        ranges.push(start..self.event_number);
    }
}

/// Returns what identifies a savepoint, whose name ignores case, unless the name is not ASCII.
fn hash_name(name: Option<&str>) -> Option<u64> {
    let name = name.filter(|name| name.is_ascii())?;
    let mut hasher = DefaultHasher::new();
    name.trim_end_matches(' ')
        .to_ascii_lowercase()
        .hash(&mut hasher);
    Some(hasher.finish())
}
