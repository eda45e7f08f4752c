//! The publication with which the slot was read before `publication.name` was changed.
//!
//! The server applies a publication as it was when each row was written. A new one therefore lacks
//! the events that were already waiting, and the old one must be used until they have been sent.

use super::findings::{check_omitted_operations, check_publishable};
use crate::model::finding::Finding;
use crate::model::{Cause, Xid, advice, sql};
use crate::relay::gaps::ledger::GapLedger;
use crate::relay::gaps::wal::{Stored, WalStore};
use crate::source::postgres::{
    Database, Observation, Pending, RecordedSlot, SlotSession, SourceError, SourceOptions,
    StreamFacts, ignore_deferrable_error, publication_creation,
};

pub(super) struct FormerPublication {
    record: RecordedSlot,
    pub(super) stored: Stored,
    /// Whether the new publication is shown to have every waiting event. `None` leaves that to gap detection.
    is_covered: Option<bool>,
}

impl FormerPublication {
    /// Returns the publication with which the slot was last read, unless that is the configured one.
    pub(super) async fn find(
        database: &dyn SlotSession,
        store: &WalStore,
        stream: &StreamFacts,
        own: &Stored,
    ) -> Result<Option<Self>, SourceError> {
        let source = &store.config().source;
        let Some(slot) = &stream.slot else {
            return Ok(None);
        };

        let records = store.recorded_slots(database).await?;
        let Some((record, stored)) = find_last_used(own, records, source) else {
            return Ok(None);
        };

        let is_covered = match &stream.publication {
            None => Some(false),
            Some(_) if slot.active || slot.is_lost() => None,
            Some(_) => {
                let session = Database::connect_to(source, database.server()).await?;
                match compare_pending(&session, stream, source, &record).await? {
                    Some(is_covered) => Some(is_covered),
                    None if check_omitted_operations(stream, source).is_none()
                        && predates_slot(&observe(database, stream, source).await?) =>
                    {
                        Some(true)
                    }
                    // Without a store to record the change, it would be refused at every start.
                    None => store.can_store().then_some(false),
                }
            }
        };
        Ok(Some(Self {
            record,
            stored,
            is_covered,
        }))
    }

    /// Returns whether the configured publication may lack waiting events.
    pub(super) fn is_needed(&self) -> bool {
        self.is_covered == Some(false)
    }

    pub(super) fn refusal(&self, stream: &StreamFacts, source: &SourceOptions) -> Finding {
        if let Some(refusal) = check_publishable(stream, source) {
            return refusal.with_cause(Cause::TableNotCaptured);
        }

        let old = &self.record.publication;
        let new = &source.publication;
        let message = format!(
            "Replication slot {} has been read with publication {old}. Publication {new} cannot have the events \
             that were written before it included their table.",
            source.slot
        );
        let switch = format!(
            "run with publication.name={old} until `outboxd status FILE` shows no pending events, and only then switch to {new}"
        );
        let fix = match stream.publication {
            Some(_) => advice(switch),
            None => sql(format!(
                "{}\n-- then {switch}",
                publication_creation(source, &stream.tables)
            )),
        };
        Finding::error(message, fix).with_cause(Cause::TableNotCaptured)
    }

    /// Moves the slot's gaps and known outboxes to the configured publication.
    pub(super) async fn hand_over(
        &self,
        database: &dyn SlotSession,
        stream: &StreamFacts,
        store: &WalStore,
    ) -> Result<(), SourceError> {
        let source = &store.config().source;
        let current = observe(database, stream, source).await?.publication;
        let current = current.filter(|_| self.is_covered == Some(true));

        // Without a fingerprint, gap detection judges the publication by its age.
        let mut state = self.stored.clone();
        state.set_fingerprint(current.map(|publication| publication.fingerprint));
        let update = store.update(database, |stored| {
            // The former publication has taken over any earlier state, and may have closed its gaps.
            if stored.has_checkpoint() {
                stored.gaps.ledger = GapLedger::default();
            }
            stored.inherit(&state);
        });
        ignore_deferrable_error(update.await.map(drop))
    }
}

