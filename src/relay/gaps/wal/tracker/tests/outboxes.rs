//! Tests of the gaps of single outboxes.

use super::*;
use crate::model::Operations;
use crate::relay::gaps::ledger::{Backfill, DebtState};

fn name(tenant: u32) -> TableName {
    TableName {
        schema: format!("t{tenant}"),
        name: "outbox".to_owned(),
    }
}

/// Makes the process see these tenants beside the first outbox, and these of them as unpublished.
fn inspect(process: &mut Tracker, tenants: &[u32], unpublished: &[u32], is_publishable: bool) {
    process.tables.truncate(1);
    let tables = tenants.iter().map(|id| (RelationId(*id), name(*id)));
    process.tables.extend(tables);
    let excluded = unpublished.iter().map(|tenant| Exclusion {
        table: name(*tenant),
        problem: format!("publish {tenant}"),
        is_publishable,
    });
    process.outboxes.set_excluded(excluded.collect());
}

impl Server {
    fn publish(&mut self, tenant: u32) -> u32 {
        let xid = self.commit();
        self.publication().entries.push((tenant, xid));
        self.publication().fingerprint.entries = xid.into();
        xid
    }

    /// Returns the tables of each stored gap, and whether it is ongoing.
    fn stored_gaps(&self) -> Vec<(String, bool)> {
        let gaps = self.stored.gaps.open.iter();
        let gaps = gaps.map(|gap| (gap.tables.join(" "), gap.ongoing.is_some()));
        let mut gaps: Vec<_> = gaps.collect();
        gaps.sort();
        gaps
    }
}

fn gap(tables: &str, is_ongoing: bool) -> (String, bool) {
    (tables.to_owned(), is_ongoing)
}

#[test]
fn gap_of_unpublished_tables_ends_for_each_when_it_is_published() {
    let mut server = Server::new(true);
    let mut process = server.run();
    let created = server.commit();
    inspect(&mut process, &[1, 2], &[1, 2], false);
    assert_eq!(server.observe(&mut process, CHECK), [false]);
    for _ in 0..4 {
        server.deliver();
        assert!(server.observe(&mut process, CHECK).is_empty());
    }
    assert_eq!(server.stored_gaps(), [gap("t1.outbox t2.outbox", true)]);

    server.publish(1);
    inspect(&mut process, &[1, 2], &[2], false);
    server.observe(&mut process, CHECK);
    let expected = [gap("t1.outbox", false), gap("t2.outbox", true)];
    assert_eq!(server.stored_gaps(), expected);

    let published = server.publish(2);
    inspect(&mut process, &[1, 2], &[], false);
    server.observe(&mut process, CHECK);
    let expected = [gap("t1.outbox", false), gap("t2.outbox", false)];
    assert_eq!(server.stored_gaps(), expected);
    let gaps = &server.stored.gaps.open;
    assert!(gaps.iter().all(|gap| gap.has_only_new_tables));
    assert!(gaps.iter().all(|gap| gap.since.xid.unwrap() <= created));
    assert_eq!(
        gaps.iter().map(|gap| gap.until_xid).max(),
        Some(published + 1)
    );
}

#[test]
fn table_created_just_before_shutdown_is_covered_from_its_creation() {
    for is_published in [false, true] {
        let mut server = Server::new(true);
        let first = server.run();
        let created = server.commit();
        let unseen = server.publication().clone();
        let published = server.commit();
        server.advance_slot();
        server.stop(first);
        let mut second = process(2);
        inspect(&mut second, &[1], &[1][usize::from(is_published)..], false);
        if is_published {
            server.publication().entries = [unseen.entries, vec![(1, published)]].concat();
            server.publication().fingerprint.entries = published.into();
        }
        assert_eq!(server.observe(&mut second, START), [false]);
        assert!(server.stored.gaps.open[0].since.xid.unwrap() <= created);
    }
}

