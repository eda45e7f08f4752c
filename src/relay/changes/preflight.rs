//! Preflight checks for a connector that reads a change log.

use super::ledger_access::LedgerAccess;
use super::migrated::check_waiting_events;
use super::narrowing::check_narrowing;
use super::planner::ChangePlanner;
use super::snapshot::SnapshotTables;
use super::store::Positions;
use super::{obstacle, predecessor};
use crate::config::Settings;
use crate::model::finding::{Finding, Severity};
use crate::model::{RelationId, TableName, advice};
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{Failure, PreflightError};
use crate::relay::gaps::changes::ListedOutboxes;
use crate::relay::gaps::ledger::selection_hash;
use crate::source::advisory::advise;
use crate::source::changes::{ChangeSession, ChangeSource, EarlierRows, LogGap, SourcePosition};
use crate::source::table::Table;

/// The result of the checks that precede every use of a session.
pub(crate) struct ChangePreflight<'c> {
    pub(in crate::relay) planner: ChangePlanner<'c>,
    pub(super) tables: Vec<Table>,
    /// Whether the server keeps no log at all.
    pub(crate) is_disabled: bool,
    /// See [`Inspection::bypass`](crate::source::changes::Inspection::bypass).
    pub(super) bypass: Option<String>,
    pub(crate) findings: Vec<Finding>,
    /// The errors that only `run` would have, because they concern what a first start sends.
    pub(super) guesses: Vec<Finding>,
    /// The position up to which everything is delivered, or `None` before the first start.
    pub(crate) stored: Option<SourcePosition>,
    /// The position after which the connector starts or resumes, if the log has one. A snapshot can
    /// be due there.
    pub(crate) start: Option<SourcePosition>,
    /// The gap after the stored position.
    pub(in crate::relay) gap: Option<LogGap>,
}

impl<'c> ChangePreflight<'c> {
    /// Opens a session for a command, and runs the checks.
    pub(in crate::relay) async fn connect(
        config: &'c dyn ChangeConfig,
    ) -> Result<(Box<dyn ChangeSession>, Self), Failure> {
        let source = config.change_source();
        let mut session = source.connect().await?;
        let preflight = Self::run(config.settings(), &*source, &mut *session).await?;
        Ok((session, preflight))
    }

    /// Runs the checks for a command, without changing anything. A gap is among the findings.
    pub(crate) async fn run(
        settings: &'c Settings,
        source: &dyn ChangeSource,
        session: &mut dyn ChangeSession,
    ) -> Result<Self, Failure> {
        let mut preflight = Self::inspect(settings, source, session, "").await?;
        let mut positions = Positions::for_command(settings, source);
        preflight.locate(source, &mut positions, session).await?;
        preflight.check_start(source).await?;
        Ok(preflight)
    }

    /// Finds and checks the outboxes.
    pub(super) async fn inspect(
        settings: &'c Settings,
        source: &dyn ChangeSource,
        session: &mut dyn ChangeSession,
        run_id: &str,
    ) -> Result<Self, Failure> {
        let mut planner = ChangePlanner::new(settings, source, run_id)?;
        let inspection = planner.inspect(session).await?;
        let (tables, mut findings) = (inspection.tables, inspection.findings);
        findings.extend(planner.check_columns(&tables));
        Ok(Self {
            planner,
            tables,
            is_disabled: inspection.is_disabled,
            bypass: inspection.bypass,
            findings,
            guesses: Vec::new(),
            stored: None,
            start: None,
            gap: None,
        })
    }

    /// Loads the position, and checks that the log continues from it.
    pub(super) async fn locate(
        &mut self,
        source: &dyn ChangeSource,
        positions: &mut Positions<'_>,
        session: &mut dyn ChangeSession,
    ) -> Result<(), Failure> {
        if self.is_disabled {
            return Ok(());
        }
        let stored = Box::pin(positions.load(session, &mut self.findings)).await?;
        let is_readable = ensure_readable(&self.findings).is_ok();
        if is_readable && !positions.has_own_position {
            self.guesses = self.planner.settings.refuse_guesses();
        }
        if stored.is_some() || !is_readable {
            return self.check_position(stored, session).await;
        }

        let search = predecessor::find(self.planner.settings, source, session, &mut self.findings);
        let Some(former) = Box::pin(search).await? else {
            return self.check_position(None, session).await;
        };
        self.guesses.clear();
        self.findings.push(Finding::ok(former.description));
        self.check_inherited_position(former.position, session)
            .await
    }

