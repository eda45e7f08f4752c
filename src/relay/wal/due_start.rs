//! What a first start that is due or unfinished will deliver, for the commands that list pending events.

use super::debt::own_conditions;
use super::survey::Survey;
use crate::config::PostgresSettings;
use crate::model::Xid;
use crate::relay::gaps::wal::SnapshotExtent;
use crate::source::postgres::{SlotSession, SourceError};
use crate::source::table::RowCondition;

/// The events of a first start: the rows of its snapshot, and then those in its holding slot.
pub(crate) struct DueStart {
    pub(crate) snapshot: Option<DueSnapshot>,
    /// The connector's settings with the name of the holding slot, if that has a position.
    pub(in crate::relay) holding: Option<PostgresSettings>,
}

/// A snapshot that has yet to begin, or to end. An interrupted one has all of its rows to send again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DueSnapshot {
    /// The oldest transaction whose rows are sent, if `snapshot.mode=no_data` leaves out the others.
    pub(super) since: Option<Xid>,
}

impl DueStart {
    /// Returns `None` unless [a first start is due](super::situation::Situation::is_first_start_due), or
    /// the existing slot is owed a snapshot.
    pub(crate) async fn find(
        database: &dyn SlotSession,
        survey: &Survey,
    ) -> Result<Option<Self>, SourceError> {
        if !survey.situation.is_first_start_due() && !survey.situation.owes_snapshot() {
            return Ok(None);
        }

        let config = survey.config();
        let awaited_since = database.read_wait_marker(&config.source).await?;
        let snapshot = match SnapshotExtent::select(config.source.snapshot, awaited_since) {
            SnapshotExtent::None => None,
            SnapshotExtent::SinceWait => Some(DueSnapshot {
                since: awaited_since,
            }),
            SnapshotExtent::All => Some(DueSnapshot { since: None }),
        };

        // A slot cannot be read without its publication.
        let is_held =
            survey.situation.slots.holding.has_position() && survey.situation.has_publication;
        let holding = is_held.then(|| {
            let mut holding = config.clone();
            holding.source.slot = config.source.slot.holding();
            holding
        });
        Ok(Some(Self { snapshot, holding }))
    }
}

impl DueSnapshot {
    /// Returns the conditions that leave out some of the published rows.
    pub(crate) fn conditions(self, config: &PostgresSettings) -> Vec<RowCondition> {
        own_conditions(config, self.since)
    }
}
