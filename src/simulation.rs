//! A deterministic simulation of connectors, their database and their broker.
//!
//! The production loops, delivery and supervisor run on one thread and on tokio's paused clock,
//! against simulated peers behind the driver interfaces. Use it for the relay's own logic and for
//! combinations of faults, and use real servers for how they behave.
//!
//! - `plan` derives the `options`, the workload and the `fault`s from a seed, and `seeds` runs it.
//! - `scenario` connects the parts, for a plan or for a script. `incidents`, `reconfiguration` and
//!   `operator` act on it.
//! - `replica` restarts a connector's `process`, which can crash or freeze at any step.
//! - `database` and `broker` are the peers, and `link` is a connection to the database.
//! - `oracle` judges what the peers see, and `world` holds it, with the history and the `milestone`s.
//!
//! A failure prints its seed and the end of its history, with outboxd's log. A seed gives the same
//! history only on the same commit, so turn a failing seed into a script in `tests` before you fix
//! it. The default seeds fail if a kind of fault never takes effect, or a milestone is not reached.
//!
//! The simulation does not cover:
//!
//! - librdkafka, the Service Bus and RabbitMQ clients, TLS and authentication. The Kafka and queued
//!   producers are the real ones, but Kafka's transaction calls, health check and topic creation
//!   are imitated. Unit tests cover commits on librdkafka's mock cluster, and RabbitMQ's confirms
//!   and returns on a mock node.
//! - SQL, and therefore locks, leases, row filters, and changes to a table's name or columns.
//! - Heartbeats, the delay before cleanup, and audits. It checks that a gap opens, but not what the
//!   audit then finds. Logical messages occur only in scripts.
//! - Avro and the registry, the HTTP routes, other connectors in the same process or on the same
//!   source, and real threads.
//! - Two documented limits: a slot that is moved while a standby waits for it, and a row that is
//!   reset just after its mark has missed another.

mod broker;
mod database;
mod fault;
mod incidents;
mod link;
mod milestone;
mod operator;
mod options;
mod oracle;
mod plan;
mod process;
mod reconfiguration;
mod replica;
mod scenario;
mod seeds;
mod tests;
mod world;
