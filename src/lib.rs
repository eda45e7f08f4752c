//! outboxd delivers transactional outboxes to message brokers.
//!
//! It reads events from PostgreSQL's write-ahead log, MySQL's binlog or SQL Server's change tables,
//! or by polling those databases, MariaDB or Azure Cosmos DB. It routes them like Debezium's Outbox
//! Event Router, sends them to Kafka, RabbitMQ, Azure Event Hubs or Azure Service Bus, and
//! **confirms an event to the database only after the broker has acknowledged it**.
//!
//! # The Rust API
//! outboxd is a program. The public items of earlier releases are kept working, but the API is
//! closed, and **not meant for new programs**. Use the command line or the HTTP API instead.
//!
//! # Layout
//! Modules are listed in data-flow order; acknowledgements flow in the opposite direction.
//!
//! - [`source`]: reads rows from each database, and confirms positions or marks rows as processed.
//! - [`router`]: selects the topic, key and headers for each row.
//! - [`convert`]: serialises values like Kafka Connect's converters.
//! - [`translate`]: turns a row or message into a record, using the router and the converters.
//! - [`sink`]: sends records to the broker and reports acknowledgements.
//! - [`relay`]: connects source and sink, and decides which positions can be confirmed.
//! - [`token`]: obtains access tokens for passwordless authentication.
//! - [`config`]: builds a typed configuration from files and flags.
//! - [`ops`]: provides logging, metrics, health checks and the HTTP API.
//! - `driver`: implements the commands for each source.
//! - `worker`: runs the connectors that are registered through Kafka Connect's REST API.
//! - [`cli`]: parses arguments and prints.
//! - [`model`]: defines the types shared by all modules.
//!
//! ARCHITECTURE.md describes the allowed dependencies between modules, which
//! `tests/project/architecture.rs` enforces. It also maps each delivery rule to the implementing file.

pub mod cli;
mod clock;
mod compat;
pub mod config;
pub mod convert;
mod driver;
mod infer;
pub mod model;
pub mod ops;
mod panics;
mod registry;
pub mod relay;
pub mod router;
#[cfg(test)]
mod simulation;
pub mod sink;
pub mod source;
mod spelling;
mod tls;
pub mod token;
pub mod translate;
mod worker;

// Only the microbenchmarks use it, but a dev-dependency cannot be optional.
#[cfg(feature = "micro")]
use criterion as _;
