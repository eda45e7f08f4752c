//! The preflight that runs before each stream. It takes the steps of the [plan](super::plan).

use std::time::Duration;

use super::findings::{self, SchemaGuard, SlotUse, WarningLog};
use super::first_start::{FirstStart, PendingSnapshot};
use super::hold::UpdateEvidence;
use super::monitor::ServerMonitor;
use super::plan::{Move, Outcome, Refusal, Step, Trial};
use super::recovery_slot::{apply_move, hold_position, keep_failover, read_history};
use super::relations::CurrentColumns;
use super::situation::Fitness;
use super::slot_guard::{SlotGuard, record_owner};
use super::standby::{stand_by, stand_by_during_first_start};
use super::survey::Survey;
use super::unread_slot::OlderRowsJudge;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, Problem};
use crate::ops;
use crate::relay::error::{Failure, PreflightError};
use crate::relay::gaps::ledger::DebtState;
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::source::postgres::{Facts, Server, SlotFacts, SlotSession, SourceError};
use crate::source::table::OutboxFacts;

/// The `wal_sender_timeout` to set for the session if the server has it disabled.
pub(crate) const WAL_SENDER_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of the preflight: the server state that the stream needs.
pub(crate) struct PreparedStream {
    /// The server that was checked. The other fields apply only to this server.
    pub(crate) server: Server,
    /// The session's effective `wal_sender_timeout`.
    pub(crate) wal_sender_timeout: Duration,
    /// The timeout to set for the session, if the server has it disabled.
    pub(crate) wal_sender_timeout_override: Option<Duration>,
    /// The slot's confirmed position at the inspection, if the slot existed.
    pub(crate) confirmed: Option<Lsn>,
    /// The position from which the server streams, also if the slot has just been created.
    pub(crate) start: Lsn,
    /// The existing outbox tables.
    pub(crate) tables: Vec<OutboxFacts>,
    pub(crate) current_columns: CurrentColumns,
    pub(crate) update_evidence: UpdateEvidence,
    /// The state that was stored at the inspection.
    pub(crate) stored: Stored,
    /// If set, the slot may not exist yet.
    pub(crate) due_rows: Option<DueRows>,
    /// The findings, whose warnings have already been logged.
    pub(crate) findings: Vec<Finding>,
}

/// Stored rows that must be sent before the stream.
pub(crate) enum DueRows {
    Snapshot(PendingSnapshot),
    /// Those of a lost slot. The session has claimed it.
    Repair(Box<dyn SlotSession>),
}

/// The checks and the setup that precede a stream, with the connector's state that they use.
pub(super) struct WalPreflight<'p, 'c> {
    pub(super) config: &'p PostgresSettings,
    pub(super) status: &'p ops::ConnectorStatus,
    pub(super) gaps: &'p Gaps,
    pub(super) monitor: &'p ServerMonitor,
    pub(super) schema_guard: &'p SchemaGuard,
    pub(super) warning_log: &'p mut WarningLog,
    pub(super) slot_guard: &'p mut SlotGuard,
    pub(super) first_start: &'p mut FirstStart<'c>,
    pub(super) older_rows_judge: Option<OlderRowsJudge>,
    pub(super) slot_use: SlotUse,
    /// Whether this process has watched another instance read the slot.
    pub(super) has_stood_by: &'p mut bool,
    /// The PID of the previous stream's server process.
    pub(super) last_backend_pid: Option<i32>,
}

/// What a step has done to the survey.
enum Effect {
    StillValid,
    /// A slot was created or dropped, so the server must be observed again.
    Outdated,
}

