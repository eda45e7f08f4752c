//! The gaps of PostgreSQL's WAL.
//!
//! - `audit` selects a gap's rows by their transactions.
//! - `retention` looks for signs that some were deleted, and `witnesses` for the rows before them.
//! - `sample` selects those that fit the limits of an automatic audit.
//! - `forecast` reports what a start will miss.
//! - `older_rows` judges another tool's slot, and `missing_slot` a start without one, both by the `existing_rows`.
//!
//! An audit waits until the gap's writers have ended. The result stays unknown if the outboxes' witnesses
//! are gone, or if the period may have events without a row. The server's statistics add doubt, and stand in
//! for the witnesses of an outbox that has none.
//!
//! A server that was restarted during the gap may be a restored copy, which reuses transaction IDs,
//! so the rows are then selected by their times. The audit after a kill or a change of the
//! publication still uses the IDs, but leaves the period unverified.
//!
//! A gap also closes once Debezium's offset has reached the slot's position. If the topics cannot
//! be read, the rows are compared with the events that this process has streamed, unless any was
//! updated.

mod audit;
mod existing_rows;
mod forecast;
mod missing_slot;
mod older_rows;
mod retention;
mod sample;
mod witnesses;

pub(crate) use forecast::{ExpectedGap, GapForecast};
pub(crate) use missing_slot::review_missing_slot;
pub(crate) use older_rows::{judge_older_rows, review_older_rows};

use super::audit::{AuditAttempt, GapAudit};
use super::list::GapList;
use super::resolver::{AuditPermit, AuditedLog};
use crate::config::{PostgresSettings, Settings};
use crate::relay::audit::MissingEvent;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{AuditResult, Dismissal, Gap, routing_hash};
use crate::relay::gaps::wal::{Gaps, State, Stored, WalStore};
use crate::relay::wal::{Outcome, Refusal, Survey};
use crate::source::postgres::Database;
use audit::{Auditor, wait_for_writers};

impl GapList {
    pub(crate) fn from_state(config: &PostgresSettings, state: &State) -> Self {
        let source = &config.source;
        let mut list = Self::new(
            &state.stored.gaps,
            routing_hash(config, &source.tables),
            state.finding(source),
        );
        list.is_unreadable = !state.is_known();
        list.with_lost_slot(state.stored.is_held())
    }
}

pub(super) async fn list(config: &PostgresSettings) -> Result<GapList, Failure> {
    let database = Database::connect(&config.source).await?;
    let state = WalStore::for_command(config).read(&database).await?;
    match state.wait() {
        Some(unavailable) => Err(unavailable.into()),
        None => Ok(GapList::from_state(config, &state)),
    }
}

pub(super) async fn forecast(config: &PostgresSettings) -> Result<GapForecast, Failure> {
    let database = Database::connect(&config.source).await?;
    let store = WalStore::for_command(config);
    let facts = database.facts(&config.source).await?;
    let mut survey = Survey::for_command(&database, &store, facts).await?;
    if let Some(unavailable) = survey.state.wait() {
        return Err(unavailable.into());
    }
    let outcome = survey.rehearse(&database).await;

    let mut forecast = GapForecast::of_wal(&database, &survey).await?;
    // The gaps of such a connector are in another state, or begin once it is repaired.
    let is_undetermined = matches!(
        outcome,
        Outcome::Refuse(
            Refusal::OtherConnector
                | Refusal::UnfinishedConversion
                | Refusal::FormerPublication
                | Refusal::LostPredecessor
                | Refusal::LostSlot
        )
    );
    let is_explained = !survey.stored.gaps.open.is_empty()
        || forecast.expected.iter().any(|gap| !gap.is_routine());
    if (is_undetermined || !survey.unknown.is_empty()) && !is_explained {
        let reason = "it will be refused, or cannot be examined; `outboxd check FILE` says why";
        forecast.expected.push(ExpectedGap::undetermined(reason));
    }
    Ok(forecast)
}

pub(super) async fn audit(
    config: &PostgresSettings,
    gap: &Gap,
    on_missing: &mut dyn FnMut(MissingEvent),
) -> Result<AuditAttempt, Failure> {
    if let Some(reason) = wait_for_writers(config, gap, false).await? {
        return Ok(AuditAttempt::Waiting(reason));
    }
    let result = Box::pin(GapAudit::of_wal(config, gap, Auditor::Command, on_missing)).await?;
    Ok(AuditAttempt::Done(Box::new(result)))
}

/// Returns `false` if the gap has been extended since it was read.
pub(super) async fn close(config: &PostgresSettings, gap: &Gap) -> Result<bool, Failure> {
    let database = Database::connect(&config.source).await?;
    let is_unchanged = |open: &Gap| open.id == gap.id && open.until_xid == gap.until_xid;
    let close = |stored: &mut Stored| {
        if stored.gaps.all().any(is_unchanged) {
            stored.gaps.close(gap.id);
        }
    };

    let stored = WalStore::for_command(config)
        .update(&database, close)
        .await?;
    Ok(stored.gaps.all().all(|open| open.id != gap.id))
}

/// Returns whether the gap was open.
pub(super) async fn dismiss(
    config: &PostgresSettings,
    dismissal: Dismissal,
) -> Result<bool, Failure> {
    let database = Database::connect(&config.source).await?;
    let mut was_open = false;
    let dismiss = |stored: &mut Stored| was_open |= stored.gaps.dismiss(dismissal.clone());
    WalStore::for_command(config)
        .update(&database, dismiss)
        .await?;
    Ok(was_open)
}

/// The gaps of a connector that is running.
#[derive(Clone)]
pub(in crate::relay) struct WalGaps {
    pub(in crate::relay) config: PostgresSettings,
    pub(in crate::relay) gaps: Gaps,
}

impl AuditedLog for WalGaps {
    fn settings(&self) -> &Settings {
        &self.config
    }

    fn routing(&self) -> u32 {
        routing_hash(&self.config, &self.config.source.tables)
    }

    fn can_store(&self) -> bool {
        self.gaps.can_store()
    }

    async fn open_gaps(&self) -> Vec<Gap> {
        self.gaps.open_gaps().await
    }

    async fn wait_until_explained(&self, gap: &Gap) {
        self.gaps.wait_until_explained(gap).await;
    }

    async fn wait_until_auditable(&self, gap: &Gap) -> Result<Option<String>, Failure> {
        wait_for_writers(&self.config, gap, true).await
    }

    async fn audit(&self, gap: &Gap, permit: AuditPermit) -> Result<GapAudit, Failure> {
        let auditor = Auditor::Stream(&self.gaps, permit);
        Box::pin(GapAudit::of_wal(&self.config, gap, auditor, &mut drop)).await
    }

    async fn replace(&self, old: &Gap, new: Option<&Gap>) -> Result<bool, Failure> {
        Ok(self.gaps.replace(old, new).await?)
    }

    async fn add_unverified(&self, gap: &Gap, result: &AuditResult) -> Result<Gap, Failure> {
        Ok(self.gaps.add_unverified(gap, result).await?)
    }
}
