//! The WAL's state outside the publication's comment.

use std::rc::Rc;

use super::script::{deleted, in_second_table, seconds};
use super::{check, event};
use crate::model::Cause;
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;
use crate::simulation::options::{Listing, Options, Sink, Source};
use crate::simulation::scenario::Scenario;

pub(super) const WITH_TOPIC: Options = Options {
    owns_publication: false,
    has_offsets_topic: true,
    ..Options::new(Source::Wal, Sink::Kafka)
};
pub(super) const WITH_EMPTY_PUBLICATION: Options = Options {
    owns_publication: false,
    has_empty_publication: true,
    ..Options::new(Source::Wal, Sink::Kafka)
};

/// Delivers event 0, stops the connector, and loses event 1.
async fn lose_event(run: &Rc<Scenario>, fault: Fault) {
    run.start(0);
    run.deliver(&[event("a")]).await;
    run.stop().await;
    seconds(1).await;

    run.commit(&[deleted("b")]).await;
    run.database.inject(fault);
}

#[test]
fn open_gap_moves_with_the_ownership_in_both_directions() {
    for options in [WITH_TOPIC, WITH_EMPTY_PUBLICATION] {
        for owns_publication in [false, true] {
            let options = Options {
                owns_publication,
                ..options
            };
            check(options, &[], async |run| {
                lose_event(&run, Fault::LostPosition).await;

                for key in ["c", "d", "e"] {
                    run.start(0);
                    run.deliver(&[event(key)]).await;
                    run.stop().await;
                    assert_eq!(run.database.ended_gaps().len(), 1);
                    run.database.inject(Fault::NewOwner);
                }
                assert_eq!(run.stored("claims"), [0, 2, 3, 4]);
            });
        }
    }
}

#[test]
fn new_owner_with_a_new_slot_name_continues_from_the_slot_in_the_topic() {
    check(WITH_TOPIC, &[], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;

        run.commit(&[deleted("b")]).await;
        run.rename_slot();
        run.database.inject(Fault::NewOwner);

        run.start(0);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1]);
    });
}

#[test]
fn topic_that_is_falsely_reported_as_missing_keeps_its_state() {
    check(WITH_TOPIC, &[], async |run| {
        lose_event(&run, Fault::LostPosition).await;
        run.broker.lock().hides_offsets = true;

        run.start(0);
        run.deliver(&[event("c")]).await;
        run.finish().await;
        assert_eq!(run.database.ended_gaps().len(), 1);
    });
}

#[test]
fn unavailable_topic_does_not_stop_a_running_connector() {
    check(WITH_TOPIC, &[], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;

        run.set_store_down(true);
        for _ in 0..8 {
            seconds(100).await;
            run.deliver(&[event("a")]).await;
        }

        run.set_store_down(false);
        run.finish().await;
    });
}

#[test]
fn unavailable_topic_neither_hides_a_loss_nor_lets_it_grow() {
    for fault in [Fault::LostPosition, Fault::LostSlot] {
        check(WITH_TOPIC, &[], async |run| {
            lose_event(&run, fault).await;

            run.set_store_down(true);
            run.start(0);
            run.wait_for_cause(Cause::BrokerUnavailable).await;
            run.commit(&[deleted("c")]).await;
            seconds(60).await;

            run.set_store_down(false);
            run.finish().await;
            assert_eq!(run.stored("claims"), [0, 2]);
        });
    }
}

#[test]
fn topic_that_takes_no_writes_does_not_let_a_loss_grow() {
    check(WITH_TOPIC, &[], async |run| {
        lose_event(&run, Fault::LostSlot).await;

        run.broker.lock().rejects_offsets = true;
        run.start(0);
        seconds(5).await;
        run.commit(&[deleted("c")]).await;
        seconds(60).await;

        run.broker.lock().rejects_offsets = false;
        run.resume_slot().await;
        run.finish().await;
        assert_eq!(run.first_copies("claims"), [0, 2]);
        assert_eq!(run.database.definite_gaps(), 1);
    });
}

#[test]
fn new_owner_takes_no_snapshot_for_a_slot_that_only_the_topic_knows() {
    let options = Options {
        has_snapshot: true,
        ..WITH_TOPIC
    };
    check(options, &[], async |run| {
        lose_event(&run, Fault::LostSlot).await;
        run.database.inject(Fault::NewOwner);

        run.start(0);
        run.wait_for_milestone(Milestone::RecoverySlot).await;
        run.commit(&[deleted("c")]).await;
        seconds(30).await;
        assert_eq!(run.stored("claims"), [0]);

        run.resume_slot().await;
        run.finish().await;
        assert_eq!(run.database.definite_gaps(), 1);
    });
}

#[test]
fn new_owner_notices_a_loss_that_only_the_unavailable_topic_shows() {
    check(WITH_TOPIC, &[], async |run| {
        lose_event(&run, Fault::LostPosition).await;
        run.database.inject(Fault::NewOwner);

        run.set_store_down(true);
        run.start(0);
        run.commit(&[event("c")]).await;
        seconds(30).await;

        run.set_store_down(false);
        run.finish().await;
    });
}

