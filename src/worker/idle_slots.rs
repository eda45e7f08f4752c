//! Watches the replication slots of deleted connectors, which go on retaining WAL.
//!
//! The config topic does not keep a deleted connector, so its watch ends with the process.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::{CancellationToken, DropGuard};

use super::host::WorkerHost;
use super::plan::MAX_CONNECTORS;
use crate::config::{Connector, shared_slot};
use crate::driver;
use crate::model::scale_interval;
use crate::ops::Monitor;

const INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct AbandonedSlots {
    host: Arc<dyn WorkerHost>,
    monitor: Monitor,
    /// The former configurations, with the guard that ends each watch once it has begun.
    slots: VecDeque<(Connector, Option<DropGuard>)>,
}

impl AbandonedSlots {
    pub(super) fn new(host: &Arc<dyn WorkerHost>, monitor: &Monitor) -> Self {
        Self {
            host: Arc::clone(host),
            monitor: monitor.clone(),
            slots: VecDeque::new(),
        }
    }

    /// Remembers the slot of a configuration that no longer applies.
    pub(super) fn add(&mut self, former: Option<Connector>) {
        let Some(former) = former.filter(|it| driver::select(it).slot().is_some()) else {
            return;
        };
        self.slots
            .retain(|(other, _)| shared_slot(&former, other).is_none());
        if self.slots.len() >= MAX_CONNECTORS {
            self.slots.pop_front();
        }
        self.slots.push_back((former, None));
    }

    /// Lets a connector take its slot over from a former configuration.
    pub(super) fn hand_over(&self, successor: &mut Connector) {
        let mut formers = self.slots.iter().map(|(former, _)| former);
        if let Some(former) = formers.find(|former| shared_slot(former, successor).is_some()) {
            successor.succeed(former);
        }
    }

    /// Forgets the slots that these connectors use, and watches the others.
    pub(super) fn watch_unused(&mut self, connectors: &[&Connector]) {
        let is_used = |former: &Connector| {
            connectors
                .iter()
                .any(|it| shared_slot(former, it).is_some())
        };
        self.slots.retain(|(former, _)| !is_used(former));
        for (former, guard) in self.slots.iter_mut().filter(|(_, it)| it.is_none()) {
            let end = CancellationToken::new();
            *guard = Some(end.clone().drop_guard());
            let watch = watch(Arc::clone(&self.host), former.clone(), self.monitor.clone());
            tokio::spawn(end.run_until_cancelled_owned(watch));
        }
    }
}

/// Exports the WAL that the slot retains, until it has been dropped or has another reader.
async fn watch(host: Arc<dyn WorkerHost>, former: Connector, monitor: Monitor) {
    let Some(slot) = driver::select(&former).slot().cloned() else {
        return;
    };
    let holding = slot.holding();
    let recovery = slot.recovery();
    let mut gauge = None;
    loop {
        let retained = match host.log_in(&former).await {
            Ok(None) => return,
            // At first, another replica may still be stopping.
            Ok(Some(view)) if view.active && gauge.is_some() => return,
            Ok(Some(view)) => view.retained_wal,
            Err(_) => None,
        };
        let gauge = gauge.get_or_insert_with(|| {
            tracing::warn!(
                connector = former.name,
                "No connector reads replication slot {slot} any more. It is kept, so that no event is \
                 lost, and retains WAL until the database's disk is full. Register a connector for it, \
                 or give up its pending events and drop it with: SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots \
                 WHERE slot_name IN ('{slot}', '{holding}', '{recovery}');"
            );
            monitor.add_abandoned_slot(&former.name, slot.as_str())
        });
        gauge.set(retained);
        tokio::time::sleep(scale_interval(INTERVAL)).await;
    }
}
