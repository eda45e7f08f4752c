//! Changes the slots as the [plan](super::plan) says, mainly after the configured one was lost.
//!
//! Without a slot, an event whose row is deleted is gone, so the loss would grow for as long as it
//! waits for a person. The recovery slot has a name of its own, because a start would stream from the
//! configured slot, and would take a holding slot for an unfinished snapshot.

use std::time::Duration;

use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::failover::apply_failover;
use super::findings::SlotUse;
use super::plan::{Move, Role, Write};
use super::situation::{History, Slots};
use super::survey::Survey;
use crate::model::finding::Finding;
use crate::model::{Cause, ErrorClass, Problem, advice};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, Stall};
use crate::relay::gaps::wal::Gaps;
use crate::source::postgres::{
    Server, SlotFacts, SlotSession, SourceError, SourceOptions, StreamFacts,
};

/// The time allowed for a look at the slot on which delivery does not depend.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes a stream's fatal error retryable if its slot is lost. The preflight then holds a position
/// before the connector waits or exits.
pub(super) async fn retry_if_lost(error: Failure, gaps: &Gaps, source: &SourceOptions) -> Failure {
    if error.class() != ErrorClass::Fatal || !error.preserves_producer() {
        return error;
    }

    match look_up_slot(gaps, source, None).await {
        Ok(Ok(slot)) if slot.as_ref().is_none_or(SlotFacts::is_lost) => Failure::NotYet(format!(
            "replication slot {} can no longer be read",
            source.slot
        )),
        _ => error,
    }
}

/// Returns the configured slot, as a new session on this server, or else on the primary, sees it.
pub(super) async fn look_up_slot(
    gaps: &Gaps,
    source: &SourceOptions,
    server: Option<&Server>,
) -> Result<Result<Option<SlotFacts>, SourceError>, Elapsed> {
    let look_up = async {
        let database = gaps.servers().connect(source, server).await?;
        database.slot_facts(&source.slot).await
    };
    timeout(LOOKUP_TIMEOUT, look_up).await
}

/// Returns the slot's history. The server is asked only for what a recovery of these slots depends on.
pub(super) async fn read_history(
    database: &dyn SlotSession,
    gaps: &Gaps,
    slots: Slots,
) -> Result<History, SourceError> {
    let mut history = History {
        position: gaps.slot_position(),
        was_held: gaps.has_held_position(),
        repair: gaps.repair_state(),
        ..History::default()
    };

    if !slots.configured.exists() {
        // A store that is unavailable or denied cannot name the system, and must not delay the position.
        let state = gaps.store().read(database).await?;
        history.may_be_same_system = !state.is_known() || gaps.has_read_system(database).await?;
        if history.was_held && !slots.recovery.exists() && state.is_known() {
            history.was_promoted = gaps.was_promoted(database).await?;
        }
    } else if slots.holding.exists() || slots.recovery.exists() {
        let now = database.observe(&gaps.store().config().source, &[]).await?;
        history.has_read_statistics = now.reads.transactions > 0;
    }
    Ok(history)
}

/// Records the loss before `setup --resume` replaces the slot. Returns a warning if that is not possible.
pub(crate) async fn record_resumption(
    database: &dyn SlotSession,
    survey: &Survey,
) -> Option<Finding> {
    let recovery = survey.config().source.slot.recovery();
    let held = database.slot_facts(&recovery).await.ok().flatten();
    let held = held.and_then(|slot| slot.confirmed_flush_lsn);

    let reason = match survey.state.failure() {
        Some(reason) => reason.to_owned(),
        None if !survey.state.is_writable() || !survey.stored.has_checkpoint() => return None,
        None => survey
            .store
            .record_loss(database, held)
            .await
            .err()?
            .to_string(),
    };
    let message = format!(
        "The loss of replication slot {} could not be recorded in {}: {reason}. If PostgreSQL crashes or fails \
         over before outboxd has started, the gap may raise no alert.",
        survey.config().source.slot,
        survey.state.place
    );
    let fix = "start outboxd, and check that `outboxd gaps list FILE` shows the gap; if not, run `outboxd audit FILE --all`";
    Some(Finding::warning(message, advice(fix)))
}

/// Returns the options for a slot that replaces the configured one, which stays a failover slot.
pub(crate) fn keep_failover(source: &SourceOptions, stream: &StreamFacts) -> SourceOptions {
    let mut source = source.clone();
    source.failover |= stream.slot.iter().any(|slot| slot.failover == Some(true));
    source
}

/// Performs the writes of a move. Apart from a lost copy, the session must have claimed the slot.
pub(crate) async fn apply_move(
    database: &dyn SlotSession,
    source: &SourceOptions,
    change: Move,
) -> Result<(), SourceError> {
    let name = |role| match role {
        Role::Configured => source.slot.clone(),
        Role::Holding => source.slot.holding(),
        Role::Recovery => source.slot.recovery(),
        Role::ConversionCopy => source.slot.conversion_copy(),
    };

    for write in change.writes() {
        match *write {
            Write::Create(slot) => {
                database
                    .create_named_slot(&name(slot), source.failover)
                    .await?;
            }
            Write::Copy { from, to } => {
                let copy = database.copy_slot(&name(from), &name(to)).await;
                copy.map_err(SourceError::retry_on_conflict)?;
            }
            Write::Failover(slot) => apply_failover(database, source, &name(slot)).await?,
            Write::Drop(slot) => database.drop_slot(&name(slot)).await?,
        }
    }
    Ok(())
}

/// Creates the recovery slot. Returns a warning if the server refuses that.
pub(super) async fn hold_position(
    database: &dyn SlotSession,
    source: &SourceOptions,
    status: &ConnectorStatus,
) -> Result<Option<Finding>, SourceError> {
    let name = source.slot.recovery();
    let detail = format!(
        "Replication slot {} is lost or missing. Creating replication slot {name} to hold a new position, \
         which waits for the open transactions to end",
        source.slot
    );
    tracing::warn!(cause = %Cause::PositionLost, "{detail}.");
    status.report_waiting(Problem::new(Cause::PositionLost, detail));
    failpoint::stall_before(Stall::HeldPosition);

    match apply_move(database, source, Move::Hold).await {
        Ok(()) => Ok(None),
        Err(error) if error.sqlstate().is_none() || error.is_shutdown() => Err(error),
        Err(error) => Ok(Some(Finding::warning(
            format!("Replication slot {name} cannot be created, so the loss is growing: {error}."),
            advice("fix the cause; each attempt to start tries again"),
        ))),
    }
}

/// Holds a position in place of a lost slot if a start would, because a paused connector runs none.
pub(super) async fn hold_while_paused(gaps: &Gaps) -> Result<(), SourceError> {
    let store = gaps.store();
    let source = &store.config().source;
    let session = gaps.servers().connect(source, None).await?;
    let database = &*session;

    // Only the current state shows a teardown.
    let is_due = async || {
        let facts = database.facts(source).await?;
        let state = store.refresh_for_start(database, &facts.stream).await?;
        let survey = Survey::read(database, store, facts, state, SlotUse::Unknown);
        let mut situation = Box::pin(survey).await?.situation;
        situation.history = read_history(database, gaps, situation.slots).await?;
        Ok::<_, SourceError>(situation.is_hold_due())
    };

    // Whoever else has the claim is dealing with the slot.
    if is_due().await? && database.claim_slot(&source.slot).await.is_ok() && is_due().await? {
        apply_move(database, source, Move::Hold).await?;
        gaps.on_position_held(database, &source.slot.recovery())
            .await?;
    }
    Ok(())
}
