//! The WAL's first start, and outboxes that come later.

use std::rc::Rc;

use super::script::{deleted, in_second_table, oversized, seconds};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;
use crate::simulation::options::{Listing, Options, Sink, Source};
use crate::simulation::scenario::{NewEvent, Scenario};

const RUNNING: Options = Options {
    has_snapshot: true,
    ..Options::new(Source::Wal, Sink::Kafka)
};
const FIRST_START: Options = Options {
    has_slot: false,
    ..RUNNING
};
const NO_TABLE: Options = Options {
    tables: 0,
    publishes_all_tables: true,
    ..FIRST_START
};

fn has_problem(run: &Scenario, cause: Cause) -> bool {
    run.instance().status.has_problem(cause)
}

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

/// Starts a snapshot of event 0 that cannot finish, and commits a deleted and a lasting event.
async fn write_during_snapshot(run: &Rc<Scenario>) {
    run.commit(&[event("k")]).await;
    run.set_broker_down(true);
    run.start(0);
    run.wait_for_in_flight(1).await;

    run.commit_each(&[deleted("k"), event("k")]).await;
}

#[test]
fn interrupted_snapshot_keeps_an_event_that_was_deleted_meanwhile() {
    for sink in [Sink::Kafka, Sink::Queued] {
        let options = Options {
            sink,
            ..FIRST_START
        };
        check(options, &[Fault::Crash], async |run| {
            write_during_snapshot(&run).await;
            run.crash().await;
            run.set_broker_down(false);
            run.finish().await;

            // The current rows come first, and the stream then repeats the later one in its place.
            assert!(run.stored("claims").ends_with(&[1, 2]));
            assert_eq!(run.first_copies("claims"), [0, 2, 1]);
        });
    }
}

#[test]
fn exactly_once_stream_after_a_resumed_snapshot_begins_at_the_first_position() {
    let options = Options {
        sink: Sink::ExactlyOnce,
        ..FIRST_START
    };
    check(options, &[Fault::Crash], async |run| {
        run.commit(&[event("a")]).await;
        run.remove_topic("claims");
        run.start(0);
        seconds(5).await;

        run.commit_each(&[deleted("b"), event("c")]).await;
        run.crash().await;
        run.create_topic("claims");
        run.finish().await;

        let mut stored = run.stored("claims");
        stored.sort_unstable();
        assert_eq!(stored, [0, 1, 2, 2]);
    });
}

/// The oracle excuses the deleted events only if a stored gap covers them.
#[test]
fn holding_slot_that_is_lost_in_a_failover_becomes_a_gap() {
    for has_crashed in [false, true] {
        check(FIRST_START, &[Fault::Crash, Fault::Failover], async |run| {
            write_during_snapshot(&run).await;
            // The standby can lack the last three transactions.
            run.commit_each(&vec![event("other"); 3]).await;

            run.database.inject(Fault::Failover);
            if has_crashed {
                run.crash().await;
            }
            run.commit(&[deleted("k")]).await;
            run.set_broker_down(false);
            run.finish().await;
            assert!(!run.stored("claims").contains(&1));
        });
    }
}

/// The second holding slot is created without the note, and is behind the first after a restore.
#[test]
fn holding_slot_that_is_replaced_while_the_note_is_unavailable_becomes_a_gap() {
    for (owns_publication, fault) in [(true, Fault::Failover), (false, Fault::Restore)] {
        let options = Options {
            owns_publication,
            has_offsets_topic: true,
            ..FIRST_START
        };
        check(options, &[Fault::Crash, fault], async |run| {
            run.commit_each(&vec![event("old"); 10]).await;
            // The faults undo these. A loss of the snapshot's own rows would have a second gap.
            run.commit_each(&vec![deleted("old"); 16]).await;
            run.remove_topic("claims");
            run.start(0);
            seconds(5).await;
            run.stop().await;

            // Two restores lose more WAL than the next transaction writes.
            (0..2).for_each(|_| run.database.inject(fault));
            run.commit(&[deleted("k")]).await;
            if owns_publication {
                run.database.inject(Fault::NewOwner);
            }
            run.set_store_down(true);
            run.start(0);
            seconds(30).await;

            run.set_store_down(false);
            run.create_topic("claims");
            run.finish().await;
            assert_eq!(run.database.definite_gaps(), 1);
        });
    }
}

#[test]
fn table_that_comes_later_has_each_event_delivered_once() {
    for has_snapshot in [true, false] {
        let options = Options {
            has_snapshot,
            ..NO_TABLE
        };
        check(options, &[], async |run| {
            run.start(0);
            run.wait_until_ready().await;
            seconds(25).await;

            run.commit_each(&[event("k"), deleted("k"), event("k")])
                .await;
            run.wait_for_pending([]).await;
            assert!(!has_problem(&run, Cause::TableAwaited));

            run.finish().await;
            assert_eq!(run.stored("claims"), [0, 1, 2]);
        });
    }
}

#[test]
fn table_that_is_created_while_the_connector_is_stopped_loses_no_event() {
    check(NO_TABLE, &[], async |run| {
        run.start(0);
        run.wait_until_ready().await;
        run.stop().await;

        run.commit_each(&[event("k"), deleted("k")]).await;
        run.start(0);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 0, 1]);
    });
}

#[test]
fn misspelt_table_pages_after_ten_minutes_and_gets_its_snapshot_once_corrected() {
    let options = Options {
        tables: 1,
        listing: Listing::Neither,
        ..NO_TABLE
    };
    check(options, &[], async |run| {
        run.start(0);
        run.wait_until_ready().await;
        run.commit(&[event("a")]).await;

        seconds(590).await;
        assert!(has_problem(&run, Cause::TableAwaited));
        assert_eq!(run.metric("outboxd_slot_confirmed_lag_bytes", ""), Some(0));
        seconds(20).await;
        assert!(has_problem(&run, Cause::TableMissing) && run.is_ready());

        run.stop().await;
        run.list(Listing::First);
        run.start(0);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0]);
    });
}

#[test]
fn waiting_slot_stays_in_place_once_it_has_had_an_outbox() {
    let options = Options {
        tables: 1,
        listing: Listing::First,
        ..NO_TABLE
    };
    check(options, &[Fault::BrokerOutage], async |run| {
        write_during_snapshot(&run).await;
        run.stop().await;

        run.list(Listing::Neither);
        run.start(0);
        seconds(60).await;
        run.stop().await;

        run.list(Listing::First);
        run.set_broker_down(false);
        run.start(0);
        run.finish().await;
        assert!(run.stored("claims").contains(&1));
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
        let is_blocked =
            || run.cause() == Some(Cause::EventRejected) && run.stored("claims").contains(&1);
        run.wait_until("it is blocked", is_blocked).await;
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

#[test]
fn table_that_is_unlisted_during_its_backfill_is_not_new_afterwards() {
    let options = Options {
        has_snapshot: false,
        tables: 2,
        listing: Listing::First,
        ..RUNNING
    };
    check(options, &[Fault::Crash, Fault::NewTableList], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;

        run.list(Listing::Both);
        run.commit(&[in_second_table("b")]).await;
        run.start(0);
        run.wait_for_milestone(Milestone::Backfill).await;
        run.crash().await;
        run.stop().await;

        run.commit(&[in_second_table("c")]).await;
        run.list(Listing::First);
        run.start(0);
        run.deliver(&[event("a")]).await;
        seconds(30).await;
        run.stop().await;

        // The oracle requires a gap for the event that the slot has passed.
        run.list(Listing::Both);
        run.start(0);
        run.finish().await;
    });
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
