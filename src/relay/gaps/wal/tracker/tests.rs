//! Tests of gap detection, with observations from a simulated server.

mod outboxes;
mod own_records;

use super::*;
use crate::source::postgres::{CatalogWrites, SlotReads, TableActivity, TimelineSwitch};

const OUTBOX: u32 = 100;
const CHECK: Occasion = Occasion::Check;
const START: Occasion = Occasion::Start { is_takeover: false };
const TAKEOVER: Occasion = Occasion::Start { is_takeover: true };

struct Server {
    now: Observation,
    stored: Stored,
    can_store: bool,
}

impl Server {
    fn new(can_store: bool) -> Self {
        let now = Observation {
            oldest_running: Xid(10),
            next_xid: Xid(10),
            log_end: Lsn::new(1000),
            time: 0,
            started_at: Some(0),
            recovery_end: None,
            is_recovery_unknown: false,
            has_wrapped: false,
            timelines: Vec::new(),
            slot: Some(ObservedSlot {
                confirmed: Lsn::new(1000),
                catalog_xmin: Some(Xid(9)),
                is_synced: false,
                holder: None,
                is_held_by_relay: false,
            }),
            reads: SlotReads {
                transactions: 0,
                system: "1".to_owned(),
                since: 1,
            },
            publication: Some(ObservedPublication {
                may_alter: can_store,
                fingerprint: PublicationFingerprint {
                    publication: (1, 5),
                    owner: 1,
                    entries: 5,
                    is_interrupted: false,
                },
                changed_by: 5,
                entries: vec![(OUTBOX, 5)],
                ..ObservedPublication::default()
            }),
            activity: TableActivity::default(),
        };
        Self {
            now,
            stored: Stored::default(),
            can_store,
        }
    }

    fn slot(&mut self) -> &mut ObservedSlot {
        self.now.slot.as_mut().unwrap()
    }

    fn publication(&mut self) -> &mut ObservedPublication {
        self.now.publication.as_mut().unwrap()
    }

    /// Commits a transaction, and returns its id.
    fn commit(&mut self) -> u32 {
        let xid = self.now.next_xid.0;
        (self.now.oldest_running, self.now.next_xid) = (Xid(xid + 1), Xid(xid + 1));
        self.now.log_end = Lsn::new(self.now.log_end.offset() + 100);
        self.now.time += 10_000;
        xid
    }

    fn advance_slot(&mut self) {
        self.slot().confirmed = self.now.log_end;
    }

    /// Commits a transaction that the slot's client reads.
    fn deliver(&mut self) {
        self.commit();
        self.advance_slot();
        self.now.reads.transactions += 1;
    }

    fn set_holder(&mut self, pid: Option<i32>) {
        (self.slot().holder, self.slot().is_held_by_relay) = (pid, pid.is_some());
    }

    fn fail_over(&mut self) {
        self.set_holder(None);
        self.now.recovery_end = Some(self.now.log_end);
        (self.now.reads.since, self.now.reads.transactions) = (2, 0);
    }

    fn republish_outbox(&mut self) {
        let xid = self.commit();
        self.publication().entries = vec![(OUTBOX, xid)];
        self.publication().commands = vec![(xid, 0, 0)];
        self.publication().fingerprint.entries = xid.into();
    }

    fn alter_publication(&mut self) {
        let xid = self.commit();
        self.publication().fingerprint.publication.1 = xid;
        self.publication().changed_by = xid;
    }

    /// Returns whether each opened gap is tentative.
    fn observe(&mut self, process: &mut Tracker, occasion: Occasion) -> Vec<bool> {
        process.load(self.stored.clone(), self.can_store);
        let opened = process.observe(&self.now, occasion, true);
        let checkpoint = process.due_checkpoint(occasion);
        self.save(process, checkpoint);
        opened.iter().map(|gap| gap.is_tentative).collect()
    }

    fn save(&mut self, process: &mut Tracker, due: Option<(PublicationCheckpoint, SlotRecord)>) {
        if let Some((checkpoint, record)) = due {
            (self.stored.gaps.checkpoint, self.stored.record) = (Some(checkpoint), Some(record));
            self.stored.gaps.open = process.gaps().cloned().collect();
            process
                .ledger
                .on_saved(self.stored.clone(), &self.stored.gaps.open);
        }
    }

