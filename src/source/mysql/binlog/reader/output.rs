//! The assembler's changes in the order of the log, and those that wait for an XA decision.
//!
//! An XA transaction's rows belong at its `XA PREPARE`, but a later transaction decides them. Reading
//! goes on meanwhile. Everything that follows is withheld, including positions, so a restart reads
//! the prepared transaction again (rules R1 and R3).

use std::collections::VecDeque;

use foldhash::HashMap;

use super::reports::Blockage;
use crate::model::RelationId;
use crate::source::changes::{Change, SourcePosition};
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::statement::{Statement, XaId};
use crate::source::mysql::binlog::transaction::{BinlogTransaction, Outcome};

/// An estimate of the memory that a change takes besides a row's values.
pub(super) const CHANGE_BYTES: usize = 320;

/// An insert or update whose outcome is not known, with the number of its event in the transaction.
pub(super) type HeldRow = (u64, Change);

#[derive(Default)]
pub(super) struct ChangeQueue {
    ready: Vec<Change>,
    ready_bytes: usize,
    /// The first entry is always undecided.
    withheld: VecDeque<Entry>,
    withheld_bytes: usize,
    /// The number of entries that have left `withheld`.
    released_count: usize,
    /// The index of each undecided entry, counting the released ones too.
    undecided: HashMap<XaId, usize>,
}

/// A prepared XA transaction with outbox rows.
pub(super) struct Prepared {
    pub(super) transaction: BinlogTransaction,
    /// The position that identifies the transaction.
    pub(super) position: BinlogPosition,
    pub(super) rows: Vec<HeldRow>,
    /// Whether it has an obstacle already.
    pub(super) is_blocked: bool,
}

struct Entry {
    prepared: Prepared,
    outcome: Option<Outcome>,
    /// The changes from the transaction's own end up to the next entry.
    following: Vec<Change>,
    bytes: usize,
}

impl ChangeQueue {
    /// Returns the size of the rows that [`Self::take_ready`] would return.
    pub(super) const fn ready_bytes(&self) -> usize {
        self.ready_bytes
    }

    pub(super) const fn withheld_bytes(&self) -> usize {
        self.withheld_bytes
    }

    /// Returns the undecided transaction for which all withheld changes wait.
    pub(super) fn first_prepared(&self) -> Option<&Prepared> {
        Some(&self.withheld.front()?.prepared)
    }

    pub(super) fn last_prepared(&self) -> Option<&Prepared> {
        Some(&self.withheld.back()?.prepared)
    }

    pub(super) fn withholds_rows_of(&self, relation: RelationId) -> bool {
        let is_row = |change: &Change| matches!(change, Change::Insert(id, _) | Change::Update(id, _) if *id == relation);
        self.withheld.iter().any(|entry| {
            entry.prepared.rows.iter().any(|(_, change)| is_row(change))
                || entry.following.iter().any(is_row)
        })
    }

    pub(super) fn take_ready(&mut self) -> Vec<Change> {
        self.ready_bytes = 0;

        // In a backlog, the next batch is about as long, and growing it would copy it several times.
        let next = Vec::with_capacity(self.ready.len());
        std::mem::replace(&mut self.ready, next)
    }

    pub(super) fn push(&mut self, change: Change) {
        let row_bytes = match &change {
            Change::Insert(_, row) | Change::Update(_, row) => row.size() + CHANGE_BYTES,
            _ => 0,
        };
        let Some(entry) = self.withheld.back_mut() else {
            self.ready_bytes += row_bytes;
            return self.ready.push(change);
        };

        // A wait has no time limit, so the other changes count too.
        let bytes = row_bytes.max(CHANGE_BYTES);
        entry.following.push(change);
        entry.bytes += bytes;
        self.withheld_bytes += bytes;
    }

    /// Withholds a transaction's rows, and all later changes, until it is decided.
    pub(super) fn push_prepared(&mut self, prepared: Prepared, row_bytes: usize) {
        if let Some(id) = &prepared.transaction.xa_id {
            let index = self.released_count + self.withheld.len();
            self.undecided.insert(id.clone(), index);
        }

        let bytes = row_bytes + size_of::<Entry>();
        self.withheld_bytes += bytes;
        self.withheld.push_back(Entry {
            prepared,
            outcome: None,
            following: Vec::new(),
            bytes,
        });
    }

    /// Applies a statement from after the last prepared transaction, if it decides one.
    pub(super) fn decide(&mut self, statement: &Statement) {
        if let Statement::XaDecision { id, .. } | Statement::XaStart(id) = statement
            && let Some(index) = self.undecided.remove(id)
            && let Some(entry) = self.withheld.get_mut(index - self.released_count)
        {
            entry.outcome = entry.prepared.transaction.decide(statement);
            self.release();
        }
    }

    /// Turns each undecided transaction into an obstacle, because the log cannot be read further.
    pub(super) fn abandon_undecided(&mut self) {
        self.undecided.clear();
        for entry in &mut self.withheld {
            entry.outcome.get_or_insert(Outcome::Unfinished);
        }
        self.release();
    }

    fn release(&mut self) {
        while let Some(first) = self.withheld.front_mut()
            && let Some(outcome) = first.outcome.take()
            && let Some(mut entry) = self.withheld.pop_front()
        {
            entry.prepared.append_changes(&outcome, &mut self.ready);
            self.ready.append(&mut entry.following);

            self.released_count += 1;
            self.withheld_bytes -= entry.bytes;
            self.ready_bytes += entry.bytes;
        }
    }
}

impl Prepared {
    fn append_changes(mut self, outcome: &Outcome, changes: &mut Vec<Change>) {
        if let Some(blockage) = Blockage::from_outcome(outcome, true)
            && !self.is_blocked
        {
            let obstacle = blockage.to_obstacle(self.position.to_string(), &self.transaction);
            changes.push(Change::Obstacle(Box::new(obstacle)));
        }

        self.rows.retain(|(number, ..)| outcome.keeps(*number));
        if !self.rows.is_empty() {
            changes.push(Change::Begin {
                position: SourcePosition::new(self.position),
                committed: self.transaction.committed,
            });
        }
        changes.extend(self.rows.into_iter().map(|(_, change)| change));
    }
}
