//! Changes to the connector's file between two starts.

use std::rc::Rc;
use std::time::Duration;

use super::fault::Fault;
use super::options::{Listing, TABLE_COUNT};
use super::process::Life;
use super::scenario::Scenario;
use crate::model::SlotName;

impl Scenario {
    /// Stops or kills every replica, changes the file, and starts them again. Does nothing while they
    /// are down for another reason.
    pub(super) async fn redeploy(self: &Rc<Self>, fault: Fault) {
        let is_deployed = self
            .replicas
            .iter()
            .all(|replica| replica.is_scheduled.get() && !replica.is_retired.get());
        if !is_deployed || self.database.is_slot_lost() || self.is_redeploying.replace(true) {
            return;
        }

        self.world.on_effect("operator", fault);
        for instance in self
            .replicas
            .iter()
            .filter_map(|replica| replica.instance())
        {
            if fastrand::bool() {
                instance.process.set_life(Life::Crashed, 0);
            }
        }
        self.stop().await;
        self.wait_until("the command has ended", || !self.is_skipping.get())
            .await;

        let is_second_listed = self.world.oracle().is_listed(1);
        match fault {
            Fault::NewSlotName => self.rename_slot(),
            _ if is_second_listed => self.list(Listing::First),
            _ => self.list(Listing::Both),
        }

        self.is_redeploying.set(false);
        (0..self.replicas.len()).for_each(|index| self.start(index));
    }

    /// Sets `table.include.list`. No replica may be running.
    pub(super) fn list(&self, listing: Listing) {
        self.world
            .record("operator", format_args!("lists {listing:?}"));
        self.config.borrow_mut().source.tables = self.world.options.selection(listing);
        self.database.network().shut_down(Duration::ZERO);

        for table in 0..TABLE_COUNT {
            let is_listed = listing.includes(table);
            let was_listed = self.world.oracle().is_listed(table);
            self.world.oracle().set_listed(table, is_listed);
            if is_listed && !was_listed {
                self.database.on_listed(table);
            }
        }
    }

    /// Sets another `slot.name`. No replica may be running.
    pub(super) fn rename_slot(&self) {
        let slot = &mut self.config.borrow_mut().source.slot;
        *slot = SlotName::new(format!("{slot}_new")).unwrap();
        self.database.network().shut_down(Duration::ZERO);
        self.database.on_slot_renamed(slot);
    }
}
