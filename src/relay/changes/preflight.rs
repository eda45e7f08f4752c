//! Preflight checks for a connector that reads change tables.

use super::captured::CapturedTables;
use super::gaps::{check_foreign_position, find_gaps};
use super::{access, findings};
use crate::config::{FirstChange, SqlServerSettings};
use crate::model::{Finding, Severity, TableName, advice};
use crate::relay::error::Failure;
use crate::relay::event::translation::build_translator;
use crate::source::poll::PollSource;
use crate::source::sqlserver::{ChangeLog, LogPosition, StoredPosition};
use crate::translate::EventTranslator;

/// The result of the preflight checks for a connector that reads change tables.
pub(super) struct CdcPreflight {
    pub(super) tables: CapturedTables,
    pub(super) translator: EventTranslator,
    /// The stored positions; empty if nothing has been delivered yet.
    pub(super) positions: Vec<StoredPosition>,
    pub(super) findings: Vec<Finding>,
    /// The warnings about tables that another configuration with this name has read.
    pub(super) left_behind: Vec<Finding>,
}

impl CdcPreflight {
    pub(super) async fn run(
        log: &ChangeLog,
        config: &SqlServerSettings,
        run_id: &str,
    ) -> Result<Self, Failure> {
        let origin = config.source.origin();
        let mut preflight = Self {
            tables: CapturedTables::default(),
            translator: build_translator(config, origin, run_id)?,
            positions: Vec::new(),
            findings: Vec::new(),
            left_behind: Vec::new(),
        };
        if !log.is_enabled().await? {
            preflight.findings.push(findings::cdc_disabled(log.name()));
            return Ok(preflight);
        }
        let user = &log.user_name().await?;
        let Self {
            tables,
            translator,
            positions,
            findings: results,
            left_behind,
        } = &mut preflight;
        let instances = log.instances().await?;
        results.extend(access::check_visibility(&instances, config, user));
        tables
            .refresh(log, &config.source.tables, translator)
            .await?;
        results.extend(access::check_change_tables(log, tables).await?);
        let mut schemas = tables.instances.iter().filter_map(|it| tables.schema(it));
        results.extend(schemas.find_map(|schema| translator.check_message_ids(&schema.relation)));
        let schemas = tables.instances.iter().filter_map(|it| tables.schema(it));
        results.extend(schemas.filter_map(|it| translator.check_trace_columns(&it.relation)));
        results.extend(tables.check_placeholders(translator));
        // Include and exclude lists are case-insensitive.
        let normalise = |name: &TableName| name.to_string().to_lowercase();
        let is_captured = |name: &TableName| {
            let mut captured = tables
                .instances
                .iter()
                .filter_map(|entry| entry.table.as_ref());
            captured.any(|entry| normalise(entry) == normalise(name))
        };
        let configured_tables = config.source.tables.named_outboxes().unwrap_or_default();
        let missing_tables: Vec<_> = configured_tables
            .iter()
            .filter(|name| !is_captured(name))
            .collect();
        results.extend(
            missing_tables
                .iter()
                .map(|name| findings::table_not_captured(name)),
        );
        if tables.instances.is_empty() && missing_tables.is_empty() {
            results.push(findings::no_outbox_captured(log.name()));
        }
        results.extend(
            tables
                .instances
                .iter()
                .filter_map(findings::check_start_position),
        );
        let position_table = &config.changes.kept_in;
        match log.positions(position_table, &config.name).await? {
            None => results.push(findings::position_table_missing(position_table, user)),
            Some(stored_positions) => *positions = stored_positions,
        }
        let unselected = positions.iter().filter(|it| !tables.is_captured(it.table));
        let unselected = unselected.filter_map(|stored| {
            instances
                .iter()
                .find(|it| it.source == stored.table && tables.schema(it).is_none())
        });
        left_behind.extend(
            unselected.map(|it| findings::table_left_behind(&config.name, position_table, it)),
        );
        // Read this after the positions, because a running instance keeps advancing them.
        let captured = log.capture_progress().await?;
        results.extend(findings::check_capture_job(captured));
        if let Some(position) = positions.iter().map(|entry| entry.position).max() {
            results.extend(find_gaps(log, config, tables, positions, position).await?);
            results.extend(captured.and_then(|entry| {
                check_foreign_position(config, tables, entry.position, position)
            }));
        }
        Ok(preflight)
    }

    /// Returns the position up to which everything is delivered, or `None` before the first start.
    pub(super) fn stored_position(&self) -> Option<LogPosition> {
        self.positions.iter().map(|stored| stored.position).max()
    }

    /// Returns the position after which the connector starts or resumes. `newest` is the most
    /// recently captured position.
    pub(super) fn start_position(
        &self,
        config: &SqlServerSettings,
        newest: Option<LogPosition>,
    ) -> Option<LogPosition> {
        let oldest = self
            .tables
            .instances
            .iter()
            .map(|candidate| candidate.start)
            .min();
        let oldest = oldest.map(LogPosition::previous);
        let first = match config.changes.first {
            FirstChange::Oldest => oldest,
            // A change table can start after everything that has been captured so far.
            FirstChange::Next => oldest.max(newest),
        };
        self.stored_position()
            .or(first)
            .filter(|candidate| !candidate.is_none())
    }
}

/// Inspects the change tables for `outboxd check`, without changing anything.
pub(crate) async fn check_change_tables(config: &SqlServerSettings) -> Vec<Finding> {
    let check = async {
        let log = ChangeLog::connect(&config.source).await?;
        let missing_privileges = access::check_metadata(&log, config).await?;
        if !missing_privileges.is_empty() {
            return Ok(missing_privileges);
        }
        let preflight = CdcPreflight::run(&log, config, "").await?;
        let names = preflight
            .tables
            .instances
            .iter()
            .map(|item| item.name.clone());
        let names: Vec<String> = names.collect();
        let mut results = preflight.findings;
        results.extend(preflight.left_behind);
        results.extend(access::check_position_table(&log, config).await?);
        results.extend(access::check_source_tables(&log, &preflight.tables).await?);
        let is_azure = log.is_azure_sql_database().await?;
        for instance in &preflight.tables.instances {
            if let Some(table) = &instance.table {
                let limited_columns = log.limited_columns(instance).await?;
                results.extend(findings::check_size_limit(
                    table,
                    &limited_columns,
                    is_azure,
                ));
            }
        }
        if results.iter().all(|item| item.severity < Severity::Wait) {
            let message = format!(
                "Database {} at {} has capture instances {}.",
                log.name(),
                log.server(),
                names.join(", ")
            );
            results.insert(0, Finding::ok(message));
        }
        Ok::<_, Failure>(results)
    };
    check.await.unwrap_or_else(|error| {
        let diagnosis = error
            .database_error()
            .map(|cause| config.source.diagnose(cause, error.class()));
        let fix = diagnosis.and_then(|finding| finding.mend);
        let fix = fix.unwrap_or_else(|| advice("correct the configuration or the table"));
        vec![Finding::error(format!("{error}."), fix)]
    })
}
