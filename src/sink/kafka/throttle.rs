//! Detection of throttling from the client's statistics.
//!
//! A broker enforces a quota in one of two ways. Apache Kafka responds at once and then ignores the
//! connection for the announced time (KIP-219). Event Hubs delays the response itself. Either way
//! the connection is silent, for minutes if a large batch meets a small quota. The statistics show
//! a throttle time only for the interval in which its response arrived, so it is remembered here.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rdkafka::statistics::{Broker, Statistics};

use crate::sink::Silence;

/// The time allowed for the first response after a throttle has ended.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);

/// A throttle that a broker has imposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Throttle {
    /// The broker, as `host:port/id`.
    broker: String,
    /// The average throttle time of the latest throttled responses.
    pub(super) millis: i64,
    /// The latest time at which the announced throttle ends.
    until: Instant,
}

impl std::fmt::Display for Throttle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "broker {} is throttling this client by {} ms per request because a quota is exhausted",
            self.broker, self.millis
        )
    }
}

/// The state of the producer's connections, as of each client's latest statistics.
#[derive(Debug, Default)]
pub(super) struct Throttles {
    by_client: BTreeMap<usize, Connections>,
    /// The last throttle of any broker, even if it has ended, and when it was last in effect.
    latest: Option<(Throttle, Instant)>,
}

/// The state of one client's connections.
#[derive(Debug, Default)]
struct Connections {
    by_broker_id: BTreeMap<i32, Throttle>,
    /// Whether records are in flight while an open connection waits for a response.
    is_awaiting_response: bool,
    /// Whether such a connection has had no response since the statistics before.
    is_response_delayed: bool,
}

impl Connections {
    fn update(&mut self, statistics: &Statistics, now: Instant) {
        let mut previous = std::mem::take(self).by_broker_id;
        for broker in statistics.brokers.values() {
            let is_up = broker.state == "UP";
            let is_waiting =
                is_up && statistics.msg_cnt > 0 && broker.waitresp_cnt + broker.outbuf_cnt > 0;
            self.is_awaiting_response |= is_waiting;
            // A delayed response announces its throttle time only when it arrives.
            let is_delayed = is_waiting && broker.rtt.as_ref().is_none_or(|rtt| rtt.cnt == 0);
            self.is_response_delayed |= is_delayed;
            let ongoing = previous
                .remove(&broker.nodeid)
                .filter(|throttle| is_up && (now < throttle.until || is_delayed));
            if let Some(throttle) = announced_throttle(broker, now).or(ongoing) {
                self.by_broker_id.insert(broker.nodeid, throttle);
            }
        }
    }
}

impl Throttles {
    pub(super) fn update(&mut self, client: usize, statistics: &Statistics, now: Instant) {
        let connections = self.by_client.entry(client).or_default();
        connections.update(statistics, now);
        if let Some(throttle) = self.longest() {
            self.latest = Some((throttle.clone(), now));
        }
    }

    fn clients(&self) -> impl Iterator<Item = &Connections> {
        self.by_client.values()
    }

    /// Returns the last throttle, if it was in effect within this time before `now`.
    pub(super) fn within(&self, period: Duration, now: Instant) -> Option<&Throttle> {
        let (throttle, seen_at) = self.latest.as_ref()?;
        (now.saturating_duration_since(*seen_at) <= period).then_some(throttle)
    }

    /// Returns the throttle that this broker imposes.
    pub(super) fn of_broker(&self, id: i32) -> Option<&Throttle> {
        let throttles = self.clients().filter_map(|it| it.by_broker_id.get(&id));
        throttles.max_by_key(|throttle| throttle.until)
    }

    /// Returns the throttle that ends last.
    pub(super) fn longest(&self) -> Option<&Throttle> {
        let throttles = self.clients().flat_map(|it| it.by_broker_id.values());
        throttles.max_by_key(|throttle| throttle.until)
    }

    /// Returns whether a broker throttles the client or delays a response.
    pub(super) fn is_broker_busy(&self) -> bool {
        self.clients().any(|it| it.is_response_delayed) || self.longest().is_some()
    }

    /// Explains why a request went unanswered. `is_outdated` is whether a broker has responded
    /// since the latest statistics.
    pub(super) fn explain_silence(&self, is_outdated: bool, now: Instant) -> Silence {
        match self.longest() {
            Some(throttle) if now < throttle.until => Silence::Throttled(throttle.to_string()),
            Some(throttle) => Silence::ProbablyThrottled(throttle.to_string()),
            None if is_outdated => Silence::Undetermined,
            None if self.clients().any(|it| it.is_awaiting_response) => Silence::AwaitingResponse,
            None => Silence::Unexplained,
        }
    }
}

