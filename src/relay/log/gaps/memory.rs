use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::{Gaps, Mark, Notes};
use crate::source::postgres::{
    Database, RecordedPosition, SlotFacts, SlotHistory, SlotRecord, SourceError, SourceOptions,
    StreamFacts, record_slot,
};

/// How often it is written where the slot is. A process that is killed leaves this alone behind, and
/// whoever looks for missing events then begins there.
const WRITTEN_EVERY: Duration = Duration::from_secs(3600);
/// What the last words of a process may take.
const PATIENCE: Duration = Duration::from_secs(2);

/// What outlives a process: where it left the slot, in the publication's comment. Where the role may
/// not write there, nothing is known at the next start.
impl Gaps {
    /// Looks what became of the slot since an earlier process read it, as long as this one has not.
    pub(crate) async fn recall(
        &self,
        database: &Database,
        source: &SourceOptions,
        stream: &StreamFacts,
    ) -> SlotHistory {
        if self.lock().left_at.is_some() {
            return SlotHistory::Unbroken;
        }
        let history = database.slot_history(source, stream).await;
        let history = history.unwrap_or_else(|error| {
            tracing::debug!(error = %error, "It is not known whether the slot was recreated.");
            SlotHistory::Unbroken
        });
        self.lock().recalled(match history {
            SlotHistory::LeftAt(left_at) => Some(left_at),
            SlotHistory::Unbroken | SlotHistory::Younger => None,
        });
        history
    }

    /// Writes where the slot is, if that is due: while it is read, what was written at the end of an
    /// earlier process is not true any more.
    ///
    /// # Errors
    /// When the server cannot be asked.
    pub(crate) async fn write_down(
        &self,
        database: &Database,
        source: &SourceOptions,
        stream: &StreamFacts,
    ) -> Result<(), SourceError> {
        let is_of_the_past = record(source, stream).is_some_and(|record| record.is_last);
        let at = stream.slot.as_ref().and_then(|slot| {
            let mut notes = self.lock();
            notes.is_due(is_of_the_past).then(|| notes.seen_at(slot))?
        });
        match at {
            Some(at) => record_slot(database, source, at, None).await,
            None => Ok(()),
        }
    }

    /// Writes at the end of the process where the slot is left.
    pub(crate) async fn write_last(&self, source: &SourceOptions) {
        let writing = async {
            let database = Database::connect(source).await?;
            let stream = database.stream_facts(source).await?;
            if !may_write(&stream) {
                return Ok(());
            }
            // Whatever is changed before this is written would seem to be known.
            self.look(&database, source, &stream).await?;
            let (left_at, process) = {
                let notes = self.lock();
                (notes.leaves_at(), notes.process)
            };
            match (left_at, process) {
                (Some(left_at), Some(_)) => record_slot(&database, source, left_at, process).await,
                _ => Ok(()),
            }
        };
        let written = timeout(PATIENCE, writing).await;
        let written = written.unwrap_or_else(|_| {
            let what = "it takes too long";
            Err(SourceError::NotYet(what.to_owned()))
        });
        if let Err(error) = written {
            tracing::debug!(error = %error, "It is not written where the slot was left.");
        }
    }
}

/// What stands there of the slot, if it is ours to keep.
fn record(source: &SourceOptions, stream: &StreamFacts) -> Option<SlotRecord> {
    let publication = stream.publication.as_ref()?;
    publication
        .slot_record(&source.slot)
        .filter(|_| may_write(stream))
}

fn may_write(stream: &StreamFacts) -> bool {
    let publication = stream.publication.as_ref();
    publication.is_some_and(|publication| publication.may_alter)
}

impl Notes {
    pub(super) fn recalled(&mut self, left_at: Option<RecordedPosition>) {
        self.recalled = left_at.map(|left_at| left_at.position);
        if let Some(left_at) = left_at {
            self.passed = Some(Mark {
                log_end: left_at.position,
                oldest_running: left_at.oldest_running,
                is_close: false,
            });
        }
    }

    /// What is suspected is to be found again, should the process end before it is looked into.
    fn is_due(&mut self, is_of_the_past: bool) -> bool {
        let is_old = |written: Instant| written.elapsed() >= WRITTEN_EVERY;
        let is_due = self.suspicion.is_none()
            && (is_of_the_past || !self.came.is_empty() && self.written.is_none_or(is_old));
        if is_due {
            self.written = Some(Instant::now());
        }
        is_due
    }

    fn seen_at(&self, slot: &SlotFacts) -> Option<RecordedPosition> {
        let confirmed = slot.confirmed_flush_lsn?;
        if self.recalled.is_some_and(|left_at| left_at < confirmed) {
            return None;
        }
        let known = self.passed.filter(|passed| passed.log_end <= confirmed);
        Some(match known {
            Some(passed) => passed.into(),
            None => RecordedPosition {
                position: confirmed,
                oldest_running: slot.catalog_xmin?,
            },
        })
    }

    fn leaves_at(&self) -> Option<RecordedPosition> {
        let left_at = self.left_at.filter(|_| self.suspicion.is_none())?;
        let recent = self.ahead.filter(|ahead| ahead.log_end <= left_at);
        let known = recent.or(self.passed)?;
        Some(RecordedPosition {
            position: left_at,
            ..known.into()
        })
    }
}

impl From<Mark> for RecordedPosition {
    fn from(mark: Mark) -> Self {
        Self {
            position: mark.log_end,
            oldest_running: mark.oldest_running,
        }
    }
}
