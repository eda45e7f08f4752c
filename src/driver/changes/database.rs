//! What each database adds to the driver for change logs.

use async_trait::async_trait;

use super::{LogReport, LogTakeover};
use crate::driver::setup::{NewTablePlan, SetupRequest};
use crate::driver::teardown::Inventory;
use crate::driver::{CommandError, Output};
use crate::relay::Failure;
use crate::relay::changes::ChangeConfig;

/// The words for a change log in messages.
pub(crate) struct LogName {
    /// The database product, such as "SQL Server".
    pub(crate) database: &'static str,
    /// A plural noun, such as "change tables".
    pub(crate) noun: &'static str,
    /// That noun as a heading.
    pub(crate) heading: &'static str,
}

/// What the commands need from a database beyond its change source.
#[async_trait(?Send)]
pub(crate) trait ChangeDatabase: ChangeConfig {
    fn log_name(&self) -> LogName;

    /// Lists the objects of its setup that a teardown keeps.
    async fn keep_objects(&self, inventory: &mut Inventory);

    /// See [`SourceDriver::set_up`](crate::driver::SourceDriver::set_up).
    async fn set_up(&self, request: &SetupRequest, output: &dyn Output)
    -> Result<(), CommandError>;

    /// See [`SourceDriver::plan_new_table`](crate::driver::SourceDriver::plan_new_table).
    fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan;

    /// Queries the log and the connector's progress in it. Changes nothing.
    async fn read_status(&self) -> Result<LogReport, Failure>;

    /// Validates a position from the command line, and returns it as messages show it.
    fn normalise_position(&self, text: &str) -> Result<String, String> {
        Ok(text.to_owned())
    }

    /// See [`SourceDriver::adopt`](crate::driver::SourceDriver::adopt).
    async fn adopt(&self) -> Result<LogTakeover, CommandError>;
}
