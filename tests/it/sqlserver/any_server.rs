//! Tests that use only SQL, so that `make test-sqlserver` can run them against a real server.

mod adopt;
mod audit;
mod cdc;
mod commands;
mod failover;
mod statements;
