//! The inventory of a connector that reads the WAL.
//!
//! The connector is first stored as retired, and then its slot goes. The server refuses that if an instance has just started, and until the state is
//! gone too, a start reports the slot as lost. The state is also the proof of whose the slot is, so it
//! stays as long as the slot does.

mod decision;
mod publications;
mod slots;

use std::rc::Rc;

use self::decision::{Decision, Offset, Record, SlotEvidence, decide};
use self::publications::{Publications, is_another};
use self::slots::{add_slot, find_slots, is_claimed};
use crate::config::{OffsetStore, PostgresSettings};
use crate::driver::command::CommandError;
use crate::driver::postgres::teardown::{Sessions, keep_role};
use crate::driver::teardown::{Inventory, TeardownRequest};
use crate::model::{SlotName, quantity};
use crate::relay::wal::Survey;
use crate::relay::{
    ExpectedGap, Failure, GapForecast, GapList, TopicSearch, WalState, WalStore, find_slot_owner,
};
use crate::source::postgres::{Pending, SlotFacts, SourceError};

pub(super) async fn take_inventory(
    config: &PostgresSettings,
    request: &TeardownRequest,
) -> Result<Inventory, CommandError> {
    let mut survey = WalSurvey {
        config,
        sessions: Sessions::open(config, request).await?,
        store: WalStore::for_setup(config),
        inventory: Inventory::default(),
    };
    let outcome = Box::pin(survey.run(request.should_apply)).await;
    outcome.map_err(CommandError::failed)?;

    survey.inventory.hold(survey.sessions);
    Ok(survey.inventory)
}

struct WalSurvey<'c> {
    config: &'c PostgresSettings,
    sessions: Rc<Sessions>,
    store: WalStore,
    inventory: Inventory,
}

