//! The slots that a connector has used under another `slot.name`.
//!
//! A new slot would begin after the events that wait in the old one. It is therefore copied from that
//! one, together with its gaps and its known outboxes. The old slot is reported, and never dropped.

use super::failover::apply_failover;
use super::situation::Predecessor;
use super::slot_guard::recognise_destination;
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, SlotName, advice, format_size, sql};
use crate::relay::gaps::ledger::KnownTables;
use crate::relay::gaps::wal::{Stored, WalStore};
use crate::source::advisory::Advisory;
use crate::source::postgres::findings::idle_slot;
use crate::source::postgres::{
    RecordedSlot, SlotFacts, SlotSession, SourceError, SourceOptions, StreamFacts,
    ignore_deferrable_error,
};

/// A slot on record that has no reader, or whose connector resembles this one.
struct FormerSlot {
    record: RecordedSlot,
    stored: Stored,
    /// The slot or else its holding or recovery slot, if any exists.
    existing: Option<(SlotName, SlotFacts)>,
    /// Whether the same connector has read it, with the same publication and destination.
    is_own: bool,
    /// Whether its connector differs from this one in at most one of its name, tables and destination.
    is_similar: bool,
}

#[derive(Default)]
pub(super) struct FormerSlots {
    recorded: Vec<FormerSlot>,
    /// The other slots that have neither a reader nor a record.
    unrecorded: Vec<SlotName>,
    has_store: bool,
    has_named_topic: bool,
    /// The finding that the slots without a reader could not be listed, if that is so.
    pub(super) unknown: Vec<Finding>,
}

impl FormerSlot {
    fn facts(&self) -> Option<&SlotFacts> {
        self.existing.as_ref().map(|(_, facts)| facts)
    }

    fn position(&self) -> Option<Lsn> {
        self.facts()?.confirmed_flush_lsn
    }

    /// Returns whether it can have events of today's outboxes.
    fn is_relevant(&self, stream: &StreamFacts) -> bool {
        let has_outbox = |known: &KnownTables| {
            stream
                .tables
                .iter()
                .any(|outbox| known.contains(&outbox.table.name))
        };
        self.is_similar || self.stored.gaps.known_tables().is_some_and(has_outbox)
    }

    /// Returns the warning for a slot that nothing reads. `own` is the state of the configured one.
    fn check_abandoned(&self, own: &Stored) -> Option<Finding> {
        let (name, facts) = self.existing.as_ref().filter(|(_, facts)| !facts.active)?;
        let retained = format_size(facts.retained_bytes().unwrap_or_default());
        let fact = format!("Replication slot {name} has no reader, and retains {retained} of WAL.");
        let drop_slot = format!("SELECT pg_drop_replication_slot('{name}');");

        let finding = if own.gaps.continues.contains(&self.record.name.to_string()) {
            let message = format!("{fact} This connector has continued from its position.");
            Finding::warning(message, sql(drop_slot))
        } else {
            let RecordedSlot {
                name,
                owner,
                publication,
                ..
            } = &self.record;
            Finding::warning(
                format!(
                    "{fact} Connector {} has read it, and this one does not send the events that were waiting in it.",
                    owner.name().unwrap_or_default()
                ),
                advice(format!(
                    "do nothing if that connector is only restarting; otherwise, to send the events, run it with \
                     slot.name={name} and publication.name={publication} until it has caught up; if the slot is then \
                     no longer needed: {drop_slot}"
                )),
            )
        };
        Some(finding.with_cause(Cause::SlotAbandoned))
    }
}

impl FormerSlots {
    /// Finds the other slots that the connector may have used.
    pub(super) async fn find(
        database: &dyn SlotSession,
        store: &WalStore,
    ) -> Result<Self, SourceError> {
        Self::search(database, store, false).await
    }

