//! The preflight that runs before each stream.

use std::time::Duration;

use super::conversion::check_external_slot;
use super::findings;
use super::findings::conversion::{check_unfinished_conversion, unconverted_slot};
use super::findings::{AwaitedTable, SchemaGuard, SlotUse, WarningLog};
use super::first_start::{FirstStart, PendingSnapshot};
use super::former_publication::FormerPublication;
use super::former_slots::FormerSlots;
use super::monitor::ServerMonitor;
use super::recovery_slot::{RecoveryOutcome, SlotRecovery};
use super::slot_guard::{SlotGuard, find_slot_owner, record_owner};
use super::standby::stand_by;
use super::unread_slot::{check_unread_slot, is_slot_unread};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, Problem};
use crate::ops;
use crate::relay::error::{Failure, PreflightError};
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::source::postgres::{
    Facts, FirstStartFacts, OutboxFacts, Server, SlotFacts, SlotOwner, SlotSession, SourceError,
    StreamFacts,
};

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
    /// The state that was stored at the inspection.
    pub(crate) stored: Stored,
    /// Existing rows that must be sent first. If set, the slot has not been created yet.
    pub(crate) pending_snapshot: Option<PendingSnapshot>,
    /// The findings, whose warnings have already been logged.
    pub(crate) findings: Vec<Finding>,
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
    pub(super) slot_use: SlotUse,
    /// Whether this process has watched another instance read the slot.
    pub(super) has_stood_by: &'p mut bool,
    /// The PID of the previous stream's server process.
    pub(super) last_backend_pid: Option<i32>,
}

/// A state of the server in which no finding prevents streaming.
struct Inspection {
    facts: Facts,
    stored: Stored,
    first_start: FirstStartFacts,
    owner: SlotOwner,
    findings: Vec<Finding>,
    awaited: Option<AwaitedTable>,
    /// The reason to wait, if the stored state is unavailable. The slot does not exist then.
    unavailable: Option<Finding>,
}

impl WalPreflight<'_, '_> {
    /// Checks the server, and creates the publication and slot if they are missing and may be created.
    ///
    /// Waits while another instance reads the slot, or while the first outbox is awaited.
    ///
    /// # Errors
    /// Fails if a finding prevents streaming. Nothing is created then, except to stand in for a lost slot.
    pub(super) async fn run(mut self) -> Result<PreparedStream, Failure> {
        let Self {
            config,
            status,
            gaps,
            ..
        } = self;
        let options = &config.source;
        let database = gaps.servers().connect(options, None).await?;

        let mut has_waited_for_slot = false;
        let mut is_takeover = false;
        let inspection = loop {
            let Some(inspection) = self.inspect(&*database, has_waited_for_slot).await? else {
                continue;
            };
            let stream = &inspection.facts.stream;

            if let Some(unavailable) = inspection.unavailable.clone() {
                self.first_start
                    .holding_slot
                    .hold_provisionally(&*database)
                    .await?;
                return Err(unavailable.into());
            } else if let Some(awaited) = &inspection.awaited {
                self.first_start
                    .wait_for_table(
                        &*database,
                        stream,
                        &inspection.stored,
                        &inspection.first_start,
                        awaited,
                    )
                    .await?;
            } else if let Some(holder) = stream.slot.as_ref().and_then(|slot| slot.holder.as_ref())
            {
                let is_last_stream = matches!(self.slot_use, SlotUse::InThisProcess)
                    && self.last_backend_pid == Some(holder.pid);
                *self.has_stood_by |= !is_last_stream;
                stand_by(
                    &*database,
                    self.monitor,
                    config,
                    holder,
                    self.last_backend_pid,
                    status,
                )
                .await?;
                status.wait_for_latest_changes().await;
                has_waited_for_slot = true;
                is_takeover = holder.is_relay();
            } else {
                break inspection;
            }
        };

        let server = database.server().clone();
        let stream = &inspection.facts.stream;
        let mut pending_snapshot = None;
        if let Some(slot) = &stream.slot {
            self.take_over_slot(&*database, slot, &inspection).await?;
            self.start_gap_detection(&*database, is_takeover).await?;
        } else {
            let first_start = self.first_start.run(
                database,
                stream,
                &inspection.stored,
                &inspection.first_start,
            );
            pending_snapshot = first_start.await?;
            if pending_snapshot.is_none() {
                gaps.on_slot_created();
                let database = gaps.servers().connect(options, Some(&server)).await?;
                self.start_gap_detection(&*database, is_takeover).await?;
            }
        }

        let Inspection {
            facts,
            stored,
            findings,
            ..
        } = inspection;
        let confirmed = facts.stream.slot.and_then(|slot| slot.confirmed_flush_lsn);
        let configured_timeout = facts.server.wal_sender_timeout();
        Ok(PreparedStream {
            server,
            wal_sender_timeout: configured_timeout.unwrap_or(WAL_SENDER_TIMEOUT),
            wal_sender_timeout_override: configured_timeout.is_none().then_some(WAL_SENDER_TIMEOUT),
            confirmed,
            start: confirmed.or(gaps.slot_position()).unwrap_or_default(),
            tables: facts.stream.tables,
            stored,
            pending_snapshot,
            findings,
        })
    }

