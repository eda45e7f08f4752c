//! A Kafka producer whose partitions are spread over several clients.

use super::script::{SOURCES, connectors, with_keys};
use super::{check, event};
use crate::simulation::fault::Fault::*;
use crate::simulation::milestone::Milestone;
use crate::simulation::options::{Options, Sink};
use crate::simulation::scenario::Scenario;

fn with_clients(count: usize) -> Vec<Options> {
    let mut all = connectors(SOURCES, &[Sink::Kafka]);
    for options in &mut all {
        options.max_clients = count;
    }
    all
}

impl Scenario {
    /// Delivers events with many keys, several times over.
    async fn deliver_rounds(&self) {
        for _ in 0..4 {
            self.deliver(&with_keys(20, event)).await;
        }
    }
}

#[test]
fn clients_are_replaced_as_one_if_one_fails_or_stalls() {
    for options in with_clients(2) {
        for fault in [FailedClient, StuckClient] {
            check(options, &[fault], async |run| {
                run.start(0);
                run.deliver_rounds().await;
                run.wait_for_milestone(Milestone::ExtraClient).await;

                run.inject(fault).await;
                run.deliver_rounds().await;
                assert!(run.world.has_had(fault));
                assert_eq!(run.broker.lock().clients, 4);
                run.finish().await;
            });
        }
    }
}

#[test]
fn partition_that_one_client_does_not_know_costs_no_error() {
    for options in with_clients(3) {
        check(options, &[AddedPartition], async |run| {
            run.start(0);
            run.deliver_rounds().await;
            for _ in 0..3 {
                run.inject(AddedPartition).await;
                run.deliver_rounds().await;
            }

            run.wait_for_milestone(Milestone::UnknownPartition).await;
            assert!(run.broker.lock().clients <= 3);
            assert_eq!(run.errors("rewind"), 0);
            run.finish().await;
        });
    }
}

#[test]
fn refused_extra_client_costs_no_error() {
    for options in with_clients(2) {
        check(options, &[RefusedConnection], async |run| {
            run.world.set_rates([(RefusedConnection, 1.0)].into());
            run.start(0);
            run.deliver_rounds().await;

            assert!(run.world.has_had(RefusedConnection));
            assert_eq!(run.broker.lock().clients, 1);
            run.finish().await;
        });
    }
}