/// Returns the slot's latest record with its state, if that is under another publication.
fn find_last_used(
    own: &Stored,
    records: Vec<RecordedSlot>,
    source: &SourceOptions,
) -> Option<(RecordedSlot, Stored)> {
    let mut latest = own.clone();
    if latest.is_for_other_publication(source) {
        latest = Stored::default();
    }

    let mut former = None;
    for record in records {
        let stored = Stored::parse(Some(&record.comment), &source.slot);
        let is_other = record.name == source.slot && record.publication != source.publication;
        if is_other && (!latest.has_checkpoint() || stored.is_later_than(&latest)) {
            latest = stored;
            former = Some(record);
        }
    }
    Some((former?, latest))
}

pub(super) async fn observe(
    database: &dyn SlotSession,
    stream: &StreamFacts,
    source: &SourceOptions,
) -> Result<Observation, SourceError> {
    let tables = Vec::from_iter(stream.tables.iter().map(|outbox| outbox.table.id));
    database.observe(source, &tables).await
}

/// Returns whether the publication and its outboxes' entries are older than every waiting event.
///
/// This is a proof, and says no in doubt. `Horizon::changed_since_slot` raises an alarm, so in doubt it
/// assumes the opposite. `PublicationFacts::older_than_slot` only tells that the publication existed.
pub(super) fn predates_slot(now: &Observation) -> bool {
    let oldest_needed = now.slot.as_ref().and_then(|slot| slot.catalog_xmin);
    let Some((publication, oldest_needed)) = now.publication.as_ref().zip(oldest_needed) else {
        return false;
    };

    let entries = publication.entries.iter().map(|(_, xid)| *xid);
    let mut changes = entries.chain([publication.changed_by]);
    !changes.any(|xid| Xid(xid).is_since(oldest_needed, now.next_xid))
}

/// Returns whether the configured publication yields as many waiting events as the former one.
async fn compare_pending(
    database: &Database,
    stream: &StreamFacts,
    source: &SourceOptions,
    former: &RecordedSlot,
) -> Result<Option<bool>, SourceError> {
    const UNDEFINED_OBJECT: &str = "42704";
    let former_source = source.with_publication(&former.publication);

    // The former one comes first, because more events can arrive meanwhile.
    let owed = match database.pending(stream, &former_source).await {
        Ok(Pending::Rows(0)) => return Ok(Some(true)),
        Err(error) if error.class().is_transient() => return Err(error),
        owed => owed.ok(),
    };
    Ok(match (owed, database.pending(stream, source).await) {
        // Before PostgreSQL 18, this is the result of a row that predates the publication.
        (_, Err(error)) if error.sqlstate() == Some(UNDEFINED_OBJECT) => Some(false),
        (Some(Pending::Rows(owed) | Pending::AtLeast(owed)), Ok(Pending::Rows(found))) => {
            Some(found >= owed)
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::PublicationName;
    use crate::relay::wal::findings::samples;

    #[test]
    fn last_publication_is_found_although_a_failover_has_taken_the_position_back() {
        let config = samples::config();
        let slot = &config.source.slot;
        let comment = |position: &str, time: u32| {
            format!(
                "outboxd slot={slot} at={position} xid=1 read=0 system=7 since=0; outboxd gaps of {slot}: \
                 {{\"checkpoint\":{{\"writer\":1,\"destination\":1,\"mark\":{{}},\"observed_at\":{time}}}}}"
            )
        };
        let own = Stored::parse(Some(&comment("0/20", 2)), slot);

        for (position, time, is_last) in [("0/10", 3, true), ("0/20", 2, false), ("0/30", 1, false)]
        {
            let other = RecordedSlot {
                name: slot.clone(),
                owner: config.identity(),
                publication: PublicationName::new("other").unwrap(),
                comment: comment(position, time).into(),
            };
            let found = find_last_used(&own, vec![other], &config.source);
            assert_eq!(found.is_some(), is_last, "{position}");
        }
    }
}
