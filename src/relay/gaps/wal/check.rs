//! Observes the server for the tracker, and stores its checkpoints.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::stored::PublicationCheckpoint;
use super::stores::Access;
use super::tracker::outdates;
use super::{Gaps, Occasion, State, Stored, Tracker, WalStore};
use crate::clock;
use crate::model::{Cause, ErrorChain, Lsn, Timestamp};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{Gap, GapKind, Skipped};
use crate::source::postgres::{
    Observation, STATS_DELAY, SlotRecord, SlotSession, SourceError, TimelineSwitch,
    ignore_deferrable_error,
};

/// The timeout for storing the final position.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for the offsets topic, which has to be read first, over new connections.
const FINAL_TOPIC_TIMEOUT: Duration = Duration::from_secs(4);

impl Gaps {
    /// Observes the server, opens the gaps that this reveals, and stores what is due.
    pub(in crate::relay) async fn check(
        &self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        // A start may wait for the brokers, and each check would make its observation obsolete.
        let is_starting = self.0.start.try_lock().is_err();
        let has_facts = self.retains_wal().is_some();
        if is_starting || !has_facts {
            return Ok(());
        }

        let (opened, now) = self.judge(database, Occasion::Check).await?;
        self.report(database, Occasion::Check, opened, &now).await
    }

    /// Like [`Self::check`], but also judges the slot, which this process is about to read. `is_takeover`
    /// says that it has just watched another relay release the slot.
    ///
    /// # Errors
    /// Fails with [`Failure::SlotTaken`] if another relay has been faster.
    pub(in crate::relay) async fn start(
        &self,
        database: &dyn SlotSession,
        is_takeover: bool,
    ) -> Result<(), Failure> {
        let _start = self.0.start.lock().await;
        // This comes first, so that the state is at least as new as the offset.
        self.recall_own_offset(database).await?;

        let occasion = Occasion::Start { is_takeover };
        let (opened, now) = self.judge(database, occasion).await?;
        if is_held_by_relay(&now) {
            return Err(Failure::SlotTaken);
        }
        Ok(self.report(database, occasion, opened, &now).await?)
    }

    /// Stores what is due after an observation, and shows the gaps that it has opened.
    async fn report(
        &self,
        database: &dyn SlotSession,
        occasion: Occasion,
        mut opened: Vec<Gap>,
        now: &Observation,
    ) -> Result<(), SourceError> {
        let mut outcome = Ok(());
        let is_left_to_sync = occasion == Occasion::Check && self.store().is_topic();
        if now.publication.is_some() && !is_left_to_sync {
            outcome = self.store_due(database, occasion).await;
        }
        opened.retain(|gap| {
            self.tracker()
                .gaps()
                .any(|open| open.id == gap.id && !open.is_tentative)
        });
        self.log_opened(&opened);
        self.publish();
        self.0.is_checked.notify_one();
        outcome
    }

    /// Passes an observation to the tracker, and returns it with the gaps that it reveals. Stores nothing.
    pub(super) async fn judge(
        &self,
        database: &dyn SlotSession,
        occasion: Occasion,
    ) -> Result<(Vec<Gap>, Observation), SourceError> {
        loop {
            let generation = self.0.generation.load(Ordering::Relaxed);
            let mut now = self.observe(database).await?;
            let mut state = self.read_state(database, occasion).await?;
            if occasion != Occasion::Check && self.may_have_stale_reads(&now, &state) {
                sleep(STATS_DELAY).await;
                now = self.observe(database).await?;
                state = self.read_state(database, occasion).await?;
            }
            if occasion != Occasion::Check {
                now.timelines = self.read_new_timelines(database, &now, &state).await?;
            }
            if let Some(publication) = &mut now.publication {
                let xids = self.tracker().changes_to_examine(publication, now.next_xid);
                if !xids.is_empty() {
                    publication.writes = database.catalog_writes(&xids).await?;
                }
            }

            let has_fingerprint = self.tracker().fingerprint.is_some();
            let predates_slot =
                !has_fingerprint && !database.horizon(self.source()).await?.changed_since_slot;
            let mut tracker = self.tracker();
            if self.0.generation.load(Ordering::Relaxed) == generation {
                self.0.generation.fetch_add(1, Ordering::Relaxed);
                load(&mut tracker, &now, state);
                let store = self.store();
                tracker.may_be_stale = store.has_named_topic() && store.is_topic_unread();
                let opened = tracker.observe(&now, occasion, predates_slot);
                return Ok((opened, now));
            }
        }
    }

