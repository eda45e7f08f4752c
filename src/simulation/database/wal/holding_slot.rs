//! The slot in which the simulated PostgreSQL holds the position of a first start.

use super::state::State;
use crate::model::SlotName;
use crate::simulation::milestone::Milestone;

impl State {
    pub(super) fn is_holding_slot(&self, slot: &SlotName) -> bool {
        SlotName::new(&self.slot_name).unwrap().holding() == *slot
    }

    pub(super) fn create_holding_slot(&mut self) {
        assert!(
            self.held.is_none(),
            "two sessions have created the holding slot"
        );

        // With its state in the topic, a new process replaces a lost slot as in a first start.
        if self.loss.since.is_some() && self.world.options.has_snapshot {
            self.on_resumed_snapshot();
        }
        self.end_loss();
        self.on_new_position();

        let position = self.wal_end;
        self.held = Some(position);
        self.world
            .record("database", format_args!("holds position {position:X}"));
    }

    pub(super) fn advance_holding_slot(&mut self, target: u64) {
        let held = self.held.expect("a holding slot");
        self.streamed_events(held..target)
            .for_each(|event| self.world.on_confirmed(event));

        self.held = Some(target);
        self.world
            .record("database", format_args!("holds position {target:X}"));
    }

    /// Creates the configured slot, after which nothing would send the rows from before its position.
    pub(super) fn copy_holding_slot(&mut self) {
        let held = self.held.expect("a holding slot");
        self.create_slot(held);

        let rows = self.existing_rows(held);
        for (_, row) in &rows {
            // The start opens the gap of a lost slot once it finds the new one.
            let mut bypassed = self.bypassed.iter();
            let awaits_gap = !self.world.options.has_snapshot
                && bypassed.any(|(_, other)| other.number == row.number);
            if self.catalog.published(row.table).is_some() && !awaits_gap {
                self.world.on_confirmed(row.number);
            }
        }
        if !rows.is_empty() && self.world.options.has_snapshot {
            self.world
                .on_reached("database", Milestone::SnapshotWithRows);
        }
    }

    pub(super) fn drop_holding_slot(&mut self, slot: &SlotName) {
        assert!(
            self.is_holding_slot(slot),
            "the simulated connector keeps its slot"
        );
        if let Some(held) = self.held.take() {
            let own = self.has_slot.then_some(self.confirmed);
            let formers = self
                .former_slots()
                .into_iter()
                .map(|(_, position)| position);
            let is_covered = formers
                .chain(own)
                .chain(self.loss.held)
                .any(|position| position <= held);
            assert!(
                is_covered,
                "the holding slot had the only copy of its position"
            );
        }
    }

    /// Loses the slot in a failover, because no standby has it.
    pub(super) fn lose_holding_slot(&mut self) {
        let Some(held) = self.held.take().filter(|_| !self.has_slot) else {
            return;
        };

        // Without the note, nothing shows that the connector had ever started.
        if !self.stored_text().contains("first_start") && self.stored_gaps()["checkpoint"].is_null()
        {
            self.has_had_position = false;
        } else {
            self.lost_position.get_or_insert(held.min(self.wal_end));
        }
    }

    pub(super) fn on_resumed_snapshot(&self) {
        self.world
            .on_reached("database", Milestone::RepeatedSnapshot);
        self.on_rows_read_again();
    }

    /// Records that the current rows are sent before the stream, which begins earlier. A row can
    /// therefore be duplicated, and pass an event that only the stream has.
    pub(super) fn on_rows_read_again(&self) {
        let mut oracle = self.world.oracle();
        oracle.allow_duplicates();
        for (_, row) in self.committed_rows().filter(|(_, row)| row.is_deleted) {
            oracle.allow_passing(row.number);
        }
    }
}