fn announced_throttle(broker: &Broker, now: Instant) -> Option<Throttle> {
    let window = broker.throttle.as_ref().filter(|window| window.cnt > 0)?;
    // The protocol's field has 32 bits.
    let longest = Duration::from_millis(u32::try_from(window.max).ok()?.into());
    Some(Throttle {
        broker: broker.name.clone(),
        millis: window.avg,
        until: now + longest + RESPONSE_MARGIN,
    })
}

#[cfg(test)]
mod tests {
    use rdkafka::statistics::Window;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns statistics with `records` in flight and one broker, which responded once with the
    /// given throttle time, or not at all.
    fn statistics(state: &str, records: u64, response: Option<i64>) -> Statistics {
        let window = |value: Option<i64>| Window {
            cnt: value.is_some().into(),
            avg: value.unwrap_or_default(),
            max: value.unwrap_or_default(),
            ..Window::default()
        };
        let broker = Broker {
            name: "b:1/7".to_owned(),
            nodeid: 7,
            state: state.to_owned(),
            waitresp_cnt: 1,
            rtt: Some(window(response)),
            throttle: Some(window(response.filter(|millis| *millis > 0))),
            ..Broker::default()
        };
        Statistics {
            msg_cnt: records,
            brokers: [(broker.name.clone(), broker)].into(),
            ..Statistics::default()
        }
    }

    fn throttled_for(millis: i64, now: Instant) -> Throttles {
        let mut throttles = Throttles::default();
        throttles.update(0, &statistics("UP", 1, Some(millis)), now);
        throttles
    }

    #[test]
    fn throttle_is_remembered_for_the_announced_time() {
        let start = Instant::now();
        let mut throttles = throttled_for(400_000, start);
        let during = start + 399 * SECOND;
        throttles.update(0, &statistics("UP", 0, None), during);
        assert_eq!(throttles.of_broker(7).unwrap().millis, 400_000);
        let silence = throttles.explain_silence(false, during);
        assert!(matches!(silence, Silence::Throttled(reason) if reason.contains("b:1/7")));
        let after = start + 410 * SECOND;
        throttles.update(0, &statistics("UP", 0, None), after);
        assert_eq!(
            throttles.explain_silence(false, after),
            Silence::Unexplained
        );
        assert!(throttles.within(60 * SECOND, after).is_some());
        assert!(throttles.within(5 * SECOND, after).is_none());
    }

    #[test]
    fn throttle_lasts_while_the_next_response_is_delayed() {
        let start = Instant::now();
        let mut throttles = throttled_for(2000, start);
        let later = start + 50 * SECOND;
        throttles.update(0, &statistics("UP", 1, None), later);
        let silence = throttles.explain_silence(false, later);
        assert!(matches!(silence, Silence::ProbablyThrottled(_)));
        throttles.update(0, &statistics("UP", 1, Some(0)), later);
        assert_eq!(throttles.longest(), None);
    }

    #[test]
    fn broker_is_busy_only_while_it_throttles_or_withholds_a_response() {
        for (state, records, response, is_busy) in [
            ("UP", 1, Some(2000), true),
            ("UP", 1, None, true),
            ("UP", 1, Some(0), false),
            ("UP", 0, None, false),
            ("CONNECT", 1, None, false),
        ] {
            let mut throttles = Throttles::default();
            throttles.update(0, &statistics(state, records, response), Instant::now());
            assert_eq!(throttles.is_broker_busy(), is_busy, "{state} {response:?}");
        }
    }

    #[test]
    fn throttle_of_one_client_outlasts_the_statistics_of_another() {
        let start = Instant::now();
        let mut throttles = throttled_for(2000, start);
        throttles.update(1, &statistics("UP", 0, Some(0)), start + 50 * SECOND);
        assert!(throttles.is_broker_busy());
        assert_eq!(throttles.of_broker(7).unwrap().millis, 2000);
    }

    #[test]
    fn broker_that_is_down_does_not_throttle() {
        let start = Instant::now();
        let mut throttles = throttled_for(400_000, start);
        throttles.update(0, &statistics("CONNECT", 1, None), start + SECOND);
        assert_eq!(
            throttles.explain_silence(false, start),
            Silence::Unexplained
        );
    }

    #[test]
    fn silence_is_undetermined_until_statistics_cover_the_last_response() {
        let now = Instant::now();
        let throttles = throttled_for(0, now);
        assert_eq!(throttles.explain_silence(true, now), Silence::Undetermined);
        let silence = throttles.explain_silence(false, now);
        assert_eq!(silence, Silence::AwaitingResponse);
    }
}
