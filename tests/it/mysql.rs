//! MySQL and MariaDB, on real servers.

mod init;
mod commands;
mod checks;
mod failover;
mod resume;
mod standby;
mod migrations;
mod transactions;
mod golden;
mod kills;
mod values;
mod adopt;
mod connections;
mod cutover;
mod skip;
mod snapshot;
mod stores;
mod events;
pub(crate) mod polling;
