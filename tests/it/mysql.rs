//! MySQL and MariaDB, on real servers.

mod adopt;
mod checks;
mod commands;
mod connections;
mod cutover;
mod damage;
mod events;
mod existing_rows;
mod failover;
mod gaps;
mod golden;
mod init;
mod kills;
mod maintenance;
mod migrations;
mod order;
pub(crate) mod polling;
mod resume;
mod skip;
mod snapshot;
mod standby;
mod stores;
mod transactions;
mod values;
