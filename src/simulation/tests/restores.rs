//! A database that returns to a copy of its files, while Kafka keeps the connector's state.

use super::script::{deleted, oversized, seconds, with_keys};
use super::stores::WITH_TOPIC;
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink, Source};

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
    let options = Options {
        reveals_size_limit: false,
        ..Options::new(Source::Wal, Sink::Kafka)
    };
    check(options, &[Fault::Restore], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.set_broker_down(true);
        run.commit_each(&[event("b"), oversized("c")]).await;
        run.wait_for_in_flight(2).await;

        // The broker rejects it only after the relay has noticed the restore.
        let reconnects = run.reconnects();
        (0..2).for_each(|_| run.database.inject(Fault::Restore));
        run.wait_until("it has reconnected", || run.reconnects() > reconnects)
            .await;
        seconds(1).await;
        run.set_broker_down(false);
        seconds(5).await;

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
