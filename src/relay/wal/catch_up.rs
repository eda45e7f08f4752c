//! Decides when a stream that is far behind gives way to a round of batches.
//!
//! Batches gain only where the server is the bottleneck, because it spends its time on other tables' changes
//! or on sending small transactions. A sample of the stream shows that.

use tokio::time::Instant;

use super::monitor::ServerMonitor;
use super::upstream::{BatchSource, RoundEnd, RoundTimes, StreamCounts, Upstream};
use crate::model::{ConfirmedLsn, Lsn};
use crate::relay::error::Failure;
use crate::source::postgres::Inbound;

/// The number of samples in the WAL of one batch.
const SAMPLES_PER_BATCH: u64 = 64;
/// The ratio of WAL to a stream's bytes from which batches are worthwhile.
const MIN_WAL_RATIO: u64 = 4;
/// The size below which a transaction costs the server less in a batch, even without other tables.
const SMALL_TRANSACTION_BYTES: u64 = 1024;
/// The number of rounds' time for which no round follows one that has finished or failed.
const PAUSE_IN_ROUNDS: u32 = 3;

/// What earlier streams have found out about batches.
#[derive(Debug, Default)]
pub(super) struct CatchUpHistory {
    /// Set from the planned end of a round until the next stream.
    pub(super) last_round: Option<RoundEnd>,
    /// The time before which the stream is kept, so that the two ways of reading do not alternate quickly.
    not_before: Option<Instant>,
}

/// The decision for one stream.
pub(super) struct CatchUp<'c> {
    source: BatchSource,
    history: &'c mut CatchUpHistory,
    monitor: &'c ServerMonitor,
    /// The start of the current sample.
    sample: StreamCounts,
    /// Whether a round should begin before the next transaction.
    is_due: bool,
}

impl<'c> CatchUp<'c> {
    pub(super) fn new(
        source: BatchSource,
        history: &'c mut CatchUpHistory,
        monitor: &'c ServerMonitor,
    ) -> Self {
        Self {
            source,
            is_due: history.last_round.take() == Some(RoundEnd::Interrupted),
            history,
            monitor,
            sample: StreamCounts::default(),
        }
    }

    pub(super) const fn is_due(&self) -> bool {
        self.is_due
    }

    pub(super) const fn times(&self) -> RoundTimes {
        self.source.times
    }

    /// Judges the sample, if it is long enough.
    pub(super) fn observe(&mut self, upstream: &Upstream) {
        let batch_bytes = self.source.options.batch_bytes;
        let now = upstream.counts();
        let distance = now.position.bytes_since(self.sample.position);
        if batch_bytes == 0 || upstream.is_in_round() || distance <= batch_bytes / SAMPLES_PER_BATCH
        {
            return;
        }

        let before = std::mem::replace(&mut self.sample, now);
        let max_bytes =
            distance / MIN_WAL_RATIO + (now.positions - before.positions) * SMALL_TRANSACTION_BYTES;
        // A batch should take no more temporary space than its WAL.
        let is_worthwhile = now.bytes - before.bytes < max_bytes.min(distance);
        let has_waited = now.broker_waits > before.broker_waits;
        if before.position == Lsn::ZERO || !is_worthwhile || has_waited {
            return;
        }

        let wal_end = self.monitor.wal_end().max(self.source.owner.system.wal_end);
        let is_allowed = self.history.not_before < Some(Instant::now());
        self.is_due |= is_allowed && wal_end.bytes_since(now.position) >= batch_bytes;
    }

    /// Begins a round, unless the server's state speaks against it. Must be called between transactions.
    pub(super) async fn begin(
        &mut self,
        upstream: &mut Upstream,
        inbound: &mut Inbound,
        confirmed: ConfirmedLsn,
    ) -> Result<(), Failure> {
        self.is_due = false;
        let times = self.source.times;
        let position = upstream.counts().position;

        let request = async { Ok::<_, Failure>(self.source.request_first(position).await) };
        let outcome = upstream.report_while(confirmed, request).await?;
        upstream.reset_idle_timer();

        let pause = match outcome {
            Ok(first) => {
                // A round that continues the last one has read nothing from its stream.
                if position != Lsn::ZERO {
                    tracing::info!("Far behind the end of the WAL; catching up in batches.");
                }
                upstream.begin_round(&self.source, first, inbound);
                times.limit * PAUSE_IN_ROUNDS
            }
            Err(reason) => {
                tracing::debug!("Catching up without batches: {reason}.");
                times.stall
            }
        };
        self.history.not_before = Some(Instant::now() + pause);
        Ok(())
    }

    /// Records that the stream is closed because of its round. Without an `end`, other work has cut it short.
    pub(super) fn on_round_end(&mut self, end: Option<RoundEnd>) {
        self.history.last_round = Some(end.unwrap_or(RoundEnd::Finished));
    }
}
