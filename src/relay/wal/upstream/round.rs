//! A round of batches, which takes the place of the stream's data until the stream is closed.
//!
//! The stream stays open and unread. It keeps other readers out and carries the confirmations, but it frees
//! no WAL, so a round is short.

use bytes::BytesMut;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::batches::{BatchSource, Requested, RoundEnd, RoundTimes};
use crate::source::postgres::{Inbound, SourceError};

/// A round in progress. Dropping it drops its batches.
pub(super) struct Round {
    chunks: mpsc::Receiver<BytesMut>,
    reader: JoinSet<Result<RoundEnd, SourceError>>,
    /// The stream's own data, which only its close still needs.
    pub(super) unread: Inbound,
    times: RoundTimes,
    started: Instant,
    /// The time at which the loop was last ready for more messages. `None` once it wants no more.
    wanted_at: Option<Instant>,
    /// Set once the loop should stop, as soon as it is between transactions.
    pub(super) end: Option<RoundEnd>,
}

impl Round {
    pub(super) fn start(source: &BatchSource, first: Requested, unread: Inbound) -> Self {
        let (sender, chunks) = mpsc::channel(1);
        let mut reader = JoinSet::new();
        reader.spawn(source.clone().read(first, sender).in_current_span());

        let now = Instant::now();
        Self {
            chunks,
            reader,
            unread,
            times: source.times,
            started: now,
            wanted_at: Some(now),
            end: None,
        }
    }

    /// Waits for more messages, or for the end of the round. Cancel-safe.
    ///
    /// A failed batch ends the round like any other, so that no event is in flight when the slot is free. The
    /// stream then shows whether it was the batch's or the changes' fault.
    ///
    /// # Errors
    /// Fails if the round has ended within a transaction.
    pub(super) async fn receive(&mut self, inbound: &mut Inbound) -> Result<(), SourceError> {
        self.wanted_at = Some(Instant::now());
        if let Some(messages) = self.chunks.recv().await {
            inbound.append(messages);
            return Ok(());
        }

        let Some(Ok(outcome)) = self.reader.join_next().await else {
            return Err(abandoned("they have ended within a transaction"));
        };
        if let Err(error) = &outcome {
            tracing::warn!(error = %error, "A batch has failed, so catching up continues with the stream.");
        }
        self.end = Some(outcome.unwrap_or(RoundEnd::Finished));
        Ok(())
    }

    /// Lets the server drop the batches. The round has no time limit from now on.
    pub(super) fn drop_batches(&mut self) {
        self.reader.abort_all();
        self.wanted_at = None;
    }

    /// Ends a round that takes too long.
    ///
    /// # Errors
    /// Fails if it cannot end between two transactions.
    pub(super) fn check_time(&mut self, now: Instant) -> Result<(), SourceError> {
        let Some(wanted_at) = self.wanted_at else {
            return Ok(());
        };
        if now >= wanted_at + self.times.stall {
            return Err(stalled_round());
        }
        if now >= self.started + self.times.limit {
            return Err(abandoned("one of them has taken too long"));
        }

        if now >= self.started + self.times.last_transaction {
            self.end.get_or_insert(RoundEnd::Finished);
        }
        Ok(())
    }
}

pub(crate) fn stalled_round() -> SourceError {
    abandoned("delivery is waiting")
}

fn abandoned(reason: &str) -> SourceError {
    SourceError::NotYet(format!(
        "catching up continues with the stream instead of batches: {reason}"
    ))
}
