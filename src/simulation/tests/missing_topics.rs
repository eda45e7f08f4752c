//! A topic that does not exist delays its events, and loses none.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::script::{
    AT_LEAST_ONCE, LOGS, SINKS, TABLE, connectors, oversized, routed, seconds, with_keys,
};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::*;
use crate::simulation::options::{DEAD_LETTER_TOPIC, Source};
use crate::simulation::scenario::Scenario;
use crate::source::poll::Instances;

/// A retry can deliver other events before it fails again.
#[test]
fn log_is_not_ready_at_any_time_until_the_topic_is_back() {
    for options in connectors(LOGS, SINKS) {
        check(options, &[MissingTopic], async |run| {
            let policy = routed("policies", "p");
            run.start(0);
            run.deliver(std::slice::from_ref(&policy)).await;
            run.remove_topic("policies");
            (run.commit(&[event("k"), policy.clone(), policy, event("k")])).await;
            run.wait_for_cause(Cause::DestinationUnavailable).await;
            for _ in 0..700 {
                sleep(Duration::from_millis(100)).await;
                assert!(!run.is_ready());
            }
            assert_eq!(run.database.pending(), [1, 2, 3, 4]);
            run.create_topic("policies");
            run.finish().await;
            assert_eq!(run.stored("policies"), [0, 2, 3]);
            assert_eq!(run.first_copies("claims"), [1, 4]);
        });
    }
}

/// The rows for the missing topic come first, and would fill the queue.
#[test]
fn table_delays_only_the_keys_of_the_missing_topic() {
    for mut options in connectors(&[TABLE, Source::Table(Instances::Any)], AT_LEAST_ONCE) {
        (options.max_events, options.max_attempts) = (8, 1);
        check(options, &[MissingTopic], async |run| {
            run.remove_topic("policies");
            for _ in 0..3 {
                run.commit(&with_keys(4, |key| routed("policies", key)))
                    .await;
            }
            run.commit(&[event("1")]).await;
            run.commit(&vec![event("other"); 20]).await;
            run.start(0);
            run.wait_for_pending(0..=12).await;
            run.wait_for_cause(Cause::DestinationUnavailable).await;
            // The oracle would also require its order, which no broker keeps between topics.
            run.skip(12).await;
            run.create_topic("policies");
            run.finish().await;
        });
    }
}

/// Starts a replica, and waits until the second of three events lacks its dead-letter topic.
async fn block_on_dead_letter(run: &Rc<Scenario>) {
    run.remove_topic(DEAD_LETTER_TOPIC);
    run.commit(&[event("k"), oversized("k"), event("k")]).await;
    run.start(0);
    run.wait_for_cause(Cause::DestinationUnavailable).await;
}

#[test]
fn table_blames_the_missing_dead_letter_topic() {
    for mut options in connectors(&[TABLE], AT_LEAST_ONCE) {
        options.has_dead_letters = true;
        check(options, &[OversizedEvent, MissingTopic], async |run| {
            block_on_dead_letter(&run).await;
            for _ in 0..700 {
                sleep(Duration::from_millis(100)).await;
                assert!(!run.is_ready());
            }

            // Each retry starts with the rejection of the event itself.
            run.wait_for_cause(Cause::DestinationUnavailable).await;
            let problem = run.replicas[0].readiness().unwrap().unwrap_err();
            assert!(problem.detail.contains(DEAD_LETTER_TOPIC), "{problem:?}");
            run.create_topic(DEAD_LETTER_TOPIC);
            run.finish().await;
        });
    }
}

#[test]
fn event_stays_pending_until_its_dead_letter_has_a_topic() {
    for mut options in connectors(LOGS, SINKS) {
        options.has_dead_letters = true;
        check(options, &[OversizedEvent, MissingTopic], async |run| {
            block_on_dead_letter(&run).await;
            // The Kafka client gives the letter up meanwhile.
            seconds(20).await;
            assert_eq!(run.database.pending(), [0, 1, 2]);
            run.create_topic(DEAD_LETTER_TOPIC);
            run.finish().await;
            assert_eq!(run.first_copies(DEAD_LETTER_TOPIC), [1]);
            assert_eq!(run.first_copies("claims"), [0, 2]);
        });
    }
}
