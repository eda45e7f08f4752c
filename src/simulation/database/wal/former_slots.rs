//! The slots that the simulated connector has left behind by a change of `slot.name`.

use super::state::State;
use crate::model::{ConnectorIdentity, PublicationName, SlotName};
use crate::source::postgres::{RecordedSlot, SlotFacts, recorded_owners};

pub(super) struct FormerSlot {
    name: SlotName,
    owner: ConnectorIdentity,
    /// The positions of the slot and of its holding slot, if they exist.
    confirmed: Option<u64>,
    held: Option<u64>,
}

impl State {
    /// Leaves the slot behind, in favour of one that does not exist yet.
    pub(super) fn abandon_slot(&mut self, new_name: &SlotName) {
        let name = std::mem::replace(&mut self.slot_name, new_name.to_string());
        let confirmed = std::mem::take(&mut self.has_slot).then_some(self.confirmed);
        let held = self.held.take();
        match self.owner.take() {
            Some(owner) => self.former_slots.push(FormerSlot {
                name: SlotName::new(name).unwrap(),
                owner,
                confirmed,
                held,
            }),
            // Nothing connects the new name with a slot that outboxd has never read.
            None => self.has_had_position &= !self.former_slots.is_empty(),
        }

        self.holder = None;
        self.earlier_positions.clear();
        self.reads = 0;
    }

    pub(super) fn recorded_slots(&self) -> Vec<RecordedSlot> {
        let to_record = |slot: &FormerSlot| RecordedSlot {
            name: slot.name.clone(),
            owner: slot.owner.clone(),
            publication: PublicationName::new("claims_pub").unwrap(),
            comment: self.catalog.comment.as_str().into(),
        };
        let owners = recorded_owners(&self.catalog.comment);
        let is_recorded = |slot: &&FormerSlot| owners.iter().any(|(name, _)| *name == slot.name);
        self.former_slots
            .iter()
            .filter(is_recorded)
            .map(to_record)
            .collect()
    }

    /// Returns those that exist, and their holding slots, each with its position.
    pub(super) fn former_slots(&self) -> Vec<(SlotName, u64)> {
        let slots = self.former_slots.iter().flat_map(|slot| {
            [
                (slot.name.clone(), slot.confirmed),
                (slot.name.holding(), slot.held),
            ]
        });
        slots
            .filter_map(|(name, position)| Some((name, position?)))
            .collect()
    }

    fn former_position(&self, name: &SlotName) -> Option<u64> {
        let mut slots = self.former_slots().into_iter();
        slots.find_map(|(slot, position)| (slot == *name).then_some(position))
    }

    pub(super) fn former_slot_facts(&self, name: &SlotName) -> Option<SlotFacts> {
        Some(self.unread_slot_facts(self.former_position(name)?))
    }

    /// Returns `false` if the source does not exist, because a failover has just lost it.
    pub(super) fn copy_former_slot(&mut self, from: &SlotName, to: &SlotName) -> bool {
        match self.former_position(from) {
            None => return false,
            Some(position) if self.is_holding_slot(to) => self.held = Some(position),
            Some(position) => self.create_slot(position),
        }
        true
    }

    /// Applies a failover. A holding slot that had the connector's only position counts as its own.
    pub(super) fn fail_over_former_slots(&mut self) {
        let mut held = None;
        for slot in &mut self.former_slots {
            slot.confirmed = slot.confirmed.map(|position| position.min(self.wal_end));
            held = slot.held.take().or(held);
        }

        let has_slot = self.has_slot
            || self
                .former_slots
                .iter()
                .any(|slot| slot.confirmed.is_some());
        if !has_slot {
            self.held = self.held.or(held);
        }
    }
}
