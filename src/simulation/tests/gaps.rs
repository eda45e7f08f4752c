//! Events that a position passes. The oracle accepts each only if it is delivered, or if a stored gap
//! covers it.

use super::script::{LOGS, deleted, in_second_table, seconds};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::options::{Listing, Options, Sink, Source};

#[test]
fn outbox_that_is_listed_again_gets_a_gap_for_the_events_in_between() {
    for source in LOGS {
        let options = Options {
            tables: 2,
            has_snapshot: true,
            ..Options::new(*source, Sink::Kafka)
        };
        check(options, &[], async |run| {
            run.start(0);
            run.deliver(&[in_second_table("a")]).await;
            run.stop().await;

            run.list(Listing::First);
            run.start(0);
            run.deliver(&[in_second_table("b")]).await;
            run.stop().await;

            run.list(Listing::Both);
            run.start(0);
            run.deliver(&[in_second_table("c")]).await;
            run.finish().await;
            assert_eq!(run.stored("claims"), [0, 2]);
        });
    }
}

#[test]
fn corrected_table_name_loses_no_event_of_a_change_log() {
    let options = Options {
        listing: Listing::Neither,
        has_snapshot: true,
        ..Options::new(Source::Changes, Sink::Kafka)
    };
    check(options, &[], async |run| {
        run.commit(&[event("a")]).await;
        run.start(0);
        seconds(5).await;
        run.commit(&[deleted("b")]).await;
        seconds(120).await;
        run.stop().await;

        run.list(Listing::First);
        run.start(0);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1]);
    });
}

#[test]
fn snapshot_after_a_gap_in_a_change_log_leaves_a_gap_for_the_deleted_rows() {
    let options = Options {
        has_snapshot: true,
        accepts_gaps: true,
        ..Options::new(Source::Changes, Sink::Kafka)
    };
    check(options, &[], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;

        run.commit(&[deleted("b")]).await;
        run.database.inject(Fault::LostPosition);
        run.start(0);
        run.finish().await;
    });
}
