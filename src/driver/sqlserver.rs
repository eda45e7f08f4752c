//! What the commands need from SQL Server, for polled tables and for change tables.

mod adopt;
mod change_tables;
mod setup;
mod status;
mod teardown;

use async_trait::async_trait;

use super::changes::{ChangeDatabase, LogName, LogReport, LogTakeover};
use super::polled::PolledDatabase;
use super::setup::{NewTablePlan, admit_polling, refuse_to_apply, write_deletions};
use super::teardown::{Inventory, TeardownRequest};
use super::{CommandError, Output, SetupRequest};
use crate::config::{PollConfig, SqlServerSettings};
use crate::model::TableName;
use crate::relay::Failure;
use crate::relay::changes::ChangeConfig;
use crate::source::sqlserver::LogPosition;

#[async_trait(?Send)]
impl PolledDatabase for SqlServerSettings {
    async fn add_objects(
        &self,
        _: &[TableName],
        request: &TeardownRequest,
        inventory: &mut Inventory,
    ) -> Result<(), CommandError> {
        request.refuse_login()?;
        teardown::keep_user(&self.source, inventory);
        Ok(())
    }

    fn change_log(&self) -> Option<&dyn ChangeConfig> {
        Some(self)
    }

    async fn set_up(
        &self,
        config: PollConfig<'_>,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        refuse_to_apply(request)?;
        setup::warn_of_misspelt_tables(&self.source, output).await;
        let admission = admit_polling(config, output).await;
        admission.map_err(CommandError::Preflight)?;
        setup::write_polling_script(&self.source, &config.polling.queue, output);
        write_deletions(config, output).await;
        Ok(())
    }

    async fn plan_new_table(&self, config: PollConfig<'_>, output: &dyn Output) -> NewTablePlan {
        setup::write_polling_script(&self.source, &config.polling.queue, output);
        NewTablePlan::default()
    }
}

#[async_trait(?Send)]
impl ChangeDatabase for SqlServerSettings {
    async fn keep_objects(&self, inventory: &mut Inventory) {
        teardown::keep_capture(self, inventory);
        teardown::keep_user(&self.source, inventory);
    }

    fn log_name(&self) -> LogName {
        LogName {
            database: "SQL Server",
            noun: "change tables",
            heading: "Change tables",
        }
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        refuse_to_apply(request)?;
        setup::write_cdc_script(self, output);
        Ok(())
    }

    fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan {
        setup::write_cdc_script(self, output);
        NewTablePlan::default()
    }

    async fn read_status(&self) -> Result<LogReport, Failure> {
        Box::pin(status::read(self)).await
    }

    fn normalise_position(&self, text: &str) -> Result<String, String> {
        let position = text.parse::<LogPosition>();
        Ok(position.map_err(|error| error.to_string())?.to_string())
    }

    async fn adopt(&self) -> Result<LogTakeover, CommandError> {
        Ok(Box::pin(adopt::adopt(self)).await?)
    }
}
