//! Tests of the admission of records, with the test in the place of the clients.

use std::collections::BTreeSet;

use super::*;

const KEY: Option<&[u8]> = Some(b"k");
const LOOKUP: Option<Route> = Some(Route::LOOKUP);
const AMPLE_MEMORY: usize = 1 << 30;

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
        partitions.share_memory(AMPLE_MEMORY);
        partitions.set_extra_clients(extra_clients);

        let mut counts = [0; 4];
        for number in 0..12 {
            counts[client_of(&partitions, number).unwrap()] += 1;
        }
        assert_eq!(counts, expected);
    }
}

/// Delivers a record to each partition of a topic, all in flight at once. Returns their clients.
fn deliver_round(partitions: &OrderedPartitioner, topic: usize, count: i32) -> Vec<usize> {
    let name = topic.to_string();
    let admit = |number| partitions.admit(&name, Some(number), None).unwrap().client;
    let clients = (0..count).map(admit).collect();

    for number in 0..count {
        partitions.on_delivered(&name, number);
    }
    clients
}

/// Returns a partitioner that has delivered to all partitions, and has then got 31 extra clients.
fn with_spread_topics(topics: usize, count: i32, bytes: usize) -> OrderedPartitioner {
    let partitions = OrderedPartitioner::default();
    for topic in 0..topics {
        deliver_round(&partitions, topic, count);
    }

    partitions.share_memory(bytes);
    partitions.set_extra_clients(31);
    partitions
}

fn count_distinct(clients: Vec<usize>) -> usize {
    BTreeSet::from_iter(clients).len()
}

#[test]
fn few_topics_get_many_clients_and_many_topics_one() {
    for (topics, count, expected) in [(1, 96, 31), (8, 12, 12), (120, 24, 1), (2000, 1, 1)] {
        let partitions = with_spread_topics(topics, count, AMPLE_MEMORY);
        let mut loads = [0_usize; 32];
        for topic in 0..topics {
            let clients = deliver_round(&partitions, topic, count);
            for &client in &clients {
                loads[client] += 1;
            }
            assert_eq!(count_distinct(clients), expected, "{topics} topics");
        }

        // No client has more than one topic's partitions above another's.
        let (least, most) = (loads[1..].iter().min(), loads[1..].iter().max());
        let per_client = (count.unsigned_abs() as usize).div_ceil(expected);
        assert!(most.unwrap() - least.unwrap() <= per_client, "{loads:?}");
    }
}

#[test]
fn topic_that_becomes_busy_among_many_gets_more_clients() {
    let partitions = with_spread_topics(120, 24, AMPLE_MEMORY);
    assert_eq!(count_distinct(deliver_round(&partitions, 0, 24)), 1);

    for _ in 0..100 {
        deliver_round(&partitions, 0, 24);
    }
    assert!(count_distinct(deliver_round(&partitions, 0, 24)) >= 20);
    assert_eq!(count_distinct(deliver_round(&partitions, 1, 24)), 1);
}

#[test]
fn topic_gets_further_clients_only_while_its_copies_fit() {
    // A copy of this topic takes 1 MiB.
    const PARTITIONS: i32 = 248;
    for (mebibytes, expected) in [(0, 1), (4, 5)] {
        let partitions = with_spread_topics(1, PARTITIONS, mebibytes << 20);
        for _ in 0..10 {
            let clients = deliver_round(&partitions, 0, PARTITIONS);
            assert_eq!(count_distinct(clients), expected);
        }
        assert_eq!(partitions.share_memory(0), mebibytes << 20);
    }
}

#[test]
fn topics_that_arrive_in_runs_share_the_memory_evenly() {
    // This is the room that the default budget leaves with two brokers.
    const BYTES: usize = 7 << 20;
    for (count, expected) in [(12, 12), (24, 8)] {
        let partitions = with_spread_topics(8, count, BYTES);
        for topic in 0..8 {
            let clients = deliver_round(&partitions, topic, count);
            assert_eq!(count_distinct(clients), expected, "topic {topic}");
        }
    }
}

#[test]
fn busy_topic_is_not_held_up_if_it_cannot_get_another_client() {
    // The first topic takes all the memory, and the second gets its one extra client.
    let partitions = with_spread_topics(1, 24, 1 << 20);
    for topic in [0, 1, 1] {
        deliver_round(&partitions, topic, 24);
    }

    for number in (0..24).cycle().take(4096) {
        assert!(partitions.admit("1", Some(number), None).is_some());
    }
}

#[test]
fn busy_partition_changes_its_client_only_with_nothing_in_flight() {
    let partitions = with_spread_topics(120, 24, AMPLE_MEMORY);
    let former = deliver_round(&partitions, 0, 24)[0];

    // The topic's records flow until it is due more clients.
    let mut in_flight = [0; 24];
    for number in (0..24).cycle().take(4096) {
        let Some(route) = partitions.admit("0", Some(number), None) else {
            break;
        };
        assert_eq!(route.client, former);
        in_flight[number.unsigned_abs() as usize] += 1;
    }

    for _ in 0..in_flight[0] {
        assert_eq!(partitions.admit("0", Some(0), None), None);
        partitions.on_delivered("0", 0);
    }
    let route = partitions.admit("0", Some(0), None).unwrap();
    assert!(route.client != former && route.is_first);
    assert_eq!(partitions.admit("0", Some(0), None), None);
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
