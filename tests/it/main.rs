//! Integration tests that run the outboxd binary against real PostgreSQL and Kafka servers.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests fail by panicking and print their measurements"
)]

#[path = "../mocks/sqlserver/mod.rs"]
mod sqlserver_mock;
#[path = "../support/mod.rs"]
mod support;

mod age;
mod avro;
mod commands;
mod compatibility;
mod config;
mod cosmos;
mod drill;
mod exactly_once;
mod fixtures;
mod guarantee;
mod guides;
mod log;
mod mysql;
mod operations;
mod peers;
mod poll;
mod postgres;
mod proxy;
mod sinks;
mod sqlserver;
mod traces;
mod worker;