    /// Starts a process that delivers a few transactions.
    fn run(&mut self) -> Tracker {
        let mut process = process(1);
        assert!(self.observe(&mut process, START).is_empty());
        process.on_connected(1);
        self.set_holder(Some(1));
        for _ in 0..4 {
            self.deliver();
            assert!(self.observe(&mut process, CHECK).is_empty());
        }
        process
    }

    fn stop(&mut self, mut process: Tracker) {
        process.on_disconnected(self.slot().confirmed);
        self.set_holder(None);
        let checkpoint = process.final_checkpoint(&self.now);
        self.save(&mut process, checkpoint);
    }
}

fn process(writer: u32) -> Tracker {
    let name = TableName {
        schema: "public".to_owned(),
        name: "outbox".to_owned(),
    };
    let mut tracker = Tracker::default();
    tracker.settings.writer = writer;
    tracker.tables = vec![(RelationId(OUTBOX), name)];
    tracker
}

#[test]
fn slot_moved_after_clean_stop_opens_gap_at_first_unread_transaction() {
    for was_peeked in [false, true] {
        let mut server = Server::new(true);
        let first = server.run();
        server.stop(first);
        let lost = server.commit();
        server.advance_slot();
        server.now.reads.transactions += u64::from(was_peeked);
        let mut second = process(2);
        assert_eq!(server.observe(&mut second, START), [false]);
        let gap = &server.stored.gaps.open[0];
        assert_eq!((gap.since.xid, gap.until_xid), (Some(lost), lost + 1));
        // Whoever read the slot may have delivered events.
        let is_witnessed = second
            .streamed
            .is_complete_from(Lsn::new(gap.since.xid_lsn));
        assert_eq!(is_witnessed, !was_peeked);
    }
}

#[test]
fn replica_that_loses_the_race_for_the_slot_opens_no_gap() {
    let mut server = Server::new(true);
    server.run();
    server.deliver();

    let mut loser = process(2);
    loser.load(server.stored.clone(), true);
    assert!(loser.observe(&server.now, START, true).is_empty());
    assert!(loser.phase.is_idle());
}

#[test]
fn rows_of_a_snapshot_are_not_known_to_be_unsent() {
    for has_snapshot in [false, true] {
        let mut server = Server::new(true);
        let mut first = process(1);
        first.settings.wants_earlier_rows = has_snapshot;
        let slot = server.now.slot.take();
        let before_slot = server.now.log_end;
        server.observe(&mut first, CHECK);

        server.commit();
        server.now.slot = slot;
        server.advance_slot();
        server.observe(&mut first, START);

        assert_eq!(first.streamed.is_complete_from(before_slot), !has_snapshot);
        assert!(first.streamed.is_complete_from(server.now.log_end));
    }
}

/// The new server gives the IDs of the lost transactions to others.
#[test]
fn failover_before_the_first_start_does_not_shorten_a_later_gap() {
    for is_found_by_standby in [false, true] {
        let mut server = Server::new(true);
        let (slot, fork) = (server.now.slot.take(), server.now.clone());
        let (mut first, mut standby) = (process(1), process(2));
        server.commit();
        server.observe(&mut first, CHECK);
        server.observe(&mut standby, CHECK);

        server.now = fork;
        server.now.reads.since += 1;
        server.observe(&mut first, CHECK);
        server.now.slot = slot;
        assert!(server.observe(&mut first, START).is_empty());

        let lost = server.commit();
        server.advance_slot();
        let mut next = if is_found_by_standby {
            standby
        } else {
            process(3)
        };
        assert_eq!(server.observe(&mut next, START).len(), 1);
        assert_eq!(server.stored.gaps.open[0].since.xid, Some(lost));
    }
}

#[test]
fn restart_opens_no_gap_and_crash_only_a_tentative_one() {
    let mut server = Server::new(true);
    let first = server.run();
    server.stop(first);
    server.commit();
    drop(server.run());
    server.set_holder(None);
    assert_eq!(server.observe(&mut process(2), START), [true]);
}

/// Starts a process, and returns its only gap.
fn gap_at_start(server: &mut Server, mut process: Tracker) -> Gap {
    server.set_holder(None);
    server.observe(&mut process, START);
    assert_eq!(process.gaps().count(), 1);
    server.stored.gaps.open[0].clone()
}

