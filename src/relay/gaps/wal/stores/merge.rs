//! Combines what a connector's current and former stores say about a slot.
//!
//! A former store is never changed, since the role can usually no longer write it. Each store
//! instead lists the gaps that it has taken from others, so that a closed gap does not open again.

use super::unseen::{find_unseen_gap, is_unseen, unused_id};
use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::wal::Stored;

/// Returns the latest state, with every gap that no store has closed.
pub(super) fn merge(current: &Stored, formers: &[Stored]) -> Stored {
    let all = || std::iter::once(current).chain(formers);
    let mut latest = current;
    for former in formers {
        if former.is_later_than(latest) {
            latest = former;
        }
    }

    let mut merged = latest.clone();
    merged.is_marked = all().any(|stored| stored.is_marked);
    merged.owner = merged
        .owner
        .or_else(|| all().find_map(|stored| stored.owner.clone()));
    merged.gaps.exactly_once = all().any(|stored| stored.gaps.exactly_once);
    // A former store keeps its note after a reader has opened the gap.
    let unhandled = formers.iter().filter(|_| !latest.has_checkpoint());
    merged.gaps.unpublished = std::iter::once(current)
        .chain(unhandled)
        .find_map(|stored| stored.gaps.unpublished.clone());

    let is_closed = |gap: &Gap| all().any(|stored| stored.has_closed(gap));
    merged.gaps.open.retain(|gap| !is_closed(gap));
    merged.gaps.unverified.take_if(|period| is_closed(period));
    for gap in all().flat_map(|stored| stored.gaps.all()) {
        let is_included = latest.has_taken(gap)
            && merged
                .find_copy(gap)
                .is_some_and(|own| !own.is_less_serious_than(gap));
        if !is_included && !is_closed(gap) {
            merged.gaps.include(gap);
        }
    }

    for other in all().filter(|other| is_unseen(other, latest)) {
        let mut gap = find_unseen_gap(other, latest);
        if let Some(gap) = &mut gap {
            gap.id = unused_id(&Vec::from_iter(all().chain([&merged])), gap.until_time);
            merged.gaps.put(gap);
        }

        // An audit covers only the outboxes that are listed now, so the others get their own gap later.
        let lists = merged
            .gaps
            .known_tables_mut()
            .zip(other.gaps.known_tables());
        if let Some((tables, theirs)) = lists {
            tables.add_unlisted(theirs);
            if gap.is_some() {
                tables.forget_unlisted_since();
            }
        }
    }

    let gaps = formers.iter().flat_map(|stored| stored.gaps.all());
    let origin = &mut merged.origin;
    origin.add_taken(gaps.map(|gap| (gap.id, gap.until_xid)));
    origin.add_seen(formers.iter().filter_map(Stored::observed_at));
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{RelationId, SlotName, TableName, Timestamp, short_digest};
    use crate::relay::gaps::ledger::{AuditResult, GapBoundary};

    fn open(stored: &mut Stored, id: u64, until_xid: u32) {
        stored.gaps.put(&Gap {
            id,
            until_xid,
            ..Gap::default()
        });
    }

    fn moved(to: &Stored, from: &Stored) -> Stored {
        merge(to, std::slice::from_ref(from))
    }

    fn ids(stored: &Stored) -> Vec<u64> {
        stored.gaps.open.iter().map(|gap| gap.id).collect()
    }

    #[test]
    fn open_gaps_move_there_and_back_and_closed_ones_stay_closed() {
        let mut comment = Stored::default();
        open(&mut comment, 1, 10);

        let mut topic = moved(&Stored::default(), &comment);
        assert!(topic.gaps.close(1));
        open(&mut topic, 2, 20);
        assert_eq!(ids(&moved(&topic, &comment)), [2]);

        let mut comment = moved(&comment, &topic);
        assert_eq!(ids(&comment), [2]);
        comment.gaps.close(2);
        assert!(ids(&moved(&comment, &topic)).is_empty());
    }

    fn with_checkpoint(position: &str, observed_at: &str) -> Stored {
        let text = format!(
            "outboxd slot=claims at={position} xid=1 read=0 system=7 since=0; outboxd gaps of claims: \
             {{\"checkpoint\":{{\"writer\":1,\"destination\":1,\"mark\":{{}},\"observed_at\":{observed_at}}}}}"
        );
        let stored = Stored::parse(Some(&text), &SlotName::new("claims").unwrap());
        assert!(stored.has_checkpoint() && stored.has_position());
        stored
    }

    #[test]
    fn later_checkpoint_wins_also_if_a_failover_has_taken_its_position_back() {
        let earlier = with_checkpoint("0/20", "1");
        for position in ["0/10", "0/20", "0/30"] {
            let later = with_checkpoint(position, "2");

            assert_eq!(moved(&earlier, &later).gaps, later.gaps);
            assert_eq!(moved(&later, &earlier).gaps, later.gaps);
        }
    }

    #[test]
    fn former_store_stays_outdated_if_the_clock_goes_back() {
        let former = with_checkpoint("0/20", "9");
        let mut current = moved(&Stored::default(), &former);

        let next = with_checkpoint("0/20", "1").gaps.checkpoint.unwrap();
        current.gaps.replace_checkpoint(next);

        assert_eq!(moved(&current, &former), current);
    }

    #[test]
    fn checkpoint_of_an_earlier_release_is_ordered_by_its_position() {
        let own = with_checkpoint("0/20", "1");
        let [behind, ahead] = ["0/10", "0/30"].map(|position| with_checkpoint(position, "null"));

        assert_eq!(moved(&own, &behind), own);
        assert_eq!(moved(&own, &ahead), ahead);
    }

    fn table(name: &str) -> TableName {
        TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns the state of a process that started from `known`, and has streamed these tables.
    fn after_listing(known: &Stored, names: &[&str], time: i64) -> Stored {
        let tables = Vec::from_iter(names.iter().map(|name| (RelationId(1), table(name))));
        let selection = u32::from_be_bytes(short_digest(&names.join(",")));

        let mut stored = known.clone();
        let checkpoint = stored.gaps.checkpoint.as_mut().unwrap();
        checkpoint.observed_at = Some(time * 1000);
        let since = GapBoundary::from_time(Some(Timestamp::from_unix_micros(time * 1_000_000)));
        let known = checkpoint.tables.get_or_insert_default();
        known.update(&tables, |_| true, selection, since);
        stored
    }

    fn first_state(names: &[&str]) -> Stored {
        after_listing(&with_checkpoint("0/20", "1"), names, 100)
    }

    #[test]
    fn outbox_that_an_unseen_store_has_left_out_gets_one_gap() {
        let both: &[&str] = &["claims", "orders"];
        for last in [both, &["claims"]] {
            let comment = first_state(both);
            let topic = after_listing(&moved(&Stored::default(), &comment), &["claims"], 200);
            let mut comment = after_listing(&after_listing(&comment, both, 300), last, 400);
            open(&mut comment, 399, 10);

            assert_eq!(ids(&moved(&topic, &comment)), [399, 398]);
            let mut comment = moved(&comment, &topic);
            assert_eq!(ids(&moved(&comment, &topic)), [399, 398]);

            comment.gaps.close(398);
            assert_eq!(ids(&moved(&comment, &topic)), [399]);
            assert_eq!(ids(&moved(&topic, &comment)), [399]);
        }
    }

    #[test]
    fn outbox_that_is_left_out_again_has_no_known_start_once_an_unseen_store_is_found() {
        let comment = first_state(&["claims", "orders"]);
        let topic = after_listing(&moved(&Stored::default(), &comment), &["claims"], 200);
        let comment = after_listing(&comment, &["claims"], 400);

        let mut merged = moved(&comment, &topic);
        merged
            .gaps
            .replace_checkpoint(comment.gaps.checkpoint.unwrap());

        let since = merged.gaps.known_tables().unwrap().unlisted_since();
        assert_eq!(since, GapBoundary::default());
    }

    #[test]
    fn outbox_that_only_an_unseen_store_has_streamed_counts_as_left_out() {
        let comment = first_state(&["claims"]);
        let both = ["claims", "orders"];
        let topic = after_listing(&moved(&Stored::default(), &comment), &both, 200);
        let comment = after_listing(&comment, &["claims"], 300);

        let mut merged = moved(&comment, &topic);
        merged
            .gaps
            .replace_checkpoint(comment.gaps.checkpoint.unwrap());

        let known = merged.gaps.known_tables().unwrap();
        let orders = table("orders");
        assert_eq!(known.find_unknown([&orders]).relisted, [&orders]);
        assert!(known.is_unlisted_since_unknown());
    }

    #[test]
    fn gap_that_a_former_publication_has_closed_is_not_inherited_from_the_topic() {
        let mut topic = first_state(&["claims"]);
        open(&mut topic, 1, 10);
        let mut former = moved(&Stored::default(), &topic);
        former.gaps.close(1);
        open(&mut topic, 2, 20);

        let mut own = moved(&Stored::default(), &topic);
        own.inherit(&former);

        assert_eq!(ids(&moved(&own, &topic)), [2]);
    }

    #[test]
    fn outbox_that_both_stores_have_long_left_out_opens_no_gap() {
        let comment = after_listing(&first_state(&["claims", "old"]), &["claims"], 150);
        let topic = after_listing(&moved(&Stored::default(), &comment), &["claims", "x"], 200);

        let unseen = after_listing(&comment, &["claims"], 300);

        assert!(ids(&moved(&unseen, &topic)).is_empty());
    }

    #[test]
    fn former_publication_whose_state_was_inherited_opens_no_gap() {
        let former = first_state(&["claims"]);
        let mut inherited = Stored::default();
        inherited.inherit(&former);

        let later = after_listing(&inherited, &["claims", "orders"], 200);

        assert!(ids(&moved(&former, &later)).is_empty());
    }

    #[test]
    fn store_that_was_seen_or_has_left_nothing_out_opens_no_gap() {
        let comment = first_state(&["claims", "orders"]);
        let in_topic = |names| after_listing(&moved(&Stored::default(), &comment), names, 200);

        let topic = in_topic(&["claims"]);
        let seen = after_listing(&moved(&comment, &topic), &["claims", "orders"], 300);
        assert!(ids(&moved(&seen, &topic)).is_empty());

        let unseen = after_listing(&comment, &["claims", "orders"], 300);
        assert!(ids(&moved(&unseen, &in_topic(&["claims", "orders"]))).is_empty());
        assert!(ids(&moved(&unseen, &in_topic(&["claims", "orders", "x"]))).is_empty());
    }

    #[test]
    fn loss_that_only_an_unseen_store_records_gets_a_gap() {
        let comment = first_state(&["claims"]);
        let mut topic = after_listing(&moved(&Stored::default(), &comment), &["claims"], 200);
        topic.gaps.checkpoint.as_mut().unwrap().is_lost = true;

        let merged = moved(&after_listing(&comment, &["claims"], 300), &topic);

        assert_eq!(ids(&merged), [299]);
        assert_eq!(merged.gaps.open[0].moved_to, Some(0x20));
    }

    #[test]
    fn gap_that_two_stores_have_open_covers_both_versions() {
        for (in_topic, in_comment) in [(10, 12), (11, 12), (12, 11), (u32::MAX, 12)] {
            let (mut topic, mut comment) = (Stored::default(), Stored::default());
            open(&mut topic, 1, in_topic);
            open(&mut comment, 1, in_comment);
            topic.gaps.open[0].tables = vec!["claims".to_owned()];
            comment.gaps.open[0].tables = vec!["orders".to_owned()];

            let merged = moved(&topic, &comment);

            assert_eq!(ids(&merged), [1]);
            assert_eq!(merged.gaps.open[0].until_xid, 12);
            assert_eq!(merged.gaps.open[0].tables, ["claims", "orders"]);
            assert_eq!(moved(&merged, &comment), merged);
        }
    }

    fn with_suspicion(id: u64, until_xid: u32, is_routine: bool) -> Stored {
        let mut stored = Stored::default();
        open(&mut stored, id, until_xid);
        stored.gaps.open[0].is_tentative = true;
        stored.gaps.open[0].is_routine = is_routine;
        stored
    }

    fn left_unverified(mut stored: Stored) -> Stored {
        let gap = stored.gaps.open.remove(0);
        stored.gaps.unverified = Some(gap.to_unverified(None, &AuditResult::default()));
        stored
    }

    #[test]
    fn period_outlasts_its_unaudited_copy_in_a_former_store() {
        let comment = with_suspicion(1, 10, false);
        let topic = moved(&Stored::default(), &comment);
        let comment = left_unverified(moved(&comment, &topic));

        assert!(moved(&comment, &topic).gaps.unverified.is_some());
    }

    #[test]
    fn more_serious_copy_of_a_gap_is_kept() {
        let mut definite = Stored::default();
        open(&mut definite, 1, 10);

        for serious in [definite, with_suspicion(1, 10, false)] {
            for until_xid in [9, 10, 11] {
                let routine = with_suspicion(1, until_xid, true);
                let taken = moved(&Stored::default(), &routine);

                for (to, from) in [
                    (&routine, &serious),
                    (&serious, &routine),
                    (&taken, &serious),
                ] {
                    let gap = moved(to, from).gaps.open.remove(0);
                    assert_eq!(gap.is_tentative, serious.gaps.open[0].is_tentative);
                    assert!(!gap.is_routine);
                }
            }
        }
    }

    #[test]
    fn unverified_period_moves_with_its_warning_and_stays_closed() {
        let comment = left_unverified(with_suspicion(1, 10, false));

        for until_xid in [9, 11] {
            let mut topic = moved(
                &left_unverified(with_suspicion(2, until_xid, true)),
                &comment,
            );
            let period = topic.gaps.unverified.clone().unwrap();
            assert!(!period.is_quiet());
            assert_eq!(period.until_xid, until_xid.max(10));
            assert_eq!(moved(&topic, &comment), topic);

            topic.gaps.close(period.id);
            assert_eq!(moved(&topic, &comment).gaps.unverified, None);
            assert_eq!(moved(&comment, &topic).gaps.unverified, None);
        }
    }

    #[test]
    fn taken_gap_that_was_left_unverified_is_not_audited_again() {
        let comment = with_suspicion(1, 10, true);
        let topic = left_unverified(moved(&Stored::default(), &comment));

        assert_eq!(moved(&topic, &comment), topic);
    }

    #[test]
    fn gap_that_a_former_store_has_extended_is_open_again() {
        let mut comment = Stored::default();
        open(&mut comment, 1, 10);
        let mut topic = moved(&Stored::default(), &comment);
        topic.gaps.close(1);

        open(&mut comment, 1, 11);

        assert_eq!(ids(&moved(&topic, &comment)), [1]);
    }
}
