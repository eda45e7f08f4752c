//! The trait that every source implements for the commands, and the types that it uses.

use std::convert::Infallible;
use std::time::Duration;

use async_trait::async_trait;

use super::command::{CommandError, Output};
use super::dead_rows::DeadRows;
use super::setup::{NewTablePlan, SetupRequest};
use super::status::Summary;
use super::takeover::Predecessor;
use super::teardown::{Inventory, TeardownRequest};
use crate::config::Settings;
use crate::model::finding::Finding;
use crate::model::{PauseOrder, PauseReach, SlotName, SlotView};
use crate::ops::ConnectorStatus;
use crate::relay::findings::{self, GuaranteeReport, TopicSample};
use crate::relay::{
    Failure, FollowQueue, Guarantee, LogHistory, PeekVisitor, ProcessMode, RunContext, RunFailure,
    Stop, StoredEvents, StoredGaps,
};

/// The operations of one source. A provided method stands for a feature that the source lacks.
#[async_trait(?Send)]
pub(crate) trait SourceDriver: Send + Sync {
    fn wording(&self) -> Wording;

    /// Runs the relay loop until a stop is requested.
    async fn run(&self, context: RunContext<'_>, mode: ProcessMode) -> Result<(), RunFailure>;

    /// Returns the findings about the database, and what it shows about the topics.
    async fn check(&self, output: &dyn Output) -> (Vec<Finding>, TopicSample);

    /// Writes the SQL that prepares the database to `output`, or runs it.
    async fn set_up(&self, request: &SetupRequest, output: &dyn Output)
    -> Result<(), CommandError>;

    /// Lists what the connector has left behind, and what stands against its removal. Changes nothing,
    /// but takes the connector's lock if the request is to be applied.
    async fn take_inventory(&self, request: &TeardownRequest) -> Result<Inventory, CommandError>;

    /// Writes the SQL that creates an outbox to `output`, for `init`.
    async fn plan_new_table(&self, output: &dyn Output) -> NewTablePlan;

    /// Queries the delivery status. Refuses `for_upgrade` if the source has no such check.
    async fn status(&self, for_upgrade: bool, output: &dyn Output)
    -> Result<Summary, CommandError>;

    /// Passes each pending event to `visit`, until it breaks. Changes nothing.
    async fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<(), Failure>;

    /// Passes each event that is committed from now on to `follower`, until it is cancelled or can no
    /// longer see them. Contacts no broker, and leaves nothing behind.
    async fn follow(&self, follower: &FollowQueue) -> Result<Infallible, Failure>;

    /// Returns the rows that `replay`, `audit` and `find` read.
    fn stored_events(&self) -> StoredEvents<'_>;

    /// Returns the values that the source contributes to the commands in runbooks.
    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Returns the replication slot that the connector reads.
    fn slot(&self) -> Option<&SlotName> {
        None
    }

    /// Logs in, and returns the state of that slot, or `None` if there is none.
    async fn log_in(&self) -> Result<Option<SlotView>, Finding>;

    /// Returns the age of a record after which its row is deleted, if cleanup reads the topics.
    fn cleanup_after(&self) -> Option<Duration> {
        None
    }

    /// Returns the connector's request for exactly-once delivery.
    fn guarantee(&self) -> Option<Guarantee> {
        None
    }

    /// Delivers the events before the target and skips it. Returns a description of the result.
    async fn skip(
        &self,
        target: SkipTarget,
        stop: &Stop,
        status: &ConnectorStatus,
    ) -> Result<String, CommandError>;

    /// Passes a pause or a resume on to the other replicas, or finds out whether it would miss one.
    async fn share_pause(&self, order: PauseOrder) -> Result<PauseReach, Failure>;

    /// Judges whether the connector can take over from Debezium or a worker. Changes nothing.
    async fn adopt(&self) -> Result<Predecessor, CommandError>;

    /// Returns the gaps that the source records.
    fn gaps(&self) -> Result<StoredGaps<'_>, CommandError> {
        Err(CommandError::usage(
            "a polled table has no gaps, because each row shows whether it was sent; use `outboxd audit --all` for this connector",
        ))
    }

    /// Returns what the stored gaps say about the events that the position has passed.
    async fn log_history(&self) -> Result<LogHistory, Failure> {
        let Ok(gaps) = self.gaps() else {
            return Ok(LogHistory::default());
        };
        match gaps.list().await {
            Ok(list) => Ok(list.into_log_history()),
            // There may be no store before the first start.
            Err(error) if !error.class().is_transient() || matches!(error, Failure::Unfit(_)) => {
                tracing::warn!("Cannot tell which events were skipped: {error}");
                Ok(LogHistory::unreadable())
            }
            Err(error) => Err(error),
        }
    }

    /// Connects to the tables that can have dead rows.
    async fn dead_rows(&self) -> Result<DeadRows, CommandError>;
}

/// Tests what exactly-once delivery needs, if it is requested.
pub(super) async fn check_guarantee(
    config: &Settings,
    driver: &dyn SourceDriver,
) -> GuaranteeReport {
    Box::pin(findings::check_exactly_once(config, driver.guarantee())).await
}

/// The phrases that depend on where a source keeps its pending events.
pub(crate) struct Wording {
    /// The heading of the status in a diagnostic report.
    pub(crate) status_heading: &'static str,
    pub(crate) nothing_pending: String,
}

/// The events that `outboxd skip` names. The source validates and parses them.
pub(crate) struct SkipTarget {
    /// The position of their transaction.
    pub(crate) position: Option<String>,
    /// Their IDs, or `None` for the whole transaction.
    pub(crate) events: Option<Vec<String>>,
    pub(crate) table: Option<String>,
    pub(crate) reason: String,
}