#[test]
fn slot_moved_after_a_kill_equals_the_relays_own_progress() {
    for (is_recreated, has_failover) in [(false, false), (false, true), (true, true)] {
        let [lost, harmless] = [true, false].map(|is_lost| {
            let mut server = Server::new(true);
            drop(server.run());
            if is_lost {
                server.commit();
                server.advance_slot();
                if is_recreated {
                    server.now.reads.transactions = 0;
                }
            } else {
                server.deliver();
            }
            if has_failover {
                server.fail_over();
            }
            gap_at_start(&mut server, process(2))
        });

        assert_eq!(lost, harmless);
        assert!(harmless.is_quiet());
    }
}

#[test]
fn slot_created_on_a_restored_copy_equals_one_that_fell_back() {
    let [lost, harmless] = [true, false].map(|is_restored| {
        let mut server = Server::new(true);
        let backup = server.now.clone();
        let first = server.run();
        let end = server.now.log_end;
        server.stop(first);

        if is_restored {
            server.now = backup;
            server.commit();
            server.advance_slot();
            while server.now.log_end < end {
                server.commit();
            }
        } else {
            server.slot().confirmed = Lsn::new(backup.log_end.offset() + 100);
        }

        // A further restart makes the server forget where its recovery ended.
        server.fail_over();
        server.now.recovery_end = None;
        let observation = format!("{:?}", server.now);
        (observation, gap_at_start(&mut server, process(2)))
    });

    assert_eq!(lost, harmless);
    assert!(harmless.1.is_quiet());
}

#[test]
fn kill_does_not_silence_another_cause() {
    let causes: [fn(&mut Server); 3] = [
        Server::alter_publication,
        Server::republish_outbox,
        |server| server.stored.record.as_mut().unwrap().reads.system = SlotRecord::UPGRADE.into(),
    ];
    for cause in causes {
        let mut server = Server::new(true);
        drop(server.run());
        cause(&mut server);

        assert!(!gap_at_start(&mut server, process(2)).is_routine);
    }
}

#[test]
fn slot_moved_after_a_clean_stop_warns_although_a_reader_may_be_unrecorded() {
    for has_new_role in [false, true] {
        let mut server = Server::new(true);
        let first = server.run();
        server.stop(first);
        server.deliver();

        let mut second = process(2);
        second.settings.role = has_new_role.into();
        second.load(server.stored.clone(), true);
        second.observe(&server.now, START, true);
        if !has_new_role {
            second.ledger.on_refused("DDL is banned".to_owned());
        }

        let gap = second.gaps().next().unwrap();
        assert!(gap.is_tentative && !gap.is_quiet());
    }
}

#[test]
fn standby_tells_synchronised_slot_from_recreated_one() {
    for can_store in [true, false] {
        for (is_recreated, expected) in [(false, &[][..]), (true, &[false])] {
            let mut server = Server::new(can_store);
            drop(server.run());
            let mut standby = process(2);
            assert!(server.observe(&mut standby, CHECK).is_empty());
            server.deliver();
            server.fail_over();
            server.commit();
            if is_recreated {
                server.advance_slot();
            }
            assert_eq!(server.observe(&mut standby, TAKEOVER), expected);
        }
    }
}

#[test]
fn slot_recreated_after_crash_is_definite() {
    let mut server = Server::new(true);
    drop(server.run());
    server.set_holder(None);
    server.commit();
    server.advance_slot();
    server.now.reads.transactions = 0;
    assert_eq!(server.observe(&mut process(2), START), [false]);
}

#[test]
fn publication_gap_starts_at_last_check_that_saw_the_outbox_published() {
    let mut server = Server::new(true);
    let mut process = server.run();
    let first_lost = server.now.next_xid.0;
    process.set_unpublished(true);
    for _ in 0..4 {
        server.deliver();
        assert!(server.observe(&mut process, CHECK).is_empty());
    }
    server.republish_outbox();
    process.set_unpublished(false);
    assert_eq!(server.observe(&mut process, CHECK), [false]);
    assert!(server.observe(&mut process, CHECK).is_empty());
    let gap = &server.stored.gaps.open[0];
    assert_eq!(gap.tables, ["public.outbox"]);
    assert!(gap.since.xid.is_some_and(|xid| xid <= first_lost));
}

