//! An outbox table that is asked for its rows (`outboxd.source.mode=poll`), by several instances at once.

mod back_to_log;
mod backlogs;
mod cleanup;
mod exercise;
mod instances;
mod late_commits;
mod leases;
mod lost_share;
mod outage;
mod refusals;
mod same_records;

use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::Polled;
use crate::support::service_bus::ServiceBus;

/// An instance that sends to the queue `claims`.
fn into_queue(polled: &Polled, instances: &str, bus: &ServiceBus) -> Setup {
    let mut setup = polled.instance(instances);
    bus.receives_from(&mut setup);
    setup.set("outboxd.servicebus.entity", "claims");
    setup
}

/// Instances of one publisher, each with a configuration and a log of its own.
pub(crate) struct Publishers {
    setups: Vec<Setup>,
    running: Vec<Outboxd>,
}

impl Publishers {
    /// They all run, and are ready.
    pub(crate) async fn start(count: usize, setup: impl Fn() -> Setup) -> Self {
        let setups: Vec<Setup> = (0..count).map(|_| setup()).collect();
        let running: Vec<Outboxd> = setups.iter().map(Setup::spawn).collect();
        for outboxd in &running {
            outboxd.ready_becomes(200).await;
        }
        Self { setups, running }
    }

    /// As by `kill -9`.
    pub(crate) fn kill(&mut self, index: usize) {
        self.running[index].kill();
    }

    pub(crate) fn start_again(&mut self, index: usize) {
        self.running[index] = self.setups[index].spawn();
    }

    /// Which of them have ever logged that they sent this message.
    pub(crate) fn senders(&self, id: &str) -> Vec<usize> {
        let line = format!("Sent {id}");
        let has_sent = |index: &usize| self.setups[*index].whole_log().contains(&line);
        (0..self.setups.len()).filter(has_sent).collect()
    }

    pub(crate) async fn stop(&mut self) {
        for outboxd in &mut self.running {
            // One that has only just begun does not know yet how to stop in order.
            outboxd.ready_becomes(200).await;
            assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        }
    }
}