impl WalPreflight<'_, '_> {
    /// Checks the server, and creates the publication and slot if they are missing and may be created.
    ///
    /// Waits while another instance reads the slot, or while the first outbox is awaited.
    ///
    /// # Errors
    /// Fails if the plan refuses. Nothing is created then, except to stand in for a lost slot.
    pub(super) async fn run(mut self) -> Result<PreparedStream, Failure> {
        let Self {
            config,
            status,
            gaps,
            ..
        } = self;
        let options = &config.source;
        let database = gaps.servers().connect(options, None).await?;
        let server = database.server().clone();

        let mut has_waited_for_slot = false;
        let mut is_takeover = false;
        let mut needs_claim = false;
        let (survey, findings, due_rows) = loop {
            let (survey, outcome, warnings) =
                Box::pin(self.follow_plan(&*database, needs_claim)).await?;
            let findings = self.report(&survey, outcome, warnings, has_waited_for_slot)?;
            let stream = &survey.facts.stream;

            match outcome {
                Outcome::Refuse(_) => return Err(refusal(&findings)),
                Outcome::HoldUntilStoreAnswers => {
                    let holding_slot = &mut self.first_start.holding_slot;
                    holding_slot.hold_provisionally(&*database).await?;
                    return Err(refusal(survey.state.wait().as_slice()));
                }
                Outcome::AwaitTable => {
                    if let Some(awaited) = &survey.awaited {
                        self.first_start
                            .wait_for_table(&*database, &survey, awaited)
                            .await?;
                    }
                }
                Outcome::StandBy => {
                    if let Some(holder) = stream.slot.as_ref().and_then(|it| it.holder.as_ref()) {
                        let is_last_stream = self.slot_use == SlotUse::InThisProcess
                            && self.last_backend_pid == Some(holder.pid);
                        *self.has_stood_by |= !is_last_stream;
                        let last_pid = self.last_backend_pid;
                        stand_by(&*database, self.monitor, config, holder, last_pid, status)
                            .await?;
                        status.wait_for_latest_changes().await;
                        has_waited_for_slot = true;
                        is_takeover = holder.is_relay();
                    }
                }
                // The slot exists. Another replica may have sent its snapshot by the time of the claim.
                Outcome::FirstStart | Outcome::Repair if !survey.situation.has_claim => {
                    needs_claim = true;
                }
                Outcome::Repair => break (survey, findings, Some(DueRows::Repair(database))),
                Outcome::FirstStart => {
                    let pending = self.first_start.run(database, &survey).await?;
                    if pending.is_none() {
                        gaps.on_slot_created();
                        let database = gaps.servers().connect(options, Some(&server)).await?;
                        self.start_gap_detection(&*database, is_takeover).await?;
                    }
                    break (survey, findings, pending.map(DueRows::Snapshot));
                }
                Outcome::Stream => {
                    self.take_over_slot(&*database, &survey).await?;
                    self.start_gap_detection(&*database, is_takeover).await?;
                    break (survey, findings, None);
                }
            }
        };

        let Survey { facts, stored, .. } = survey;
        let current_columns = CurrentColumns::new(&facts.stream);
        let update_evidence = UpdateEvidence::find(&facts.stream, &self.config.source.publication);
        let confirmed = facts.stream.slot.and_then(|slot| slot.confirmed_flush_lsn);
        let configured_timeout = facts.server.wal_sender_timeout();
        Ok(PreparedStream {
            server,
            wal_sender_timeout: configured_timeout.unwrap_or(WAL_SENDER_TIMEOUT),
            wal_sender_timeout_override: configured_timeout.is_none().then_some(WAL_SENDER_TIMEOUT),
            confirmed,
            start: confirmed.or(gaps.slot_position()).unwrap_or_default(),
            tables: facts.stream.tables,
            current_columns,
            update_evidence,
            stored,
            due_rows,
            findings,
        })
    }

    /// Takes the plan's steps up to its outcome, and returns that with the steps' warnings. If the slot
    /// has no position, or the session `needs_claim` for a snapshot, it has then claimed the slot.
    async fn follow_plan(
        &mut self,
        database: &dyn SlotSession,
        needs_claim: bool,
    ) -> Result<(Survey, Outcome, Vec<Finding>), Failure> {
        let mut survey = self.observe(database, false, needs_claim).await?;
        let (mut taken, mut warnings) = (Vec::new(), Vec::new());
        loop {
            let situation = survey.situation;
            let step = situation.next_step(&taken);
            if let Step::End(outcome) = step {
                let is_settled = situation.slots.configured.has_position()
                    && !matches!(outcome, Outcome::FirstStart | Outcome::Repair);
                if situation.has_claim && is_settled {
                    database.release_claim().await?;
                }
                return Ok((survey, outcome, warnings));
            }

            taken.push(step);
            let effect = Box::pin(self.take(step, database, &mut survey, &mut warnings));
            if let Effect::Outdated = effect.await? {
                survey = self
                    .observe(database, situation.has_claim, needs_claim)
                    .await?;
                // If the store has refused the predecessor's state, that step would be due for ever.
                taken.retain(|step| *step == Step::ContinuePredecessor);
            }
        }
    }

