//! Tests of exactly-once delivery to Kafka, from the WAL and from polled tables.

mod aborted;
mod adopt;
mod changes;
mod failover;
mod fallback;
mod fixture;
mod isolation;
mod kills;
mod large;
mod late_requests;
mod namesakes;
mod poison;
mod polling;
mod position;
mod quota;
mod start;
mod updates;
