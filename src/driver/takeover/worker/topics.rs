//! Orders the topics by how likely a worker is to have sent a table's events to them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The words in the names of topics that hold copies of failed or intermediate records.
const COPY_WORDS: &str = "dlq dlt dead deadletter deadletters retry retries changelog repartition";
/// The words that are too common to say much about a topic.
const COMMON_WORDS: [&str; 4] = ["event", "message", "outbox", "topic"];

/// Returns whether a topic belongs to the brokers or to Kafka Connect, whose topics hold secrets.
pub(super) fn is_internal(topic: &str) -> bool {
    let topic = topic.to_lowercase();
    let stores = "offset offsets config configs status statuses";
    let is_store = stores.split(' ').any(|end| topic.ends_with(end));
    topic.starts_with('_') || topic.contains("connect") && is_store
}

/// Returns the topics that are worth reading, most plausible first. `hints` are the names and values
/// that a worker may have used for them.
pub(super) fn rank<'t>(
    topics: impl Iterator<Item = &'t String>,
    hints: &BTreeSet<&str>,
) -> Vec<String> {
    let vocabulary = Vec::from_iter(hints.iter().copied()).join(" ");
    let vocabulary = vocabulary.to_lowercase();
    let scored = topics.filter_map(|topic| {
        let is_named = hints.contains(topic.as_str());
        let name = topic.to_lowercase();
        let words = || name.split(|it: char| !it.is_alphanumeric());
        let is_copy = words().any(|word| COPY_WORDS.split(' ').any(|it| it == word));
        let weight = |word: &str| match word.trim_end_matches('s') {
            stem if COMMON_WORDS.contains(&stem) => 1,
            stem if stem.len() >= 3 && vocabulary.contains(stem) => stem.len(),
            _ => 0,
        };
        let score: usize = words().map(weight).sum();
        (is_named || !is_copy).then_some((Reverse((is_named, score)), topic.len(), topic))
    });
    let mut scored: Vec<_> = scored.collect();
    scored.sort_unstable();
    scored.into_iter().map(|(.., it)| it.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plausible_topics_come_first_and_copies_are_left_out() {
        let topics =
            "audit shop.orders events orders.DLT orders-retry-1000 payment.retry OrderPaid";
        let topics: Vec<String> = topics.split(' ').map(str::to_owned).collect();
        let hints = BTreeSet::from(["outbox", "OrderPaid", "payment.retry"]);
        assert_eq!(
            rank(topics.iter(), &hints).join(" "),
            "payment.retry OrderPaid shop.orders events audit"
        );
    }

    #[test]
    fn topics_of_brokers_and_connect_are_internal() {
        for topic in "__consumer_offsets _schemas connect-configs my_connect_statuses".split(' ') {
            assert!(is_internal(topic), "{topic}");
        }
        for topic in ["order.status", "connections", "orders"] {
            assert!(!is_internal(topic), "{topic}");
        }
    }
}
