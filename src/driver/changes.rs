//! The driver for SQL Server's change tables.

use async_trait::async_trait;

use super::interface::{CommandError, Output, PeekVisitor, SkipTarget, SourceDriver, Wording};
use super::polled::DeadRows;
use super::setup::{NewTablePlan, SetupRequest};
use super::sqlserver;
use super::status::Summary;
use super::takeover::Takeover;
use crate::config::SqlServerSettings;
use crate::model::Finding;
use crate::ops::ConnectorStatus;
use crate::relay::{self, Failure, Stop};
use crate::source::sqlserver::LogPosition;

pub(super) struct ChangeDriver<'c>(pub(super) &'c SqlServerSettings);

#[async_trait(?Send)]
impl SourceDriver for ChangeDriver<'_> {
    fn wording(&self) -> Wording {
        Wording {
            status_heading: "Change tables",
            nothing_pending: "the change tables have no pending events",
        }
    }

    async fn check(&self, _: &dyn Output) -> (Vec<Finding>, Vec<String>) {
        (
            relay::changes::check_change_tables(self.0).await,
            Vec::new(),
        )
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        sqlserver::refuse_to_apply(request)?;
        sqlserver::setup::write_cdc_script(self.0, output);
        Ok(())
    }

    async fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan {
        sqlserver::setup::write_cdc_script(self.0, output);
        NewTablePlan::default()
    }

    async fn status(&self, for_upgrade: bool, _: &dyn Output) -> Result<Summary, CommandError> {
        if for_upgrade {
            return Err(CommandError::usage(
                "--for-upgrade does not apply to SQL Server change tables; run outboxd status \
                 without it to see the pending events",
            ));
        }
        sqlserver::status::summarize(self.0).await
    }

    async fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<(), Failure> {
        let mut on_record = |record, commit: LogPosition| visit(&record, Some(&commit));
        relay::changes::peek_changes(self.0, &mut on_record).await
    }

    async fn skip(
        &self,
        target: SkipTarget,
        stop: &Stop,
        status: &ConnectorStatus,
    ) -> Result<String, CommandError> {
        sqlserver::skip::skip(self.0, target, stop, status).await
    }

    async fn adopt(&self) -> Result<Takeover, CommandError> {
        sqlserver::adopt::adopt(self.0).await
    }

    async fn dead_rows(&self) -> Result<DeadRows, CommandError> {
        Err(CommandError::usage(
            "this connector reads change tables, which have no dead rows; an event that cannot \
             be sent blocks all later events until you skip it with `outboxd skip`, or set \
             outboxd.poison.policy=dead-letter and restart `outboxd run`",
        ))
    }
}
