//! What a process has seen or stored must neither hide a loss nor suggest one.

use super::*;
use crate::relay::gaps::wal::mark::{mark_at, surviving_mark};

impl Server {
    fn check_unpublished(&mut self, process: &mut Tracker) {
        process.set_unpublished(true);
        assert!(self.observe(process, CHECK).is_empty());
        if let Some(interruption) = process.due_interruption() {
            interruption.add_to(&mut self.stored);
            process.ledger.on_saved(self.stored.clone(), &[]);
        }
    }

    /// Asserts that the only gap contains this transaction.
    fn assert_gap_covers(&self, xid: u32) {
        let [gap] = self.stored.gaps.open.as_slice() else {
            panic!("{:?}", self.stored.gaps.open);
        };
        assert!(gap.since.may_precede(xid) && xid < gap.until_xid, "{gap:?}");
    }
}

#[test]
fn interruption_without_a_trace_in_the_catalog_opens_one_gap() {
    for is_same_process in [true, false] {
        let mut server = Server::new(true);
        let mut first = server.run();
        let lost = server.commit();
        server.check_unpublished(&mut first);
        first.on_disconnected(server.slot().confirmed);
        server.set_holder(None);

        first.set_unpublished(false);
        let mut next = if is_same_process { first } else { process(2) };
        assert_eq!(server.observe(&mut next, START), [false]);
        assert!(server.observe(&mut next, START).is_empty());
        server.assert_gap_covers(lost);
    }
}

#[test]
fn interruption_before_the_first_checkpoint_opens_one_gap() {
    for (is_same_process, has_seen_debezium) in
        [(true, true), (true, false), (false, true), (false, false)]
    {
        let mut server = Server::new(true);
        let mut first = process(1);
        let lost = server.commit();
        if has_seen_debezium {
            server.set_holder(Some(1));
            for _ in 0..3 {
                server.deliver();
                server.observe(&mut first, CHECK);
            }
            server.set_holder(None);
        }
        server.check_unpublished(&mut first);
        assert!(server.stored.is_blank());

        first.set_unpublished(false);
        let mut next = if is_same_process { first } else { process(2) };
        assert_eq!(server.observe(&mut next, START), [false]);
        assert!(server.observe(&mut next, START).is_empty());
        server.assert_gap_covers(lost);
    }
}

#[test]
fn early_interruption_is_not_shortened_by_its_fix_in_the_catalog() {
    let mut server = Server::new(true);
    let lost = server.commit();
    for _ in 0..3 {
        server.deliver();
    }
    server.check_unpublished(&mut process(1));
    server.republish_outbox();

    server.observe(&mut process(2), START);
    let mut gaps = server.stored.gaps.open.iter();
    assert!(gaps.any(|gap| !gap.is_tentative && gap.since.may_precede(lost)));
}

#[test]
fn standby_does_not_repeat_the_gap_of_an_early_interruption() {
    let mut server = Server::new(true);
    let (mut first, mut standby) = (process(1), process(2));
    for replica in [&mut first, &mut standby] {
        server.check_unpublished(replica);
        replica.set_unpublished(false);
    }

    assert_eq!(server.observe(&mut first, START), [false]);
    first.on_connected(1);
    server.stop(first);
    server.stored.gaps.unpublished = None;
    assert!(server.observe(&mut standby, TAKEOVER).is_empty());
}

#[test]
fn early_interruption_says_nothing_about_another_table_or_publication() {
    for has_other_table in [true, false] {
        let mut server = Server::new(true);
        server.check_unpublished(&mut process(1));

        let mut next = process(2);
        if has_other_table {
            next.tables[0].1.name = "events".to_owned();
        } else {
            server.publication().fingerprint.publication.0 += 1;
        }
        assert!(server.observe(&mut next, START).is_empty());
    }
}

#[test]
fn outbox_that_does_not_exist_for_a_while_is_no_interruption() {
    let mut server = Server::new(true);
    let mut process = server.run();
    let tables = std::mem::take(&mut process.tables);
    server.check_unpublished(&mut process);

    process.tables = tables;
    process.set_unpublished(false);
    assert!(server.observe(&mut process, CHECK).is_empty());
}

