//! Recognises brokers that close the connection when they are asked for a transaction coordinator.
//!
//! Event Hubs does that in a tier without transactions. The client reports it like any other lost
//! connection, but its statistics count the requests and the disconnections of each broker.

use rdkafka::statistics::{Broker, Statistics};

/// The number of lookups that must have ended their connections.
const MIN_DROPPED_LOOKUPS: i64 = 3;

/// Returns whether every lookup so far has ended its connection. The last may still be under way.
/// A coordinator that is merely unavailable is looked up many times on one connection.
pub(in crate::sink::kafka) fn are_all_dropped(statistics: &Statistics) -> bool {
    let sent = |broker: &Broker, request: &str| broker.req.get(request).copied().unwrap_or(0);
    let (mut lookups, mut dropped) = (0, 0);
    for broker in statistics.brokers.values() {
        if sent(broker, "InitProducerId") > 0 {
            return false;
        }
        let count = sent(broker, "FindCoordinator");
        lookups += count;
        dropped += count.min(broker.disconnects.unwrap_or(0));
    }
    dropped >= MIN_DROPPED_LOOKUPS.max(lookups - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_is_not_taken_for_dropped_lookups() {
        for (case, lookups, initialisations, disconnects, expected) in [
            ("all dropped", 5, 0, 5, true),
            ("the last is under way", 5, 0, 4, true),
            ("too few to tell", 2, 0, 2, false),
            ("no coordinator is available", 20, 0, 0, false),
            ("the same, with resets", 20, 0, 5, false),
            ("connections end before any lookup", 0, 0, 9, false),
            ("a coordinator was found", 5, 1, 5, false),
        ] {
            let requests = [
                ("FindCoordinator".to_owned(), lookups),
                ("InitProducerId".to_owned(), initialisations),
            ];
            let broker = Broker {
                req: requests.into(),
                disconnects: Some(disconnects),
                ..Broker::default()
            };
            let statistics = Statistics {
                brokers: [(String::new(), broker)].into(),
                ..Statistics::default()
            };
            assert_eq!(are_all_dropped(&statistics), expected, "{case}");
        }
    }
}
