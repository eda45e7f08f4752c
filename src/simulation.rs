//! A deterministic simulation of connectors, their database and their broker.
//!
//! The production loops, delivery and supervisor run on one thread and on tokio's paused clock,
//! against simulated peers behind the driver interfaces. CONTRIBUTING.md says what this omits.
//!
//! - `plan` derives the `options`, the workload and the `fault`s from a seed, and `seeds` runs it.
//! - `scenario` connects the parts, for a plan or for a script. `incidents`, `reconfiguration` and
//!   `operator` act on it.
//! - `replica` restarts a connector's `process`, which can crash or freeze at any step.
//! - `database` and `broker` are the peers, and `link` is a connection to the database.
//! - `oracle` judges what the peers see, and `world` holds it, with the history and the `milestone`s.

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
