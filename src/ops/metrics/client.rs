//! Metrics derived from the Kafka client's statistics.

use std::collections::HashMap;

use metrics::{Gauge, gauge};

use super::names::{
    BROKER_ROUND_TRIP, BROKER_THROTTLE, BROKER_UNANSWERED, BROKER_UP, BROKER_WAITING,
    CLIENT_BATCH_BYTES, CLIENT_BATCH_RECORDS, CLIENT_QUEUED_BYTES, CLIENT_QUEUED_RECORDS,
};
use super::{bool_to_f64, u64_to_f64};
use crate::model::{BrokerStatistics, ClientStatistics};

/// Kafka client metrics, updated every few seconds.
pub(super) struct ClientMetrics {
    connector: String,
    queued_records: Gauge,
    queued_bytes: Gauge,
    batch_records: Gauge,
    batch_bytes: Gauge,
    brokers: HashMap<String, BrokerMetrics>,
}

struct BrokerMetrics {
    up: Gauge,
    round_trip: [Gauge; 2],
    queued_requests: Gauge,
    in_flight_requests: Gauge,
    throttle: Gauge,
}

impl ClientMetrics {
    pub(super) fn register(connector: &str) -> Self {
        let nan_gauge = |metric: &'static str| {
            let gauge = gauge!(metric, "connector" => connector.to_owned());
            gauge.set(f64::NAN);
            gauge
        };
        Self {
            connector: connector.to_owned(),
            queued_records: nan_gauge(CLIENT_QUEUED_RECORDS),
            queued_bytes: nan_gauge(CLIENT_QUEUED_BYTES),
            batch_records: nan_gauge(CLIENT_BATCH_RECORDS),
            batch_bytes: nan_gauge(CLIENT_BATCH_BYTES),
            brokers: HashMap::new(),
        }
    }

    /// Updates the gauges. Must be called inside `with_local_recorder` to register new brokers.
    pub(super) fn update(&mut self, statistics: &ClientStatistics) {
        self.queued_records
            .set(u64_to_f64(statistics.queued_records));
        self.queued_bytes.set(u64_to_f64(statistics.queued_bytes));
        // The mean is undefined if no batch was sent in this interval.
        let mean = |value: Option<f64>| value.unwrap_or(f64::NAN);
        self.batch_records.set(mean(statistics.batch_records));
        self.batch_bytes.set(mean(statistics.batch_bytes));
        for metrics in self.brokers.values() {
            metrics.clear();
        }
        for broker in &statistics.brokers {
            self.brokers
                .entry(broker.name.clone())
                .or_insert_with(|| BrokerMetrics::register(&self.connector, &broker.name))
                .update(broker);
        }
    }
}

impl BrokerMetrics {
    fn register(connector: &str, broker: &str) -> Self {
        let broker_gauge = |metric: &'static str| gauge!(metric, "connector" => connector.to_owned(), "broker" => broker.to_owned());
        let quantile = |quantile: &'static str| gauge!(BROKER_ROUND_TRIP, "connector" => connector.to_owned(), "broker" => broker.to_owned(), "quantile" => quantile);
        Self {
            up: broker_gauge(BROKER_UP),
            round_trip: [quantile("0.5"), quantile("0.99")],
            queued_requests: broker_gauge(BROKER_WAITING),
            in_flight_requests: broker_gauge(BROKER_UNANSWERED),
            throttle: broker_gauge(BROKER_THROTTLE),
        }
    }

    fn update(&self, broker: &BrokerStatistics) {
        self.up.set(bool_to_f64(broker.state == "UP"));
        let round_trips = broker.round_trip_micros;
        for (index, gauge) in self.round_trip.iter().enumerate() {
            let micros = round_trips.and_then(|round_trips| round_trips.get(index).copied());
            gauge.set(micros.map_or(f64::NAN, |micros| signed_to_f64(micros) / 1e6));
        }
        self.queued_requests
            .set(signed_to_f64(broker.waiting_requests));
        self.in_flight_requests
            .set(signed_to_f64(broker.unanswered_requests));
        let throttle_millis = broker.throttled_millis;
        self.throttle
            .set(throttle_millis.map_or(0.0, |millis| signed_to_f64(millis) / 1e3));
    }

    /// Sets all gauges to NaN, for a broker that the client no longer reports.
    fn clear(&self) {
        let gauges = [
            &self.up,
            &self.queued_requests,
            &self.in_flight_requests,
            &self.throttle,
        ];
        for gauge in gauges.into_iter().chain(&self.round_trip) {
            gauge.set(f64::NAN);
        }
    }
}

/// Converts to a metric value, which is exact up to 2^53.
const fn signed_to_f64(value: i64) -> f64 {
    value as f64
}
