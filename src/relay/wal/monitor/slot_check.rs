//! Repeats the preflight's checks of the slot, the publication and the tables (rule R8).

use std::sync::Arc;

use tokio::sync::watch;

use super::CurrentStream;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorClass, Lsn, Problem, advice};
use crate::ops::ConnectorStatus;
use crate::relay::error::PreflightError;
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::relay::wal::active_replica::report_active_replica;
use crate::relay::wal::disconnect::StreamObservation;
use crate::relay::wal::findings::{self, SchemaGuard, SlotUse, WarningLog};
use crate::relay::wal::former_slots::FormerSlots;
use crate::relay::wal::recovery_slot::hold_while_paused;
use crate::source::advisory::QueryError;
use crate::source::postgres::{LastInspection, SlotFacts, SlotSession, SourceError, StreamFacts};

/// The monitor's full check, which remembers what it has reported so as not to repeat it.
pub(super) struct SlotCheck {
    config: Arc<PostgresSettings>,
    status: ConnectorStatus,
    gaps: Gaps,
    schema_guard: SchemaGuard,
    /// The finding that must stop a stream, if any.
    preflight_error: watch::Sender<Option<StreamObservation<PreflightError>>>,
    /// The number of the stream that is checked, or 0 before the first.
    stream: u64,
    /// What the current session has last read from the catalog.
    pub(super) last_inspection: Option<LastInspection>,
    pub(super) wal_end: watch::Sender<Lsn>,
    warning_log: WarningLog,
    /// The problems of single outboxes that are on the status page.
    table_problems: Vec<Problem>,
    /// Whether a new primary has had a recovery slot during this stream. It gets no second one.
    has_held_on_primary: bool,
}

/// Whether a check has found that the stream must move to another server.
pub(super) enum Primary {
    Same,
    Moved,
}

impl SlotCheck {
    pub(super) fn new(
        config: Arc<PostgresSettings>,
        status: ConnectorStatus,
        gaps: Gaps,
        schema_guard: SchemaGuard,
        preflight_error: watch::Sender<Option<StreamObservation<PreflightError>>>,
    ) -> Self {
        Self {
            config,
            status,
            gaps,
            schema_guard,
            preflight_error,
            stream: 0,
            last_inspection: None,
            wal_end: watch::Sender::default(),
            warning_log: WarningLog::default(),
            table_problems: Vec::new(),
            has_held_on_primary: false,
        }
    }

    /// Makes the following checks apply to this stream.
    pub(super) fn follow(&mut self, stream: &CurrentStream) {
        if stream.number != self.stream {
            self.stream = stream.number;
            self.has_held_on_primary = false;
            self.warning_log.mark_logged(&stream.findings);
        }
    }

    /// Runs one check. Before the first stream, it only reports the slots and checks for gaps.
    pub(super) async fn run(&mut self, database: &dyn SlotSession) -> Result<Primary, SourceError> {
        let config = Arc::clone(&self.config);
        let source = &config.source;
        let slot = database.slot_facts(&source.slot).await?;
        let holding_slot = database.slot_facts(&source.slot.holding()).await?;
        let recovery_slot = database.slot_facts(&source.slot.recovery()).await?;
        let recovery_slot = recovery_slot.filter(SlotFacts::is_in_this_database);
        self.report_slots(slot.as_ref(), holding_slot.as_ref(), recovery_slot.as_ref());

        let wal_end = slot.as_ref().and_then(|slot| slot.server_lsn);
        self.wal_end.send_replace(wal_end.unwrap_or_default());

        self.gaps.notice_pause(database).await?;
        let holder = slot.as_ref().and_then(|slot| slot.holder.as_ref());
        if let Some(holder) = holder
            && self.status.is_on_standby()
        {
            report_active_replica(database, holder.pid, &self.status).await;
        }

        // An invalidated slot identifies the database by itself. So does the store of a process that was
        // paused before its first stream.
        let has_read = self.stream > 0 || self.status.has_stored_pause();
        let is_lost = slot.as_ref().map_or(has_read, SlotFacts::is_lost);
        let is_held = holding_slot.is_some() || recovery_slot.is_some();
        if is_lost && !is_held && self.status.desired_state().paused {
            Box::pin(hold_while_paused(&self.gaps)).await?;
        }

        // The checks for a loss must run even if the server refuses the search for a new primary.
        let mut refusal = None;
        if self.stream > 0 {
            let reason = match self.check_primary(database).await {
                Err(error) if error.is_refusal() => {
                    refusal = Some(error);
                    None
                }
                reason => reason?,
            };
            if let Some(reason) = reason {
                self.set_preflight_error(Some(reason));
                return Ok(Primary::Moved);
            }

            let facts = database
                .recheck_stream_facts(source, slot, &mut self.last_inspection)
                .await?;
            let stored = self.gaps.store().read(database).await?.about(&facts);
            self.report_abandoned_slots(database, &facts, &stored)
                .await?;
            self.check_stream(database, &facts, &stored).await?;
        }

        self.gaps.check(database).await?;
        refusal.map_or(Ok(Primary::Same), Err)
    }