    /// Surveys the server, with what this process remembers of it.
    async fn observe(
        &mut self,
        database: &dyn SlotSession,
        had_claim: bool,
        needs_claim: bool,
    ) -> Result<Survey, SourceError> {
        let config = self.config;
        let store = self.gaps.store();
        let (facts, is_claimed) = inspect_and_claim(
            database,
            config,
            self.monitor,
            self.first_start.claimant,
            needs_claim,
            self.status,
        )
        .await?;
        let state = store.refresh_for_start(database, &facts.stream).await?;

        // A standby must judge a missing slot like the instance that was reading it.
        let slot_use = if *self.has_stood_by && !config.source.drop_on_stop {
            SlotUse::InThisProcess
        } else {
            self.slot_use
        };
        let mut survey = Box::pin(Survey::read(database, store, facts, state, slot_use)).await?;

        let has_streamed = self.slot_use == SlotUse::InThisProcess;
        let situation = &mut survey.situation;
        situation.has_claim = had_claim || is_claimed;
        situation.belongs_to_another = !self.slot_guard.admits(&survey.owner, config, has_streamed);
        // An awaited table may need no snapshot, which only the first start can tell.
        situation.may_narrow_snapshot &= has_streamed || !self.first_start.has_waited();
        Ok(survey)
    }

    async fn take(
        &mut self,
        step: Step,
        database: &dyn SlotSession,
        survey: &mut Survey,
        warnings: &mut Vec<Finding>,
    ) -> Result<Effect, Failure> {
        let Self {
            config,
            status,
            gaps,
            ..
        } = *self;
        let (source, store) = (&config.source, gaps.store());
        let (stream, stored) = (&survey.facts.stream, &survey.stored);

        match step {
            Step::End(_) => {}
            // A slot that cannot be tried, as without a free slot, is left to the stream and gap detection.
            Step::Try(trial @ (Trial::CopiedSlot | Trial::UnreadChanges | Trial::SlotAge)) => {
                survey.try_or_note(database, trial).await;
            }
            // The checklist explains a table that cannot be read.
            Step::Try(Trial::Narrowing) if survey.situation.checklist != Fitness::Met => {}
            Step::Try(trial) => Box::pin(survey.try_out(database, trial)).await?,
            // Without a store, only this process knows that the slot follows its own snapshot.
            Step::JudgeOlderRows if self.first_start.holding_slot.is_snapshot_settled() => {}
            Step::JudgeOlderRows => return self.judge_older_rows(database, survey).await,
            Step::AwaitStore => return Err(refusal(survey.state.wait().as_slice())),
            Step::ContinuePredecessor => {
                let former = &survey.former_slots;
                former
                    .continue_from_predecessor(database, stream, stored, store)
                    .await?;
                return Ok(Effect::Outdated);
            }
            Step::ContinuePublication => {
                if let Some(former) = &survey.former_publication {
                    former.hand_over(database, stream, store).await?;
                }
            }
            Step::ReviewHistory => {
                gaps.set_facts(stream, stored, findings::exclusions(stream, stored, config));
                self.first_start
                    .on_inspected(stream, stored, survey.awaited.is_some());
                gaps.check(database).await?;
                gaps.store_interruption(database).await;

                let situation = &mut survey.situation;
                situation.history = read_history(database, gaps, situation.slots).await?;
            }
            Step::StoreLoss => {
                gaps.on_position_held(database, &source.slot.recovery())
                    .await?;

                let situation = &mut survey.situation;
                situation.history = read_history(database, gaps, situation.slots).await?;

                // A repair begins only once its verdict is stored, which is no reason to call a person.
                let is_pending =
                    gaps.held_loss().and_then(|gap| gap.repair) == Some(DebtState::Pending);
                if is_pending && gaps.has_unstored() {
                    let reason = format!("the repair could not be stored in {} yet", store.place());
                    return Err(Failure::NotYet(reason));
                }
            }
            Step::Move(Move::DropLostCopy) => {
                apply_move(database, source, Move::DropLostCopy).await?
            }
            Step::Move(Move::Hold) => match hold_position(database, source, status).await? {
                None => return Ok(Effect::Outdated),
                Some(warning) => warnings.push(warning),
            },
            Step::Move(change) => {
                let source = keep_failover(source, stream);
                apply_move(database, &source, change).await?;
                if change == Move::ResumeFromRecovery {
                    tracing::info!(
                        "Replication slot {} now begins at the position that slot {} has held.",
                        source.slot,
                        source.slot.recovery()
                    );
                }
                return Ok(Effect::Outdated);
            }
        }
        Ok(Effect::StillValid)
    }

