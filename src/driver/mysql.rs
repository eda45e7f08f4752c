//! What the commands need from MySQL and MariaDB, for polled tables and for the binlog.

mod adopt;
mod setup;
mod status;
mod teardown;

use std::sync::Arc;

use async_trait::async_trait;

use super::changes::{ChangeDatabase, LogName, LogReport, LogTakeover};
use super::polled::PolledDatabase;
use super::setup::{NewTablePlan, admit_polling, refuse_to_apply, write_deletions};
use super::teardown::{Inventory, TeardownRequest};
use super::{CommandError, Output, SetupRequest};
use crate::config::{MySqlSettings, PollConfig, Settings};
use crate::model::TableName;
use crate::relay::Failure;
use crate::relay::changes::ChangeConfig;
use crate::source::changes::ChangeSource;
use setup::Script;

impl ChangeConfig for MySqlSettings {
    fn settings(&self) -> &Settings {
        self
    }

    fn change_source(&self) -> Arc<dyn ChangeSource> {
        Arc::new(self.binlog_source())
    }
}

#[async_trait(?Send)]
impl PolledDatabase for MySqlSettings {
    async fn add_objects(
        &self,
        _: &[TableName],
        request: &TeardownRequest,
        inventory: &mut Inventory,
    ) -> Result<(), CommandError> {
        request.refuse_login()?;
        teardown::keep_objects(self, inventory).await;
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
        let script = Box::pin(Script::inspect(self, output)).await?;
        let admission = admit_polling(config, output).await;
        admission.map_err(CommandError::Preflight)?;
        script.write(output);
        setup::write_table_changes(config, output).await;
        write_deletions(config, output).await;
        Ok(())
    }

    async fn plan_new_table(&self, _: PollConfig<'_>, output: &dyn Output) -> NewTablePlan {
        Script::for_new_tables(self).write(output);
        NewTablePlan::default()
    }
}

#[async_trait(?Send)]
impl ChangeDatabase for MySqlSettings {
    async fn keep_objects(&self, inventory: &mut Inventory) {
        teardown::keep_objects(self, inventory).await;
    }

    fn log_name(&self) -> LogName {
        LogName {
            database: "MySQL",
            noun: "binlog files",
            heading: "Binlog",
        }
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        refuse_to_apply(request)?;
        Box::pin(Script::inspect(self, output)).await?.write(output);
        Ok(())
    }

    fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan {
        Script::for_new_tables(self).write(output);
        NewTablePlan::default()
    }

    async fn adopt(&self) -> Result<LogTakeover, CommandError> {
        adopt::adopt(self).await
    }

    async fn read_status(&self) -> Result<LogReport, Failure> {
        Box::pin(status::read(self)).await
    }
}
