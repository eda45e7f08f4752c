//! The real binary against a real PostgreSQL and a real Kafka, grouped by subject.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test fails by panicking, and prints what it measured"
)]

#[path = "../sqlserver/mod.rs"]
mod sqlserver_model;
#[path = "../support/mod.rs"]
mod support;

mod architecture;
mod commands;
mod config;
mod cosmos;
mod coverage;
mod log;
mod operations;
mod poll;
mod postgres;
mod proxy;
mod public_paths;
mod sinks;
mod sqlserver;
