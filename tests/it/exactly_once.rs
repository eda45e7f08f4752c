//! Tests of exactly-once delivery to Kafka, from the WAL and from polled tables.

mod fixture;
mod isolation;