    /// Like [`Self::find`], but asks the brokers whether another address leads to them too.
    pub(super) async fn find_for_start(
        database: &dyn SlotSession,
        store: &WalStore,
        stream: &StreamFacts,
    ) -> Result<Self, SourceError> {
        Self::search(database, store, stream.slot.is_none()).await
    }

    /// Returns whether the same connector has read one of the slots.
    pub(super) fn has_own(&self) -> bool {
        self.recorded.iter().any(|slot| slot.is_own)
    }

    async fn search(
        database: &dyn SlotSession,
        store: &WalStore,
        asks_brokers: bool,
    ) -> Result<Self, SourceError> {
        let config = store.config();
        let records = store.recorded_slots(database).await?;
        let mut unknown = Vec::new();
        let idle = database.idle_slots().await;
        let idle = idle.or_unknown("for slots without a reader", &mut unknown)?;

        let mut unrecorded = idle.clone().unwrap_or_default();
        for known in records
            .iter()
            .map(|record| &record.name)
            .chain([&config.source.slot])
        {
            unrecorded.retain(|slot| {
                slot != known && *slot != known.holding() && *slot != known.recovery()
            });
        }

        let own = config.identity();
        let mut slots = Vec::new();
        for mut record in records {
            if record.name == config.source.slot {
                continue;
            }

            let stored = Stored::parse(Some(&record.comment), &record.name);
            if asks_brokers && !own.compare(&record.owner).rows {
                recognise_destination(&mut record.owner, &stored, config).await;
            }
            let difference = own.compare(&record.owner);
            let changes = [difference.name, difference.tables, difference.destination];
            let is_similar = changes.iter().filter(|has_changed| **has_changed).count() <= 1;
            if !is_similar
                && idle
                    .as_ref()
                    .is_some_and(|idle| !idle.contains(&record.name))
            {
                continue;
            }

            let existing = find_existing(database, &record.name).await?;
            // A connector with another name that is still running has not been renamed.
            let is_sibling = difference.name && existing.iter().any(|(_, facts)| facts.active);
            slots.push(FormerSlot {
                is_similar,
                is_own: is_similar && !difference.rows && !difference.destination && !is_sibling,
                record,
                stored,
                existing,
            });
        }
        Ok(Self {
            recorded: slots,
            unrecorded,
            has_store: store.can_store(),
            has_named_topic: store.has_named_topic(),
            unknown,
        })
    }

    /// Returns the latest of the connector's own slots, if the configured one has yet to be created.
    fn predecessor(&self, stream: &StreamFacts, own: &Stored) -> Option<&FormerSlot> {
        let is_new = own.is_blank();
        // If only the note of a first start is left, its loss must open a gap.
        let has_state = |slot: &&FormerSlot| {
            slot.position().is_some() || is_new && slot.stored.gaps.first_start.is_some()
        };
        let candidates = self
            .recorded
            .iter()
            .filter(|slot| slot.is_own && stream.slot.is_none());
        candidates.filter(has_state).max_by_key(|slot| {
            let renames = slot.stored.gaps.continues.len();
            (slot.position().is_some(), renames, slot.position())
        })
    }

    pub(super) fn judge_predecessor(&self, stream: &StreamFacts, own: &Stored) -> Predecessor {
        match self.predecessor(stream, own) {
            None => Predecessor::None,
            Some(former) if former.facts().is_some_and(SlotFacts::is_lost) => Predecessor::Lost,
            Some(_) => Predecessor::Usable,
        }
    }

    /// Returns the state that the configured slot will take over, if any.
    pub(super) fn inherited_state(&self, stream: &StreamFacts, own: &Stored) -> Option<&Stored> {
        self.predecessor(stream, own).map(|former| &former.stored)
    }