    /// Inspects and judges the server. If the slot does not exist, the session has then claimed it.
    /// Returns `None` if it has changed a slot, and must be repeated.
    async fn inspect(
        &mut self,
        database: &dyn SlotSession,
        has_waited_for_slot: bool,
    ) -> Result<Option<Inspection>, Failure> {
        let Self {
            config,
            status,
            gaps,
            slot_use,
            ..
        } = *self;
        let options = &config.source;
        let (mut facts, is_claimed) = inspect_and_claim(database, config, status).await?;

        let store = gaps.store();
        let state = store.refresh_for_start(database, &facts.stream).await?;
        let mut stored = state.about(&facts.stream);
        let has_slot = facts
            .stream
            .slot
            .as_ref()
            .is_some_and(|slot| !slot.is_lost());
        if let Some(unavailable) = state.wait().filter(|_| has_slot) {
            return Err(unavailable.into());
        }

        let mut former_slots = FormerSlots::find_for_start(database, store, &facts.stream).await?;
        if state.wait().is_none()
            && former_slots
                .continue_from_predecessor(database, &facts.stream, &stored, store)
                .await?
        {
            facts = database.facts(options).await?;
            stored = store.read(database).await?.about(&facts.stream);
            former_slots = FormerSlots::find(database, store).await?;
        }
        let first_start = database.first_start_facts(options).await?;
        let stream = &facts.stream;

        // This comes first, because the fixes of other findings would alter the owner's publication.
        let owner = find_slot_owner(database, store).await?;
        let has_streamed = slot_use == SlotUse::InThisProcess;
        let difference = self.slot_guard.admit(&owner, config, has_streamed)?;
        let mut readers = owner.reader.iter();
        let has_rival = readers.any(|reader| reader.compare(&config.identity()).affects_events());
        let rivalry = difference.as_ref().filter(|_| has_rival);
        status.set_replica_difference(rivalry.map(Finding::to_string));

        refuse_unconverted_slot(database, &facts, &stored, &first_start, config).await?;
        if first_start.conversion_copy.iter().any(SlotFacts::is_lost) {
            // The stored position remains as evidence, and a recovery slot may need the place.
            database.drop_slot(&options.slot.conversion_copy()).await?;
        }

        // The other fixes would give up the events that only the former publication has.
        let former_publication = FormerPublication::find(database, store, stream, &stored).await?;
        if let Some(former) = &former_publication {
            if let Some(refusal) = former.check(stream, options) {
                return Err(refusal.into());
            }
            if stream.slot.as_ref().is_some_and(|slot| !slot.active) {
                former.hand_over(database, stream, store).await?;
            }
        }

        // A standby must judge a missing slot like the instance that was reading it.
        let slot_use = if *self.has_stood_by && !options.drop_on_stop {
            SlotUse::InThisProcess
        } else {
            slot_use
        };
        let mut all_findings =
            findings::check_start_isolated(&facts, &stored, &first_start, config, slot_use);
        all_findings.extend(state.finding(options).filter(|_| !store.can_store()));
        all_findings.extend(former_slots.findings(stream, &stored, options));
        all_findings
            .extend(difference.filter(|_| !has_waited_for_slot || owner.reader_pid.is_some()));

        let awaited = AwaitedTable::find(&facts, &first_start, config);
        gaps.set_facts(
            stream,
            &stored,
            findings::exclusions(stream, &stored, config),
        );
        self.first_start
            .on_inspected(stream, &stored, awaited.is_some());
        gaps.check(database).await?;
        gaps.store_interruption(database).await;

        let recovery = SlotRecovery {
            database,
            config,
            status,
            gaps,
            stream,
            stored: &stored,
            related: &first_start,
            slot_use,
        };
        if is_claimed {
            let outcome = Box::pin(recovery.advance(&all_findings)).await?;
            if stream.slot.as_ref().is_some_and(SlotFacts::has_position) {
                database.release_claim().await?;
            }
            match outcome {
                RecoveryOutcome::Unchanged => {}
                RecoveryOutcome::Changed => return Ok(None),
                RecoveryOutcome::Refused(warning) => all_findings.push(warning),
            }
        }
        findings::add_recovery_slot(
            &mut all_findings,
            stream.slot.as_ref(),
            first_start.recovery_slot.as_ref(),
            recovery.was_held(),
            config,
        );

        if gaps.slot_position().is_none() {
            all_findings.extend(
                check_unrecorded_slot(database, config, stream, &stored, &owner, gaps).await?,
            );
        }

        self.warning_log.log_warnings(&all_findings);
        let mut notes = findings::describe_ignored_tables(stream);
        notes.extend(former_slots.unknown.iter().map(Finding::to_string));
        self.warning_log.log_notes(notes);
        if let Some(error) = self
            .schema_guard
            .evaluate(&all_findings, stream.slot.as_ref())
        {
            return Err(error.into());
        }
        Ok(Some(Inspection {
            facts,
            stored,
            first_start,
            owner,
            findings: all_findings,
            awaited,
            unavailable: state.wait(),
        }))
    }

