//! What the commands need from SQL Server, for polled tables and for change tables.

pub(super) mod adopt;
pub(super) mod setup;
pub(super) mod skip;
pub(super) mod status;

use async_trait::async_trait;

use super::polled::PolledDatabase;
use super::setup::{NewTablePlan, admit_polling};
use super::{CommandError, Output, SetupRequest};
use crate::config::{PollConfig, SqlServerSettings};

#[async_trait(?Send)]
impl PolledDatabase for SqlServerSettings {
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
        setup::write_deletions(config, output).await;
        Ok(())
    }

    async fn plan_new_table(&self, config: PollConfig<'_>, output: &dyn Output) -> NewTablePlan {
        setup::write_polling_script(&self.source, &config.polling.queue, output);
        NewTablePlan::default()
    }
}

pub(super) fn refuse_to_apply(request: &SetupRequest) -> Result<(), CommandError> {
    match request.should_apply {
        true => Err(CommandError::usage(
            "--apply is supported only for PostgreSQL; run the SQL from `outboxd setup` as an administrator",
        )),
        false => Ok(()),
    }
}
