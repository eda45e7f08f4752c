//! The records that one producer holds, which the oracle compares with the budget (rule R5).

use std::sync::Arc;

use parking_lot::Mutex;

use crate::model;
use crate::simulation::oracle::Record;
use crate::simulation::world::World;

/// The number and size of the events.
#[derive(Clone, Default)]
pub(super) struct Meter(Arc<Mutex<(usize, usize)>>);

/// A record that counts until it is dropped, unless it is a position.
pub(super) struct HeldRecord {
    pub(super) record: Record,
    meter: Meter,
    share: (usize, usize),
}

impl Meter {
    pub(super) fn hold(&self, world: &World, outgoing: &model::Record<'_>) -> HeldRecord {
        let record = super::copy_record(outgoing);
        let bytes = record.topic.len() + record.id.len() + record.key.len() + record.value.len();
        let share = if record.id.is_empty() {
            (0, 0)
        } else {
            (1, bytes)
        };
        let mut total = self.0.lock();
        *total = (total.0 + share.0, total.1 + share.1);
        let verdict = world.oracle().on_in_flight(total.0, total.1);
        world.judge(verdict);
        HeldRecord {
            record,
            meter: self.clone(),
            share,
        }
    }

    pub(super) fn events(&self) -> usize {
        self.0.lock().0
    }
}

impl Drop for HeldRecord {
    fn drop(&mut self) {
        let mut total = self.meter.0.lock();
        *total = (total.0 - self.share.0, total.1 - self.share.1);
    }
}
