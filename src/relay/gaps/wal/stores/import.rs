//! Decides whether another store has the state that applies.
//!
//! States are never merged. The latest one applies as a whole, and the next write puts it into the selected
//! store. The others are left as they are, because the role can usually no longer write them.

use crate::relay::gaps::wal::Stored;

/// Returns the selected store's state, unless another store has a later one.
pub(super) fn latest(selected: &Stored, others: &[Stored]) -> Stored {
    let mut latest = selected;
    for other in others {
        if other.is_later_than(latest) {
            latest = other;
        }
    }

    // `setup`, a pause and a refused start write these before any reader has stored a state.
    let mut stored = latest.clone();
    for other in std::iter::once(selected).chain(others) {
        stored.is_marked |= other.is_marked;
        stored.gaps.pause = stored.gaps.pause.max(other.gaps.pause);
        stored.owner = stored.owner.or_else(|| other.owner.clone());
        if !latest.has_checkpoint() && stored.gaps.unpublished.is_none() {
            stored.gaps.unpublished = other.gaps.unpublished.clone();
        }
    }
    stored
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::SlotName;
    use crate::relay::gaps::ledger::Gap;

    fn with_checkpoint(position: &str, observed_at: &str) -> Stored {
        let text = format!(
            "outboxd slot=claims at={position} xid=1 read=0 system=7 since=0; outboxd gaps of claims: \
             {{\"checkpoint\":{{\"writer\":1,\"destination\":1,\"mark\":{{}},\"observed_at\":{observed_at}}}}}"
        );
        let stored = Stored::parse(Some(&text), &SlotName::new("claims").unwrap());
        assert!(stored.has_checkpoint() && stored.has_position());
        stored
    }

    fn read(selected: &Stored, other: &Stored) -> Stored {
        latest(selected, std::slice::from_ref(other))
    }

    /// Returns what a write stores.
    fn write(selected: &Stored, other: &Stored, close: u64, open: u64) -> Stored {
        let mut stored = read(selected, other);
        stored.gaps.close(close);
        stored.gaps.put(&Gap {
            id: open,
            ..Gap::default()
        });
        stored.count_change();
        stored
    }

    fn ids(stored: &Stored) -> Vec<u64> {
        stored.gaps.open.iter().map(|gap| gap.id).collect()
    }

    #[test]
    fn open_gaps_move_there_and_back_and_closed_ones_stay_closed() {
        let empty = Stored::default();
        let comment = write(&with_checkpoint("0/20", "1"), &empty, 0, 1);
        assert_eq!(ids(&read(&empty, &comment)), [1]);

        let topic = write(&empty, &comment, 1, 2);
        assert_eq!(ids(&read(&topic, &comment)), [2]);
        assert_eq!(ids(&read(&comment, &topic)), [2]);

        let comment = write(&comment, &topic, 2, 3);
        assert_eq!(ids(&read(&topic, &comment)), [3]);
        assert_eq!(ids(&read(&comment, &topic)), [3]);
    }

    #[test]
    fn later_checkpoint_wins_also_if_a_failover_has_taken_its_position_back() {
        let earlier = with_checkpoint("0/20", "1");
        for position in ["0/10", "0/20", "0/30"] {
            let later = with_checkpoint(position, "2");

            assert_eq!(read(&earlier, &later), later);
            assert_eq!(read(&later, &earlier), later);
        }
    }

    #[test]
    fn former_store_stays_outdated_if_the_clock_goes_back() {
        let former = with_checkpoint("0/20", "9");
        let mut current = read(&Stored::default(), &former);

        let next = with_checkpoint("0/20", "1").gaps.checkpoint.unwrap();
        current.gaps.replace_checkpoint(next);

        assert_eq!(read(&former, &current), current);
    }

    #[test]
    fn checkpoint_of_an_earlier_release_is_ordered_by_its_position() {
        let own = with_checkpoint("0/20", "1");
        let [behind, ahead] = ["0/10", "0/30"].map(|position| with_checkpoint(position, "null"));

        assert_eq!(read(&own, &behind), own);
        assert_eq!(read(&own, &ahead), ahead);
    }
}
