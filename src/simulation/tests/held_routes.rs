//! A queue that refuses messages delays only its route, which is probed at a bounded rate.
//!
//! Unit tests list up to 50 withdrawn rows, and scan for any more.

use std::collections::BTreeSet;

use super::script::{SOURCES, TABLE, connectors, routed, seconds, with_keys};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault::MissingTopic;
use crate::simulation::options::{Options, Sink};
use crate::source::poll::OnRefusal;

#[test]
fn retries_depend_on_the_outage_and_not_on_the_backlog() {
    for mut options in connectors(SOURCES, &[Sink::Queued]) {
        options.has_exchanges = true;
        options.max_events = 1000;
        for has_route_per_event in [false, true] {
            check(options, &[], async |run| {
                run.broker.lock().has_full_queue = true;
                run.start(0);
                for second in 0..60 {
                    let separator = if has_route_per_event { "" } else { ":" };
                    let refused = |key: &str| event(&format!("full{separator}{second}-{key}:"));
                    run.commit(&with_keys(5, refused)).await;
                    seconds(1).await;
                }

                let attempts = run.broker.lock().refused_ids.clone();
                if has_route_per_event {
                    let retries = attempts.len() - BTreeSet::from_iter(&attempts).len();
                    assert!((1..=300).contains(&retries), "{retries}");
                } else {
                    assert!((6..=30).contains(&attempts.len()), "{attempts:?}");
                }
                run.wait_for_cause(Cause::DestinationUnavailable).await;

                run.broker.lock().has_full_queue = false;
                run.finish().await;
            });
        }
    }
}

#[test]
fn polling_delivers_other_routes_beyond_its_window() {
    for on_refusal in [OnRefusal::Hold, OnRefusal::Skip] {
        for keys in [2, 120] {
            let options = Options {
                has_exchanges: true,
                max_events: 32,
                on_refusal,
                ..Options::new(TABLE, Sink::Queued)
            };
            check(options, &[], async |run| {
                run.broker.lock().has_full_queue = true;
                run.start(0);
                for _ in 0..2 {
                    run.commit(&with_keys(keys, |key| event(&format!("full:{key}"))))
                        .await;
                }
                for _ in 0..3 {
                    run.commit(&with_keys(50, event)).await;
                    run.wait_for_pending(0..2 * keys).await;
                    seconds(15).await;
                }

                run.broker.lock().has_full_queue = false;
                run.finish().await;
                assert_eq!(run.stored("claims"), run.first_copies("claims"));
                assert!(run.stored("claims").len() >= 2 * keys + 150);
            });
        }
    }
}

#[test]
fn missing_exchange_does_not_hold_back_its_key_on_others() {
    for mut options in connectors(SOURCES, &[Sink::Queued]) {
        options.has_exchanges = true;
        check(options, &[MissingTopic], async |run| {
            run.remove_topic("policies");
            run.start(0);
            for _ in 0..3 {
                run.commit(&[routed("policies", "a"), event("a")]).await;
                seconds(40).await;
            }
            assert_eq!(run.stored("claims"), [1, 3, 5]);

            run.create_topic("policies");
            run.finish().await;
            assert_eq!(run.stored("policies"), [0, 2, 4]);
        });
    }
}