    /// Checks a predecessor's position. A new name is also the usual way to start again after the log
    /// has lost a position, so a gap is accepted, and the snapshot of a first start is taken.
    pub(super) async fn check_inherited_position(
        &mut self,
        position: SourcePosition,
        session: &mut dyn ChangeSession,
    ) -> Result<(), Failure> {
        self.check_position(Some(position), session).await?;
        let Some(gap) = &mut self.gap else {
            return Ok(());
        };

        gap.is_accepted = true;
        let first = session.first_position().await?;
        if let Some(first) = first.filter(|first| first.after_snapshot().is_some()) {
            gap.resume = first;
        }
        Ok(())
    }

    pub(super) async fn check_position(
        &mut self,
        stored: Option<SourcePosition>,
        session: &mut dyn ChangeSession,
    ) -> Result<(), Failure> {
        let check = session.check_position(stored.as_ref(), &mut self.planner);
        let continuity = check.await?;
        self.findings.extend(continuity.findings);
        self.gap = continuity.gap;
        self.start = match &stored {
            Some(position) => Some(position.clone()),
            None => session.first_position().await?,
        };
        self.stored = stored;
        Ok(())
    }

    /// Adds the findings about what precedes the log: a gap, and a snapshot that is due.
    pub(super) async fn check_start(&mut self, source: &dyn ChangeSource) -> Result<(), Failure> {
        self.report_gap();

        if self.is_snapshot_due() && ensure_readable(&self.findings).is_ok() {
            let narrowing = &self.planner.settings.snapshot_narrowing;
            let refusal = Box::pin(check_narrowing(source, &self.tables, narrowing)).await?;
            self.findings.extend(refusal);
        }
        Ok(())
    }

    /// Adds the gap to the findings. If the settings accept it, the connector starts after it.
    fn report_gap(&mut self) {
        let Some(gap) = &self.gap else {
            return;
        };
        let settings = self.planner.settings;
        self.findings.push(match gap.is_accepted {
            false => obstacle::to_finding(settings, &gap.obstacle),
            true => {
                self.start = Some(gap.resume.clone());
                let fix = match gap.resume.after_snapshot() {
                    Some(_) => "the connector will take a snapshot, and open a gap for the rows that were deleted",
                    None => "the connector will open a gap, and continue with what the log still has",
                };
                Finding::warning(&gap.obstacle.problem, advice(fix))
            }
        });
    }

    pub(super) fn outbox_names(&self) -> Vec<(RelationId, TableName)> {
        let tables = self.tables.iter();
        Vec::from_iter(tables.map(|table| (table.relation.id, table.name().clone())))
    }

    /// Describes these outboxes for the ledger, which compares them with those that `start` covers.
    pub(super) fn list<'l>(
        &'l self,
        outboxes: &'l [(RelationId, TableName)],
        source: &dyn ChangeSource,
        start: &SourcePosition,
    ) -> ListedOutboxes<'l> {
        let settings = self.planner.settings;
        ListedOutboxes {
            outboxes,
            selection: selection_hash(settings, source.origin().tables),
            earlier_rows: source.earlier_rows(),
            narrowing: &settings.snapshot_narrowing,
            // An outbox that is left out before its snapshot is complete has unsent rows of any age.
            time: start.time().filter(|_| start.after_snapshot().is_none()),
        }
    }

    /// Returns what the next start would find about the order of a snapshot, or of new outboxes.
    async fn forecast_ties(&self, config: &dyn ChangeConfig) -> Result<Vec<Finding>, Failure> {
        let source = config.change_source();
        let is_readable = ensure_readable(&self.findings).is_ok();
        let Some(start) = self.start.as_ref().filter(|_| is_readable) else {
            return Ok(Vec::new());
        };

        // `None` stands for the snapshot of all outboxes.
        let mut parts = Vec::new();
        if self.is_snapshot_due() {
            parts.push(None);
        } else if self.stored.is_some() && source.earlier_rows() == EarlierRows::Sent {
            let outboxes = self.outbox_names();
            let listing = self.list(&outboxes, &*source, start);
            let mut ledger = LedgerAccess::open(config).await?;
            let backfills = ledger.forecast_backfills(&listing).await?;
            parts.extend(backfills.into_iter().map(Some));
        }

        let mut planner = ChangePlanner::new(config.settings(), &*source, "")?;
        let mut findings = Vec::new();
        for backfill in parts {
            let tables = SnapshotTables::open(&*source, None, backfill.as_ref(), &mut planner);
            let tables = tables.await?;
            findings.extend(tables.check_ties(&planner).await?);
        }
        Ok(findings)
    }

    /// Returns the position after which the log is read, once any snapshot is complete.
    pub(super) fn log_start(&self) -> Option<SourcePosition> {
        let start = self.start.as_ref()?;
        start.after_snapshot().or_else(|| Some(start.clone()))
    }

    pub(in crate::relay) fn is_snapshot_due(&self) -> bool {
        let start = self.start.as_ref();
        start.is_some_and(|it| it.after_snapshot().is_some())
    }
}

