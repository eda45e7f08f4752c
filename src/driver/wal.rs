//! The driver for PostgreSQL's WAL.

mod adopt;
mod check;
mod checklist;
mod functions;
mod skip;
mod start_queries;
mod status;
mod teardown;
mod upgrade;

use std::convert::Infallible;
use std::time::Duration;

use async_trait::async_trait;

use super::command::{CommandError, Output};
use super::dead_rows::DeadRows;
use super::interface::{SkipTarget, SourceDriver, Wording};
use super::postgres;
use super::setup::{NewTablePlan, SetupRequest};
use super::status::Summary;
use super::takeover::Predecessor;
use super::teardown::{Inventory, TeardownRequest};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{PauseOrder, PauseReach, SlotName, SlotView};
use crate::ops::ConnectorStatus;
use crate::relay::findings::TopicSample;
use crate::relay::{
    self, Failure, FollowQueue, Guarantee, PeekVisitor, ProcessMode, RunContext, RunFailure, Stop,
    StoredEvents, StoredGaps, store_wal_pause,
};

pub(super) struct WalDriver<'c>(pub(super) &'c PostgresSettings);

#[async_trait(?Send)]
impl SourceDriver for WalDriver<'_> {
    fn wording(&self) -> Wording {
        Wording {
            status_heading: "Replication slot",
            nothing_pending: "the slot has no pending events".to_owned(),
        }
    }

    async fn run(&self, context: RunContext<'_>, mode: ProcessMode) -> Result<(), RunFailure> {
        relay::run::run_wal(self.0, context, mode).await
    }

    async fn check(&self, output: &dyn Output) -> (Vec<Finding>, TopicSample) {
        let (mut findings, routes) = Box::pin(check::check_database(self.0, output)).await;
        postgres::check_payloads(self.0, &mut findings).await;
        (findings, routes)
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        postgres::set_up(self.0, request, output).await
    }

    async fn take_inventory(&self, request: &TeardownRequest) -> Result<Inventory, CommandError> {
        let mut inventory = Box::pin(teardown::take_inventory(self.0, request)).await?;
        inventory.keep_outbox();
        Ok(inventory)
    }

    async fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan {
        postgres::plan_new_table(self.0, output).await
    }

    async fn status(&self, _: bool, output: &dyn Output) -> Result<Summary, CommandError> {
        Box::pin(status::summarize(self.0, output)).await
    }

    async fn follow(&self, follower: &FollowQueue) -> Result<Infallible, Failure> {
        Box::pin(relay::wal::follow(self.0, follower)).await
    }

    async fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<(), Failure> {
        relay::wal::peek_pending(self.0, visit).await
    }

    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        postgres::runbook_variables(self.0)
    }

    fn slot(&self) -> Option<&SlotName> {
        Some(&self.0.source.slot)
    }

    async fn log_in(&self) -> Result<Option<SlotView>, Finding> {
        status::inspect_slot(self.0).await
    }

    fn cleanup_after(&self) -> Option<Duration> {
        self.0.capture.cleanup_after
    }

    fn stored_events(&self) -> StoredEvents<'_> {
        StoredEvents::Wal(self.0)
    }

    fn guarantee(&self) -> Option<Guarantee> {
        Guarantee::for_wal(self.0)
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
        Box::pin(store_wal_pause(self.0, order)).await
    }

    async fn adopt(&self) -> Result<Predecessor, CommandError> {
        adopt::adopt(self.0, self).await.map(Predecessor::Debezium)
    }

    fn gaps(&self) -> Result<StoredGaps<'_>, CommandError> {
        Ok(StoredGaps::Wal(self.0))
    }

    async fn dead_rows(&self) -> Result<DeadRows, CommandError> {
        Err(CommandError::usage(
            "this connector reads the WAL (outboxd.source.mode=log), which has no dead rows; an \
             event that cannot be sent blocks all later events until you skip it with `outboxd skip`",
        ))
    }
}
