//! Decides when the tracker's state is stored.

use super::{Occasion, Tracker};
use crate::model::{Lsn, Xid};
use crate::relay::gaps::ledger::{Gap, GapBoundary};
use crate::relay::gaps::wal::stored::{PublicationCheckpoint, Stored};
use crate::source::postgres::{Observation, SlotRecord};

/// The interval between checkpoints while events flow. Each is a DDL statement, but the audit after
/// a crash has to cover the time since the last one.
const CHECKPOINT_INTERVAL_MS: i64 = 10 * 60 * 1000;

impl Tracker {
    /// Returns the checkpoint to store while this process reads the slot or has found it lost, if one is due.
    pub(in crate::relay::gaps::wal) fn due_checkpoint(
        &self,
        occasion: Occasion,
    ) -> Option<(PublicationCheckpoint, SlotRecord)> {
        let is_reader =
            occasion != Occasion::Check || self.is_streaming() && self.anchor.own().is_some();
        let has_new_loss = self.is_held && !self.ledger.unstored.is_empty();
        let mark = self.passed.clone().filter(|_| is_reader || has_new_loss)?;
        let comment = self.ledger.stored()?;
        let (Some(stored), Some(record)) = (&comment.gaps.checkpoint, &comment.record) else {
            return self.checkpoint(mark);
        };
        let is_old = mark.time.zip(stored.mark.time);
        let is_old = is_old.is_some_and(|(new, old)| new - old >= CHECKPOINT_INTERVAL_MS);
        let has_reached_target = self
            .checkpoint_target
            .is_some_and(|target| stored.mark.lsn <= target && target < mark.lsn);
        let has_other_tables = self.outboxes.known.as_ref().is_some_and(|known| {
            !stored
                .tables
                .as_ref()
                .is_some_and(|stored| stored.has_same_tables(known))
        });
        let is_due = stored.writer != self.settings.writer
            || record.is_last
            || stored.is_held != self.is_held
            || stored.timeline != self.timeline
            || self
                .anchor()
                .is_some_and(|now| now.reads.since != record.reads.since)
            || stored.fingerprint != self.fingerprint
            || stored.routing != Some(self.routing_since(&mark))
            || stored.operations.unwrap_or_default() != self.operations.streamed
            || has_other_tables
            || stored.mark.witnesses.len() < mark.witnesses.len()
            || self.is_stored_witness_gone
            || !self.ledger.unstored.is_empty()
            || self.ledger.unverified.is_some()
            || has_reached_target
            || is_old && self.streamed.has_events_from(Lsn::new(stored.mark.lsn));
        self.checkpoint(mark).filter(|_| is_due)
    }

    /// Returns the position at which this process has left the slot, unless that is stored already.
    pub(in crate::relay::gaps::wal) fn unstored_final_record(&self) -> Option<&SlotRecord> {
        let own = self.anchor.own().filter(|own| own.is_last)?;
        let mut stored = self.ledger.stored()?.record.iter();
        let is_stored = stored.any(|record| record.is_last && record.confirmed == own.confirmed);
        (!is_stored).then_some(own)
    }

    /// Returns the checkpoint to store after leaving the slot, unless another process has taken over.
    pub(in crate::relay::gaps::wal) fn final_checkpoint(
        &self,
        now: &Observation,
    ) -> Option<(PublicationCheckpoint, SlotRecord)> {
        let (slot, publication) = (now.slot.as_ref()?, now.publication.as_ref()?);
        let anchor = self.unstored_final_record()?;
        // The server may not have noticed yet that the stream is closed.
        let is_free = slot.holder.is_none() || slot.holder == self.phase.pid();
        if !is_free || slot.confirmed > anchor.confirmed {
            return None;
        }

        // With the new server's statistics, the next process would not notice a failover, and would trust a
        // position and transaction ids that are being used again. The end of recovery cannot rule that out,
        // because the server may have recovered or restarted again.
        if anchor.reads.since != now.reads.since {
            return None;
        }

        let is_vouched =
            !self.is_unpublished && self.fingerprint.as_ref() == Some(&publication.fingerprint);
        let mut mark = self.mark_before(anchor.confirmed);
        if is_vouched && now.log_end <= anchor.confirmed {
            mark = self.witnessed_mark(now, Some(&mark));
        }
        let position = Lsn::new(mark.xid_lsn);
        if self.streamed.is_complete_from(position) && !self.streamed.has_events_from(position) {
            mark.xid_lsn = anchor.confirmed.offset();
        }
        let (checkpoint, mut record) = self.checkpoint(mark)?;
        record.reads = now.reads.clone();
        Some((checkpoint, record))
    }

    /// Takes over the store as it is after an attempt to write a checkpoint with these gaps.
    pub(in crate::relay::gaps::wal) fn on_saved(&mut self, stored: Stored, gaps: &[Gap]) {
        // Another process has started, so this one's position is no longer the final one.
        let mut checkpoint = stored.gaps.checkpoint.iter();
        if checkpoint.any(|checkpoint| checkpoint.writer != self.settings.writer) {
            self.load(stored.clone(), true);
        }
        self.ledger.on_saved(stored, gaps);
        self.is_stored_witness_gone = false;
    }

    fn checkpoint(&self, mark: GapBoundary) -> Option<(PublicationCheckpoint, SlotRecord)> {
        let record = SlotRecord {
            oldest_running: mark.xid.map_or(Xid::NONE, Xid),
            ..self.anchor()?.clone()
        };
        let checkpoint = PublicationCheckpoint {
            writer: self.settings.writer,
            destination: self.settings.destination,
            routing: Some(self.routing_since(&mark)),
            fingerprint: self.fingerprint.clone(),
            mark,
            tables: self.outboxes.known.clone(),
            timeline: self.timeline,
            role: Some(self.settings.role),
            address: Some(self.settings.address),
            is_retired: false,
            is_held: self.is_held,
            is_lost: false,
            observed_at: self.observed_at,
            operations: Some(self.operations.streamed)
                .filter(|streamed| !streamed.is_inserts_only()),
        };
        Some((checkpoint, record))
    }
}
