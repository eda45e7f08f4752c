//! The slot that holds a new position from the loss of the configured slot until an operator resumes.
//!
//! Without a slot, an event whose row is deleted is gone, so the loss would grow for as long as it
//! waits for a person. The recovery slot has a name of its own, because earlier releases would stream
//! from the configured slot, and would take a holding slot for an unfinished snapshot.
//!
//! Creating the configured slot is the decision to resume, whoever does it. Only a session that has
//! claimed that slot creates, replaces or drops either of them.

use std::time::Duration;

use tokio::time::timeout;

use super::failover::apply_failover;
use super::findings::{SlotUse, is_copied_database};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorClass, Problem, SlotName, advice};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::exactly_once::Guarantee;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, Stall};
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::source::postgres::{
    FirstStartFacts, SlotFacts, SlotSession, SnapshotMode, SourceError, SourceOptions, StreamFacts,
};

/// The time allowed for finding out whether a stream has failed because of its slot.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether a recovery slot is on record as created, and the connector has not resumed since.
pub(crate) fn has_held_position(stream: &StreamFacts, stored: &Stored) -> bool {
    stored.is_held() && !is_copied_database(stream, stored)
}

/// Makes a stream's fatal error retryable if its slot is lost. The preflight then holds a position
/// before the connector waits or exits.
pub(super) async fn retry_if_lost(error: Failure, gaps: &Gaps, source: &SourceOptions) -> Failure {
    if error.class() != ErrorClass::Fatal || !error.preserves_producer() {
        return error;
    }

    let look_up = async {
        let database = gaps.servers().connect(source, None).await?;
        database.slot_facts(&source.slot).await
    };
    match timeout(LOOKUP_TIMEOUT, look_up).await {
        Ok(Ok(slot)) if slot.as_ref().is_none_or(SlotFacts::is_lost) => Failure::NotYet(format!(
            "replication slot {} can no longer be read",
            source.slot
        )),
        _ => error,
    }
}

/// The step of a preflight that deals with a lost slot.
pub(super) struct SlotRecovery<'p> {
    pub(super) database: &'p dyn SlotSession,
    pub(super) config: &'p PostgresSettings,
    pub(super) status: &'p ConnectorStatus,
    pub(super) gaps: &'p Gaps,
    pub(super) stream: &'p StreamFacts,
    pub(super) stored: &'p Stored,
    pub(super) related: &'p FirstStartFacts,
    pub(super) slot_use: SlotUse,
}

pub(super) enum RecoveryOutcome {
    Unchanged,
    /// A slot was created or dropped, so the server must be inspected again.
    Changed,
    /// The server has refused to hold a position.
    Refused(Finding),
}