#[test]
fn reader_opens_the_gap_for_an_interruption_that_only_a_standby_saw() {
    let mut server = Server::new(true);
    let mut reader = server.run();
    let lost = server.commit();
    let mut standby = process(2);
    server.check_unpublished(&mut standby);

    assert_eq!(server.observe(&mut reader, CHECK), [false]);
    server.assert_gap_covers(lost);

    // The standby has not inspected again, which must not count as another interruption.
    server.observe(&mut standby, CHECK);
    assert_eq!(standby.due_interruption(), None);
}

#[test]
fn single_outbox_that_is_excluded_only_during_a_pause_gets_a_gap() {
    let mut server = Server::new(true);
    let mut process = server.run();
    process.on_disconnected(server.slot().confirmed);
    server.set_holder(None);

    let lost = server.commit();
    process.outboxes.set_excluded(vec![Exclusion {
        table: process.tables[0].1.clone(),
        problem: String::new(),
        is_publishable: false,
    }]);
    server.observe(&mut process, CHECK);
    process.outboxes.set_excluded(Vec::new());

    assert_eq!(server.observe(&mut process, START), [false]);
    server.assert_gap_covers(lost);
}

#[test]
fn process_that_has_not_got_the_slot_leaves_no_final_position() {
    let mut server = Server::new(true);
    let mut loser = server.run();
    loser.on_disconnected(server.slot().confirmed);
    server.set_holder(None);
    server.observe(&mut loser, START);
    loser.on_slot_taken();
    assert!(loser.final_checkpoint(&server.now).is_none());

    server.deliver();
    assert!(server.observe(&mut loser, TAKEOVER).is_empty());
}

#[test]
fn start_that_cannot_stream_keeps_only_a_position_that_was_final() {
    for was_stopped in [true, false] {
        let mut server = Server::new(true);
        let first = server.run();
        if was_stopped {
            server.stop(first);
        }
        server.set_holder(None);

        let mut second = process(2);
        for _ in 0..2 {
            server.observe(&mut second, START);
        }
        server.stop(second);

        server.deliver();
        assert_eq!(server.observe(&mut process(3), START), [!was_stopped]);
    }
}

#[test]
fn final_position_no_longer_counts_once_another_process_has_started() {
    let mut server = Server::new(true);
    let mut first = server.run();
    first.on_disconnected(server.slot().confirmed);
    server.set_holder(None);

    // The first one learns of the second only from its attempt to store the position.
    server.observe(&mut process(2), START);
    first.on_saved(server.stored.clone(), &[]);
    server.deliver();

    assert_eq!(server.observe(&mut first, START), [true]);
}

#[test]
fn late_record_of_another_process_does_not_displace_the_final_position() {
    for is_last in [false, true] {
        let mut server = Server::new(true);
        let (mut winner, mut loser) = (process(1), process(2));
        server.observe(&mut winner, START);
        server.observe(&mut loser, START);
        server.stored.record.as_mut().unwrap().is_last = is_last;
        winner.on_connected(1);
        server.set_holder(Some(1));
        server.deliver();

        winner.on_disconnected(server.slot().confirmed);
        server.set_holder(None);
        winner.load(server.stored.clone(), true);
        assert!(winner.final_checkpoint(&server.now).is_some());
    }
}

#[test]
fn mark_of_a_standby_does_not_shorten_an_interruption() {
    let mut server = Server::new(true);
    let _reader = server.run();
    let mut standby = process(2);
    let lost = server.commit();
    for _ in 0..3 {
        server.deliver();
        server.observe(&mut standby, CHECK);
    }

    server.set_holder(None);
    server.check_unpublished(&mut standby);
    standby.set_unpublished(false);
    assert_eq!(server.observe(&mut standby, TAKEOVER), [false]);
    server.assert_gap_covers(lost);
}