#[test]
fn publication_change_is_definite_only_if_it_shows_a_bypass() {
    #[derive(Debug, Clone, Copy)]
    enum Row {
        Entry,
        Altered,
        Created,
    }
    // The row, the commands before it, whether other objects changed, and whether it is tentative.
    for case @ (row, commands, is_migration, expected) in [
        (Row::Entry, 0, true, false),
        (Row::Entry, 1, false, true),
        (Row::Entry, 2, false, false),
        (Row::Entry, 9, true, true),
        (Row::Altered, 0, false, true),
        (Row::Altered, 1, false, true),
        (Row::Altered, 2, false, true),
        (Row::Altered, 3, false, false),
        (Row::Created, 0, false, false),
        (Row::Created, 2, false, true),
        (Row::Created, 3, false, false),
    ] {
        let mut server = Server::new(true);
        let mut process = server.run();
        let xid = server.now.next_xid.0;
        match row {
            Row::Entry => server.republish_outbox(),
            Row::Altered | Row::Created => server.alter_publication(),
        }
        let publication = server.publication();
        publication.fingerprint.publication.0 += u32::from(matches!(row, Row::Created));
        publication.changed_after = commands;
        publication.commands = vec![(xid, commands, commands)];
        publication.writes = vec![CatalogWrites {
            xid,
            publication_rows: 1,
            is_migration,
        }];
        assert_eq!(server.observe(&mut process, CHECK), [expected], "{case:?}");
    }
}

#[test]
fn slot_that_is_advanced_within_the_wal_that_a_failover_lost_opens_a_gap() {
    for (is_advanced, expected) in [(false, &[][..]), (true, &[false])] {
        let mut server = Server::new(true);
        let mut process = server.run();
        process.on_disconnected(server.now.log_end);
        let fork = Lsn::new(server.now.log_end.offset() - 100);
        server.fail_over();
        // The server has since recovered again, further on.
        server.now.timelines = vec![TimelineSwitch {
            current: 2,
            timeline: 1,
            end: fork,
        }];
        process.timeline = Some(1);
        if !is_advanced {
            server.slot().confirmed = fork;
        }
        assert_eq!(server.observe(&mut process, START), expected);
    }
}

#[test]
fn change_is_definite_after_a_check_found_the_outbox_unpublished() {
    let mut server = Server::new(true);
    let mut process = server.run();
    server.alter_publication();
    process.set_unpublished(true);
    server.observe(&mut process, CHECK);
    server.alter_publication();
    process.set_unpublished(false);
    assert_eq!(server.observe(&mut process, CHECK), [false]);
    server.alter_publication();
    assert_eq!(server.observe(&mut process, CHECK), [true]);
}

#[test]
fn crash_soon_after_a_routing_change_does_not_vouch_for_earlier_events() {
    for (checks, expected) in [(0, MIXED_ROUTING), (4, 2)] {
        let mut server = Server::new(true);
        let mut first = server.run();
        first.settings.routing = 1;
        server.commit();
        server.stop(first);
        server.commit();
        let mut second = process(2);
        second.settings.routing = 2;
        server.observe(&mut second, START);
        second.on_connected(2);
        server.set_holder(Some(2));
        for _ in 0..checks {
            server.deliver();
            server.observe(&mut second, CHECK);
        }
        server.deliver();
        server.set_holder(None);
        assert_eq!(server.observe(&mut process(3), START), [true]);
        assert_eq!(server.stored.gaps.open[0].routing, Some(expected));
    }
}

#[test]
fn gaps_are_stored_again_after_the_comment_is_erased() {
    let mut server = Server::new(true);
    let mut process = server.run();
    server.republish_outbox();
    server.observe(&mut process, CHECK);
    let gaps = std::mem::take(&mut server.stored).gaps.ledger.open;
    server.observe(&mut process, CHECK);
    assert_eq!((gaps.len(), &server.stored.gaps.open), (1, &gaps));
    // A gap that an operator closes stays closed.
    server.stored.gaps.open.clear();
    server.observe(&mut process, CHECK);
    assert_eq!(process.gaps().count(), 0);
}

#[test]
fn number_of_gaps_is_bounded_without_losing_a_period() {
    let mut server = Server::new(true);
    let mut process = server.run();
    for _ in 0..2 * MAX_GAPS {
        server.republish_outbox();
        server.observe(&mut process, CHECK);
    }
    let gaps = &server.stored.gaps.open;
    assert_eq!(gaps.len(), MAX_GAPS);
    assert_eq!(gaps[MAX_GAPS - 1].until_xid, server.now.next_xid.0);
    assert!(gaps[MAX_GAPS - 1].since.xid <= Some(gaps[MAX_GAPS - 2].until_xid));
}

