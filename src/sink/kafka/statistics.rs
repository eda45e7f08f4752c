//! The statistics of a producer's clients, reduced to what the relay shows, and combined.

use std::collections::BTreeMap;

use rdkafka::statistics::{Broker, Statistics, Topic, Window};

use super::throttle::Throttles;
use crate::model::{BrokerStatistics, ClientStatistics};

/// The latest statistics of each client.
#[derive(Default)]
pub(super) struct LatestStatistics(BTreeMap<usize, Sample>);

#[derive(Clone)]
struct Sample {
    /// Everything but the means.
    totals: ClientStatistics,
    batch_records: Mean,
    batch_bytes: Mean,
}

#[derive(Clone, Copy)]
struct Mean {
    sum: i64,
    count: i64,
}

impl LatestStatistics {
    /// Stores one client's statistics, and returns those of all clients together.
    pub(super) fn update(
        &mut self,
        client: usize,
        statistics: &Statistics,
        throttles: &Throttles,
    ) -> Option<ClientStatistics> {
        self.0.insert(client, Sample::new(statistics, throttles));

        let all = self.0.values().cloned().reduce(Sample::combine)?;
        Some(ClientStatistics {
            batch_records: all.batch_records.value(),
            batch_bytes: all.batch_bytes.value(),
            ..all.totals
        })
    }
}

impl Sample {
    fn new(statistics: &Statistics, throttles: &Throttles) -> Self {
        let brokers = statistics.brokers.values();
        let totals = ClientStatistics {
            at: statistics.time,
            age_seconds: statistics.age / 1_000_000,
            queued_records: statistics.msg_cnt,
            queued_bytes: statistics.msg_size,
            sent_records: statistics.txmsgs,
            batch_records: None,
            batch_bytes: None,
            cluster_id: None,
            brokers: brokers.map(|it| convert_broker(it, throttles)).collect(),
        };
        Self {
            totals,
            batch_records: Mean::of_topics(statistics, |topic| &topic.batchcnt),
            batch_bytes: Mean::of_topics(statistics, |topic| &topic.batchsize),
        }
    }

    /// Adds the sample of a younger client.
    fn combine(mut self, other: Self) -> Self {
        self.batch_records.add(other.batch_records);
        self.batch_bytes.add(other.batch_bytes);

        let (totals, other) = (&mut self.totals, other.totals);
        totals.queued_records += other.queued_records;
        totals.queued_bytes += other.queued_bytes;
        totals.sent_records += other.sent_records;
        for broker in other.brokers {
            match totals.brokers.iter_mut().find(|it| it.name == broker.name) {
                Some(total) => add_connection(total, broker),
                None => totals.brokers.push(broker),
            }
        }
        self
    }
}

impl Mean {
    /// Returns the mean over the batches of all topics in the latest statistics window.
    fn of_topics(statistics: &Statistics, select_window: impl Fn(&Topic) -> &Window) -> Self {
        let windows = || statistics.topics.values().map(&select_window);
        Self {
            sum: windows().map(|window| window.sum).sum(),
            count: windows().map(|window| window.cnt).sum(),
        }
    }

    const fn add(&mut self, other: Self) {
        self.sum += other.sum;
        self.count += other.count;
    }

    fn value(self) -> Option<f64> {
        (self.count > 0).then(|| self.sum as f64 / self.count as f64)
    }
}

fn convert_broker(broker: &Broker, throttles: &Throttles) -> BrokerStatistics {
    BrokerStatistics {
        name: broker.name.clone(),
        state: broker.state.clone(),
        state_seconds: broker.stateage / 1_000_000,
        waiting_requests: broker.outbuf_cnt,
        unanswered_requests: broker.waitresp_cnt,
        failed_requests: [broker.txerrs, broker.txretries, broker.req_timeouts],
        connections: [
            broker.connects.unwrap_or_default(),
            broker.disconnects.unwrap_or_default(),
        ],
        round_trip_micros: broker.rtt.as_ref().map(|rtt| [rtt.avg, rtt.p99]),
        throttled_millis: broker.throttle.as_ref().map(|_| {
            let throttle = throttles.of_broker(broker.nodeid);
            throttle.map_or(0, |throttle| throttle.millis)
        }),
    }
}

/// Adds the counts of another connection to the same broker, and keeps the longer times. A client
/// connects only to the brokers that it needs, so a broker is up if any connection is.
fn add_connection(total: &mut BrokerStatistics, other: BrokerStatistics) {
    total.waiting_requests += other.waiting_requests;
    total.unanswered_requests += other.unanswered_requests;
    for (sum, count) in total.failed_requests.iter_mut().zip(other.failed_requests) {
        *sum += count;
    }
    for (sum, count) in total.connections.iter_mut().zip(other.connections) {
        *sum += count;
    }

    let round_trips = [total.round_trip_micros, other.round_trip_micros]
        .into_iter()
        .flatten();
    total.round_trip_micros = round_trips.reduce(|[a, b], [c, d]| [a.max(c), b.max(d)]);
    total.throttled_millis = total.throttled_millis.max(other.throttled_millis);
    if total.state != "UP" && other.state == "UP" {
        total.state = other.state;
        total.state_seconds = other.state_seconds;
    }
}

/// Returns the number of partitions of each topic that the client has found.
pub(super) fn partition_counts(statistics: &Statistics) -> impl Iterator<Item = (&str, u32)> {
    statistics.topics.iter().filter_map(|(name, topic)| {
        let partitions = topic.partitions.values();
        let count = partitions
            .filter(|it| it.partition >= 0 && !it.unknown)
            .count();
        let count = u32::try_from(count).ok().filter(|count| *count > 0)?;
        Some((name.as_str(), count))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns statistics with one broker, and with batches of `size` records.
    fn statistics(state: &str, round_trip: i64, batches: i64, size: i64) -> Statistics {
        let broker = Broker {
            name: "b:1/7".to_owned(),
            state: state.to_owned(),
            waitresp_cnt: 2,
            rtt: Some(Window {
                avg: round_trip,
                p99: 2 * round_trip,
                ..Window::default()
            }),
            ..Broker::default()
        };
        let topic = Topic {
            batchcnt: Window {
                cnt: batches,
                sum: batches * size,
                ..Window::default()
            },
            ..Topic::default()
        };
        Statistics {
            msg_cnt: 10,
            brokers: [(broker.name.clone(), broker)].into(),
            topics: [("t".to_owned(), topic)].into(),
            ..Statistics::default()
        }
    }

    #[test]
    fn latest_statistics_of_each_client_are_combined_under_the_brokers_name() {
        let mut latest = LatestStatistics::default();
        let mut update =
            |client, statistics| latest.update(client, &statistics, &Throttles::default());
        update(0, statistics("INIT", 0, 1, 10));
        update(1, statistics("UP", 900, 50, 50));
        let all = update(1, statistics("UP", 400, 3, 2)).unwrap();

        assert_eq!((all.queued_records, all.batch_records), (20, Some(4.0)));
        let [broker] = &all.brokers[..] else {
            panic!("{:?}", all.brokers);
        };
        assert_eq!((&*broker.state, broker.unanswered_requests), ("UP", 4));
        assert_eq!(broker.round_trip_micros, Some([400, 800]));
    }
}
