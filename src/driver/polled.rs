//! The driver for every polled database.

mod dead_rows;
mod status;

use async_trait::async_trait;

pub(crate) use dead_rows::DeadRows;

use super::interface::{CommandError, Output, PeekVisitor, SkipTarget, SourceDriver, Wording};
use super::setup::{NewTablePlan, SetupRequest};
use super::status::Summary;
use super::takeover::{Obstacles, Predecessor};
use crate::config::PollConfig;
use crate::model::SlotView;
use crate::model::finding::{Finding, Severity};
use crate::ops::ConnectorStatus;
use crate::relay::changes::{ChangeConfig, check_abandoned_position};
use crate::relay::{
    self, BacklogReport, Failure, Guarantee, PolledOutboxes, ProcessMode, RunContext, RunFailure,
    Stop, StoredEvents,
};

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

    /// Returns why `run` could not start, or would leave rows that the worker may send.
    async fn find_obstacles(&self) -> Result<Obstacles, Failure> {
        let outboxes = PolledOutboxes::open(self.config).await?;
        let errors = outboxes
            .findings
            .iter()
            .filter(|it| it.severity == Severity::Error);
        let mut obstacles = Obstacles::default();
        (obstacles.blockers).extend(errors.map(|finding| finding.what.clone()));
        if obstacles.blockers.is_empty() {
            for table in &outboxes.tables {
                let report = BacklogReport::fetch(&*outboxes.session, table).await?;
                let reasons = match report.stranded.count {
                    0 => &mut obstacles.doubts,
                    _ => &mut obstacles.blockers,
                };
                reasons.extend(report.stranded_findings.iter().map(Finding::to_string));
            }
        }
        Ok(obstacles)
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
                let check = relay::check_destinations(self.config, Some(context.status));
                if let Some(finding) = Box::pin(check).await {
                    tracing::warn!("{finding}");
                }
            }
            if let Some(log) = self.database.change_log() {
                for finding in Box::pin(check_abandoned_position(log)).await {
                    tracing::warn!("{finding}");
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            result = relay::run::run_polling(self.config, context, mode) => result,
            never = warn => never,
        }
    }

    async fn check(&self, output: &dyn Output) -> (Vec<Finding>, Vec<String>) {
        let check = relay::check_polled_tables(self.config, |it| output.notice(&it));
        let (mut findings, routes) = check.await;
        self.database.extend_findings(&mut findings).await;
        if findings.iter().all(|it| it.severity < Severity::Wait) {
            findings.extend(Box::pin(relay::check_destinations(self.config, None)).await);
        }
        if let Some(log) = self.database.change_log() {
            findings.extend(Box::pin(check_abandoned_position(log)).await);
        }
        (findings, routes)
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        self.database.set_up(self.config, request, output).await
    }

    async fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan {
        self.database.plan_new_table(self.config, output).await
    }

    async fn status(&self, _: bool, _: &dyn Output) -> Result<Summary, CommandError> {
        status::summarize(self.config).await
    }

    async fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<(), Failure> {
        relay::peek_pending_rows(self.config, &mut |record| visit(&record, None)).await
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
                 `outboxd dead discard FILE` takes several",
            ));
        };
        let rows = self.dead_rows().await?;
        rows.discard_one(id, target.table.as_deref(), &target.reason)
            .await
    }

    async fn adopt(&self) -> Result<Predecessor, CommandError> {
        let obstacles = Box::pin(self.find_obstacles()).await?;
        let history = Box::pin(relay::find_worker_records(&self.stored_events())).await?;
        Ok(Predecessor::Worker(Box::new(history), obstacles))
    }

    async fn dead_rows(&self) -> Result<DeadRows, CommandError> {
        Ok(DeadRows(PolledOutboxes::open(self.config).await?))
    }
}
