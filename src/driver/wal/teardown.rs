//! The inventory of a connector that reads the WAL.
//!
//! The slot goes first. The server refuses that if an instance has just started, and until the state is
//! gone too, a start reports the slot as lost. The state is also the proof of whose the slot is.

mod publications;
mod slots;

use std::rc::Rc;

use self::publications::{Publications, is_another};
use self::slots::{add_slot, doubt_about_slot, drop_slot_sql, find_slots, is_claimed};
use crate::config::PostgresSettings;
use crate::driver::command::CommandError;
use crate::driver::postgres::teardown::{Sessions, keep_role};
use crate::driver::teardown::{Inventory, TeardownRequest};
use crate::model::SlotName;
use crate::relay::wal::Survey;
use crate::relay::{
    ExpectedGap, Failure, GapForecast, GapList, WalState, WalStore, find_slot_owner,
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
        let mut retired = vec![name.clone()];
        for former in state.continued_slots() {
            let is_reused = publications.find_other_owner(&former).is_some();
            if !is_reused && find_slots(database, &former).await?.is_empty() {
                retired.push(former);
            }
        }
        let mut topics = Box::pin(self.store.find_records(database, &retired)).await?;
        let has_debezium = topics.offsets.iter().any(|offset| offset.is_debeziums);

        // The state is the proof of whose the slot is, so it must stay until that can be decided.
        let is_unread = owner.is_none() && !state.is_known()
            || self.store.has_named_topic() && !topics.unread.is_empty();
        let slots = find_slots(database, name).await?;
        if is_unread && slots.iter().any(|(slot, _)| slot == name) {
            self.inventory.add_use(format!(
                "it is unknown whose replication slot {name} is, because the offsets topic cannot be read; \
                 run this again once it can. If nothing reads the slot, drop it with:\n    {}",
                drop_slot_sql(name)
            ));
        }
        let mut keeps_slot = false;
        for (slot, facts) in &slots {
            let doubt =
                doubt_about_slot(owner.is_some(), state.has_later_reader(facts), has_debezium);
            // The names of the other slots have a hash that only outboxd computes.
            let doubt = doubt.filter(|_| slot == name);
            keeps_slot |= doubt.is_some();
            add_slot(&sessions, slot, facts, doubt, &mut self.inventory);
        }
        if !keeps_slot {
            topics.release_traces_of_slot();
        }
        self.inventory.add_topics(topics);

        publications.add_to(&retired, &mut self.inventory);
        publications.add_unread_comments(&retired, &mut self.inventory);
        publications.keep_former_slots(&retired, &mut self.inventory);
        keep_role(
            database,
            &config.source.user,
            publications.is_shared(&retired),
            &mut self.inventory,
        )
        .await?;

        if self.inventory.has_removals() && slots.iter().all(|(_, facts)| !facts.active) {
            let has_waited = publications.contains(&name.wait_marker());
            Box::pin(self.add_losses(&state, &slots, has_waited)).await;
        }
        Ok(())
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

        if let Some((other, _)) = slots.iter().find(|(slot, _)| slot != name) {
            self.inventory
                .add_unknown_backlog(format!("replication slot {other} holds a position"));
        } else if !slots.is_empty() {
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
        match database
            .slot_backlog(&survey.facts.stream, source)
            .await?
            .count
        {
            Pending::AtLeast(0) => self
                .inventory
                .add_unknown_backlog("the slot has too much WAL to search"),
            Pending::Rows(count) | Pending::AtLeast(count) => self.inventory.add_waiting(count),
            Pending::Unknown(reason) => self.inventory.add_unknown_backlog(reason),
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