impl WalSurvey<'_> {
    async fn run(&mut self, should_claim: bool) -> Result<(), SourceError> {
        let config = self.config;
        let sessions = Rc::clone(&self.sessions);
        let database = &sessions.first;
        let name = &config.source.slot;
        if is_claimed(database, name, should_claim).await? {
            self.inventory.add_use(format!(
                "an instance or `outboxd setup` is creating replication slot {name}; stop it first"
            ));
        }

        let state = Box::pin(self.store.read(database)).await?;
        let recorded = Box::pin(find_slot_owner(database, &self.store)).await?;
        let recorded = recorded.recorded.map(|(owner, _)| owner);
        let owner = recorded.as_ref().or(state.owner());
        let publications = Publications::read(config, Rc::clone(&sessions)).await?;
        let other = owner.filter(|owner| is_another(owner, config)).cloned();
        if let Some(other) = other.or_else(|| publications.find_other_owner(name)) {
            self.inventory.add_use(format!(
                "replication slot {name} belongs to connector {}; use that connector's file, or correct slot.name",
                other.name().unwrap_or_default()
            ));
            return Ok(());
        }

        // A first start would take the state of a former slot for a loss.
        let mut continued = state.continued_slots();
        continued.retain(|former| publications.find_other_owner(former).is_none());
        let mut retired = vec![name.clone()];
        for former in &continued {
            if find_slots(database, former).await?.is_empty() {
                retired.push(former.clone());
            }
        }

        let mut topics = Box::pin(self.store.find_records(database, &state, &retired)).await?;
        let record = Box::pin(self.read_record(&state, owner.is_some(), &topics)).await?;
        let offset = self.classify_offset(&topics);
        let slots = find_slots(database, name).await?;
        let mut keeps_slot = false;
        for (slot, facts) in &slots {
            let decision = decide(SlotEvidence {
                is_active: facts.active,
                has_own_name: slot != name,
                confirmed: facts.confirmed_flush_lsn,
                record,
                offset,
            });
            keeps_slot |= decision != Decision::Remove;
            add_slot(
                &sessions,
                &self.store,
                slot,
                facts,
                decision,
                &mut self.inventory,
            );
        }
        let former_slots = self.add_former_slots(&publications, continued, &retired);
        let keeps_former_slot = Box::pin(former_slots).await?;

        if keeps_slot || keeps_former_slot {
            let what = "the connector's state and offsets, the publication and the role";
            self.inventory
                .keep(what, "they stay as long as the slot", None);
        } else {
            topics.release_traces_of_slot();
            self.inventory.add_topics(std::mem::take(&mut topics));
            publications.add_to(&retired, &mut self.inventory);
            publications.add_unread_comments(&state.stored, &retired, &mut self.inventory);
            let is_shared = publications.is_shared(&retired);
            keep_role(
                database,
                &config.source.user,
                is_shared,
                &mut self.inventory,
            )
            .await?;
        }

        if keeps_slot {
            self.add_held_position(&slots);
            if slots.iter().all(|(_, facts)| !facts.active) {
                Box::pin(self.add_kept_events()).await;
            }
            if record == Record::Unreadable {
                for unread in &topics.unread {
                    let (topic, reason) = (&unread.topic, &unread.reason);
                    self.inventory
                        .add_use(format!("topic {topic} cannot be read: {reason}"));
                }
            }
            return Ok(());
        }

        if self.inventory.has_removals() {
            let has_waited = publications.contains(&name.wait_marker());
            Box::pin(self.add_losses(&state, &slots, has_waited)).await;
        }
        Ok(())
    }

    async fn read_record(
        &self,
        state: &WalState,
        has_owner: bool,
        topics: &TopicSearch,
    ) -> Result<Record, SourceError> {
        // A named topic counts even beside a comment, because it may have the later state.
        if !state.is_known() || self.store.has_named_topic() && !topics.unread.is_empty() {
            return Ok(Record::Unreadable);
        }

        let database = &self.sessions.first;
        let reads = database.observe(&self.config.source, &[]).await?.reads;
        let last = self.store.final_position(database, state);
        Ok(match (has_owner, last.await?) {
            (false, _) if state.is_writable() => Record::Missing,
            (false, _) => Record::NoStore,
            (true, Some(position)) => Record::StoppedAt(position),
            (true, None) if state.stored.has_position() => Record::Killed,
            (true, None) if reads.transactions > 0 => Record::ReadByAnother,
            (true, None) => Record::NeverRead,
        })
    }

    fn classify_offset(&self, topics: &TopicSearch) -> Offset {
        let config = self.config;
        let is_in_reach = matches!(config.offsets, OffsetStore::Topic(_))
            && (self.store.has_named_topic() || !config.names_offsets_topic)
            && config.at_other_worker_brokers().is_none();

        if topics.offsets.iter().any(|it| it.is_debeziums_latest) {
            Offset::Debeziums
        } else if !is_in_reach {
            Offset::OutOfReach
        } else if topics.is_complete || self.store.has_named_topic() && topics.unread.is_empty() {
            Offset::NoneOrOwn
        } else {
            Offset::Unread
        }
    }

    /// Lists the slots from before a change of `slot.name`, each of which needs a teardown of its own. Returns
    /// whether one of them is left to retain WAL.
    async fn add_former_slots(
        &mut self,
        publications: &Publications<'_>,
        continued: Vec<SlotName>,
        retired: &[SlotName],
    ) -> Result<bool, SourceError> {
        let mut former = publications.find_namesakes();
        former.extend(continued.into_iter().map(|slot| (slot, true)));
        former.retain(|slot, _| !retired.contains(slot));

        let mut is_any_left = false;
        for (name, is_own) in former {
            let slots = find_slots(&self.sessions.first, &name).await?;
            let is_idle = !slots.is_empty() && slots.iter().all(|(_, facts)| !facts.active);
            let what = format!("the former replication slot {name} and its state");
            let command = Some(format!("outboxd teardown FILE --set slot.name={name}"));
            if is_own && is_idle {
                let reason = "it retains WAL until the disk is full, and may have events of its own. To list it:";
                self.inventory.leave(what, reason, command);
                is_any_left = true;
            } else {
                let reason = "it may have events of its own. To list it:";
                self.inventory.keep(what, reason, command);
            }
        }
        Ok(is_any_left)
    }

    /// Lists the events in a slot that stays, for the person who decides whether to drop it.
    async fn add_kept_events(&mut self) {
        let source = &self.config.source;
        let count = self.sessions.first.count_waiting_events(source).await;
        if let Ok(Some(count @ 1..)) = count {
            let what = quantity(count, "waiting event", "waiting events");
            self.inventory
                .keep(what, "dropping the slot would give them up", None);
        }
    }

    /// Returns whether a slot beside the configured one exists, which may have the only copy of some events.
    fn add_held_position(&mut self, slots: &[(SlotName, SlotFacts)]) -> bool {
        let name = &self.config.source.slot;
        let other = slots.iter().find(|(slot, _)| slot != name);
        if let Some((other, _)) = other {
            self.inventory
                .add_unknown_backlog(format!("replication slot {other} holds a position"));
        }
        other.is_some()
    }

    async fn add_losses(
        &mut self,
        state: &WalState,
        slots: &[(SlotName, SlotFacts)],
        has_waited: bool,
    ) {
        let config = self.config;
        let name = &config.source.slot;
        self.inventory.add_gaps(&GapList::from_state(config, state));
        if !state.is_known() {
            self.inventory
                .add_loss(format!("a gap may be open in {}", state.place));
        }

        if self.add_held_position(slots) {
            return;
        }
        if !slots.is_empty() {
            if let Err(error) = Box::pin(self.add_backlog(state)).await {
                self.inventory.add_unknown_backlog(error);
            }
        } else if state.has_begun() || has_waited {
            self.inventory
                .add_unknown_backlog(format!("replication slot {name} does not exist"));
        }
    }

    /// Adds the events in the slot, and the gaps that the next start would open.
    async fn add_backlog(&mut self, state: &WalState) -> Result<(), Failure> {
        let source = &self.config.source;
        let database = &self.sessions.first;
        let facts = database.facts_for_role(source).await?;
        let mut survey = Survey::for_command(database, &self.store, facts).await?;
        survey.rehearse(database).await;
        let backlog = database.slot_backlog(&survey.facts.stream, source).await?;
        match count_waiting(backlog.count) {
            Ok(count) => self.inventory.add_waiting(count),
            Err(reason) => self.inventory.add_unknown_backlog(reason),
        }

        if state.is_known() {
            let forecast = Box::pin(GapForecast::of_wal(database, &survey)).await?;
            if forecast.expected.iter().any(ExpectedGap::is_ongoing) {
                let sign = "an outbox's events bypass the slot; see `outboxd status FILE`";
                self.inventory.add_loss(sign.to_owned());
            } else if forecast.expected.iter().any(|gap| !gap.is_routine()) {
                let sign = "the next start would open a gap; see `outboxd status FILE`";
                self.inventory.add_loss(sign.to_owned());
            }
        }
        Ok(())
    }
}

/// Returns a number of waiting events that is zero only if there are none, or the reason why it is unknown.
fn count_waiting(pending: Pending) -> Result<u64, String> {
    match pending {
        Pending::AtLeast(0) => Err("the slot has too much WAL to search".to_owned()),
        Pending::Rows(count) | Pending::AtLeast(count) => Ok(count),
        Pending::Unknown(reason) => Err(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_is_empty_only_after_a_complete_search() {
        for (pending, expected) in [
            (Pending::Rows(0), Some(0)),
            (Pending::Rows(2), Some(2)),
            (Pending::AtLeast(2), Some(2)),
            (Pending::AtLeast(0), None),
            (Pending::Unknown(String::new()), None),
        ] {
            assert_eq!(count_waiting(pending.clone()).ok(), expected, "{pending:?}");
        }
    }
}
