//! The crash, the failover and the restore of the simulated PostgreSQL.

use super::state::State;
use crate::model::Lsn;
use crate::simulation::fault::Fault;
use crate::source::postgres::TimelineSwitch;

impl State {
    /// Restarts after a crash, with the slot's last saved position.
    pub(super) fn restart(&mut self) {
        self.recover();
        let slot = format_args!("slot at {:X}", self.confirmed);
        self.world.on_effect(slot, Fault::StalePosition);
    }

    /// Promotes a standby with its own copy of the slot. It can lack the last transactions.
    pub(super) fn fail_over(&mut self) {
        let decoded = self.decoded;
        self.lose_transactions(fastrand::usize(..4), "the standby lacks");
        let has_lost_streamed = decoded > self.wal_end;

        self.timelines.push(TimelineSwitch {
            timeline: self.identity().timeline,
            end: Lsn::new(self.wal_end),
            current: 0,
        });
        let current = self.identity().timeline;
        self.timelines
            .iter_mut()
            .for_each(|switch| switch.current = current);
        self.lose_recovery_slot();
        self.recover();
        self.take_slot_of_standby();
        if has_lost_streamed {
            self.allow_repeats();
        }
        self.is_slot_synced = true;
        self.record_new_server(Fault::Failover);
    }

    /// Returns to a copy of the server's files, as from the snapshot of a disk. The timeline stays, and
    /// the copy of a stopped server even keeps its statistics.
    pub(super) fn restore(&mut self) {
        self.lose_transactions(fastrand::usize(1..8), "the copy lacks");
        let statistics = (fastrand::u64(..=self.reads), self.resets);
        self.recover();
        if fastrand::bool() {
            (self.reads, self.resets) = statistics;
            self.recovery_end = None;
        }

        self.restored_at = Some(self.started_at);
        self.allow_repeats();
        self.record_new_server(Fault::Restore);
    }

    /// Lets the events since the slot's position be sent once more.
    fn allow_repeats(&self) {
        let rows = self.rows(self.confirmed..u64::MAX);
        let events = Vec::from_iter(rows.map(|(_, row)| row.number));
        self.world.oracle().on_wal_lost(&events);
    }

    /// Cuts off up to this many transactions, whose positions and IDs are then used again.
    fn lose_transactions(&mut self, count: usize, reason: &str) {
        let start = self
            .timelines
            .last()
            .map_or(0, |switch| switch.end.offset());
        let start = start.max(self.replicated);
        let first_lost = self
            .committed
            .get(self.committed.len().saturating_sub(count));
        let end = first_lost.map_or(self.wal_end, |first| first.commit.max(start));

        let lost = Vec::from_iter(self.rows(end..u64::MAX).map(|(_, row)| row.number));
        self.world.excuse(reason, &lost);

        let kept = self.committed.partition_point(|kept| kept.commit < end);
        let lost = self.committed.drain(kept..);
        let unwritten = lost.filter(|lost| lost.rows[0].0 >= end);
        self.next_xid = unwritten.map(|lost| lost.xid).fold(self.next_xid, u32::min);

        self.wal_end = end;
        self.decoded = self.decoded.min(end);
        self.earlier_positions.retain(|position| *position <= end);
        self.confirmed = self.confirmed.min(end);
        self.loss.since = self.loss.since.map(|since| since.min(end));
        self.lost_position = self.lost_position.map(|lost| lost.min(end));
        self.fail_over_former_slots();
        self.lose_holding_slot();
    }

    /// Skips the events of a slot that was moved back, if the standby has not followed it yet.
    fn take_slot_of_standby(&mut self) {
        let Some(copy) = self.loss.on_standby.take().filter(|_| self.has_slot) else {
            return;
        };

        let skipped = self.rows(self.confirmed..copy);
        let skipped =
            Vec::from_iter(skipped.map(|(transaction, row)| (transaction.xid, row.clone())));
        self.bypassed.extend(skipped);
        self.earlier_positions.clear();
        self.confirmed = self.confirmed.max(copy);
    }

    fn recover(&mut self) {
        let saved = fastrand::usize(..=self.earlier_positions.len());
        self.confirmed = (self.earlier_positions.drain(saved..).next()).unwrap_or(self.confirmed);
        self.hidden_restore = self.restored_at;
        self.open.clear();
        self.holder = None;
        (self.reads, self.resets) = (0, self.resets + 1);
        self.recovery_end = Some(self.wal_end);
        self.started_at = self.world.elapsed().as_millis() as i64;
    }

    fn record_new_server(&self, fault: Fault) {
        let state = format_args!("slot at {:X}, WAL at {:X}", self.confirmed, self.wal_end);
        self.world.on_effect(state, fault);
    }
}
