//! What each database adds to the driver for change logs.

use async_trait::async_trait;

use crate::driver::setup::{NewTablePlan, SetupRequest};
use crate::driver::status::{Field, Summary};
use crate::driver::teardown::Inventory;
use crate::driver::{CommandError, Output, Takeover};
use crate::relay::changes::ChangeConfig;
use crate::source::changes::SourcePosition;

/// The words for a change log in messages.
pub(crate) struct LogName {
    /// The database product, such as "SQL Server".
    pub(crate) database: &'static str,
    /// A plural noun, such as "change tables".
    pub(crate) noun: &'static str,
    /// That noun as a heading.
    pub(crate) heading: &'static str,
}

/// What `status` says about a log, besides the connector's progress in it.
#[derive(Default)]
pub(crate) struct LogDetails {
    pub(crate) fields: Vec<Field>,
    /// The further keys of the JSON form.
    pub(crate) json: Vec<(&'static str, serde_json::Value)>,
    /// The number at which the source stops counting pending events.
    pub(crate) max_count: Option<u64>,
}

/// What the commands need from a database beyond its change source. The provided methods refuse
/// the command, or give a result that suits any change log.
#[async_trait(?Send)]
pub(crate) trait ChangeDatabase: ChangeConfig {
    fn log_name(&self) -> LogName;

    /// Lists the objects of its setup that a teardown keeps.
    async fn keep_objects(&self, inventory: &mut Inventory);

    /// See [`SourceDriver::set_up`](crate::driver::SourceDriver::set_up).
    async fn set_up(&self, _: &SetupRequest, _: &dyn Output) -> Result<(), CommandError> {
        Err(self.log_name().refuse("setup"))
    }

    /// See [`SourceDriver::plan_new_table`](crate::driver::SourceDriver::plan_new_table).
    fn plan_new_table(&self, _: &dyn Output) -> NewTablePlan {
        NewTablePlan::default()
    }

    /// Returns a status in the database's own terms, if it has more to tell than any change log.
    async fn detailed_status(&self) -> Result<Option<Summary>, CommandError> {
        Ok(None)
    }

    /// Describes the log for a status that is not [detailed](Self::detailed_status).
    async fn log_details(&self, _stored: Option<&SourcePosition>) -> LogDetails {
        LogDetails::default()
    }

    /// Validates a position from the command line, and returns it as messages show it.
    fn normalise_position(&self, text: &str) -> Result<String, String> {
        Ok(text.to_owned())
    }

    /// See [`SourceDriver::adopt`](crate::driver::SourceDriver::adopt).
    async fn adopt(&self) -> Result<Takeover, CommandError> {
        Err(self.log_name().refuse("adopt"))
    }
}

impl LogName {
    fn refuse(&self, command: &str) -> CommandError {
        let Self { database, noun, .. } = self;
        CommandError::Usage(format!(
            "outboxd {command} does not support {database} {noun}; run `outboxd check` to see what the connector needs"
        ))
    }
}
