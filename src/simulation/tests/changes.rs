//! Changes with several records, from the WAL without the router.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::script::{SINKS, oversized, seconds};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{DEAD_LETTER_TOPIC, Options, Sink, Source};
use crate::simulation::scenario::key_change;

/// Returns options with which the relay waits between any two records.
fn options(sink: Sink) -> Options {
    Options {
        has_router: false,
        max_bytes: 1,
        ..Options::new(Source::Wal, sink)
    }
}

#[test]
fn change_continues_after_a_lost_connection_or_a_stop() {
    for (sink, fault) in SINKS
        .iter()
        .flat_map(|sink| [(*sink, Fault::Disconnect), (*sink, Fault::Restart)])
    {
        check(options(sink), &[fault], async |run| {
            run.start(0);
            run.deliver(&[event("k")]).await;

            run.broker.lock().throttled_until = Some(Instant::now() + Duration::from_secs(3));
            run.commit(&key_change(event("k"), event("k"))).await;
            sleep(Duration::from_millis(500)).await;
            assert_eq!(run.database.pending(), [1, 2, 3]);
            match fault {
                Fault::Restart => run.instance().termination.cancel(),
                _ => run.database.network().shut_down(Duration::ZERO),
            }

            run.wait_for_pending([]).await;
            assert_eq!(run.stored("claims"), [0, 1, 2, 3]);
        });
    }
}

#[test]
fn dead_letter_replaces_only_its_own_record() {
    for sink in SINKS {
        let options = Options {
            has_dead_letters: true,
            ..options(*sink)
        };
        check(options, &[Fault::OversizedEvent], async |run| {
            run.start(0);
            run.deliver(&key_change(oversized("k"), event("k"))).await;
            run.deliver(&key_change(event("k"), oversized("k"))).await;

            assert_eq!(run.stored("claims"), [1, 2, 3, 4]);
            assert_eq!(run.stored(DEAD_LETTER_TOPIC), [0, 5]);
        });
    }
}

#[test]
fn key_ends_on_its_last_change_after_the_slot_has_moved_back() {
    for remembered in [0, 1, 100] {
        check(options(Sink::Kafka), &[Fault::StalePosition], async |run| {
            run.config.borrow_mut().delivery.resume_transactions = remembered;
            run.start(0);
            for _ in 0..8 {
                run.deliver(&key_change(event("k"), event("k"))).await;
            }

            run.database.inject(Fault::StalePosition);
            seconds(30).await;
            run.finish().await;
            let stored = run.stored("claims");
            assert_eq!(stored.last(), Some(&23));
            assert!(remembered < 8 || stored.len() == 24, "{stored:?}");
        });
    }
}
