//! A producer that is stuck for good, one that is only slow, and one whose credentials change.

use std::time::Duration;

use tokio::time::Instant;

use super::script::{SOURCES, connectors, routed, seconds, with_keys};
use super::{check, event};
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::scenario::Scenario;

const KAFKA: &[Sink] = &[Sink::Kafka, Sink::ExactlyOnce];

fn with_two_partitions(sinks: &[Sink]) -> Vec<Options> {
    let mut all = connectors(SOURCES, sinks);
    for options in &mut all {
        options.partitions = 2;
    }
    all
}

impl Scenario {
    fn clients(&self) -> usize {
        self.broker.lock().clients
    }

    /// Commits an event each second.
    async fn write_for(&self, count: usize) {
        for event in with_keys(count, event) {
            self.commit(&[event]).await;
            seconds(1).await;
        }
    }
}

#[test]
fn stuck_producer_is_replaced_although_another_partition_progresses() {
    for options in with_two_partitions(KAFKA) {
        check(options, &[StuckProducer], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;

            // Progress resets the backoff, so the second time takes no longer.
            for replacements in 1..=2 {
                run.broker.lock().strand_clients();
                let started = Instant::now();
                run.commit_each(&with_keys(6, event)).await;
                run.write_for(25).await;
                run.wait_for_pending([]).await;

                assert!(started.elapsed() < Duration::from_secs(40));
                assert_eq!(run.errors("rewind"), replacements);
            }
            run.finish().await;
        });
    }
}

#[test]
fn replacements_that_do_not_help_back_off() {
    for options in with_two_partitions(&[Sink::Kafka]) {
        check(options, &[StuckProducer], async |run| {
            run.broker.lock().last_stuck_client = 3;
            run.start(0);
            run.commit_each(&with_keys(6, event)).await;

            // The producers last for 30, 60 and 120 s.
            seconds(200).await;
            assert_eq!(run.clients(), 3);
            run.finish().await;
        });
    }
}

#[test]
fn outage_or_throttle_replaces_no_producer() {
    for options in with_two_partitions(&[Sink::Kafka]) {
        check(options, &[BrokerOutage, Throttling], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            let end = || Some(Instant::now() + Duration::from_secs(45));

            run.broker.lock().down_until = end();
            run.deliver(&with_keys(6, event)).await;
            run.broker.lock().throttled_until = end();
            run.deliver(&with_keys(6, event)).await;

            assert_eq!(run.clients(), 1);
            run.finish().await;
        });
    }
}

/// If a response takes longer than the timeout, and the client cannot tell, the backoff outgrows it.
#[test]
fn slow_producer_finishes() {
    for mut options in connectors(SOURCES, &[Sink::Kafka]) {
        options.batch_size = 1;
        for (delay, fault, stored) in [
            (20, DelayedAcknowledgement, &[0, 1, 2][..]),
            (40, StuckProducer, &[0, 0, 1, 2]),
        ] {
            check(options, &[fault], async |run| {
                run.broker.lock().hidden_delay = Some(Duration::from_secs(delay));
                run.start(0);
                run.deliver(&vec![event("k"); 3]).await;
                assert_eq!(run.stored("claims"), stored);
            });
        }
    }
}

#[test]
fn new_password_is_used_once_it_works_and_causes_no_duplicates() {
    for options in with_two_partitions(KAFKA) {
        check(options, &[NewCredentials], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            let clients = run.clients();

            run.broker.lock().passwords.in_file = 1;
            run.write_for(12).await;
            run.wait_for_pending([]).await;
            assert_eq!(run.clients(), clients);

            // A record is in flight at all times.
            run.broker.lock().hidden_delay = Some(Duration::from_millis(1100));
            run.broker.lock().passwords.newest_accepted = 1;
            run.write_for(20).await;
            assert!(run.clients() > clients);

            run.broker.lock().hidden_delay = None;
            run.wait_for_pending([]).await;
            assert!(options.sink == Sink::ExactlyOnce || run.errors("rewind") == 0);
            run.finish().await;
        });
    }
}

#[test]
fn record_that_cannot_finish_does_not_keep_its_producer_draining() {
    let options = Options {
        topic_lookups: 100,
        ..Options::new(Source::Wal, Sink::Kafka)
    };
    check(options, &[MissingTopic, NewCredentials], async |run| {
        run.remove_topic("policies");
        run.start(0);
        run.commit(&[routed("policies", "p")]).await;
        run.wait_for_in_flight(1).await;
        run.inject(NewCredentials).await;
        seconds(15).await;

        run.write_for(1).await;
        assert_eq!(run.stored("claims"), [1]);
    });
}

#[test]
fn producer_with_a_rejected_password_is_not_waited_for() {
    for options in with_two_partitions(KAFKA) {
        check(options, &[StuckProducer], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;
            {
                let passwords = &mut run.broker.lock().passwords;
                passwords.in_file = 1;
                passwords.oldest_accepted = 1;
                passwords.newest_accepted = 1;
            }

            let started = Instant::now();
            run.deliver(&with_keys(6, event)).await;
            assert!(started.elapsed() < Duration::from_secs(20));
            run.finish().await;
        });
    }
}
