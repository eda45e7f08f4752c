//! What the commands need from a source, behind one interface.
//!
//! [`select`] is the only place that maps a connector to its driver. A driver never prints: it
//! returns a report, or writes to the command's [`Output`].
//!
//! - `interface` defines [`SourceDriver`], and `command` its output and errors.
//! - `wal`, `polled` and `changes` implement it, one for each relay loop.
//! - `postgres`, `mysql`, `sqlserver` and `cosmos` add what depends on the database, such as its setup SQL.
//! - `run`, `check`, `checklist`, `setup`, `status`, `takeover`, `teardown` and `dead_rows` have the parts of the
//!   commands that do not depend on the database.
//! - `unlisted` reports the tables that the lists may have left out by mistake, with `similar_names`.
//!
//! No files import each other in a circle (`tests/project/architecture/layers.rs`).

mod changes;
mod check;
mod checklist;
mod command;
mod cosmos;
mod dead_rows;
mod interface;
mod mysql;
mod polled;
mod postgres;
mod run;
mod setup;
mod similar_names;
mod sqlserver;
mod status;
mod takeover;
mod teardown;
mod unlisted;
mod wal;

pub(crate) use check::check_connector;
pub(crate) use command::{CommandError, Output};
pub(crate) use dead_rows::DeadRows;
pub(crate) use interface::{SkipTarget, SourceDriver};
pub(crate) use run::{
    CLOSING_GRACE, ThreadFailure, run_all, run_alone, run_among_others, watch_idle_slot,
};
pub(crate) use setup::SetupRequest;
pub(crate) use status::{Details, Field, PendingEvents, Remark, SourceBacklog, TableFields};
pub(crate) use takeover::worker::{
    Aspect, Difference, Reason, RowKind, TableHistory, WorkerHistory, WorkerVerdict,
    find_worker_records, peek_delivered_row,
};
pub(crate) use takeover::{Predecessor, Takeover};
pub(crate) use teardown::TeardownRequest;
pub(crate) use unlisted::{UnlistedReport, check_unlisted_tables};

use crate::config::{Connector, PollConfig, SourceSettings};
use crate::relay::findings;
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

/// Writes or runs the SQL that prepares a connector's database.
pub(crate) async fn set_up(
    config: &Connector,
    request: &SetupRequest,
    output: &dyn Output,
) -> Result<(), CommandError> {
    let driver = select(config);
    if let Some(guarantee) = driver.guarantee()
        && let Some(warning) = Box::pin(findings::check_namesakes(config, guarantee, None)).await
    {
        output.notice(&format_args!("warning: {warning}"));
    }
    driver.set_up(request, output).await
}
