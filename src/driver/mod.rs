//! What the commands need from a source, behind one interface.
//!
//! [`select`] is the only place that maps a connector to its driver. A driver never prints: it
//! returns a report, or writes to the command's [`Output`].
//!
//! - `interface` defines [`SourceDriver`].
//! - `wal`, `polled` and `changes` implement it, one for each relay loop.
//! - `postgres`, `sqlserver` and `cosmos` add what depends on the database, such as its setup SQL.
//! - `run`, `check`, `setup`, `status` and `takeover` have the parts of those commands that all share.

mod changes;
mod check;
mod cosmos;
mod interface;
mod polled;
mod postgres;
mod run;
mod setup;
mod sqlserver;
mod status;
mod takeover;
mod wal;

pub(crate) use check::check_connector;
pub(crate) use interface::{CommandError, Output, SkipTarget, SourceDriver};
pub(crate) use polled::DeadRows;
pub(crate) use run::{run, run_all};
pub(crate) use setup::{SetupRequest, set_up};
pub(crate) use takeover::Takeover;
pub(crate) use wal::StoredGaps;

use crate::config::{Connector, PollConfig, Source};
use changes::ChangeDriver;
use polled::PolledDriver;
use wal::WalDriver;

/// Returns the driver of a connector's source.
pub(crate) fn select(connector: &Connector) -> Box<dyn SourceDriver + '_> {
    match connector.source() {
        Source::PostgresLog(config) => Box::new(WalDriver(config)),
        Source::PostgresPoll(config, polling) => Box::new(PolledDriver {
            config: PollConfig::new(config, polling, &config.source),
            database: config,
        }),
        Source::SqlServerCdc(config) => Box::new(ChangeDriver(config)),
        Source::SqlServerPoll(config, polling) => Box::new(PolledDriver {
            config: PollConfig::new(config, polling, &config.source),
            database: config,
        }),
        Source::Cosmos(config) => Box::new(PolledDriver {
            config: PollConfig::new(&config.common, &config.polling, &config.source),
            database: config,
        }),
    }
}
