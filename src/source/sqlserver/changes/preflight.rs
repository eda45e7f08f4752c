//! The checks of the change tables, before and while they are read.

use super::gaps::{check_foreign_position, describe_gap, find_gaps, instances_with_gap};
use super::{CaptureInstance, ChangeTableSession, LogPosition, access_findings, findings};
use crate::model::TableName;
use crate::model::finding::Finding;
use crate::source::changes::{ChangeContext, Continuity, Inspection, Result};
use crate::source::sqlserver::SqlServerError;

impl ChangeTableSession {
    pub(super) async fn inspect_tables(
        &mut self,
        context: &mut dyn ChangeContext,
    ) -> Result<Inspection> {
        let (log, source) = (&self.log, &self.source);
        if !log.is_enabled().await? {
            return Ok(Inspection {
                is_disabled: true,
                findings: vec![findings::cdc_disabled(log.name())],
                ..Inspection::default()
            });
        }
        // A table that the user may not read is an error here, and not missing.
        self.uses_topic = source.may_use_topic
            && (log
                .positions(&source.position_table, &source.connector)
                .await?)
                .is_none();
        let user = log.user_name().await?;
        self.all_instances = log.instances().await?;
        let hidden = access_findings::check_visibility(&self.all_instances, source, &user);
        let mut results = Vec::from_iter(hidden);
        let selection = &source.options.tables;
        self.tables.refresh(log, selection, context).await?;
        results.extend(access_findings::check_change_tables(log, &self.tables).await?);
        let instances = &self.tables.instances;
        // Include and exclude lists are case-insensitive.
        let normalise = |name: &TableName| name.to_string().to_lowercase();
        let is_captured = |name: &TableName| {
            let mut captured = instances.iter().filter_map(|it| it.table.as_ref());
            captured.any(|it| normalise(it) == normalise(name))
        };
        let named = selection.named_outboxes().unwrap_or_default();
        let missing = named.iter().filter(|name| !is_captured(name));
        results.extend(missing.map(findings::table_not_captured));
        if instances.is_empty() && named.is_empty() {
            results.push(findings::no_outbox_captured(log.name()));
        }
        results.extend(instances.iter().filter_map(findings::check_start_position));
        Ok(Inspection {
            is_disabled: false,
            tables: self.tables.definitions(),
            findings: results,
        })
    }

    /// Checks the capture job, and that the change tables continue from `stored`.
    pub(super) async fn check_continuity(
        &self,
        stored: Option<LogPosition>,
        context: &mut dyn ChangeContext,
    ) -> Result<Continuity> {
        // Read this after the position, because a running instance keeps advancing that.
        let captured = self.log.capture_progress().await?;
        let mut results = Continuity::from(Vec::from_iter(findings::check_capture_job(captured)));
        let Some(position) = stored else {
            return Ok(results);
        };
        let captured = captured.map(|it| it.position);
        if self.is_from_offset || self.uses_topic {
            results.gap = describe_gap(&self.tables, &self.positions, position, captured);
            return Ok(results);
        }
        (results.findings).extend(self.find_gaps(position, context).await?);
        results.findings.extend(captured.and_then(|captured| {
            check_foreign_position(&self.source, &self.tables, captured, position, context)
        }));
        Ok(results)
    }

    async fn find_gaps(
        &self,
        position: LogPosition,
        context: &mut dyn ChangeContext,
    ) -> Result<Vec<Finding>> {
        let (log, source, tables) = (&self.log, &self.source, &self.tables);
        if self.uses_topic {
            return match instances_with_gap(tables, &self.positions, position).next() {
                Some(_) => Err(discontinuity().into()),
                None => Ok(Vec::new()),
            };
        }
        Ok(find_gaps(log, source, tables, &self.positions, position, context).await?)
    }

    /// Returns the findings that end the reading. Their SQL needs a position table, so without one
    /// the next attempt reports a gap instead.
    pub(super) fn interrupt_for(&self, findings: Vec<Finding>) -> Result<Vec<Finding>> {
        match self.uses_topic && !findings.is_empty() {
            true => Err(discontinuity().into()),
            false => Ok(findings),
        }
    }

    /// Refreshes the change tables, and reports why reading cannot continue after `position`.
    ///
    /// # Errors
    /// Fails if a table is no longer captured, because the position must not advance without it.
    /// The next attempt reports what is missing.
    pub(super) async fn refresh(
        &mut self,
        position: LogPosition,
        context: &mut dyn ChangeContext,
    ) -> Result<Vec<Finding>> {
        let previous = self.tables.instances.clone();
        let selection = &self.source.options.tables;
        self.tables.refresh(&self.log, selection, context).await?;
        let mut instances = self.tables.instances.iter();
        if let Some(unstarted) = instances.find_map(findings::check_start_position) {
            return Ok(vec![unstarted]);
        }
        if let Some(dropped) = previous
            .iter()
            .find(|it| !self.tables.is_captured(it.source))
        {
            let message = format!(
                "capture instance {} no longer exists, and its table has no other capture instance",
                dropped.name
            );
            return Err(SqlServerError::NotYet(message).into());
        }
        self.find_gaps(position, context).await
    }

    /// Returns the captured tables that another configuration with this connector's name has read.
    pub(super) fn instances_left_behind(&self) -> impl Iterator<Item = &CaptureInstance> {
        let tables = &self.tables;
        let stored = (self.positions.iter()).filter(|it| !tables.is_captured(it.table));
        stored.filter_map(|stored| {
            let mut instances = self.all_instances.iter();
            instances.find(|it| it.source == stored.table && tables.schema(it).is_none())
        })
    }

    pub(super) fn tables_left_behind(&self) -> Vec<Finding> {
        let table = Some(&self.source.position_table).filter(|_| !self.uses_topic);
        let report = |it| findings::table_left_behind(&self.source.connector, table, it);
        self.instances_left_behind().map(report).collect()
    }

    /// Checks the captured tables themselves, which delivery does not read.
    pub(super) async fn check_source_tables(&self) -> Result<Vec<Finding>> {
        let log = &self.log;
        let mut results = access_findings::check_source_tables(log, &self.tables).await?;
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

fn discontinuity() -> SqlServerError {
    let message = "the change tables do not continue from the position; checking them again";
    SqlServerError::NotYet(message.to_owned())
}
