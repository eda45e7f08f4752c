//! Which slots are in use, and by which connectors (rules R8 and R17).

use super::WalStore;
use super::import::latest;
use crate::model::{Lsn, PublicationName};
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{
    RecordedSlot, SlotRecord, SlotSession, SourceError, SourceOptions, StreamFacts,
    ignore_deferrable_error, recorded_owners,
};

impl WalStore {
    /// Records that the slot exists, which tells its loss from a first start. If the store refuses that
    /// or is locked, a later check tries again.
    pub(crate) async fn mark_slot(&self, database: &dyn SlotSession) -> Result<(), SourceError> {
        let update = self.update(database, |stored| stored.is_marked = true);
        ignore_deferrable_error(update.await.map(drop))
    }

    /// Records that the slot is lost, before another one takes its name, at the `held` position if there is
    /// one. After a crash of the server, nothing else would tell that slot from one which a killed relay has read.
    pub(in crate::relay) async fn record_loss(
        &self,
        database: &dyn SlotSession,
        held: Option<Lsn>,
    ) -> Result<(), SourceError> {
        let update = self.update(database, |stored| {
            // A held position is stored together with its gap.
            let has_gap = held.is_some() && stored.position() == held;
            if let Some(mut checkpoint) = stored.gaps.checkpoint.clone()
                && !checkpoint.is_lost
                && !has_gap
            {
                checkpoint.is_lost = true;
                stored.gaps.replace_checkpoint(checkpoint);
            }
        });
        update.await.map(drop)
    }

    /// Records the position of the copy that is about to replace the slot, so that losing the copy opens
    /// a gap. An earlier record stays, because it may be the only evidence of such a loss.
    pub(crate) async fn record_copy(
        &self,
        database: &dyn SlotSession,
        copy: &SourceOptions,
    ) -> Result<(), SourceError> {
        let now = database.observe(copy, &[]).await?;
        let log_end = now.log_end.offset();
        let record = now.slot.and_then(|slot| {
            Some(SlotRecord {
                confirmed: slot.confirmed,
                oldest_running: slot.catalog_xmin?,
                reads: now.reads,
                is_last: false,
            })
        });

        let update = self.update(database, |stored| {
            stored.record = stored.record.take().or_else(|| record.clone());
            stored.gaps.moved_back_from = Some(log_end);
        });
        ignore_deferrable_error(update.await.map(drop))
    }

    /// Returns whether to mark a slot that another tool has created. The marker also asserts that the
    /// publication predates the slot.
    pub(in crate::relay) fn should_mark(&self, stream: &StreamFacts, stored: &Stored) -> bool {
        let mut publication = stream.publication.iter();
        self.can_store()
            && !stored.is_marked
            && publication.any(|facts| facts.older_than_slot == Some(true))
    }

    /// Records the slot's connector, unless the store refuses that or is locked.
    pub(crate) async fn record_owner(
        &self,
        database: &dyn SlotSession,
        may_replace: bool,
    ) -> Result<(), SourceError> {
        let update = self.update(database, |stored| {
            if may_replace || stored.owner.is_none() {
                stored.owner = Some(self.config().identity());
            }
        });
        ignore_deferrable_error(update.await.map(drop))
    }

    /// Takes the slot over from another connector.
    pub(crate) async fn replace_owner(
        &self,
        database: &dyn SlotSession,
    ) -> Result<(), SourceError> {
        let update = self.update(database, |stored| {
            stored.owner = Some(self.config().identity())
        });
        update.await.map(drop)
    }

    /// Returns the slots whose connector is on record in any comment of the database, or in the topic
    /// as it was last read.
    pub(in crate::relay) async fn recorded_slots(
        &self,
        database: &dyn SlotSession,
    ) -> Result<Vec<RecordedSlot>, SourceError> {
        let configured = &self.config().source.publication;
        let mut slots = database.recorded_slots().await?;
        let comments = self.comments(database).await?;
        slots.retain(|slot| {
            comments
                .own
                .iter()
                .all(|own| own.publication != slot.publication)
        });

        let topic = self.topic(&comments).known().unwrap_or_default();
        let texts = comments.own.iter().flat_map(|comment| &comment.text);
        let texts = texts
            .chain([&topic.text])
            .chain(topic.others.iter().flatten());
        for (name, owner) in texts.flat_map(|text| recorded_owners(text)) {
            let (current, mut formers) = self.parts(&comments, &name);
            let publication = latest(&current, &formers).origin.publication;
            let publication = publication
                .and_then(|name| PublicationName::new(name).ok())
                .unwrap_or_else(|| configured.clone());

            // The state may since have moved into that publication's own comment.
            let is_replaced = |slot: &mut RecordedSlot| {
                slot.name == name && [configured, &publication].contains(&&slot.publication)
            };
            let replaced = slots.extract_if(.., is_replaced);
            let others = replaced.filter(|slot| slot.publication != *configured);
            formers.extend(others.map(|slot| Stored::parse(Some(&slot.comment), &name)));

            let stored = latest(&current, &formers);
            slots.push(RecordedSlot {
                comment: stored.write_into("", &name).into(),
                owner: stored.owner.unwrap_or(owner),
                name,
                publication,
            });
        }
        Ok(slots)
    }
}
