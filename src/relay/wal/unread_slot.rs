//! A slot that another tool, such as Patroni, has created, and that nobody has read yet.

use futures_util::future::BoxFuture;

use super::conversion::{TRIAL_TIMEOUT, limit_trial};
use super::situation::OlderRows;
use super::survey::Survey;
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, sql};
use crate::relay::error::Failure;
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{
    Database, Decoding, SlotOwner, SlotSession, SlotTrial, SourceError, SourceOptions, StreamFacts,
};

/// What becomes of the rows that precede such a slot, with the finding that says so.
#[derive(Default)]
pub(crate) struct OlderRowsVerdict {
    pub(in crate::relay) rows: OlderRows,
    /// Whether some of the rows may have been delivered, although there is no slot.
    pub(in crate::relay) shows_lost_slot: bool,
    pub(in crate::relay) finding: Option<Finding>,
}

/// The function that reaches this verdict. It is passed in, because it audits the topics.
pub(crate) type OlderRowsJudge =
    fn(&Survey) -> BoxFuture<'static, Result<OlderRowsVerdict, Failure>>;

/// Returns whether the slot exists, and the database has no trace of a reader. That alone is no proof,
/// and must not cause a row to be sent.
pub(super) async fn is_slot_unread(
    database: &dyn SlotSession,
    source: &SourceOptions,
    stream: &StreamFacts,
    stored: &Stored,
    owner: &SlotOwner,
    can_store: bool,
) -> Result<bool, SourceError> {
    let is_idle = stream.slot.as_ref().is_some_and(|slot| {
        slot.is_in_this_database() && !slot.active && !slot.is_lost() && !slot.needs_conversion()
    });
    if !is_idle || owner.recorded.is_some() || stored.has_position() {
        return Ok(false);
    }

    // With a store, outboxd would be on record even if the statistics have been reset.
    let now = database.observe(source, &[]).await?;
    Ok(now.is_slot_unread() || can_store && now.reads.transactions == 0)
}

/// Returns the position from which an unread slot can be read, if it has changes from before `setup`
/// created the publication. If its own position were stored first, the fix would look like a loss.
///
/// Without the marker from `setup`, the publication may have been recreated, which also erases the
/// traces of a reader. That case is left to the stream and to gap detection.
pub(super) async fn find_readable_start(
    database: &dyn SlotSession,
    source: &SourceOptions,
    stream: &StreamFacts,
    stored: &Stored,
) -> Result<Option<Lsn>, SourceError> {
    let may_be_newer = stream
        .publication
        .as_ref()
        .is_some_and(|publication| stored.is_marked && publication.older_than_slot != Some(true));
    if !may_be_newer {
        return Ok(None);
    }

    let trial = SlotTrial::open(source, database.server(), TRIAL_TIMEOUT).await?;
    if limit_trial(Box::pin(trial.decode(&source.slot, &[]))).await? != Decoding::Fails {
        return Ok(None);
    }

    let session = Database::connect_to(source, database.server()).await?;
    // Any later position would skip readable events, which needs a gap.
    limit_trial(Box::pin(session.publication_begins_at(source))).await
}

pub(super) fn unreadable_changes_finding(source: &SourceOptions, start: Lsn) -> Finding {
    let message = format!(
        "Replication slot {} has changes from before publication {} was created, which pgoutput cannot read. \
         Nobody has read the slot yet. Advancing it skips only those changes, including any events among them.",
        source.slot, source.publication
    );
    let fix = format!(
        "SELECT pg_replication_slot_advance('{}', '{start}');  -- then run outboxd check again",
        source.slot
    );
    Finding::error(message, sql(fix)).with_cause(Cause::TableNotCaptured)
}
