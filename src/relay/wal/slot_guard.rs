//! Keeps a connector away from another connector's slot (rule R17).

use super::cluster::resolve_destination;
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{ConnectorIdentity, advice};
use crate::relay::error::{Failure, PreflightError};
use crate::relay::gaps::wal::{Place, Stored, WalStore};
use crate::relay::peers::{Resource, to_wait};
use crate::relay::recovery_command::command;
use crate::source::postgres::{SlotOwner, SlotSession, SourceError};

const SEPARATION: &str = "give this connector its own name, slot.name and publication.name";

/// Looks up the slot's connector, without the differences that only seem to matter.
pub(crate) async fn find_slot_owner(
    database: &dyn SlotSession,
    store: &WalStore,
) -> Result<SlotOwner, SourceError> {
    let config = store.config();
    let source = &config.source;
    let own = config.identity();
    let mut owner = database.slot_owner(source).await?;

    // The publication's comment is out of date if the role cannot write it.
    let state = store.read(database).await?;
    if let Some(recorded) = state.stored.owner.clone()
        && matches!(state.place, Place::StatePublication(_) | Place::Topic(_))
        && database.slot_facts(&source.slot).await?.is_some()
    {
        owner.recorded = Some((recorded, state.place.to_string()));
    }
    owner.is_recorded_exactly = owner
        .recorded
        .iter()
        .any(|(other, _)| other.is_replica_of(&own));

    let recorded = owner.recorded.as_mut().map(|(recorded, _)| recorded);
    for other in owner.reader.iter_mut().chain(recorded) {
        let mut predecessor = config.predecessor.iter();
        if predecessor.any(|deleted| !deleted.compare(other).name && own.compare(other).name) {
            other.assume_settings_of(&own);
        } else if own.compare(other).destination {
            recognise_destination(other, &state.stored, config).await;
        }
    }
    Ok(owner)
}

/// Gives another identity this connector's destination, if its addresses have led to the same cluster.
pub(super) async fn recognise_destination(
    other: &mut ConnectorIdentity,
    stored: &Stored,
    config: &PostgresSettings,
) {
    let own = config.identity();
    if let Some(known) = stored.gaps.cluster
        && known.configured == other.destination()
        && known.configured != own.destination()
        && resolve_destination(config).await == Some(known.resolved)
    {
        other.assume_destination_of(&own);
    }
}

/// Compares the connector with the slot's reader or, if that does not identify itself, with the
/// connector on record.
pub(crate) fn check_slot_owner(owner: &SlotOwner, config: &PostgresSettings) -> Option<Finding> {
    let (source, own) = (&config.source, config.identity());
    let slot = Resource {
        name: format!("replication slot {}", source.slot),
        separation: SEPARATION,
    };
    let by_reader = (owner.reader_pid).and_then(|pid| {
        slot.judge(
            &own,
            owner.reader.as_ref(),
            &format!("server process {pid}"),
        )
    });
    let (None, Some((recorded, place))) = (&owner.reader, &owner.recorded) else {
        return by_reader;
    };
    let location = format!("according to {place}");
    match slot.judge(&own, Some(recorded), &location) {
        Some(refusal) if refusal.severity == Severity::Error => Some(Finding {
            mend: Some(advice(format!(
                "if this connector replaces the other one, run `{}`; otherwise, {SEPARATION}",
                command(config, "setup", "--apply --take-over")
            ))),
            ..refusal
        }),
        by_record => by_reader.or(by_record),
    }
}

/// What a running connector has seen of the slot's other readers. That outweighs the record, which a
/// connector without a store can neither create nor update.
#[derive(Debug, Default)]
pub(super) enum SlotGuard {
    #[default]
    Unobserved,
    /// Another connector was reading the slot, and may only be restarting.
    Refused(Finding),
    /// The last reader was a replica.
    Vouched,
}

impl SlotGuard {
    /// Returns the warning about a lesser difference, if there is one.
    ///
    /// # Errors
    /// Fails if the slot belongs to another connector.
    pub(super) fn admit(
        &mut self,
        owner: &SlotOwner,
        config: &PostgresSettings,
        has_streamed: bool,
    ) -> Result<Option<Finding>, Failure> {
        let finding = check_slot_owner(owner, config);
        let is_refusal = |finding: &Finding| finding.severity == Severity::Error;
        let mut refusal = finding.clone().filter(is_refusal);
        match (&owner.reader, &*self) {
            (Some(_), _) => *self = refusal.clone().map_or(Self::Vouched, Self::Refused),
            (None, Self::Vouched) => refusal = None,
            (None, Self::Refused(earlier)) if !has_streamed && owner.recorded.is_none() => {
                refusal = Some(earlier.clone());
            }
            (None, _) => {}
        }
        match PreflightError::from_findings(refusal.map(to_wait).as_slice()) {
            Some(error) => Err(error.into()),
            None => Ok(finding.filter(|it| !is_refusal(it))),
        }
    }
}

/// Puts the connector on record, if it is not yet.
///
/// # Errors
/// Fails if another connector has created the first record since `owner` was read.
pub(super) async fn record_owner(
    database: &dyn SlotSession,
    owner: &SlotOwner,
    store: &WalStore,
) -> Result<(), Failure> {
    match &owner.recorded {
        Some(_) if owner.is_recorded_exactly => Ok(()),
        Some(_) => Ok(store.record_owner(database, true).await?),
        None => {
            store.record_owner(database, false).await?;
            let owner = find_slot_owner(database, store).await?;
            SlotGuard::default()
                .admit(&owner, store.config(), false)
                .map(drop)
        }
    }
}