    /// Puts an existing slot on record, and finishes a first start that was interrupted at its end.
    async fn take_over_slot(
        &mut self,
        database: &dyn SlotSession,
        slot: &SlotFacts,
        inspection: &Inspection,
    ) -> Result<(), Failure> {
        let stream = &inspection.facts.stream;

        // Any other holding slot may have the only copy of some events, and is reported instead.
        let holding_slot = inspection.first_start.holding_slot.as_ref();
        if holding_slot.is_some_and(|holding_slot| holding_slot.is_covered_by(slot)) {
            self.first_start.holding_slot.release(database).await?;
        }

        self.gaps
            .mark_external_slot(database, stream, &inspection.stored)
            .await?;
        let store = self.gaps.store();
        if store.can_store() {
            record_owner(database, &inspection.owner, store).await?;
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

/// Checks a slot for which no position is stored, so that gap detection cannot judge it.
async fn check_unrecorded_slot(
    database: &dyn SlotSession,
    config: &PostgresSettings,
    stream: &StreamFacts,
    stored: &Stored,
    owner: &SlotOwner,
    gaps: &Gaps,
) -> Result<Option<Finding>, Failure> {
    if is_slot_unread(database, &config.source, stream, stored, owner).await? {
        // A slot that cannot be tried is left to the stream.
        if let Ok(Some(refusal)) =
            Box::pin(check_unread_slot(database, config, stream, stored)).await
        {
            return Err(refusal.into());
        }
        gaps.on_unread_slot();
    }

    let is_younger =
        stored.is_marked && matches!(database.is_slot_younger(&config.source).await, Ok(true));
    Ok(findings::younger_slot_warning(stream, config).filter(|_| is_younger))
}

/// Fails while the events are in a slot of another plug-in, or in the copy of an unfinished conversion.
/// Nothing may be created or stored then, because Debezium may have to read the slot again.
async fn refuse_unconverted_slot(
    database: &dyn SlotSession,
    facts: &Facts,
    stored: &Stored,
    first_start: &FirstStartFacts,
    config: &PostgresSettings,
) -> Result<(), Failure> {
    let refusals =
        if let Some(unfinished) = check_unfinished_conversion(first_start, stored, config) {
            vec![unfinished]
        } else if unconverted_slot(&facts.stream).is_some() {
            findings::check_start(facts, stored, first_start, config, SlotUse::Unknown)
        } else if first_start.original_slot.is_some() {
            // A copy that cannot be tried, as without a free slot, is left to the stream and gap detection.
            let trial =
                check_external_slot(database, &facts.stream, stored, first_start, &config.source);
            Vec::from_iter(Box::pin(trial).await.ok().flatten())
        } else {
            Vec::new()
        };

    PreflightError::from_findings(&refusals).map_or(Ok(()), |error| Err(error.into()))
}

/// Returns the server's state, and whether the session has claimed the slot because it may have to
/// be created or replaced.
async fn inspect_and_claim(
    database: &dyn SlotSession,
    config: &PostgresSettings,
    status: &ops::ConnectorStatus,
) -> Result<(Facts, bool), SourceError> {
    let options = &config.source;
    let report_wait = |reason: &str| {
        status.report_waiting(Problem::new(Cause::StartBlocked, reason));
        tracing::warn!(cause = %Cause::StartBlocked, "{reason}");
    };

    // Facts about the slot stay valid only if no other slot was standing in for it before they were read.
    let has_stand_in = database
        .slot_facts(&options.slot.holding())
        .await?
        .is_some()
        || database
            .slot_facts(&options.slot.recovery())
            .await?
            .is_some();
    let facts = database.inspect(options, &report_wait).await?;

    let is_settled = |slot: &SlotFacts| !slot.is_lost() && (slot.active || !has_stand_in);
    if facts.stream.slot.as_ref().is_some_and(is_settled) {
        return Ok((facts, false));
    }

    database.claim_slot(&options.slot).await?;
    // The previous holder of the claim may have created everything.
    Ok((database.facts(options).await?, true))
}
