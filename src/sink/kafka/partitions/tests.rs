//! Tests of the admission of records, with the test in the place of the clients.

use std::collections::BTreeSet;

use super::*;

const KEY: Option<&[u8]> = Some(b"k");
const LOOKUP: Option<Route> = Some(Route::LOOKUP);

/// Returns a partitioner that has delivered a record to each of the topic's partitions.
fn with_topic(count: i32) -> OrderedPartitioner {
    let partitions = OrderedPartitioner::default();
    assert_eq!(partitions.admit("t", None, KEY), LOOKUP);
    partitions.on_delivered("t", partitions.partition("t", KEY, count, |_| true));
    for number in 0..count {
        assert_eq!(client_of(&partitions, number), Some(FIRST_CLIENT));
        partitions.on_delivered("t", number);
    }
    partitions
}

/// Admits a record that names its partition.
fn client_of(partitions: &OrderedPartitioner, number: i32) -> Option<usize> {
    Some(partitions.admit("t", Some(number), None)?.client)
}

/// Returns a key that has these partitions among two and among four.
fn key_for(of_two: u32, of_four: u32) -> [u8; 1] {
    let matches =
        |key: &[u8; 1]| [2, 4].map(|it| partition_of(key, it).unwrap()) == [of_two, of_four];
    (0..=u8::MAX).map(|byte| [byte]).find(matches).unwrap()
}

#[test]
fn first_record_to_a_partition_is_sent_alone() {
    let partitions = OrderedPartitioner::default();
    assert_eq!(partitions.admit("t", None, KEY), LOOKUP);
    assert_eq!(partitions.admit("t", None, KEY), None);
    assert_eq!(client_of(&partitions, 0), None);

    let selected = partitions.partition("t", KEY, 3, |_| true);
    assert_eq!(partitions.admit("t", None, KEY), None);
    assert_eq!(client_of(&partitions, selected), None);

    let other = (selected + 1) % 3;
    let route = partitions.admit("t", Some(other), None).unwrap();
    assert_eq!(client_of(&partitions, other), None);
    partitions.withdraw("t", route);
    assert_eq!(client_of(&partitions, other), Some(FIRST_CLIENT));

    partitions.on_delivered("t", selected);
    for _ in 0..2 {
        let route = partitions.admit("t", None, KEY).unwrap();
        assert_eq!(route.partition, Some(selected));
    }
    assert_eq!(partitions.busy_partitions(), 2);
}

#[tokio::test(start_paused = true)]
async fn records_without_a_key_share_a_partition_for_a_while() {
    const STICKY_TIME: Duration = Duration::from_millis(10);
    fastrand::seed(1);
    let mut partitions = with_topic(4);
    partitions.sticky_time = STICKY_TIME;
    let admit = || partitions.admit("t", None, None).unwrap().partition;

    let mut used = BTreeSet::new();
    for _ in 0..50 {
        let partition = admit();
        assert_eq!(admit(), partition);
        used.extend(partition);
        tokio::time::advance(STICKY_TIME).await;
    }
    assert_eq!(Vec::from_iter(used), [0, 1, 2, 3]);
}

#[test]
fn partition_moves_only_with_nothing_in_flight_and_then_starts_alone() {
    let partitions = with_topic(1);
    for _ in 0..2 {
        assert_eq!(client_of(&partitions, 0), Some(FIRST_CLIENT));
    }

    partitions.set_extra_clients(1);
    for _ in 0..2 {
        assert_eq!(client_of(&partitions, 0), None);
        partitions.on_delivered("t", 0);
    }

    assert_eq!(client_of(&partitions, 0), Some(1));
    assert_eq!(client_of(&partitions, 0), None);
    partitions.on_delivered("t", 0);
    for _ in 0..2 {
        assert_eq!(client_of(&partitions, 0), Some(1));
    }
}

#[test]
fn partitions_are_dealt_evenly() {
    for (extra_clients, expected) in [(1, [6, 6, 0, 0]), (3, [0, 4, 4, 4])] {
        let partitions = with_topic(12);
        partitions.set_extra_clients(extra_clients);

        let mut counts = [0; 4];
        for number in 0..12 {
            counts[client_of(&partitions, number).unwrap()] += 1;
        }
        assert_eq!(counts, expected);
    }
}

#[test]
fn key_moves_to_an_added_partition_only_after_its_earlier_records() {
    let key = key_for(1, 3);
    let partitions = with_topic(2);
    partitions.set_extra_clients(1);
    let admit = || partitions.admit("t", None, Some(&key));
    assert_eq!(admit().unwrap().partition, Some(1));

    partitions.compare_count("t", 4);
    assert_eq!(admit(), None);
    partitions.on_delivered("t", 1);
    assert_eq!(admit(), LOOKUP);
    assert_eq!(partitions.partition("t", Some(&key), 4, |_| true), 3);
    assert_eq!(admit(), None);

    partitions.on_delivered("t", 3);
    partitions.compare_count("t", 4);
    assert_eq!(admit().unwrap().partition, Some(3));
}

#[test]
fn partition_that_an_extra_client_lacks_returns_to_the_first() {
    let partitions = with_topic(1);
    partitions.set_extra_clients(1);
    let route = partitions.admit("t", None, KEY).unwrap();
    assert_eq!(route.client, 1);

    partitions.withdraw("t", route);
    assert!(partitions.doubt("t", route));
    assert_eq!(client_of(&partitions, 0), Some(FIRST_CLIENT));
    assert_eq!(client_of(&partitions, 0), None);
}

#[test]
fn smaller_topic_is_looked_up_again_and_only_a_named_partition_can_be_missing() {
    let key = key_for(1, 3);
    let partitions = with_topic(4);
    let route = partitions.admit("t", None, Some(&key)).unwrap();
    partitions.withdraw("t", route);
    assert!(partitions.doubt("t", route));
    // Its earlier records can still be reported as failed, which is not their fault.
    assert!(partitions.has_existed("t", Some(3)));

    assert_eq!(partitions.admit("t", None, Some(&key)), LOOKUP);
    assert_eq!(partitions.partition("t", Some(&key), 2, |_| true), 1);

    let named = partitions.admit("t", Some(3), None).unwrap();
    partitions.withdraw("t", named);
    assert!(!partitions.doubt("t", named));
}

#[test]
fn topic_is_unresolved_only_while_a_record_waits_for_it() {
    for partition in [None, Some(1)] {
        let partitions = OrderedPartitioner::default();
        let route = partitions.admit("t", partition, KEY).unwrap();
        partitions.withdraw("t", route);
        assert!(!partitions.has_unresolved_topics());

        assert!(partitions.admit("t", partition, KEY).is_some());
        assert!(partitions.has_unresolved_topics() && !partitions.has_existed("t", None));
        partitions.on_delivered("t", 1);
        assert!(!partitions.has_unresolved_topics());
        assert!(partitions.has_existed("t", Some(1)) && !partitions.has_existed("t", Some(2)));
    }
}
