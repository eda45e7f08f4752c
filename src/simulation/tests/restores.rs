//! A database that returns to a copy of its files, while Kafka keeps the connector's state.

use super::script::{deleted, oversized, seconds, with_keys};
use super::stores::WITH_TOPIC;
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink};

/// The new WAL either ends before the stored position, or has passed it.
#[test]
fn events_that_are_written_after_a_restore_are_delivered() {
    for sink in [Sink::Kafka, Sink::ExactlyOnce] {
        for count in [1, 20] {
            let options = Options { sink, ..WITH_TOPIC };
            check(options, &[Fault::Restore], async |run| {
                run.start(0);
                run.commit_each(&vec![event("old"); 10]).await;
                run.wait_for_pending([]).await;
                run.stop().await;

                run.database.inject(Fault::Restore);
                run.commit_each(&with_keys(count, deleted)).await;
                run.start(0);
                run.finish().await;

                assert_eq!(run.first_copies("claims").len(), 10 + count);
            });
        }
    }
}

#[test]
fn rejected_event_that_a_restore_has_lost_is_no_longer_reported() {
    check(WITH_TOPIC, &[Fault::Restore], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.commit(&[oversized("b")]).await;
        run.wait_for_cause(Cause::EventRejected).await;

        run.database.inject(Fault::Restore);
        run.finish().await;
    });
}

/// Nothing shows this restore to the process, because the new WAL has passed its position.
#[test]
fn running_connector_confirms_no_position_of_the_former_wal() {
    check(WITH_TOPIC, &[Fault::Restore, Fault::Crash], async |run| {
        run.start(0);
        run.commit_each(&vec![event("old"); 10]).await;
        run.wait_for_pending([]).await;

        run.remove_topic("claims");
        run.database.inject(Fault::Restore);
        run.commit_each(&with_keys(20, deleted)).await;
        seconds(30).await;
        run.crash().await;

        run.create_topic("claims");
        run.finish().await;
        assert_eq!(run.first_copies("claims").len(), 30);
    });
}
