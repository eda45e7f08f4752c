//! The checks of the change tables, before and while they are read.

use super::{ChangeTableSession, LogPosition, ResumePoint, access_findings, findings};
use crate::model::TableName;
use crate::model::finding::Finding;
use crate::source::advisory::{Advisory, advise};
use crate::source::changes::{ChangeContext, Continuity, LogInspection, Result};
use crate::source::sqlserver::SqlServerError;

impl ChangeTableSession {
    pub(super) async fn inspect_tables(
        &mut self,
        context: &mut dyn ChangeContext,
    ) -> Result<LogInspection> {
        let (log, source) = (&self.log, &self.source);
        let mut results = Vec::new();

        // This only explains why the queries of the change tables would fail.
        let is_enabled = log.is_enabled().await;
        if is_enabled.or_unknown("whether change data capture is enabled", &mut results)?
            == Some(false)
        {
            return Ok(LogInspection {
                is_disabled: true,
                findings: vec![findings::cdc_disabled(log.name())],
                ..LogInspection::default()
            });
        }
        // A table that the user may not read is an error here, and not missing.
        self.uses_topic = source.may_use_topic
            && (log
                .positions(&source.position_table, &source.connector)
                .await?)
                .is_none();
        let user = log.session.user_name().await?;
        let all_instances = log.instances().await?;
        let hidden = access_findings::check_visibility(&all_instances, source, &user);
        results.extend(hidden);
        let selection = &source.options.tables;
        self.tables.refresh(log, selection, context).await?;
        results.extend(access_findings::check_change_tables(log, &self.tables).await?);
        let instances = &self.tables.instances;
        let is_captured = |name: &TableName| instances.iter().any(|instance| instance.is_of(name));
        let named = selection.named_outboxes().unwrap_or_default();
        let missing = named.iter().filter(|name| !is_captured(name));
        results.extend(missing.map(findings::table_not_captured));
        if instances.is_empty() && named.is_empty() {
            results.push(findings::no_outbox_captured(log.name()));
        }
        results.extend(instances.iter().filter_map(findings::check_start_position));
        Ok(LogInspection {
            is_disabled: false,
            bypass: None,
            tables: self.tables.definitions(),
            findings: results,
        })
    }

    /// Checks the capture job, and that the change tables continue from `stored`.
    pub(super) async fn check_continuity(
        &self,
        stored: Option<&ResumePoint>,
    ) -> Result<Continuity> {
        // Read this after the position, because a running instance keeps advancing that.
        let progress = self.log.capture_progress().await?;
        let mut continuity =
            Continuity::from(Vec::from_iter(findings::check_capture_job(progress)));

        if let Some(point) = stored {
            let captured = progress.map(|progress| progress.position);
            continuity.gap = self.find_gap(point, captured).await?;
            continuity
                .findings
                .extend(self.tables_no_longer_read(point));
        }
        Ok(continuity)
    }

    /// Refreshes the change tables, and checks that they still continue from `point`.
    ///
    /// # Errors
    /// Fails with a transient error if they do not, or if the outboxes have changed, because the
    /// position must not advance before the checks of the next attempt.
    pub(super) async fn refresh(
        &mut self,
        point: &ResumePoint,
        captured: LogPosition,
        context: &mut dyn ChangeContext,
    ) -> Result<()> {
        let previous = self.tables.outboxes();
        let selection = &self.source.options.tables;
        self.tables.refresh(&self.log, selection, context).await?;

        let instances = &self.tables.instances;
        let has_unstarted = instances.iter().any(|instance| instance.start.is_none());
        let change = if has_unstarted || self.tables.outboxes() != previous {
            "the captured outbox tables have changed"
        } else if (self.find_discontinuity(point, Some(captured)).await?).is_some() {
            "the change tables do not continue from the position"
        } else {
            return Ok(());
        };
        Err(SqlServerError::NotYet(format!("{change}; checking them again")).into())
    }

    /// Checks the captured tables themselves, which delivery does not read.
    pub(super) async fn check_source_tables(&self) -> Result<Vec<Finding>> {
        let access = access_findings::check_source_tables(&self.log, &self.tables).await;
        let mut results = advise("the access to the outbox tables", access)?;
        results.extend(advise(
            "the size limit of captured values",
            self.check_size_limits().await,
        )?);
        Ok(results)
    }

    async fn check_size_limits(&self) -> Result<Vec<Finding>> {
        let log = &self.log;
        let mut results = Vec::new();
        let is_azure = log.is_azure_sql_database().await?;
        for instance in &self.tables.instances {
            if let Some(table) = &instance.table {
                let columns = log.limited_columns(instance).await?;
                results.extend(findings::check_size_limit(table, &columns, is_azure));
            }
        }
        Ok(results)
    }
}