impl SlotRecovery<'_> {
    /// Takes the next step, given the preflight's findings.
    pub(super) async fn advance(
        &self,
        findings: &[Finding],
    ) -> Result<RecoveryOutcome, SourceError> {
        let intact = self.stream.slot.as_ref().filter(|slot| !slot.is_lost());
        match (intact, &self.related.recovery_slot) {
            (Some(slot), Some(recovery)) => self.finish(slot, recovery).await,
            (Some(slot), None) => self.take_earlier_holding_slot(slot).await,
            (None, Some(recovery)) if recovery.has_position() => {
                self.keep(recovery, findings).await
            }
            (None, None)
                if self
                    .related
                    .holding_slot
                    .iter()
                    .any(SlotFacts::has_position) =>
            {
                self.take_holding_slot(findings).await
            }
            (None, None) if self.must_wait(findings) && self.may_hold().await? => self.hold().await,
            _ => Ok(RecoveryOutcome::Unchanged),
        }
    }

    /// Returns whether this database has had a recovery slot, from which the connector has not resumed.
    pub(super) fn was_held(&self) -> bool {
        self.gaps.has_held_position() && !is_copied_database(self.stream, self.stored)
    }

    /// Returns whether the settings replace the slot without an operator.
    fn starts_again(&self) -> bool {
        self.stream.slot.is_none() && self.config.source.snapshot == SnapshotMode::WhenNeeded
    }

    /// Returns whether the connector has to wait before it can replace the slot.
    fn must_wait(&self, findings: &[Finding]) -> bool {
        if self.starts_again() {
            // Exactly-once delivery tests the brokers before the snapshot takes its position.
            return findings.iter().any(Finding::is_failure)
                || Guarantee::for_wal(self.config).is_some();
        }
        findings.iter().any(Finding::is_lost_position)
    }

    /// Returns whether a slot that nobody has asked for is justified here, although it retains WAL.
    async fn may_hold(&self) -> Result<bool, SourceError> {
        let source = &self.config.source;
        let is_torn_down = self.stream.publication.is_none() || source.drop_on_stop;
        // Whoever has dropped the first recovery slot may be saving the disk.
        if is_torn_down || self.gaps.has_held_position() {
            return Ok(false);
        }

        // An invalidated slot identifies the database by itself.
        if let Some(slot) = &self.stream.slot {
            return Ok(slot.is_in_this_database());
        }
        if self.slot_use == SlotUse::Unknown && is_copied_database(self.stream, self.stored) {
            return Ok(false);
        }

        // A store that is unavailable or denied cannot name the system, and must not delay the position.
        let state = self.gaps.store().read(self.database).await?;
        Ok(!state.is_known() || self.gaps.has_read_system(self.database).await?)
    }

    async fn hold(&self) -> Result<RecoveryOutcome, SourceError> {
        let source = &self.config.source;
        let name = source.slot.recovery();

        let detail = format!(
            "Replication slot {} is lost or missing. Creating replication slot {name} to hold a new position, \
             which waits for the open transactions to end",
            source.slot
        );
        tracing::warn!(cause = %Cause::PositionLost, "{detail}.");
        self.status
            .report_waiting(Problem::new(Cause::PositionLost, detail));
        failpoint::stall_before(Stall::HeldPosition);

        let create = self.database.create_named_slot(&name, source.failover);
        match create.await {
            Ok(_) => Ok(RecoveryOutcome::Changed),
            Err(error) if error.sqlstate().is_none() || error.is_shutdown() => Err(error),
            Err(error) => Ok(RecoveryOutcome::Refused(Finding::warning(
                format!(
                    "Replication slot {name} cannot be created, so the loss is growing: {error}."
                ),
                advice("fix the cause; each attempt to start tries again"),
            ))),
        }
    }

    /// Takes over the position that a start has held before it could tell the loss from a first start.
    async fn take_holding_slot(
        &self,
        findings: &[Finding],
    ) -> Result<RecoveryOutcome, SourceError> {
        let slot = &self.config.source.slot;
        let is_lost = self.must_wait(findings) || self.was_held();
        if !is_lost || self.starts_again() || self.stored.has_unfinished_start() {
            return Ok(RecoveryOutcome::Unchanged);
        }
        self.rename(&slot.holding(), &slot.recovery()).await
    }

    /// Does the same if somebody has created the configured slot in the meantime.
    async fn take_earlier_holding_slot(
        &self,
        slot: &SlotFacts,
    ) -> Result<RecoveryOutcome, SourceError> {
        let Self { database, gaps, .. } = *self;
        let name = &self.config.source.slot;
        let follows_loss = gaps.slot_position().is_some() && !self.stored.has_unfinished_start();

        if let Some(holding) = &self.related.holding_slot
            && follows_loss
            && holding.has_position()
            && !holding.is_covered_by(slot)
            && !gaps.was_read_beyond(database, holding).await?
        {
            return self.rename(&name.holding(), &name.recovery()).await;
        }
        Ok(RecoveryOutcome::Unchanged)
    }

    async fn rename(&self, from: &SlotName, to: &SlotName) -> Result<RecoveryOutcome, SourceError> {
        let Self { database, .. } = *self;
        database.copy_slot(from, to).await?;
        apply_failover(database, &self.config.source, to).await?;
        database.drop_slot(from).await?;
        Ok(RecoveryOutcome::Changed)
    }

    /// Stores the gap that ends at the held position, and passes that position to a snapshot that is due.
    async fn keep(
        &self,
        recovery: &SlotFacts,
        findings: &[Finding],
    ) -> Result<RecoveryOutcome, SourceError> {
        let Self { database, .. } = *self;
        let source = &self.config.source;
        let name = source.slot.recovery();
        self.gaps.on_position_held(database, &name).await?;

        if !self.starts_again() || findings.iter().any(Finding::is_failure) {
            self.status
                .set_recovery_slot(Some((name.to_string(), recovery.view())));
            return Ok(RecoveryOutcome::Unchanged);
        }

        let holding_slot = source.slot.holding();
        database.drop_slot(&holding_slot).await?;
        self.rename(&name, &holding_slot).await
    }

    /// Ends the recovery once the configured slot exists again. A slot that was created by hand lacks the
    /// held events, so it is replaced by one that has them as well as all of its own.
    async fn finish(
        &self,
        slot: &SlotFacts,
        recovery: &SlotFacts,
    ) -> Result<RecoveryOutcome, SourceError> {
        let Self { database, gaps, .. } = *self;
        if slot.active || !slot.has_position() || slot.needs_conversion() {
            return Ok(RecoveryOutcome::Unchanged);
        }

        let mut source = SourceOptions::clone(&self.config.source);
        source.failover |= slot.failover == Some(true);

        if recovery.has_position() && !recovery.is_covered_by(slot) {
            // Going back would repeat all that another reader has sent since, which an operator must decide.
            if gaps.was_read_beyond(database, recovery).await? {
                return Ok(RecoveryOutcome::Unchanged);
            }
            let name = source.slot.recovery();
            gaps.on_position_held(database, &name).await?;
            replace_lost_slot(database, &source, Some(recovery)).await?;
            tracing::info!(
                "Moved replication slot {} back to the position that slot {name} has held.",
                source.slot
            );
        } else {
            release_recovery_slot(database, &source).await?;
        }
        Ok(RecoveryOutcome::Changed)
    }
}

/// Creates the configured slot at the held position, or else at the end of the WAL. The recovery slot is
/// dropped last, so an interruption loses nothing.
pub(crate) async fn replace_lost_slot(
    database: &dyn SlotSession,
    source: &SourceOptions,
    recovery: Option<&SlotFacts>,
) -> Result<(), SourceError> {
    let slot = &source.slot;
    database.drop_slot(slot).await?;

    if recovery.is_some_and(SlotFacts::has_position) {
        let copy = database.copy_slot(&slot.recovery(), slot).await;
        copy.map_err(SourceError::retry_on_conflict)?;
    } else {
        database.create_named_slot(slot, source.failover).await?;
    }

    match recovery {
        Some(_) => release_recovery_slot(database, source).await,
        None => Ok(()),
    }
}

/// Completes the configured slot, and drops the recovery slot, which must have no events of its own.
pub(crate) async fn release_recovery_slot(
    database: &dyn SlotSession,
    source: &SourceOptions,
) -> Result<(), SourceError> {
    apply_failover(database, source, &source.slot).await?;
    database.drop_slot(&source.slot.recovery()).await
}
