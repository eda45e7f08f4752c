//! The driver for every polled database.

mod status;
mod teardown;

use std::convert::Infallible;
use std::time::Duration;

use async_trait::async_trait;

use super::command::{CommandError, Output};
use super::dead_rows::DeadRows;
use super::interface::{SkipTarget, SourceDriver, Wording};
use super::setup::{NewTablePlan, SetupRequest};
use super::status::Summary;
use super::takeover::Predecessor;
use super::takeover::worker::{check_destinations, examine_takeover};
use super::teardown::{Inventory, TeardownRequest};
use crate::config::PollConfig;
use crate::model::TableName;
use crate::model::finding::{Finding, Severity};
use crate::model::{PauseOrder, PauseReach, SlotView};
use crate::ops::ConnectorStatus;
use crate::relay::changes::{
    ChangeConfig, check_abandoned_position, warn_about_abandoned_position,
};
use crate::relay::findings::{TopicSample, check_with_sink};
use crate::relay::{
    self, Failure, FollowQueue, Guarantee, PeekVisitor, PolledOutboxes, ProcessMode, RunContext,
    RunFailure, Stop, StoredEvents, judge_polled_pause,
};

/// The time for which `adopt` searches a table for stranded rows. Its verdict needs all of them.
const STRANDED_SEARCH_TIME: Duration = Duration::from_secs(60);

/// The shortest pause between two scans of `peek --follow`.
const FOLLOW_PAUSE: Duration = Duration::from_millis(200);
/// The same if every request is charged for.
const METERED_FOLLOW_PAUSE: Duration = Duration::from_secs(1);

/// What the commands need from a polled database beyond the polling interface.
#[async_trait(?Send)]
pub(super) trait PolledDatabase: Sync {
    /// See [`SourceDriver::set_up`].
    async fn set_up(
        &self,
        config: PollConfig<'_>,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError>;

    /// Adds what outboxd creates in this database for these tables to a teardown's inventory.
    async fn add_objects(
        &self,
        tables: &[TableName],
        request: &TeardownRequest,
        inventory: &mut Inventory,
    ) -> Result<(), CommandError>;

    /// See [`SourceDriver::plan_new_table`].
    async fn plan_new_table(&self, _: PollConfig<'_>, _: &dyn Output) -> NewTablePlan {
        NewTablePlan::default()
    }

    /// Adds the database's own findings to those that every polled database has.
    async fn extend_findings(&self, _findings: &mut Vec<Finding>) {}

    /// Returns the change log that the connector may have read before it polled.
    fn change_log(&self) -> Option<&dyn ChangeConfig> {
        None
    }

    /// Returns whether every request is charged for, so that `run` makes none that it can avoid.
    fn is_metered(&self) -> bool {
        false
    }

    /// See [`SourceDriver::runbook_variables`].
    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

pub(super) struct PolledDriver<'c> {
    config: PollConfig<'c>,
    database: &'c dyn PolledDatabase,
}

impl<'c> PolledDriver<'c> {
    pub(super) fn new(config: PollConfig<'c>, database: &'c dyn PolledDatabase) -> Self {
        Self { config, database }
    }
}

#[async_trait(?Send)]
impl SourceDriver for PolledDriver<'_> {
    fn wording(&self) -> Wording {
        Wording {
            status_heading: "Polled tables",
            nothing_pending: "no pending rows".to_owned(),
        }
    }