#[test]
fn removed_table_stays_known_and_new_one_becomes_known_once_published() {
    let mut server = Server::new(true);
    let mut process = server.run();
    let is_known = |server: &Server| {
        server
            .stored
            .gaps
            .known_tables()
            .unwrap()
            .contains(&name(1))
    };
    for (unpublished, expected) in [(&[1][..], false), (&[], true), (&[1], true)] {
        inspect(&mut process, &[1], unpublished, false);
        server.observe(&mut process, CHECK);
        assert_eq!(is_known(&server), expected);
    }
}

#[test]
fn publishable_table_opens_gap_only_after_repeated_failures() {
    let mut server = Server::new(true);
    let mut process = server.run();
    for _ in 0..3 {
        inspect(&mut process, &[1], &[1], true);
        assert!(server.observe(&mut process, CHECK).is_empty());
        process.outboxes.on_failure(&name(1));
    }
    assert_eq!(server.observe(&mut process, CHECK), [false]);
}

#[test]
fn backfill_accounts_for_its_own_entries_only() {
    let mut server = Server::new(true);
    let mut process = server.run();
    let backfill = Backfill {
        xid: server.publish(1),
        state: DebtState::Sent,
    };
    server.stored.gaps.open.push(Gap {
        backfill: Some(backfill),
        is_tentative: true,
        ..Gap::default()
    });
    inspect(&mut process, &[1], &[], false);
    assert!(server.observe(&mut process, CHECK).is_empty());

    server.stored.gaps.open.clear();
    server.publish(2);
    server.publish(3);
    server.publication().published_at_creation = vec![3];
    inspect(&mut process, &[1, 2, 3], &[], false);
    assert_eq!(server.observe(&mut process, CHECK), [false, true]);
    let expected = [gap("t2.outbox", false), gap("t3.outbox", false)];
    assert_eq!(server.stored_gaps(), expected);
}

#[test]
fn restored_table_opens_gap_only_if_the_restore_takes_too_long() {
    let mut server = Server::new(true);
    let mut process = server.run();
    for tenants in [&[1][..], &[]] {
        inspect(&mut process, tenants, &[], false);
        server.observe(&mut process, CHECK);
    }
    inspect(&mut process, &[1], &[1], false);
    process.outboxes.unfinished.insert(name(1));
    assert!(server.observe(&mut process, CHECK).is_empty());
    server.now.time += 15 * 60 * 1000;
    assert_eq!(server.observe(&mut process, CHECK), [false]);
    assert_eq!(server.stored.gaps.open[0].recreated, ["t1.outbox"]);
}

#[test]
fn audit_of_an_altered_table_does_not_replace_the_gap_of_its_late_publication() {
    let mut server = Server::new(true);
    let mut process = server.run();
    process.settings.wants_earlier_rows = true;

    server.publish(1);
    server.publication().altered_since_creation = vec![1];
    inspect(&mut process, &[1], &[], false);
    assert_eq!(server.observe(&mut process, CHECK), [true, false]);
}

#[test]
fn gap_lasts_while_a_streamed_operation_is_wanted_but_unpublished() {
    let inspect = |process: &mut Tracker, published, wanted| {
        let tables = process.tables.iter().map(|(_, name)| (name, wanted));
        process.operations.update(Some(published), tables);
    };

    for fix in [Operations::ALL, Operations::INSERTS] {
        let mut server = Server::new(true);
        let mut first = server.run();
        for published in [Operations::INSERTS, Operations::ALL] {
            inspect(&mut first, published, Operations::ALL);
            assert!(server.observe(&mut first, CHECK).is_empty());
        }
        server.stop(first);

        let mut second = process(2);
        inspect(&mut second, Operations::INSERTS, Operations::ALL);
        server.observe(&mut second, START);
        assert_eq!(server.stored_gaps(), [gap("public.outbox", true)]);

        second.on_connected(2);
        server.set_holder(Some(2));
        inspect(&mut second, fix, fix);
        server.observe(&mut second, CHECK);
        assert_eq!(server.stored_gaps(), [gap("public.outbox", false)]);
    }
}