    async fn judge_older_rows(
        &mut self,
        database: &dyn SlotSession,
        survey: &mut Survey,
    ) -> Result<Effect, Failure> {
        let slots = survey.situation.slots;
        let is_missing = !slots.configured.exists();
        let Some(judge) = self.older_rows_judge else {
            return Ok(Effect::StillValid);
        };
        let table_wait = &self.first_start.table_wait;
        if is_missing
            && table_wait
                .has_seen_creation(database, &survey.facts.stream)
                .await?
        {
            return Ok(Effect::StillValid);
        }

        let verdict = judge(survey).await;
        if verdict.is_err() && is_missing {
            let holding_slot = &mut self.first_start.holding_slot;
            holding_slot.hold_provisionally(database).await?;
        }
        let verdict = verdict?;

        // The topics may have shown a part of a snapshot that another replica has just begun.
        let holding_slot = self.config.source.slot.holding();
        if !slots.holding.exists() && database.slot_facts(&holding_slot).await?.is_some() {
            return Ok(Effect::Outdated);
        }
        // The next survey, after the hold, no longer has this evidence.
        if let Some(finding) = verdict.finding.as_ref().filter(|_| verdict.shows_lost_slot) {
            tracing::warn!("{}", finding.what);
        }
        survey.set_older_rows(verdict);
        Ok(Effect::StillValid)
    }

    /// Shows and logs what the survey has found, and returns that.
    ///
    /// # Errors
    /// Fails with the findings that prevent streaming now.
    fn report(
        &mut self,
        survey: &Survey,
        outcome: Outcome,
        warnings: Vec<Finding>,
        has_waited_for_slot: bool,
    ) -> Result<Vec<Finding>, Failure> {
        let Self {
            config,
            status,
            gaps,
            ..
        } = *self;
        let Survey {
            owner, situation, ..
        } = survey;
        let (source, stream) = (&config.source, &survey.facts.stream);
        if outcome == Outcome::Refuse(Refusal::OtherConnector) {
            return Err(refusal(self.slot_guard.refusal(owner, config).as_slice()));
        }

        let difference = survey.owner_finding().filter(|it| !it.is_failure());
        let mut readers = owner.reader.iter();
        let has_rival = readers.any(|reader| reader.compare(&config.identity()).affects_events());
        let rivalry = difference.as_ref().filter(|_| has_rival);
        status.set_replica_difference(rivalry.map(Finding::to_string));

        if let Some(finding) = survey.exclusive_finding(outcome) {
            return Err(finding.into());
        }
        if let Some(recovery) = &survey.related.recovery_slot
            && recovery.has_position()
            && situation.slots.configured.is_gone()
        {
            status.set_recovery_slot(Some((source.slot.recovery().to_string(), recovery.view())));
        } else if outcome == Outcome::Stream {
            status.set_recovery_slot(None);
        }

        let mut findings = survey.findings(survey.checklist.clone(), survey.slot_findings());
        findings.extend(
            survey
                .state
                .finding(source)
                .filter(|_| !gaps.store().can_store()),
        );
        findings.extend(difference.filter(|_| !has_waited_for_slot || owner.reader_pid.is_some()));
        findings.extend(warnings);

        self.warning_log.log_warnings(&findings);
        let mut notes = findings::describe_ignored_tables(stream);
        notes.extend(survey.former_slots.unknown.iter().map(Finding::to_string));
        self.warning_log.log_notes(notes);

        match self.schema_guard.evaluate(&findings, stream.slot.as_ref()) {
            Some(error) => Err(error.into()),
            None => Ok(findings),
        }
    }

