//! Tests that use only SQL, so that `dev/checks/test-sqlserver` can run them against a real server.

mod adopt;
mod audit;
mod cdc;
mod commands;
mod contract;
mod failover;
mod interpreter;
mod mapping;
mod mapping_checks;
mod restrictions;
mod setup;
mod state_columns;
mod statements;
