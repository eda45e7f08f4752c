//! Statistics reported by the Kafka client.

use serde::Serialize;

/// The subset of the Kafka client's statistics that helps to diagnose slow or stalled delivery
/// (librdkafka, STATISTICS.md). Contains no payloads or secrets.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ClientStatistics {
    /// The time of the report, in seconds since the Unix epoch.
    pub at: i64,
    /// The age of the client at the time of the report, in seconds.
    pub age_seconds: i64,
    /// Records waiting to be sent or acknowledged.
    pub queued_records: u64,
    pub queued_bytes: u64,
    /// Records sent since the client was created.
    pub sent_records: i64,
    /// Average records per batch over the last few seconds; `None` if no batch was sent.
    pub batch_records: Option<f64>,
    /// Average bytes per batch over the same period.
    pub batch_bytes: Option<f64>,
    /// The cluster ID, once it is known.
    pub cluster_id: Option<String>,
    pub brokers: Vec<BrokerStatistics>,
}

/// The client's statistics for one broker.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BrokerStatistics {
    /// `host:port/id`, or the bootstrap address.
    pub name: String,
    /// `UP`, `DOWN`, `CONNECT`, `AUTH_REQ` …
    pub state: String,
    /// Seconds spent in the current state.
    pub state_seconds: i64,
    /// Requests waiting to be sent.
    pub waiting_requests: i64,
    /// Requests waiting for a response.
    pub unanswered_requests: i64,
    /// Request counts: failed to send, retried, and timed out.
    pub failed_requests: [u64; 3],
    /// Connection counts: opened and closed.
    pub connections: [i64; 2],
    /// Round-trip time in microseconds: the average and the 99th percentile.
    pub round_trip_micros: Option<[i64; 2]>,
    /// Average broker throttling time in milliseconds.
    pub throttled_millis: Option<i64>,
}
