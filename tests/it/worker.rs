//! Worker mode: outboxd in place of a distributed Kafka Connect worker.

mod client;
mod connections;
mod guards;
mod old_offsets;
mod own_offsets;
mod reads;
mod recorded;
mod replicas;
mod sharing;
mod storage;
mod swap;
