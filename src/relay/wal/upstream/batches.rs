//! Requests the batches of one round, and passes their messages on.
//!
//! The server decodes the next batch while this one is received, and holds both until they are read.

use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::model::{Lsn, SlotName};
use crate::source::postgres::{
    Batch, BatchOwner, BatchRefusal, CopyFacts, SlotServer, SourceError, SourceOptions,
};

/// The longest round.
const MAX_ROUND: Duration = Duration::from_secs(30);
/// The least room for the last record of a batch, which can end after the position that was asked for.
const MIN_STANDBY_MARGIN: u64 = 1 << 20;

/// The times of a round. The first three count from its start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoundTimes {
    /// No batch is requested whose sending would begin later.
    pub(crate) last_batch: Duration,
    /// No transaction is begun later.
    pub(crate) last_transaction: Duration,
    /// The round fails. Nothing shows meanwhile that the server still hears the stream, so this must come
    /// before a standby could have the slot (rule R3).
    pub(crate) limit: Duration,
    /// The timeout for requesting a batch.
    pub(crate) request: Duration,
    /// The longest wait for the broker (rule R11).
    pub(crate) stall: Duration,
}

impl RoundTimes {
    pub(crate) fn new(wal_sender_timeout: Duration) -> Self {
        let limit = MAX_ROUND.min(wal_sender_timeout * 3 / 4);
        Self {
            last_batch: limit / 2,
            last_transaction: limit * 3 / 4,
            limit,
            request: limit / 6,
            stall: limit / 3,
        }
    }
}

/// Where the batches of one stream come from.
#[derive(Clone)]
pub(crate) struct BatchSource {
    pub(crate) servers: Arc<dyn SlotServer>,
    pub(crate) options: SourceOptions,
    pub(crate) owner: BatchOwner,
    pub(crate) times: RoundTimes,
}

/// A batch that the server has been asked for.
pub(crate) struct Requested {
    batch: Box<dyn Batch>,
    start: Lsn,
    end: Lsn,
    /// Whether it reaches as far as a batch could when it was requested.
    is_last: bool,
}

/// Why a round has no more batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoundEnd {
    /// The backlog remains, and another round may take it.
    Interrupted,
    /// The stream is now the better way to read.
    Finished,
}

/// Why no batch was requested.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoBatch {
    #[error(transparent)]
    Refused(#[from] BatchRefusal),
    #[error("too little WAL can be read")]
    SmallBacklog,
    #[error("an old transaction would make each batch decode much WAL again")]
    Costly,
    #[error("the server has not answered in time")]
    Slow,
    #[error(transparent)]
    Failed(#[from] SourceError),
}

impl BatchSource {
    /// Requests the first batch. The stream has had every transaction before `position`.
    pub(crate) async fn request_first(&self, position: Lsn) -> Result<Requested, NoBatch> {
        let request = async {
            let batch = self.open(&self.options.slot).await?;
            let start = position.max(batch.facts().confirmed);
            if self.limit(batch.facts()).bytes_since(start) < self.options.batch_bytes {
                return Err(NoBatch::SmallBacklog);
            }

            let overlap = start.bytes_since(batch.facts().restart);
            self.request(batch, start, overlap).await
        };
        let outcome = timeout(self.times.request, request).await;
        outcome.unwrap_or(Err(NoBatch::Slow))
    }

    /// Requests the batch after one that the server has decoded, and whose copy is therefore at its end.
    async fn request_next(&self, copy: SlotName, began_at: Lsn) -> Result<Requested, NoBatch> {
        let request = async {
            let batch = self.open(&copy).await?;
            let start = batch.facts().confirmed;
            if self.limit(batch.facts()) <= start {
                return Err(NoBatch::SmallBacklog);
            }

            // The copy gives up the previous batch's WAL only with the request.
            let overlap = began_at.bytes_since(batch.facts().restart);
            self.request(batch, start, overlap).await
        };
        let outcome = timeout(self.times.request, request).await;
        outcome.unwrap_or(Err(NoBatch::Slow))
    }

    async fn open(&self, original: &SlotName) -> Result<Box<dyn Batch>, NoBatch> {
        let open = self
            .servers
            .open_batch(&self.options, &self.owner, original);
        Ok(open.await??)
    }

    /// `overlap` is the WAL before `start` that the server has to decode again. A larger batch makes up for some.
    async fn request(
        &self,
        mut batch: Box<dyn Batch>,
        start: Lsn,
        overlap: u64,
    ) -> Result<Requested, NoBatch> {
        let usual_size = self.options.batch_bytes;
        if overlap > 4 * usual_size {
            return Err(NoBatch::Costly);
        }
        let size = overlap.clamp(usual_size, 2 * usual_size);

        // A short remainder is not worth a batch of its own.
        let limit = self.limit(batch.facts());
        let is_last = limit.bytes_since(start) < size + usual_size / 2;
        let end = if is_last {
            limit
        } else {
            Lsn::new(start.offset() + size)
        };

        batch.request(start, end).await?;
        Ok(Requested {
            batch,
            start,
            end,
            is_last,
        })
    }

    /// Returns the furthest end of a batch.
    fn limit(&self, facts: &CopyFacts) -> Lsn {
        let Some(standbys) = facts.standbys else {
            return facts.wal_end;
        };
        let margin = MIN_STANDBY_MARGIN.max(self.options.batch_bytes / 16);
        Lsn::new(standbys.offset().saturating_sub(margin)).min(facts.wal_end)
    }

    /// Passes on the messages of one batch after another.
    pub(super) async fn read(
        self,
        first: Requested,
        sender: mpsc::Sender<BytesMut>,
    ) -> Result<RoundEnd, SourceError> {
        let last_batch = Instant::now() + self.times.last_batch;
        let mut current = first;
        let mut is_dense = false;
        let mut received_at = Instant::now();
        loop {
            let mut chunk = current.batch.receive().await?;
            // If this batch takes as long as the last, the next one is sent only from then on.
            let next_due_at = Instant::now() + received_at.elapsed();
            received_at = Instant::now();

            let next = if current.is_last || is_dense {
                Break(RoundEnd::Finished)
            } else if next_due_at >= last_batch {
                Break(RoundEnd::Interrupted)
            } else {
                let copy = current.batch.facts().name.clone();
                match self.request_next(copy, current.start).await {
                    Ok(next) => Continue(next),
                    Err(reason) => Break(end_after(reason)?),
                }
            };

            let mut bytes = 0;
            while let Some(messages) = chunk {
                bytes += messages.len() as u64;
                if sender.send(messages).await.is_err() {
                    return Ok(RoundEnd::Finished);
                }
                chunk = current.batch.receive().await?;
            }
            is_dense = bytes > current.end.bytes_since(current.start);

            match next {
                Continue(next) => current = next,
                Break(_) if is_dense => return Ok(RoundEnd::Finished),
                Break(end) => return Ok(end),
            }
        }
    }
}

/// Returns how a round ends after the current batch, if there is no next one.
///
/// # Errors
/// Fails if even the current batch must not be sent, because another replica may have the slot (rule R3).
fn end_after(reason: NoBatch) -> Result<RoundEnd, SourceError> {
    tracing::debug!("The round of batches ends: {reason}.");
    match reason {
        NoBatch::Refused(BatchRefusal::NotOwner) => Err(SourceError::NotYet(reason.to_string())),
        // The current batch has taken the room, and gives it back.
        NoBatch::Refused(BatchRefusal::NoRoom) => Ok(RoundEnd::Interrupted),
        _ => Ok(RoundEnd::Finished),
    }
}