    fn log_opened(&self, gaps: &[Gap]) {
        for gap in gaps {
            if let GapKind::Ongoing(problem) = gap.kind() {
                tracing::warn!(
                    "Gap {} opened: {}. The other outboxes are still delivered. {problem}",
                    gap.id,
                    gap.describe()
                );
                continue;
            }
            tracing::warn!(
                "Gap {} opened: {}. Delivery continues, and the outbox will be audited for that period.{}",
                gap.id,
                gap.describe(),
                match self.can_store() {
                    true => String::new(),
                    false => format!(
                        " This role cannot store the gap. If outboxd exits before it logs the result, run: {}",
                        gap.command(&self.0.config, false)
                    ),
                }
            );
        }
    }

    /// Stores what is due. Only the loss of the session is an error, because delivery comes first.
    pub(super) async fn store_due(
        &self,
        database: &dyn SlotSession,
        occasion: Occasion,
    ) -> Result<(), SourceError> {
        let write = async {
            let interruption = self.tracker().due_interruption();
            if let Some(interruption) = interruption {
                let change = |stored: &mut Stored| interruption.add_to(stored);
                self.store().amend(database, change).await?;
                self.tracker_for_change().ledger.on_written(change);
            }
            let due = self.tracker().due_checkpoint(occasion);
            match due {
                Some(checkpoint) => self.save(database, checkpoint).await,
                None => Ok(()),
            }
        };

        let result = write.await;
        if let Err(error) = &result
            && !error.class().is_transient()
        {
            let mut tracker = self.tracker();
            if tracker.ledger.write_failure.is_none() {
                tracing::warn!(cause = %Cause::StateNotStored, "Delivery continues, but gaps are not stored: {error}.");
            }
            tracker.ledger.on_refused(error.to_string());
        }
        ignore_deferrable_error(result)
    }

    async fn observe(&self, database: &dyn SlotSession) -> Result<Observation, SourceError> {
        let asked_at = clock::wall_time();
        let observation = database.observe(self.source(), &self.table_ids()).await?;

        let time = Timestamp::from_unix_micros(observation.time.saturating_mul(1000));
        self.0.status.record_database_time(time, asked_at);
        Ok(observation)
    }

    /// Returns the server's timeline history if it may have been promoted since a relay last read the
    /// slot. A promoted server has its own statistics, unless it was copied from a stopped one.
    async fn read_new_timelines(
        &self,
        database: &dyn SlotSession,
        now: &Observation,
        state: &State,
    ) -> Result<Vec<TimelineSwitch>, SourceError> {
        let records = [
            state.stored.record.clone(),
            self.tracker().anchor().cloned(),
        ];
        if records
            .iter()
            .flatten()
            .all(|it| it.reads.since == now.reads.since)
        {
            return Ok(Vec::new());
        }
        self.read_timelines(database).await
    }

    pub(super) async fn read_timelines(
        &self,
        database: &dyn SlotSession,
    ) -> Result<Vec<TimelineSwitch>, SourceError> {
        match self
            .servers()
            .timeline_history(self.source(), database.server())
            .await
        {
            // The end of recovery then stands in for the fork.
            Err(error) if !error.class().is_transient() => Ok(Vec::new()),
            history => history,
        }
    }

    /// Reads the state after an observation. In this order, it includes the first checkpoint of any
    /// replica whose progress was observed.
    async fn read_state(
        &self,
        database: &dyn SlotSession,
        occasion: Occasion,
    ) -> Result<State, SourceError> {
        if occasion == Occasion::Check {
            return self.store().read(database).await;
        }

        let state = self.store().refresh(database).await?;
        match state.access {
            Access::Unavailable(reason) => Err(SourceError::NotYet(reason)),
            _ => Ok(state),
        }
    }

    /// Returns whether the slot looks unread although it has moved, which may only mean that the
    /// statistics lag.
    fn may_have_stale_reads(&self, now: &Observation, state: &State) -> bool {
        let known = state
            .stored
            .record
            .clone()
            .or_else(|| self.tracker().anchor().cloned());
        let positions = known.zip(now.slot.as_ref());
        now.reads.transactions == 0
            && positions.is_some_and(|(known, slot)| slot.confirmed > known.confirmed)
    }

