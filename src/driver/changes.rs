//! The driver for every change log whose position outboxd stores.

mod adopt;
mod database;
mod report;
mod skip;
mod status;
mod teardown;

use std::convert::Infallible;

use async_trait::async_trait;

pub(super) use adopt::{LogTakeover, OffsetReturn};
pub(super) use database::{ChangeDatabase, LogName};
pub(super) use report::LogReport;

use super::command::{CommandError, Output};
use super::dead_rows::DeadRows;
use super::interface::{SkipTarget, SourceDriver, Wording};
use super::setup::{NewTablePlan, SetupRequest};
use super::status::Summary;
use super::takeover::Predecessor;
use super::teardown::{Inventory, TeardownRequest};
use crate::model::finding::Finding;
use crate::model::{PauseOrder, PauseReach, SlotView};
use crate::ops::ConnectorStatus;
use crate::relay::findings::TopicSample;
use crate::relay::{
    self, Failure, FollowQueue, PeekVisitor, ProcessMode, RunContext, RunFailure, Stop,
    StoredEvents, StoredGaps, changes, store_log_pause,
};

pub(super) struct ChangeDriver<'c>(pub(super) &'c dyn ChangeDatabase);

#[async_trait(?Send)]
impl SourceDriver for ChangeDriver<'_> {
    fn wording(&self) -> Wording {
        let LogName { noun, heading, .. } = self.0.log_name();
        Wording {
            status_heading: heading,
            nothing_pending: format!("the {noun} have no pending events"),
        }
    }

    async fn run(&self, context: RunContext<'_>, mode: ProcessMode) -> Result<(), RunFailure> {
        Box::pin(relay::run::run_changes(self.0, context, mode)).await
    }

    async fn check(&self, _: &dyn Output) -> (Vec<Finding>, TopicSample) {
        let check = changes::check_changes(self.0).await;
        let mut findings = check.findings;
        if check.has_rows_due {
            let keys = relay::findings::check_keys(&self.stored_events(), &findings).await;
            findings.extend(keys);
        }

        // The findings have the reason if the store cannot be read.
        if let Ok(gaps) = StoredGaps::Changes(self.0).list().await {
            findings.extend(gaps.findings(self.0.settings()));
        }

        let routes = relay::findings::sample_route_values(self.0, &findings).await;
        (findings, routes.into())
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        self.0.set_up(request, output).await
    }

    async fn take_inventory(&self, request: &TeardownRequest) -> Result<Inventory, CommandError> {
        let mut inventory = Box::pin(teardown::take_inventory(self.0, request)).await?;
        self.0.keep_objects(&mut inventory).await;
        inventory.keep_outbox();
        Ok(inventory)
    }

    async fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan {
        self.0.plan_new_table(output)
    }

    async fn status(&self, for_upgrade: bool, _: &dyn Output) -> Result<Summary, CommandError> {
        if for_upgrade {
            let LogName { database, noun, .. } = self.0.log_name();
            return Err(CommandError::Usage(format!(
                "--for-upgrade does not apply to {database} {noun}; run outboxd status without it to see the \
                 pending events"
            )));
        }
        Ok(Box::pin(status::summarize(self.0)).await?)
    }

    async fn follow(&self, follower: &FollowQueue) -> Result<Infallible, Failure> {
        Box::pin(changes::follow_changes(self.0, follower)).await
    }

    async fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<(), Failure> {
        changes::peek_pending_changes(self.0, visit).await
    }

    async fn log_in(&self) -> Result<Option<SlotView>, Finding> {
        let source = self.0.change_source();
        match source.connect().await {
            Ok(_) => Ok(None),
            Err(error) => Err(changes::diagnose(&error.into(), &*source)),
        }
    }

    fn stored_events(&self) -> StoredEvents<'_> {
        StoredEvents::Changes(self.0)
    }

    async fn skip(
        &self,
        target: SkipTarget,
        stop: &Stop,
        status: &ConnectorStatus,
    ) -> Result<String, CommandError> {
        skip::skip(self.0, target, stop, status).await
    }

    async fn share_pause(&self, order: PauseOrder) -> Result<PauseReach, Failure> {
        Box::pin(store_log_pause(self.0, order)).await
    }

    async fn adopt(&self) -> Result<Predecessor, CommandError> {
        let facts = self.0.adopt().await?;
        Ok(Predecessor::Debezium(facts.describe(self.0.settings())))
    }

    fn gaps(&self) -> Result<StoredGaps<'_>, CommandError> {
        Ok(StoredGaps::Changes(self.0))
    }

    async fn dead_rows(&self) -> Result<DeadRows, CommandError> {
        Err(CommandError::Usage(format!(
            "this connector reads {}, which have no dead rows; an event that cannot be sent blocks all later \
             events until you skip it with `outboxd skip`, or set outboxd.poison.policy=dead-letter and restart \
             `outboxd run`",
            self.0.log_name().noun
        )))
    }
}