/// The comment is older than the topic, which alone shows that the slot has passed the second table's event.
#[test]
fn table_that_was_unlisted_under_another_role_is_audited_although_the_topic_is_down() {
    let options = Options {
        owns_publication: true,
        tables: 2,
        listing: Listing::Both,
        ..WITH_TOPIC
    };
    let faults = [Fault::Crash, Fault::NewTableList];
    check(options, &faults, async |run| {
        run.start(0);
        run.deliver(&[in_second_table("a")]).await;
        run.crash().await;
        run.stop().await;

        run.database.inject(Fault::NewOwner);
        run.list(Listing::First);
        run.start(0);
        run.commit(&[in_second_table("b")]).await;
        run.deliver(&[event("c")]).await;
        seconds(30).await;
        run.stop().await;

        run.database.inject(Fault::NewOwner);
        run.list(Listing::Both);
        run.set_store_down(true);
        run.start(0);
        run.commit(&[in_second_table("d")]).await;
        let is_delivered = || run.stored("claims").contains(&3);
        run.wait_until("delivery continues", is_delivered).await;

        run.set_store_down(false);
        run.finish().await;
        assert_eq!(run.database.ended_gaps().len(), 1);
    });
}

#[test]
fn table_that_only_another_role_has_streamed_is_not_taken_for_a_new_one() {
    let options = Options {
        owns_publication: true,
        has_snapshot: false,
        tables: 2,
        listing: Listing::First,
        ..WITH_TOPIC
    };
    check(options, &[Fault::NewTableList], async |run| {
        run.start(0);
        run.deliver(&[event("a")]).await;
        run.stop().await;

        run.database.inject(Fault::NewOwner);
        run.list(Listing::Both);
        run.start(0);
        run.deliver(&[in_second_table("b")]).await;
        run.stop().await;

        run.database.inject(Fault::NewOwner);
        run.list(Listing::First);
        run.set_store_down(true);
        run.start(0);
        run.commit(&[in_second_table("c")]).await;
        seconds(30).await;
        run.stop().await;

        run.list(Listing::Both);
        run.start(0);
        seconds(30).await;
        run.set_store_down(false);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1, 2]);
    });
}

#[test]
fn paused_process_reads_the_topic_again_before_it_takes_a_table_for_a_new_one() {
    let options = Options {
        owns_publication: true,
        has_snapshot: false,
        tables: 2,
        listing: Listing::First,
        replicas: 2,
        ..WITH_TOPIC
    };
    check(options, &[Fault::NewTableList], async |run| {
        run.start(1);
        run.deliver(&[event("a")]).await;
        run.list(Listing::Both);
        seconds(30).await;
        run.start(0);
        seconds(30).await;
        run.instance().status.request_pause(true);
        seconds(1).await;
        run.stop_replica(1).await;

        run.database.inject(Fault::NewOwner);
        run.start(1);
        run.deliver(&[in_second_table("b")]).await;
        run.stop_replica(1).await;

        run.database.inject(Fault::NewOwner);
        run.list(Listing::First);
        run.set_store_down(true);
        run.start(1);
        seconds(30).await;
        run.commit(&[in_second_table("c")]).await;
        seconds(30).await;
        run.stop_replica(1).await;

        run.list(Listing::Both);
        run.instance().status.request_pause(false);
        seconds(30).await;
        run.set_store_down(false);
        seconds(30).await;
        run.start(1);
        run.finish().await;
        assert_eq!(run.stored("claims"), [0, 1, 2]);
    });
}

#[test]
fn paused_process_whose_role_has_become_an_owner_reads_the_topic_again() {
    let options = Options {
        has_snapshot: false,
        tables: 2,
        listing: Listing::First,
        replicas: 2,
        ..WITH_TOPIC
    };
    check(options, &[Fault::NewTableList], async |run| {
        run.start(1);
        run.deliver(&[event("a")]).await;
        run.list(Listing::Both);
        seconds(30).await;
        run.start(0);
        seconds(30).await;
        run.instance().status.request_pause(true);
        seconds(1).await;
        run.stop_replica(1).await;

        run.start(1);
        run.deliver(&[in_second_table("b")]).await;
        run.stop_replica(1).await;

        run.list(Listing::First);
        run.start(1);
        seconds(30).await;
        run.commit(&[in_second_table("c")]).await;
        seconds(30).await;
        run.stop_replica(1).await;
        let earlier_gaps = run.database.definite_gaps();

        run.database.inject(Fault::NewOwner);
        run.set_store_down(true);
        run.list(Listing::Both);
        run.instance().status.request_pause(false);
        seconds(30).await;
        run.set_store_down(false);
        seconds(30).await;
        run.start(1);
        run.finish().await;
        assert_eq!(run.database.definite_gaps(), earlier_gaps + 1);
    });
}

/// No process has read the new slot. The promoted server's statistics
/// cannot tell that slot from one which a killed process has read.
#[test]
fn replaced_slot_keeps_its_gap_after_a_crash_and_a_failover() {
    for has_snapshot in [false, true] {
        let options = Options {
            has_snapshot,
            ..WITH_TOPIC
        };
        check(options, &[Fault::Crash, Fault::Failover], async |run| {
            run.start(0);
            run.deliver(&[event("a")]).await;
            run.crash().await;
            run.database.inject(Fault::LostSlot);
            run.commit(&[deleted("b")]).await;

            run.resume_slot().await;
            run.database.inject(Fault::Failover);

            run.finish().await;
            assert_ne!(run.database.definite_gaps(), 0);
        });
    }
}