    /// Stores a checkpoint, and the gaps that are not stored yet.
    async fn save(
        &self,
        database: &dyn SlotSession,
        (checkpoint, record): (PublicationCheckpoint, SlotRecord),
    ) -> Result<(), SourceError> {
        let gaps = self.tracker().ledger.unstored.clone();
        let period = self.tracker().ledger.unverified.clone();
        let moved_back_from = self.tracker().moved_back_from.map(Lsn::offset);
        let covered = self.tracker().covered_note();
        let change = |stored: &mut Stored| {
            self.tracker().adopt_interruption(stored);
            let writer = stored.gaps.checkpoint.as_ref().map(|old| old.writer);
            let has_successor = writer.is_some_and(|writer| writer != checkpoint.writer)
                && !stored.record.iter().any(|other| outdates(&record, other));
            // A final position is wrong once another process has started from it.
            if !record.is_last || !has_successor {
                stored.gaps.replace_checkpoint(checkpoint.clone());
                stored.record = Some(record.clone());
                let start = stored.gaps.moved_back_from.max(moved_back_from);
                stored.gaps.moved_back_from = start.filter(|lsn| record.confirmed.offset() < *lsn);
            }
            if stored.gaps.unpublished == covered {
                stored.gaps.unpublished = None;
            }
            stored.is_marked |= self.0.needs_marker.load(Ordering::Relaxed);
            gaps.iter().for_each(|gap| stored.gaps.put(gap));
            period.iter().for_each(|period| stored.gaps.include(period));
        };

        let stored = if record.is_last {
            self.store().amend(database, change).await?
        } else {
            self.store().update(database, change).await?
        };
        self.tracker_for_change().on_saved(stored, &gaps);
        let is_saved = |own: &mut Gap| Some(&*own) == period.as_ref();
        self.tracker().ledger.unverified.take_if(is_saved);
        self.publish();
        Ok(())
    }

    /// Stores the position at which this process has left the slot, if it was the last to hold it.
    pub(in crate::relay) async fn save_final_position(&self) {
        if self.tracker().unstored_final_record().is_none() {
            return;
        }

        let write = async {
            let database = self.connect().await?;
            let now = self.observe(&*database).await?;
            let state = self.store().read(&*database).await?;
            let checkpoint = {
                let mut tracker = self.tracker_for_change();
                load(&mut tracker, &now, state);
                tracker.note_unpublished();
                tracker.final_checkpoint(&now)
            };
            match checkpoint {
                Some(checkpoint) => self.save(&*database, checkpoint).await,
                None => Ok(()),
            }
        };
        let limit = if self.store().is_topic() {
            FINAL_TOPIC_TIMEOUT
        } else {
            FINAL_WRITE_TIMEOUT
        };
        let reason = match timeout(limit, write).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => ErrorChain(&error).to_string(),
            Err(_) => "its store has not responded in time".to_owned(),
        };
        tracing::info!(
            "The slot's final position was not stored, so the next start may audit as after a crash: {reason}."
        );
    }
}

pub(super) fn is_held_by_relay(now: &Observation) -> bool {
    now.slot.as_ref().is_some_and(|slot| slot.is_held_by_relay)
}

fn load(tracker: &mut Tracker, now: &Observation, state: State) {
    if now.publication.is_none() {
        return;
    }
    match state.access {
        Access::Writable => tracker.load(state.stored, true),
        Access::NoStore => tracker.load(state.stored, false),
        Access::Denied(reason) => {
            tracker.load(state.stored, false);
            tracker.ledger.write_failure = Some(reason);
        }
        Access::Unavailable(_) => {}
    }
}

/// Records what `outboxd skip` has passed, so that no audit reports it as missing. If the command
/// has advanced the slot past a transaction, also records that position, so that no gap opens.
pub(in crate::relay) async fn record_skip(
    database: &dyn SlotSession,
    store: &WalStore,
    skipped: &Skipped,
) -> Result<(), SourceError> {
    let slot = database.slot_facts(&store.config().source.slot).await?;
    let position = slot.and_then(|slot| slot.confirmed_flush_lsn);
    let position = position.filter(|_| skipped.event.is_none());
    let change = |stored: &mut Stored| {
        stored.gaps.add_skip(skipped);
        if let (Some(record), Some(position)) = (&mut stored.record, position) {
            record.confirmed = position;
        }
    };
    ignore_deferrable_error(store.update(database, change).await.map(drop))
}
