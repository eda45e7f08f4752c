//! Tests of exactly-once delivery to Kafka, from the WAL and from polled tables.

mod failover;
mod fixture;
mod isolation;
mod kills;
mod large;
mod poison;
mod polling;
mod position;
