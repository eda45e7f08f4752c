//! Keeps a connector away from another connector's slot (rule R17).

use super::cluster::resolve_destination;
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{ConnectorIdentity, advice};
use crate::relay::error::Failure;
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

/// Returns whether the slot's reader or else its record is that of another connector.
pub(crate) fn belongs_to_another(owner: &SlotOwner, config: &PostgresSettings) -> bool {
    let own = config.identity();
    let recorded = owner.recorded.as_ref().map(|(recorded, _)| recorded);
    let other = owner.reader.as_ref().or(recorded);
    other.is_some_and(|other| own.compare(other).is_another_connector())
}

/// What a running connector has seen of the slot's other readers. That outweighs the record, which a
/// connector without a store can neither create nor update.
#[derive(Debug, Default)]
pub(super) enum SlotGuard {
    #[default]
    Unobserved,
    /// Another connector was reading the slot, and may only be restarting.
    Refused(Box<SlotOwner>),
    /// The last reader was a replica.
    Vouched,
}

impl SlotGuard {
    /// Notes the slot's reader, and returns whether this connector may use the slot.
    pub(super) fn admits(
        &mut self,
        owner: &SlotOwner,
        config: &PostgresSettings,
        has_streamed: bool,
    ) -> bool {
        let is_another = belongs_to_another(owner, config);
        match (&owner.reader, &*self) {
            (Some(_), _) if is_another => *self = Self::Refused(Box::new(owner.clone())),
            (Some(_), _) => *self = Self::Vouched,
            (None, Self::Vouched) => return true,
            (None, Self::Refused(_)) if !has_streamed && owner.recorded.is_none() => return false,
            (None, _) => {}
        }
        !is_another
    }

    /// Explains why the slot was not [admitted](Self::admits).
    pub(super) fn refusal(&self, owner: &SlotOwner, config: &PostgresSettings) -> Option<Finding> {
        let owner = match self {
            Self::Refused(earlier) if !belongs_to_another(owner, config) => earlier,
            _ => owner,
        };
        check_slot_owner(owner, config).map(to_wait)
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
            let config = store.config();
            let refusal =
                check_slot_owner(&owner, config).filter(|_| belongs_to_another(&owner, config));
            refusal.map_or(Ok(()), |refusal| Err(to_wait(refusal).into()))
        }
    }
}
