//! The WAL's first start, and outboxes that come later.

use super::script::{deleted, in_second_table, oversized, seconds};
use super::{check, event};
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;
use crate::simulation::options::{Listing, Options, Sink, Source};
use crate::simulation::scenario::NewEvent;

const RUNNING: Options = Options {
    has_snapshot: true,
    ..Options::new(Source::Wal, Sink::Kafka)
};
const FIRST_START: Options = Options {
    has_slot: false,
    ..RUNNING
};

#[test]
fn events_during_the_snapshot_follow_its_rows_once_each() {
    check(FIRST_START, &[Fault::BrokerOutage], async |run| {
        run.commit_each(&[event("k"), event("k")]).await;
        run.set_broker_down(true);
        run.start(0);
        run.wait_for_in_flight(2).await;

        run.commit_each(&[deleted("k"), event("k")]).await;
        run.set_broker_down(false);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1, 2, 3]);
    });
}

#[test]
fn table_that_is_created_just_before_the_snapshot_is_part_of_it() {
    let options = Options {
        publishes_all_tables: true,
        ..FIRST_START
    };
    check(options, &[], async |run| {
        run.start(0);
        run.wait_for_milestone(Milestone::CreatedPublication).await;

        run.commit(&[in_second_table("k")]).await;
        run.finish().await;
        assert_eq!(run.stored("claims"), [0]);
    });
}

#[test]
fn rows_of_a_new_outbox_still_come_first_after_a_crash_and_any_refused_connection() {
    for accepted in 0..10 {
        check(RUNNING, &[Fault::Crash], async |run| {
            run.start(0);
            run.deliver(&[event("a")]).await;
            run.set_broker_down(true);
            run.commit(&vec![in_second_table("b"); 3]).await;
            run.wait_for_milestone(Milestone::Backfill).await;

            run.commit(&[in_second_table("b")]).await;
            run.crash().await;
            run.database.network().refuse_after(accepted);
            run.set_broker_down(false);
            run.finish().await;
            assert_eq!(run.first_copies("claims"), [0, 1, 2, 3, 4]);
        });
    }
}

#[test]
fn rejected_event_in_the_stream_holds_back_its_key_in_a_repeated_backfill() {
    let faults = [Fault::Crash, Fault::OversizedEvent];
    check(RUNNING, &faults, async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.set_broker_down(true);
        run.commit(&[in_second_table("b")]).await;
        run.wait_for_milestone(Milestone::Backfill).await;

        let rejected = NewEvent {
            table: 1,
            ..oversized("b")
        };
        run.commit_each(&[rejected, in_second_table("b")]).await;
        run.crash().await;
        run.set_broker_down(false);
        run.wait_until("it has failed", || run.has_failed()).await;
        assert_eq!(run.first_copies("claims"), [0, 1]);

        run.raise_size_limit();
        run.finish().await;
        assert_eq!(run.first_copies("claims"), [0, 1, 2, 3]);
    });
}

#[test]
fn backfill_is_repeated_if_only_its_own_connection_is_lost() {
    let options = Options {
        max_events: 1,
        batch_size: 1,
        ..RUNNING
    };
    check(options, &[Fault::Crash], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.set_broker_down(true);
        run.commit(&vec![in_second_table("b"); 4]).await;
        run.wait_for_milestone(Milestone::Backfill).await;
        seconds(1).await;

        let links = run.database.network().links_of(&run.instance().process);
        links.last().unwrap().close();
        run.set_broker_down(false);
        run.finish().await;
        assert_eq!(run.first_copies("claims"), [0, 1, 2, 3, 4]);
    });
}

#[test]
fn only_no_data_leaves_out_the_rows_from_before_a_table_was_listed() {
    for (has_snapshot, expected) in [(true, &[1, 0, 2][..]), (false, &[1, 2])] {
        let options = Options {
            has_snapshot,
            tables: 2,
            listing: Listing::First,
            ..RUNNING
        };
        check(options, &[], async |run| {
            run.commit(&[in_second_table("b")]).await;
            run.start(0);
            run.deliver(&[event("a")]).await;
            // The connector's periodic checks find out when the table was not listed yet.
            seconds(30).await;
            run.stop().await;

            run.list(Listing::Both);
            run.commit(&[in_second_table("b")]).await;
            run.start(0);
            run.finish().await;
            assert_eq!(run.stored("claims"), expected);
        });
    }
}

/// The server's first keepalive can be at a position before the slot's.
#[test]
fn first_stream_of_a_new_slot_confirms_no_earlier_position() {
    let options = Options {
        has_snapshot: false,
        ..FIRST_START
    };
    check(options, &[], async |run| {
        run.start(0);
        run.wait_until_ready().await;

        run.deliver(&[event("k")]).await;
        run.finish().await;
    });
}
