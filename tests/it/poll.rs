//! Tests of polling mode (`outboxd.source.mode=poll`), including multiple instances.

mod backlogs;
mod changed_rows;
mod chaos;
mod cleanup;
pub(crate) mod contract;
mod conventional;
mod failover;
mod harmless_setup;
mod instances;
mod isolation;
mod large_rows;
mod late_commits;
mod leases;
mod lost_share;
mod many_tables;
mod mapping;
mod migrations;
mod open_transactions;
mod outage;
mod poolers;
mod position_headers;
mod rejections;
mod same_records;
mod state_columns;
mod switch_to_wal;
mod takeover;
mod time_zones;
mod verdicts;

use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::service_bus::MockServiceBus;

/// Returns the setup of an instance that sends to the `claims` queue.
fn queue_setup(polled: &PolledOutbox, instances: &str, bus: &MockServiceBus) -> Setup {
    let mut setup = polled.instance_setup(instances);
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "claims");
    setup
}

/// Instances of one connector, each with its own configuration and log.
pub(crate) struct Publishers {
    setups: Vec<Setup>,
    running: Vec<Outboxd>,
}

impl Publishers {
    /// Starts the instances and waits until all are ready.
    pub(crate) async fn start(count: usize, setup: impl Fn() -> Setup) -> Self {
        let setups: Vec<Setup> = (0..count).map(|_| setup()).collect();
        let running: Vec<Outboxd> = setups.iter().map(Setup::spawn).collect();
        for outboxd in &running {
            outboxd.wait_for_ready_status(200).await;
        }
        Self { setups, running }
    }

    /// Kills an instance with SIGKILL.
    pub(crate) fn kill(&mut self, index: usize) {
        self.running[index].kill();
    }

    pub(crate) fn restart(&mut self, index: usize) {
        self.running[index] = self.setups[index].spawn();
    }

    /// Returns the indexes of the instances that have logged sending this message.
    pub(crate) fn senders(&self, id: &str) -> Vec<usize> {
        let line = format!("Sent {id}");
        let has_sent = |index: &usize| self.setups[*index].combined_log().contains(&line);
        (0..self.setups.len()).filter(has_sent).collect()
    }

    /// Waits for the only instance that sent this message and returns its index. The log line is
    /// written after sending, so the broker can receive the message first.
    pub(crate) async fn only_sender(&self, id: &str) -> usize {
        let senders = eventually("a publisher logs the message", async || {
            Some(self.senders(id)).filter(|senders| !senders.is_empty())
        })
        .await;
        assert_eq!(senders.len(), 1, "only one publisher should send the row");
        senders[0]
    }

    pub(crate) async fn stop(&mut self) {
        for outboxd in &mut self.running {
            // An instance that has just started cannot shut down gracefully yet.
            outboxd.wait_for_ready_status(200).await;
            assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
        }
    }
}
