//! What the commands need from a source, behind one interface.
//!
//! [`select`] is the only place that maps a connector to its driver. A driver never prints: it
//! returns a report, or writes to the command's [`Output`].
//!
//! - `interface` defines [`SourceDriver`].
//! - `wal`, `polled` and `changes` implement it, one for each relay loop.
//! - `postgres`, `mysql`, `sqlserver` and `cosmos` add what depends on the database, such as its setup SQL.
//! - `run`, `check`, `setup`, `status` and `takeover` have the parts of those commands that all share.

mod changes;
mod check;
mod cosmos;
mod interface;
mod mysql;
mod polled;
mod postgres;
mod run;
mod setup;
mod sqlserver;
mod status;
mod takeover;
mod wal;

pub(crate) use check::{check_connector, would_fall_back};
pub(crate) use interface::{CommandError, Output, SkipTarget, SourceDriver};
pub(crate) use polled::DeadRows;
pub(crate) use run::{run, run_all, run_on_thread};
pub(crate) use setup::{SetupRequest, set_up};
pub(crate) use takeover::{Predecessor, Takeover};

use crate::config::{Connector, PollConfig, SourceSettings};
use changes::ChangeDriver;
use polled::PolledDriver;
use wal::WalDriver;

/// Returns the driver of a connector's source.
pub(crate) fn select(connector: &Connector) -> Box<dyn SourceDriver + '_> {
    match connector {
        Connector::Postgres(config) => match config.polled() {
            Some(polled) => Box::new(PolledDriver::new(polled, config)),
            None => Box::new(WalDriver(config)),
        },
        Connector::SqlServer(config) => match config.polled() {
            Some(polled) => Box::new(PolledDriver::new(polled, config)),
            None => Box::new(ChangeDriver(config)),
        },
        Connector::MySql(config) => match config.polled() {
            Some(polled) => Box::new(PolledDriver::new(polled, config)),
            None => Box::new(ChangeDriver(config)),
        },
        Connector::Cosmos(config) => {
            let polled = PollConfig::new(&config.common, &config.polling, &config.source);
            Box::new(PolledDriver::new(polled, config))
        }
    }
}