/// Fails if a finding prevents reading.
pub(super) fn ensure_readable(findings: &[Finding]) -> Result<(), Failure> {
    PreflightError::from_findings(findings).map_or(Ok(()), |error| Err(error.into()))
}

/// What `outboxd check` has found out about a change log.
pub(crate) struct ChangeCheck {
    pub(crate) findings: Vec<Finding>,
    /// Whether the next start takes a snapshot of any outbox.
    pub(crate) has_rows_due: bool,
}

/// Inspects the change log for `outboxd check`, without changing anything.
pub(crate) async fn check_changes(config: &dyn ChangeConfig) -> ChangeCheck {
    let (settings, source) = (config.settings(), config.change_source());
    let mut has_rows_due = false;
    let check = async {
        let mut session = source.connect().await?;
        let mut results = advise("the user's privileges", session.check_privileges().await)?;
        if results.iter().any(Finding::is_failure) {
            return Ok(results);
        }

        let mut preflight = ChangePreflight::inspect(settings, &*source, &mut *session, "").await?;
        let mut positions = Positions::for_command(settings, &*source);
        let store_findings = match preflight
            .locate(&*source, &mut positions, &mut *session)
            .await
        {
            Ok(()) => positions.check_writable(&mut *session).await?,
            Err(Failure::Unfit(error)) => error.into_findings(),
            Err(error) => return Err(error),
        };
        preflight.check_start(&*source).await?;
        has_rows_due = preflight.is_snapshot_due() && !preflight.tables.is_empty();
        let ties = Box::pin(preflight.forecast_ties(config)).await;
        let is_readable = ensure_readable(&preflight.findings).is_ok();
        results.append(&mut preflight.findings);
        results.append(&mut preflight.guesses);
        results.extend(ties.unwrap_or_else(|error| vec![diagnose(&error, &*source)]));
        results.extend(session.warnings());
        results.extend(store_findings);
        results.extend(advise(
            "the server's settings",
            session.check_environment().await,
        )?);

        // This comes last, because a search that is cut short leaves the session unusable.
        let summary = session.summary();
        if is_readable && !has_rows_due {
            results.extend(Box::pin(check_waiting_events(&mut *session, &mut preflight)).await);
        }
        if results.iter().all(|item| item.severity < Severity::Wait) {
            results.insert(0, Finding::ok(summary));
        }
        Ok::<_, Failure>(results)
    };

    let findings = Box::pin(check).await;
    ChangeCheck {
        findings: findings.unwrap_or_else(|error| vec![diagnose(&error, &*source)]),
        has_rows_due,
    }
}

/// Returns a finding that explains why the log cannot be inspected, with a fix.
pub(crate) fn diagnose(error: &Failure, source: &dyn ChangeSource) -> Finding {
    let cause = error.database_error();
    let diagnosis = cause.and_then(|cause| source.diagnose(cause, error.class()));
    let fix = advice("correct the configuration or the table");
    diagnosis.unwrap_or_else(|| Finding::error(format!("{error}."), fix))
}