#[test]
fn removal_between_inspection_and_start_is_in_the_gap() {
    for is_seen in [true, false] {
        let mut server = Server::new(true);
        let first = server.run();
        server.stop(first);

        server.publication().entries.clear();
        server.publication().fingerprint.entries = 0;
        let lost = server.commit();
        let mut process = process(2);
        assert!(server.observe(&mut process, START).is_empty());
        process.on_disconnected(Lsn::ZERO);
        if is_seen {
            server.check_unpublished(&mut process);
            process.set_unpublished(false);
        }

        server.republish_outbox();
        server.observe(&mut process, START);
        server.assert_gap_covers(lost);
    }
}

#[test]
fn own_offset_opens_a_gap_only_without_a_record_and_for_another_position() {
    for (has_record, offset, expected) in [(false, 500, 1), (false, 1000, 0), (true, 500, 0)] {
        let mut server = Server::new(true);
        if has_record {
            let first = server.run();
            server.stop(first);
        }

        let mut process = process(2);
        process.own_offset = Some(Lsn::new(offset));
        assert_eq!(server.observe(&mut process, START), vec![false; expected]);
    }
}

#[test]
fn slot_that_was_moved_back_is_trusted_after_a_failover_only_beyond_the_old_one() {
    for (has_failed_over, has_caught_up, is_tentative) in [
        (true, false, false),
        (true, true, true),
        (false, false, true),
    ] {
        let mut server = Server::new(true);
        drop(server.run());
        server.set_holder(None);
        server.deliver();
        server.stored.gaps.moved_back_from = Some(server.now.log_end.offset());

        if has_caught_up {
            server.deliver();
        }
        if has_failed_over {
            server.fail_over();
        }
        assert_eq!(server.observe(&mut process(2), START), [is_tentative]);
    }
}

#[test]
fn gap_covers_reused_transaction_ids_although_a_restored_copy_has_caught_up() {
    for is_start_known in [true, false] {
        for lose_events in [Server::advance_slot, Server::republish_outbox] {
            let mut server = Server::new(true);
            let copy = server.now.clone();
            server.deliver();
            server.deliver();
            let first = server.run();
            server.stop(first);

            let time = server.now.time + 1;
            server.now = Observation {
                time,
                started_at: is_start_known.then_some(time),
                ..copy
            };
            let lost = [(); 9].map(|()| server.commit());
            lose_events(&mut server);
            assert_eq!(server.observe(&mut process(2), START), [false]);
            server.assert_gap_covers(lost[0]);
        }
    }
}

#[test]
fn mark_from_before_a_restore_hides_no_change_to_the_publication() {
    let mut server = Server::new(true);
    let copy = server.now.clone();
    let first = server.run();
    server.stop(first);

    server.now = copy;
    let lost = server.commit();
    server.republish_outbox();
    assert_eq!(server.observe(&mut process(2), START), [false]);
    server.assert_gap_covers(lost);
}

#[test]
fn mark_that_a_failover_or_a_restore_may_have_cut_off_has_no_transaction() {
    let mut now = Server::new(true).now;
    now.activity.since = now.reads.since;
    let mark = mark_at(&now, None);

    // This recovery is older than the mark.
    now.recovery_end = Some(Lsn::new(mark.lsn - 1));
    assert_eq!(surviving_mark(&mark, &now), mark);

    let restarted = Observation {
        started_at: Some(now.time + 1),
        ..now.clone()
    };
    assert_eq!(surviving_mark(&mark, &restarted).xid, None);

    // The second of two failovers can end after the mark, although the first has cut it off.
    now.reads.since += 1;
    for recovery_end in [mark.lsn - 1, mark.lsn + 1] {
        now.recovery_end = Some(Lsn::new(recovery_end));
        assert_eq!(surviving_mark(&mark, &now).xid, None);
    }
}

/// The end of recovery is that of the last one, and a restart makes the server forget it.
#[test]
fn later_recovery_does_not_hide_that_a_failover_has_taken_back_the_final_position() {
    for has_restarted in [false, true] {
        let mut server = Server::new(true);
        let fork = server.now.clone();
        let mut process = server.run();
        process.on_disconnected(server.slot().confirmed);

        server.now = fork;
        server.fail_over();
        for _ in 0..6 {
            server.commit();
        }
        server.now.recovery_end = (!has_restarted).then_some(server.now.log_end);
        assert!(process.final_checkpoint(&server.now).is_none());
    }
}
