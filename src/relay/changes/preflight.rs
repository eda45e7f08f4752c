//! Preflight checks for a connector that reads a change log.

use super::planner::{Planner, to_failure};
use crate::config::Settings;
use crate::model::{Finding, Severity, advice};
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{Failure, PreflightError};
use crate::relay::event::translation::build_translator;
use crate::source::SourceOrigin;
use crate::source::changes::{ChangeSession, SourcePosition};
use crate::source::table::Table;

/// The result of the checks that precede every use of a session.
pub(in crate::relay) struct Preflight<'c> {
    pub(in crate::relay) planner: Planner<'c>,
    pub(super) tables: Vec<Table>,
    pub(in crate::relay) findings: Vec<Finding>,
    /// The position up to which everything is delivered, or `None` before the first start.
    pub(super) stored: Option<SourcePosition>,
    /// The position after which the connector starts or resumes, if the log has one.
    pub(in crate::relay) start: Option<SourcePosition>,
}

impl<'c> Preflight<'c> {
    /// Opens a session for a command, and runs the checks.
    pub(super) async fn connect(
        config: &'c dyn ChangeConfig,
    ) -> Result<(Box<dyn ChangeSession>, Self), Failure> {
        let source = config.change_source();
        let mut session = source.connect().await?;
        let preflight = Self::run(config.settings(), source.origin(), &mut *session, "").await?;
        Ok((session, preflight))
    }

    /// Runs the checks, without changing anything.
    pub(in crate::relay) async fn run(
        settings: &'c Settings,
        origin: SourceOrigin<'_>,
        session: &mut dyn ChangeSession,
        run_id: &str,
    ) -> Result<Self, Failure> {
        let mut planner = Planner {
            settings,
            translator: build_translator(settings, origin, run_id)?,
        };
        let inspection = session.inspect(&mut planner).await.map_err(to_failure)?;
        let (tables, mut findings) = (inspection.tables, inspection.findings);
        findings.extend(planner.check_columns(&tables));
        let (mut stored, mut start) = (None, None);
        if !inspection.is_disabled {
            stored = session.position_store().load(&mut findings).await?;
            findings.extend(
                session
                    .check_position(stored.as_ref(), &mut planner)
                    .await?,
            );
            start = match &stored {
                Some(position) => Some(position.clone()),
                None => session.first_position().await?,
            };
        }
        Ok(Self {
            planner,
            tables,
            findings,
            stored,
            start,
        })
    }
}

/// Fails if a finding prevents reading.
pub(super) fn ensure_readable(findings: &[Finding]) -> Result<(), Failure> {
    PreflightError::from_findings(findings).map_or(Ok(()), |error| Err(error.into()))
}

/// Inspects the change log for `outboxd check`, without changing anything.
pub(crate) async fn check_changes(config: &dyn ChangeConfig) -> Vec<Finding> {
    let source = config.change_source();
    let check = async {
        let mut session = source.connect().await?;
        let missing_privileges = session.check_privileges().await?;
        if !missing_privileges.is_empty() {
            return Ok(missing_privileges);
        }
        let preflight = Preflight::run(config.settings(), source.origin(), &mut *session, "");
        let mut results = preflight.await?.findings;
        results.extend(session.warnings());
        results.extend(session.position_store().check_writable().await?);
        results.extend(session.check_environment().await?);
        if results.iter().all(|item| item.severity < Severity::Wait) {
            results.insert(0, Finding::ok(session.summary()));
        }
        Ok::<_, Failure>(results)
    };
    check.await.unwrap_or_else(|error| {
        let cause = error.database_error();
        let diagnosis = cause.and_then(|cause| source.diagnose(cause, error.class()));
        let fix = diagnosis.and_then(|finding| finding.mend);
        let fix = fix.unwrap_or_else(|| advice("correct the configuration or the table"));
        vec![Finding::error(format!("{error}."), fix)]
    })
}