    async fn run(&self, context: RunContext<'_>, mode: ProcessMode) -> Result<(), RunFailure> {
        let warn = async {
            if !self.database.is_metered() {
                let check = check_destinations(self.config, Some(context.status));
                if let Some(finding) = Box::pin(check).await {
                    tracing::warn!("{finding}");
                }
            }
            if let Some(log) = self.database.change_log() {
                Box::pin(warn_about_abandoned_position(log)).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            result = relay::run::run_polling(self.config, context, mode) => result,
            never = warn => never,
        }
    }

    async fn check(&self, output: &dyn Output) -> (Vec<Finding>, TopicSample) {
        let check = relay::check_polled_tables(self.config, |it| output.notice(&it));
        let (mut findings, routes) = check.await;
        self.database.extend_findings(&mut findings).await;
        let can_start = findings
            .iter()
            .all(|finding| finding.severity < Severity::Wait);
        if can_start {
            let keys = relay::findings::check_keys(&self.stored_events(), &findings).await;
            findings.extend(keys);
            findings.extend(Box::pin(check_destinations(self.config, None)).await);
        }
        if let Some(log) = self.database.change_log() {
            // The search fails for the same reasons as polling.
            let finding = Box::pin(check_abandoned_position(log)).await;
            findings.extend(
                finding.filter(|finding| can_start || finding.severity != Severity::Unknown),
            );
        }
        (findings, routes.into())
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        self.database.set_up(self.config, request, output).await
    }

    async fn take_inventory(&self, request: &TeardownRequest) -> Result<Inventory, CommandError> {
        let mut inventory = Inventory::default();
        let tables = Box::pin(teardown::survey(self.config, &mut inventory)).await?;
        self.database
            .add_objects(&tables, request, &mut inventory)
            .await?;
        inventory.keep_outbox();
        Ok(inventory)
    }

    async fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan {
        self.database.plan_new_table(self.config, output).await
    }

    async fn status(&self, _: bool, _: &dyn Output) -> Result<Summary, CommandError> {
        status::summarize(self.config).await
    }

    async fn follow(&self, follower: &FollowQueue) -> Result<Infallible, Failure> {
        let pause = if self.database.is_metered() {
            METERED_FOLLOW_PAUSE
        } else {
            FOLLOW_PAUSE
        };
        Box::pin(relay::follow_pending_rows(self.config, pause, follower)).await
    }

    async fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<(), Failure> {
        relay::peek_pending_rows(self.config, &mut |record| visit(record, None)).await
    }

    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        self.database.runbook_variables()
    }

    async fn log_in(&self) -> Result<Option<SlotView>, Finding> {
        match self.config.source.connect().await {
            Ok(_) => Ok(None),
            Err(error) => Err(relay::diagnose_polled_tables(&error.into(), self.config)),
        }
    }

    fn stored_events(&self) -> StoredEvents<'_> {
        StoredEvents::Polled(self.config)
    }

    fn guarantee(&self) -> Option<Guarantee> {
        Guarantee::for_polling(self.config)
    }

    async fn skip(
        &self,
        target: SkipTarget,
        _: &Stop,
        _: &ConnectorStatus,
    ) -> Result<String, CommandError> {
        let (Some([id]), None) = (target.events.as_deref(), &target.position) else {
            return Err(CommandError::usage(
                "the outbox table is polled (outboxd.source.mode=poll), so skip takes one --id and no position; \
                 `outboxd dead discard` takes several",
            ));
        };
        let rows = self.dead_rows().await?;
        rows.discard_one(id, target.table.as_deref(), &target.reason)
            .await
    }

    async fn share_pause(&self, order: PauseOrder) -> Result<PauseReach, Failure> {
        Box::pin(judge_polled_pause(self.config, order)).await
    }

    async fn adopt(&self) -> Result<Predecessor, CommandError> {
        let mut backlogs = Vec::new();
        let check = async {
            let report = |wait: &str| tracing::warn!("{wait}");
            let (mut findings, routes) = relay::check_with_backlogs(
                self.config,
                STRANDED_SEARCH_TIME,
                &mut backlogs,
                report,
            )
            .await;
            self.database.extend_findings(&mut findings).await;
            (findings, routes.into())
        };
        let findings = Box::pin(check_with_sink(self.config.common, None, check)).await;

        let (history, verdict) =
            Box::pin(examine_takeover(self.config, findings, &backlogs)).await?;
        Ok(Predecessor::Worker(Box::new(history), verdict))
    }

    async fn dead_rows(&self) -> Result<DeadRows, CommandError> {
        Ok(DeadRows(PolledOutboxes::open(self.config).await?))
    }
}
