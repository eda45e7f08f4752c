//! The set of tables that an instance polls, which follows the database's catalog.

use std::time::{Duration, Instant};

use super::event_columns::FirstColumns;
use super::first_order::check_first_order;
use super::outboxes::PollPlanner;
use super::table::PolledTable;
use super::table_guard::TableGuard;
use super::unmarked::UnmarkedRows;
use super::upkeep::Activity;
use crate::clock;
use crate::config::PollConfig;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, Problem, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::error::{Failure, PreflightError};
use crate::source::poll::interface::{Inspection, PollSession};
use crate::translate::EventTranslator;

/// The interval between inspections while a table is unusable. Its cause may be outside the table.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(30);

/// The polled tables, with the state that outlives a session.
#[derive(Default)]
pub(super) struct PolledTables {
    pub(super) list: Vec<PolledTable>,
    pub(super) unmarked: UnmarkedRows,
    /// The warnings and errors of the last inspection, which are logged only when they appear.
    reported: Vec<Finding>,
    first_columns: FirstColumns,
}

/// The outcome of an inspection, and the schedule for noticing that it is out of date.
pub(super) struct CatalogWatch {
    version: Option<String>,
    /// Why some tables are not polled.
    problem: Option<Problem>,
    /// Whether the inspection is repeated even if the catalog does not change.
    is_provisional: bool,
    inspected_at: Instant,
    checked_at: Instant,
}

impl CatalogWatch {
    pub(super) fn problem(&self) -> Option<Problem> {
        self.problem.clone()
    }

    pub(super) fn next_check(&self, activity: Activity) -> Instant {
        self.checked_at + activity.catalog_interval()
    }

    /// Returns whether the tables must be inspected again.
    pub(super) async fn is_outdated(&mut self, session: &dyn PollSession) -> Result<bool, Failure> {
        self.checked_at = clock::now();
        let is_retry_due = clock::elapsed(self.inspected_at) >= scale_interval(PROBLEM_INTERVAL);
        if self.is_provisional && is_retry_due {
            return Ok(true);
        }

        Ok(session.catalog_version().await? != self.version)
    }
}

/// The circumstances of an inspection.
pub(super) struct InspectionContext<'i> {
    pub(super) session: &'i dyn PollSession,
    pub(super) config: PollConfig<'i>,
    pub(super) status: &'i ConnectorStatus,
    pub(super) run_id: &'i str,
    pub(super) guard: &'i mut TableGuard,
    /// Whether the current tables were claimed through this session.
    pub(super) is_same_session: bool,
    /// Whether the connector has started. Unusable tables then do not stop the others.
    pub(super) has_started: bool,
}

impl PolledTables {
    /// Inspects the tables, and carries over what is still valid of their state.
    pub(super) async fn inspect(
        &mut self,
        context: InspectionContext<'_>,
    ) -> Result<(CatalogWatch, EventTranslator), Failure> {
        let InspectionContext {
            session, config, ..
        } = context;
        // A change during the inspection then causes another one.
        let version = session.catalog_version().await?;
        let mut planner = PollPlanner::new(config, context.run_id)?;
        let mut inspection = session.inspect(config.polling, &mut planner).await?;
        let changes = self.first_columns.remove_changed(&mut inspection.tables);
        inspection.findings.extend(changes);
        if !context.has_started {
            check_first_order(session, config, &mut inspection).await?;
        }

        let is_registered =
            |id| context.is_same_session && self.list.iter().any(|it| it.id() == id);
        if find_problem(&inspection, context.has_started)?.is_some() {
            inspection.tables.retain(|table| table.is_known_usable());
        }
        let admission = (context.guard).admit(session, &mut inspection.tables, is_registered);
        inspection.findings.extend(admission.await?);
        let problem = find_problem(&inspection, context.has_started)?;
        let mut tables = Vec::with_capacity(inspection.tables.len());
        let mut shares = Vec::with_capacity(inspection.tables.len());
        for mapping in &inspection.tables {
            shares.push(match is_registered(mapping.relation().id) {
                true => None,
                false => Some(session.register(mapping, config.polling.sharing()).await?),
            });
        }
        self.log_new_findings(inspection.findings);
        self.first_columns.remember(&inspection.tables);

        // Nothing can fail or be cancelled until the new list is complete.
        let mut previous = std::mem::take(&mut self.list);
        let mut valid_rows = Vec::new();
        for (mapping, share) in inspection.tables.into_iter().zip(shares) {
            let metrics = context.status.queue_metrics(&mapping.name().to_string());
            let position = previous
                .iter()
                .position(|it| it.id() == mapping.relation().id);
            let predecessor = position.map(|position| previous.swap_remove(position));
            let mut table = PolledTable::new(mapping, share, config, metrics);
            if predecessor.is_some_and(|it| table.inherit(it, context.is_same_session)) {
                valid_rows.push(table.id());
            }
            tables.push(table);
        }
        self.list = tables;
        self.unmarked.retain_tables(&valid_rows);
        for mut removed in previous {
            let name = removed.mapping.name();
            removed.metrics.clear_backlog();
            if self.list.iter().all(|table| table.mapping.name() != name) {
                context.status.remove_table(&name.to_string());
            }
            if context.is_same_session {
                session.unregister(&mut removed.share).await?;
            }
        }
        let now = clock::now();
        let watch = CatalogWatch {
            version,
            is_provisional: problem.is_some()
                || self
                    .list
                    .iter()
                    .any(|table| table.mapping.has_unexamined_defaults()),
            problem,
            inspected_at: now,
            checked_at: now,
        };
        Ok((watch, planner.translator))
    }

    fn log_new_findings(&mut self, mut findings: Vec<Finding>) {
        findings.retain(|finding| finding.severity > Severity::Ok);
        for finding in findings.iter().filter(|it| !self.reported.contains(it)) {
            let text = finding.to_string();
            let text = text.trim_end_matches(';');
            match finding.severity {
                Severity::Error => tracing::error!("{text}. The other tables are still polled."),
                // Delivery does not depend on these.
                Severity::Unknown => tracing::info!("{text}."),
                _ => tracing::warn!("{text}."),
            }
        }
        self.reported = findings;
    }
}

/// Returns why some tables cannot be polled.
///
/// # Errors
/// Fails instead if no table is left, or the connector has yet to start.
fn find_problem(inspection: &Inspection, has_started: bool) -> Result<Option<Problem>, Failure> {
    let Some(error) = PreflightError::from_findings(&inspection.findings) else {
        return Ok(None);
    };
    if !has_started {
        return Err(error.into());
    }
    // The tables were usable earlier, so one of them has changed.
    let error = error.with_default_cause(Cause::TableUnusable);
    match inspection.tables.is_empty() {
        true => Err(error.into()),
        false => Ok(Some(error.to_problem())),
    }
}
