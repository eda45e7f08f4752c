//! The driver for every change log whose position outboxd stores.

mod skip;
mod status;

use async_trait::async_trait;

use super::interface::{CommandError, Output, PeekVisitor, SkipTarget, SourceDriver, Wording};
use super::polled::DeadRows;
use super::setup::{NewTablePlan, SetupRequest};
use super::status::Summary;
use super::takeover::{Predecessor, Takeover};
use crate::model::SlotView;
use crate::model::finding::Finding;
use crate::ops::ConnectorStatus;
use crate::relay::changes::{self, ChangeConfig};
use crate::relay::{
    self, Failure, ProcessMode, RunContext, RunFailure, Stop, StoredEvents, StoredGaps,
};
use crate::source::changes::SourcePosition;

/// The words for a change log in messages.
pub(super) struct LogName {
    /// The database product, such as "SQL Server".
    pub(super) database: &'static str,
    /// A plural noun, such as "change tables".
    pub(super) noun: &'static str,
    /// That noun as a heading.
    pub(super) heading: &'static str,
}

/// What `status` says about a log, besides the connector's progress in it.
#[derive(Default)]
pub(super) struct LogDetails {
    pub(super) lines: Vec<String>,
    /// The further keys of the JSON form.
    pub(super) fields: Vec<(&'static str, serde_json::Value)>,
    /// The number at which the source stops counting pending events.
    pub(super) max_count: Option<u64>,
}

/// What the commands need from a database beyond its change source. The provided methods refuse
/// the command, or give a result that suits any change log.
#[async_trait(?Send)]
pub(super) trait ChangeDatabase: ChangeConfig {
    fn log_name(&self) -> LogName;

    /// See [`SourceDriver::runbook_variables`].
    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// See [`SourceDriver::set_up`].
    async fn set_up(&self, _: &SetupRequest, _: &dyn Output) -> Result<(), CommandError> {
        Err(self.log_name().refuse("setup"))
    }

    /// See [`SourceDriver::plan_new_table`].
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

    /// See [`SourceDriver::adopt`].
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

    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        self.0.runbook_variables()
    }

    async fn run(&self, context: RunContext<'_>, mode: ProcessMode) -> Result<(), RunFailure> {
        Box::pin(relay::run::run_changes(self.0, context, mode)).await
    }

    async fn check(&self, _: &dyn Output) -> (Vec<Finding>, Vec<String>) {
        let mut findings = changes::check_changes(self.0).await;
        // The findings have the reason if the store cannot be read.
        if let Ok(gaps) = StoredGaps::Changes(self.0).list().await {
            findings.extend(gaps.findings(self.0.settings()));
        }

        let routes = relay::findings::sample_route_values(self.0, &findings).await;
        (findings, routes)
    }

    async fn set_up(
        &self,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        self.0.set_up(request, output).await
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
        let mut summary = match self.0.detailed_status().await? {
            Some(summary) => summary,
            None => status::summarize(self.0).await?,
        };
        match StoredGaps::Changes(self.0).list().await {
            Ok(gaps) => status::add_gaps(&mut summary, &gaps, self.0.settings()),
            // The status has the reason, such as a missing position table.
            Err(_) if !summary.is_healthy => {}
            Err(error) => return Err(error.into()),
        }
        Ok(summary)
    }

    async fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<(), Failure> {
        changes::peek_pending_changes(self.0, &mut |record, commit| {
            visit(&record, commit.map(|it| it as &dyn std::fmt::Display))
        })
        .await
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

    async fn adopt(&self) -> Result<Predecessor, CommandError> {
        self.0.adopt().await.map(Predecessor::Debezium)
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
