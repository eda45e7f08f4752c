//! outboxd delivers transactional outboxes to message brokers.
//!
//! It reads events from PostgreSQL's write-ahead log, MySQL's binlog or SQL Server's change tables,
//! or by polling those databases, MariaDB or Azure Cosmos DB. It routes them like Debezium's Outbox
//! Event Router, sends them to Kafka, RabbitMQ, Azure Event Hubs or Azure Service Bus, and
//! **confirms an event to the database only after the broker has acknowledged it**.
//!
//! outboxd is a program, and has no Rust API. Use the command line or the HTTP API.
//!
//! # Layout
//! Modules are listed in data-flow order; acknowledgements flow in the opposite direction.
//!
//! - `source`: reads rows from each database, and confirms positions or marks rows as processed.
//! - `router`: selects the topic, key and headers for each row.
//! - `convert`: serialises values like Kafka Connect's converters.
//! - `translate`: turns a row or message into a record, using the router and the converters.
//! - `sink`: sends records to the broker and reports acknowledgements.
//! - `relay`: connects source and sink, and decides which positions can be confirmed.
//! - `token`: obtains access tokens for passwordless authentication.
//! - `config`: builds a typed configuration from files and flags.
//! - `ops`: provides logging, metrics, health checks and the HTTP API.
//! - `driver`: implements the commands for each source.
//! - `worker`: runs the connectors that are registered through Kafka Connect's REST API.
//! - `cli`: parses arguments and prints.
//! - `model`: defines the types shared by all modules.
//!
//! ARCHITECTURE.md describes the allowed dependencies between modules, which
//! `tests/project/architecture.rs` enforces. It also maps each delivery rule to the implementing file.

mod cli;
mod clock;
mod config;
mod convert;
mod driver;
mod infer;
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals;
mod model;
mod ops;
mod panics;
mod registry;
mod relay;
mod router;
#[cfg(test)]
mod simulation;
mod sink;
mod source;
mod spelling;
mod tls;
mod token;
mod translate;
mod worker;

pub use cli::main;

// Only the microbenchmarks use it, but a dev-dependency cannot be optional.
#[cfg(feature = "micro")]
use criterion as _;