#[test]
fn long_transaction_from_before_the_start_prevents_witnessing() {
    let mut server = Server::new(false);
    let long_transaction = Xid(server.commit());
    server.deliver();
    let mut process = process(1);
    for occasion in [START, CHECK, CHECK, CHECK] {
        server.now.oldest_running = long_transaction;
        server.observe(&mut process, occasion);
        process.on_connected(1);
        server.set_holder(Some(1));
        server.deliver();
    }
    server.republish_outbox();
    server.observe(&mut process, CHECK);
    let since = &process.gaps().next().unwrap().since;
    assert!(process.streamed.is_complete_from(Lsn::new(since.lsn)));
    assert!(!process.streamed.is_complete_from(Lsn::new(since.xid_lsn)));
}

#[test]
fn audit_after_crash_leaves_out_the_rows_of_an_open_gap() {
    let mut server = Server::new(true);
    let mut first = server.run();
    server.republish_outbox();
    server.observe(&mut first, CHECK);
    server.deliver();
    server.set_holder(None);
    assert_eq!(server.observe(&mut process(2), START), [true]);
    let gaps = &server.stored.gaps.open;
    assert_eq!(gaps[1].since.xid, Some(gaps[0].until_xid));
}

#[test]
fn publication_change_after_crash_is_one_gap() {
    let mut server = Server::new(true);
    drop(server.run());
    server.set_holder(None);
    server.republish_outbox();
    assert_eq!(server.observe(&mut process(2), START), [false]);
    assert!(server.stored.gaps.open[0].cause.starts_with("publication"));
}

#[test]
fn idle_process_stops_writing_checkpoints() {
    let mut server = Server::new(true);
    let mut process = server.run();
    let stored = server.stored.clone();
    for _ in 0..1000 {
        server.deliver();
        server.observe(&mut process, CHECK);
    }
    assert_eq!(server.stored, stored);
}

#[test]
fn gap_starts_before_a_removal_that_a_check_saw_before_the_inspection() {
    let mut server = Server::new(true);
    let mut process = server.run();
    let removal = server.commit();
    server.publication().entries.clear();
    server.publication().fingerprint.entries = 0;
    for _ in 0..3 {
        server.deliver();
        assert!(server.observe(&mut process, CHECK).is_empty());
    }
    server.republish_outbox();
    assert_eq!(server.observe(&mut process, CHECK), [false]);
    let since = process.gaps().next().unwrap().since.xid.unwrap();
    assert!(since <= removal, "{since} is after {removal}");
}

/// Returns whether delivery between these positions explains the only open gap.
fn is_explained(server: &Server, from: u64, to: u64) -> bool {
    let [gap] = &server.stored.gaps.open[..] else {
        panic!("expected one gap: {:?}", server.stored.gaps.open);
    };
    gap.is_explained_by(&(Lsn::new(from)..=Lsn::new(to)))
}

#[test]
fn gap_after_crashes_is_explained_only_by_delivery_of_the_whole_move() {
    let mut server = Server::new(true);
    drop(server.run());
    let from = server.stored.record.as_ref().unwrap().confirmed.offset();
    for writer in [2, 3] {
        server.deliver();
        server.set_holder(None);
        assert_eq!(server.observe(&mut process(writer), START), [true]);
        let to = server.slot().confirmed.offset();
        assert!(is_explained(&server, from, to));
        assert!(!is_explained(&server, from + 1, to));
        assert!(!is_explained(&server, from, to - 1));
    }
}

#[test]
fn delivery_explains_no_gap_that_has_another_cause() {
    let incidents: [fn(&mut Server); 4] = [
        Server::republish_outbox,
        Server::fail_over,
        |server| server.now.reads.transactions = 0,
        Server::alter_publication,
    ];
    for incident in incidents {
        let mut server = Server::new(true);
        drop(server.run());
        server.deliver();
        server.set_holder(None);
        incident(&mut server);
        server.observe(&mut process(2), START);
        assert!(!is_explained(&server, 0, u64::MAX));
    }
}

#[test]
fn stop_after_a_failover_stores_no_position_that_the_new_server_lacks() {
    let mut server = Server::new(true);
    let fork = server.now.clone();
    let mut first = server.run();
    first.on_disconnected(server.slot().confirmed);

    server.now = fork;
    server.fail_over();
    let missed = server.commit();
    for _ in 0..5 {
        server.commit();
    }
    server.stop(first);

    server.advance_slot();
    let mut second = process(2);
    assert_eq!(server.observe(&mut second, START), [false]);
    assert!(second.gaps().all(|gap| gap.since.may_precede(missed)));
}
