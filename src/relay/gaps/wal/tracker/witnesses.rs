//! Gives each mark the rows that were delivered last before it.

use super::Tracker;
use crate::relay::gaps::ledger::{GapBoundary, RowTrace, Witness, Witnesses};
use crate::relay::gaps::wal::mark::mark_at;
use crate::source::postgres::Observation;

impl Tracker {
    /// Returns the mark for an observation. `previous` is any earlier mark.
    pub(super) fn witnessed_mark(
        &self,
        now: &Observation,
        previous: Option<&GapBoundary>,
    ) -> GapBoundary {
        GapBoundary {
            witnesses: self.witnesses.clone(),
            ..mark_at(now, previous)
        }
    }

    fn marks(&mut self) -> impl Iterator<Item = &mut GapBoundary> {
        self.passed.iter_mut().chain(&mut self.ahead)
    }

    /// Records a streamed row. The first ones of a table also serve the earlier marks, because they
    /// precede every row that the stream can still miss.
    pub(in crate::relay::gaps::wal) fn on_row(&mut self, witness: Witness) {
        if !self.witnesses.add(witness) {
            self.witnesses.replace_oldest(witness);
            return;
        }
        for mark in self.marks() {
            mark.witnesses.add(witness);
        }
    }

    /// Takes over the witnesses of the slot's reader. A standby's marks have none of their own.
    pub(super) fn adopt_witnesses(&mut self, witnesses: Witnesses) {
        for mark in self.marks() {
            mark.witnesses = witnesses.clone();
        }
        self.witnesses = witnesses;
    }

    /// Records that cleanup has deleted these rows, which it has proven to be delivered.
    pub(in crate::relay::gaps::wal) fn on_cleanup(&mut self, rows: &[RowTrace]) {
        for &row in rows {
            let stored = self.stored_checkpoint();
            self.is_stored_witness_gone |=
                stored.is_some_and(|stored| stored.mark.witnesses.contains(row));

            self.witnesses.on_cleaned(row);
            for mark in self.marks() {
                mark.witnesses.on_cleaned(row);
            }
        }

        // They are no sign that the application deletes rows.
        for activity in self.marks().filter_map(|mark| mark.activity.as_mut()) {
            activity.deleted += rows.len() as u64;
        }
    }
}
