//! Events that are already waiting when they are read.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::script::{SOURCES, TABLE, connectors, oversized, routed, seconds};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::scenario::NewEvent;

/// Gathering would otherwise end only after 100 ms.
#[test]
fn gathered_rows_are_sent_as_soon_as_their_batch_ends() {
    check(Options::new(TABLE, Sink::Kafka), &[], async |run| {
        run.start(0);
        run.deliver(&[event("k")]).await;

        run.commit(&vec![event("k"); 5]).await;
        let is_read = || run.metric("outboxd_in_flight_events", "") > Some(0);
        run.catch("the batch is read", is_read).await;
        sleep(Duration::from_millis(60)).await;

        assert_eq!(run.stored("claims").len(), 6);
    });
}

/// The broker would accept the second of two batches in flight, although it has refused the first.
#[test]
fn no_event_overtakes_the_refused_first_record_of_a_partition() {
    for mut options in connectors(SOURCES, &[Sink::Kafka]) {
        options.reveals_size_limit = false;
        check(options, &[Fault::OversizedEvent], async |run| {
            run.commit(&[oversized("k"), event("k"), event("k")]).await;
            run.start(0);
            seconds(1).await;
            assert!(run.stored("claims").is_empty());
        });
    }
}

/// Withdrawing the record for that topic would also duplicate the other, which the broker has stored.
#[test]
fn topic_is_not_taken_for_missing_while_the_broker_is_silent() {
    check(
        Options::new(TABLE, Sink::Kafka),
        &[Fault::Throttling],
        async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;

            run.broker.lock().throttled_until = Some(Instant::now() + Duration::from_secs(19));
            run.deliver(&[routed("policies", "p"), event("k")]).await;
            run.finish().await;
        },
    );
}

/// The new transactions have lower positions than the last one in Kafka, and are skipped at first.
#[test]
fn events_after_a_failover_are_not_confirmed_while_they_are_skipped() {
    let options = Options::new(Source::Wal, Sink::ExactlyOnce);
    let large = NewEvent {
        size: 900,
        ..event("k")
    };

    check(options, &[Fault::Failover, Fault::Restart], async |run| {
        // Only a failover that loses several transactions frees positions before the stored one.
        for _ in 0..8 {
            run.start(0);
            for _ in 0..3 {
                run.deliver(&vec![event("k"); 20]).await;
            }
            run.stop().await;

            run.database.inject(Fault::Failover);
            run.commit_each(&vec![large.clone(); 30]).await;
        }
        run.start(0);
        run.finish().await;
    });
}
