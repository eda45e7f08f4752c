//! Counts what the oracle's assertions would reject, for a run that continues after a fault.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use super::{Arrival, Oracle, Promise};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub missing: usize,
    /// The records that are further copies of an event.
    pub repeated: usize,
    /// The events whose first copy follows a later event of their key.
    pub out_of_order: usize,
}

impl Oracle {
    /// Judges the events with these IDs, and the records that were accepted since the last call.
    pub fn tally(&mut self, ids: Range<usize>) -> Tally {
        let mut tally = Tally {
            missing: self.missing().iter().filter(|id| ids.contains(id)).count(),
            ..Tally::default()
        };

        let mut seen = HashSet::new();
        let mut newest_ids = HashMap::new();
        for (index, arrival) in self.arrivals.iter().enumerate() {
            let event = &self.events[arrival.id - 1];
            let is_repeated = !seen.insert(event.id);
            let sequence = (&event.key, arrival.order_scope);
            let newest_id = newest_ids.entry(sequence).or_default();
            *newest_id = event.id.max(*newest_id);

            if index < self.tallied_count {
                continue;
            }
            if is_repeated {
                tally.repeated += 1;
            } else if event.promise == Promise::InOrder && event.id < *newest_id {
                tally.out_of_order += 1;
            }
        }

        self.tallied_count = self.arrivals.len();
        tally
    }

    /// Counts the keys whose last record is not their newest event.
    pub fn count_keys_that_end_on_a_copy(&self) -> usize {
        let mut ids = HashMap::<_, Vec<_>>::new();
        for arrival in &self.arrivals {
            let key = &self.events[arrival.id - 1].key;
            ids.entry((key, arrival.order_scope))
                .or_default()
                .push(arrival.id);
        }
        let stale = ids.values().filter(|ids| ids.last() != ids.iter().max());
        stale.count()
    }

    /// Returns the first copy of each of these events that has arrived.
    pub fn first_arrivals(&self, ids: Range<usize>) -> impl Iterator<Item = &Arrival> {
        let mut seen = HashSet::new();
        let arrivals = self.arrivals.iter();
        arrivals.filter(move |arrival| ids.contains(&arrival.id) && seen.insert(arrival.id))
    }
}

mod tests {
    use super::*;
    use crate::guarantee::writer::{Rows, new_event};
    use crate::support::topic::Record;

    const TOPIC: &str = "orders";

    fn oracle_with_keys(keys: &[&str]) -> Oracle {
        let events = (1..).zip(keys);
        let events = events.map(|(id, key)| new_event(id, key, "outbox", Rows::Kept));
        Oracle {
            events: events.collect(),
            ..Oracle::default()
        }
    }

    fn deliver(oracle: &mut Oracle, partition: i32, ids: &[usize]) {
        for id in ids {
            let event = &oracle.events[id - 1];
            oracle.accept(&Record {
                topic: TOPIC.to_owned(),
                partition,
                offset: 0,
                key: Some(event.key.clone().into()),
                value: Some(event.payload.clone().into()),
                headers: vec![("id".to_owned(), Some(id.to_string().into()))],
                timestamp: None,
            });
        }
    }

    #[test]
    fn each_fault_is_counted_once() {
        let mut oracle = oracle_with_keys(&["a", "a", "b", "a", "b", "b", "a"]);
        oracle.events[5].promise = Promise::Nothing;
        deliver(&mut oracle, 0, &[3, 1, 4, 2, 1, 4]);

        let expected = Tally {
            missing: 1,
            repeated: 2,
            out_of_order: 1,
        };
        assert_eq!(oracle.tally(1..7), expected);
        assert_eq!(oracle.count_keys_that_end_on_a_copy(), 0);

        deliver(&mut oracle, 0, &[7]);
        assert_eq!(oracle.tally(7..8), Tally::default());

        deliver(&mut oracle, 0, &[4]);
        assert_eq!(oracle.count_keys_that_end_on_a_copy(), 1);
    }

    #[test]
    fn order_spans_partitions_until_some_are_added() {
        let mut oracle = oracle_with_keys(&["a"; 6]);
        deliver(&mut oracle, 1, &[2]);
        deliver(&mut oracle, 0, &[1]);
        assert_eq!(oracle.tally(1..3).out_of_order, 1);

        oracle.watch_added_partitions(TOPIC);
        deliver(&mut oracle, 1, &[4]);
        deliver(&mut oracle, 0, &[3]);
        assert_eq!(oracle.tally(3..5).out_of_order, 0);

        deliver(&mut oracle, 1, &[6, 5]);
        assert_eq!(oracle.tally(5..7).out_of_order, 1);
    }
}
