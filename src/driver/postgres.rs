//! What the commands need from PostgreSQL, for the WAL and for polled tables.

mod setup;
pub(super) mod teardown;
mod variables;

use async_trait::async_trait;

pub(super) use variables::runbook_variables;

use super::polled::PolledDatabase;
use super::setup::NewTablePlan;
use super::teardown::{Inventory, TeardownRequest};
use super::{CommandError, Output, SetupRequest};
use crate::config::{PollConfig, PostgresSettings};
use crate::model::TableName;
use crate::model::finding::{Finding, Severity};
use crate::relay::findings;
use crate::relay::wal::findings::check_server;
use crate::source::postgres::Database;
use crate::source::postgres::findings::check_version;
use setup::Setup;

#[async_trait(?Send)]
impl PolledDatabase for PostgresSettings {
    async fn set_up(
        &self,
        _: PollConfig<'_>,
        request: &SetupRequest,
        output: &dyn Output,
    ) -> Result<(), CommandError> {
        set_up(self, request, output).await
    }

    async fn plan_new_table(&self, _: PollConfig<'_>, output: &dyn Output) -> NewTablePlan {
        plan_new_table(self, output).await
    }

    async fn add_objects(
        &self,
        tables: &[TableName],
        request: &TeardownRequest,
        inventory: &mut Inventory,
    ) -> Result<(), CommandError> {
        Box::pin(teardown::add_polling_objects(
            self, tables, request, inventory,
        ))
        .await
    }

    async fn extend_findings(&self, findings: &mut Vec<Finding>) {
        check_payloads(self, findings).await;
    }

    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        runbook_variables(self)
    }
}

pub(super) async fn set_up(
    config: &PostgresSettings,
    request: &SetupRequest,
    output: &dyn Output,
) -> Result<(), CommandError> {
    let setup = Setup {
        config,
        request,
        output,
    };
    if request.converts_slot {
        Box::pin(setup.convert_slot()).await
    } else if request.resumes {
        Box::pin(setup.resume()).await
    } else if request.should_apply {
        Box::pin(setup.apply()).await
    } else {
        Box::pin(setup.write_script()).await
    }
}

pub(super) async fn plan_new_table(config: &PostgresSettings, output: &dyn Output) -> NewTablePlan {
    if let Err(error) = set_up(config, &SetupRequest::default(), output).await {
        output.notice(&error.message());
    }
    let facts = async {
        Database::connect(&config.source)
            .await?
            .server_facts()
            .await
    };
    let server_findings = facts.await.map(|facts| match config.polling {
        Some(_) => vec![check_version(&facts)],
        None => check_server(&facts),
    });
    NewTablePlan {
        can_apply: true,
        server_findings: server_findings.unwrap_or_default(),
    }
}

/// Adds the findings about the payloads of stored rows, unless the tables may be unreadable.
pub(super) async fn check_payloads(config: &PostgresSettings, findings: &mut Vec<Finding>) {
    if findings.iter().all(|it| it.severity < Severity::Wait) {
        findings.extend(Box::pin(findings::check_large_objects(config)).await);
    }
}