    /// Says what will become of the predecessor, and reports the other slots that nothing reads.
    pub(super) fn findings(
        &self,
        stream: &StreamFacts,
        own: &Stored,
        source: &SourceOptions,
    ) -> Vec<Finding> {
        let predecessor = self.predecessor(stream, own);
        let check = |slot: &FormerSlot| match predecessor {
            Some(former) if former.record.name == slot.record.name => describe(former, source),
            _ => slot.check_abandoned(own),
        };
        let relevant = self.recorded.iter().filter(|slot| slot.is_relevant(stream));
        let mut findings = Vec::from_iter(relevant.filter_map(check));

        // Any of these may be the connector's own if it leaves no record, or if the record can be in a
        // topic that a start with a new slot and a new publication does not wait for.
        let is_new = stream.slot.is_none() && stream.publication.is_none();
        let may_be_own = !self.has_store || is_new && self.has_named_topic;
        let unrecorded = self.unrecorded.iter().filter(|_| may_be_own);
        findings.extend(unrecorded.map(|slot| idle_slot(slot, &format!("slot.name={slot}"))));
        findings.extend(self.unknown.iter().cloned());
        findings
    }

    /// Creates the configured slot, or its holding slot, from the predecessor. The session must have
    /// claimed it.
    pub(super) async fn continue_from_predecessor(
        &self,
        database: &dyn SlotSession,
        stream: &StreamFacts,
        own: &Stored,
        store: &WalStore,
    ) -> Result<(), SourceError> {
        let holding_slot = store.config().source.slot.holding();
        let Some(former) = self.predecessor(stream, own) else {
            return Ok(());
        };
        // It can only have been created while the topic was unavailable, so the predecessor is earlier.
        if former.existing.is_some() && database.slot_facts(&holding_slot).await?.is_some() {
            database.drop_slot(&holding_slot).await?;
        }

        // The state comes first, because nothing leads back to it once the slot exists.
        let mut state = former.stored.clone();
        state.gaps.continues.push(former.record.name.to_string());
        if former.facts().is_some_and(|facts| facts.active) {
            state.forget_position();
        }
        match store
            .update(database, |stored| stored.inherit(&state))
            .await
        {
            Err(error) if error.class().is_transient() => return Err(error),
            result => ignore_deferrable_error(result.map(drop))?,
        }

        match &former.existing {
            None => {}
            Some((name, _)) if *name != former.record.name.holding() => {
                copy(database, name, store).await?
            }
            Some((name, _)) => database.copy_slot(name, &holding_slot).await?,
        }
        Ok(())
    }
}

async fn find_existing(
    database: &dyn SlotSession,
    slot: &SlotName,
) -> Result<Option<(SlotName, SlotFacts)>, SourceError> {
    for name in [slot.clone(), slot.holding(), slot.recovery()] {
        let facts = database.slot_facts(&name).await?;
        // A database that was built from a dump has the comment of another one.
        if let Some(facts) = facts.filter(|facts| facts.database.as_ref() == Some(&facts.here)) {
            return Ok(Some((name, facts)));
        }
    }
    Ok(None)
}

fn describe(predecessor: &FormerSlot, source: &SourceOptions) -> Option<Finding> {
    let old = &predecessor.record.name;
    let new = &source.slot;
    let (_, facts) = predecessor.existing.as_ref()?;
    if !facts.is_lost() {
        return Some(Finding::ok(format!(
            "This connector has used replication slot {old}; `run` will create {new} at its position."
        )));
    }

    let finding = Finding::error(
        format!(
            "This connector has used replication slot {old}, which is lost. Slot {new} would leave out its events \
             without a trace."
        ),
        advice(format!(
            "set slot.name={old} again, and follow what `outboxd check FILE` then prints"
        )),
    );
    Some(finding.with_cause(Cause::PositionLost))
}

/// Creates the configured slot, and marks it as used.
async fn copy(
    database: &dyn SlotSession,
    former: &SlotName,
    store: &WalStore,
) -> Result<(), SourceError> {
    let source = &store.config().source;
    let slot = &source.slot;
    database.copy_slot(former, slot).await?;
    tracing::info!("Created replication slot {slot} at the position of {former}, which is kept.");

    apply_failover(database, source, slot).await?;

    store.mark_slot(database).await
}