    /// Reports the findings about the stream, and stops it if one of them requires that.
    async fn check_stream(
        &mut self,
        database: &dyn SlotSession,
        facts: &StreamFacts,
        stored: &Stored,
    ) -> Result<(), SourceError> {
        let config = &self.config;
        self.gaps
            .set_facts(facts, stored, findings::exclusions(facts, stored, config));

        let checked = findings::check_outboxes_isolated(facts, stored, config);
        let mut all_findings = findings::check_slot(facts, stored, config, SlotUse::InThisProcess);
        all_findings.extend(checked.findings);
        self.report_table_problems(checked.problems);
        self.warning_log.log_warnings(&all_findings);

        let error = self
            .schema_guard
            .evaluate(&all_findings, facts.slot.as_ref());
        let is_healthy = error.is_none();
        self.set_preflight_error(error);

        if is_healthy {
            self.gaps
                .mark_external_slot(database, facts, stored)
                .await?;
        }
        Ok(())
    }

    fn set_preflight_error(&self, error: Option<PreflightError>) {
        let stream = self.stream;
        let observation = error.map(|value| StreamObservation { stream, value });
        self.preflight_error.send_replace(observation);
    }

    /// Returns the reason to reconnect if the address leads to a new primary that has the slot. If it
    /// lacks the slot, the stream stays, because only this server has the waiting events. A recovery slot
    /// then keeps the events that are written on the new one.
    async fn check_primary(
        &mut self,
        database: &dyn SlotSession,
    ) -> Result<Option<PreflightError>, SourceError> {
        const FACT: &str =
            "The server has become read-only, and its address leads to a new primary";
        let source = &self.config.source;
        let Some(primary) = database.find_new_primary(source).await? else {
            self.status.set_standstill(None);
            return Ok(None);
        };

        if primary.slot_facts(&source.slot).await?.is_some() {
            self.status.set_standstill(None);
            let finding = Finding::wait(format!("{FACT}."), advice("outboxd reconnects"));
            let finding = finding.with_cause(Cause::DatabaseUnavailable);
            return Ok(PreflightError::from_findings(&[finding]));
        }

        let mut detail = format!(
            "{FACT}, which lacks replication slot {}. Its events are not sent. Once none are pending here, \
             restart outboxd, and follow the steps for a missing slot.",
            source.slot
        );
        let name = source.slot.recovery();
        let recovery_slot = primary.slot_facts(&name).await?;
        self.has_held_on_primary |= recovery_slot.is_some();
        if recovery_slot.is_some_and(|slot| slot.has_position()) {
            detail = format!(
                "{detail} Replication slot {name} holds a position there, and retains WAL."
            );
        }
        self.status
            .set_standstill(Some(Problem::new(Cause::PrimaryMoved, detail)));

        let may_hold = !self.has_held_on_primary && !source.drop_on_stop;
        if may_hold && self.gaps.has_read_system(&primary).await? {
            primary.claim_slot(&source.slot).await?;
            primary.create_named_slot(&name, source.failover).await?;
            self.has_held_on_primary = true;
        }
        Ok(None)
    }

    /// Reports the configured slot or the one that stands in for it, and the recovery slot.
    fn report_slots(
        &self,
        slot: Option<&SlotFacts>,
        holding_slot: Option<&SlotFacts>,
        recovery_slot: Option<&SlotFacts>,
    ) {
        let name = self.config.source.slot.recovery();
        let usable = recovery_slot.filter(|recovery| !recovery.is_lost());
        self.status
            .set_recovery_slot(usable.map(|recovery| (name.to_string(), recovery.view())));

        // A loss that is being repaired needs nobody, but a paused connector repairs nothing.
        let is_repaired = self.gaps.repair_state().is_some() && !self.status.desired_state().paused;
        let (name, observed) = if usable.is_some() && is_repaired {
            (Some(name), usable)
        } else if slot.is_none() && holding_slot.is_some() {
            (Some(self.config.source.slot.holding()), holding_slot)
        } else {
            (None, slot)
        };
        self.status
            .set_holding_slot(name.map(|name| name.to_string()));
        self.status
            .record_slot(observed.map(SlotFacts::view).as_ref());

        let finding = findings::check_holding_slot(holding_slot, slot, &self.config);
        let left_behind = finding.filter(|finding| finding.cause == Some(Cause::HoldingSlotLeft));
        let unused = findings::check_recovery_slot_left(slot, recovery_slot, &self.config);
        let details = left_behind
            .iter()
            .chain(&unused)
            .map(Finding::to_string)
            .collect();
        self.status
            .set_standing_problems(Cause::HoldingSlotLeft, details);
    }

    async fn report_abandoned_slots(
        &self,
        database: &dyn SlotSession,
        facts: &StreamFacts,
        stored: &Stored,
    ) -> Result<(), SourceError> {
        let former_slots = FormerSlots::find(database, self.gaps.store()).await?;
        let mut abandoned = former_slots.findings(facts, stored, &self.config.source);
        abandoned.retain(|finding| finding.cause == Some(Cause::SlotAbandoned));

        let details = abandoned.iter().map(Finding::to_string).collect();
        self.status
            .set_standing_problems(Cause::SlotAbandoned, details);
        Ok(())
    }

    /// Shows these problems on the status page, and records each one when it first appears.
    fn report_table_problems(&mut self, problems: Vec<Problem>) {
        for problem in &problems {
            if !self.table_problems.contains(problem) {
                self.status.record_problem(ErrorClass::Fatal, problem);
            }
        }

        let details = problems.iter().map(ToString::to_string).collect();
        self.status
            .set_standing_problems(Cause::TableAtRisk, details);
        self.table_problems = problems;
    }
}