    /// Puts an existing slot on record, and ends a first start that has not ended itself.
    async fn take_over_slot(
        &mut self,
        database: &dyn SlotSession,
        survey: &Survey,
    ) -> Result<(), Failure> {
        // Any other holding slot may have the only copy of some events, and is reported instead.
        let stream = &survey.facts.stream;
        let slots = survey
            .related
            .holding_slot
            .as_ref()
            .zip(stream.slot.as_ref());
        let is_covered = slots.is_some_and(|(holding_slot, slot)| holding_slot.is_covered_by(slot));
        let is_left_behind = slots.is_some() && !is_covered;

        let holding_slot = &mut self.first_start.holding_slot;
        holding_slot.yield_to_slot(database, is_left_behind).await?;
        if is_covered {
            holding_slot.release(database).await?;
        }

        self.gaps
            .mark_external_slot(database, stream, &survey.stored)
            .await?;
        let store = self.gaps.store();
        if store.can_store() {
            record_owner(database, &survey.owner, store).await?;
        }
        Ok(())
    }

    async fn start_gap_detection(
        &mut self,
        database: &dyn SlotSession,
        is_takeover: bool,
    ) -> Result<(), Failure> {
        self.gaps.start(database, is_takeover).await?;
        Ok(self.first_start.finish(database).await?)
    }
}

/// Returns the error for a refused start, whose findings say why.
fn refusal(findings: &[Finding]) -> Failure {
    let unexplained =
        || Failure::NotYet("the connector cannot start; run `outboxd check FILE`".to_owned());
    PreflightError::from_findings(findings).map_or_else(unexplained, Failure::from)
}

/// Returns the server's state, and whether the session has claimed the slot because it may have to
/// be created or replaced. Stands by while another instance is creating it. `last_claimant` is the server
/// process of this instance's last snapshot, which may not have noticed the end of its connection.
async fn inspect_and_claim(
    database: &dyn SlotSession,
    config: &PostgresSettings,
    monitor: &ServerMonitor,
    last_claimant: Option<i32>,
    needs_claim: bool,
    status: &ops::ConnectorStatus,
) -> Result<(Facts, bool), SourceError> {
    let options = &config.source;
    let report_wait = |reason: &str| {
        status.report_waiting(Problem::new(Cause::StartBlocked, reason));
        tracing::warn!(cause = %Cause::StartBlocked, "{reason}");
    };

    loop {
        // Facts about the slot stay valid only if no other slot was standing in for it before they were read.
        let is_held = database
            .slot_facts(&options.slot.holding())
            .await?
            .is_some();
        let recovery_slot = database.slot_facts(&options.slot.recovery()).await?;
        let is_recovering = recovery_slot.is_some();
        let facts = database.inspect(options, &report_wait).await?;

        let may_be_starting = is_held || needs_claim || facts.stream.slot.is_none();
        let may_change = may_be_starting || is_recovering;
        let is_settled = |slot: &SlotFacts| !slot.is_lost() && (slot.active || !may_change);
        if facts.stream.slot.as_ref().is_some_and(is_settled) {
            return Ok((facts, false));
        }

        // Whoever has the claim may be sending rows, which can take long.
        let may_be_sending = match recovery_slot {
            Some(slot) => slot.has_position(),
            None => may_be_starting,
        };
        match database.claim_slot(&options.slot).await {
            // The previous holder of the claim may have created everything.
            Ok(()) => return Ok((database.facts(options).await?, true)),
            Err(SourceError::NotYet(reason)) if may_be_sending => {
                if last_claimant.is_some()
                    && database.slot_claimant(&options.slot).await? == last_claimant
                {
                    return Err(SourceError::NotYet(format!(
                        "this instance's previous connection still has the claim on replication slot {}; waiting \
                         for the server to detect that it is dead",
                        options.slot
                    )));
                }
                let wait = stand_by_during_first_start(database, monitor, config, &reason, status);
                Box::pin(wait).await?;
            }
            Err(error) => return Err(error),
        }
    }
}
