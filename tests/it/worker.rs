//! Worker mode: outboxd in place of a distributed Kafka Connect worker.

mod client;
mod guards;
mod recorded;
mod replicas;
mod storage;
mod swap;
