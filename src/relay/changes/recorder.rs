//! The schedule on which an attempt stores its position and its gaps.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use super::progress::{Delivered, Progress};
use super::store::idle_interval;
use super::watch::CaptureMonitor;
use super::writer::StateWriter;
use crate::model::scale_interval;
use crate::relay::error::Failure;
use crate::relay::gaps::changes::Loaded;
use crate::relay::state::topic::TopicRequest;
use crate::relay::stop::Stop;
use crate::sink::TransactionSetupError;
use crate::source::changes::ChangeSession;

/// The interval at which the position is stored while events are delivered. Otherwise, the store's
/// longer idle interval applies.
const STORE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which open gaps are read again, because a command may have closed them.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
/// The interval without such a gap. It keeps the process's index of an offsets topic current, so that
/// a reconnection has little to read.
const IDLE_RELOAD_INTERVAL: Duration = Duration::from_secs(3600);
/// The least ratio of the first interval to the time that a read takes, which can be long in a topic.
const RELOAD_PAUSE_FACTOR: u32 = 10;
/// The time for which the last write is awaited after the shutdown timeout.
const OVERDUE_GRACE: Duration = Duration::from_secs(1);

/// The writes of one attempt. Delivery continues during a write to the topic, and after its
/// transient failure.
pub(super) struct Recorder<'r, 'c> {
    writer: &'r StateWriter<'c>,
    watch: &'r CaptureMonitor,
    write: Option<PendingWrite>,
    /// The read of the gaps that is in progress, and the time at which it began.
    reload: Option<(TopicRequest<Loaded>, Instant)>,
    next_reload: Instant,
    has_failed: bool,
    next_store: Instant,
    /// The time at which the last write has started.
    last_write: Instant,
}

/// A write that is in progress.
struct PendingWrite {
    request: TopicRequest<()>,
    /// `None` if it stores only gaps.
    position: Option<Delivered>,
}

impl<'r, 'c> Recorder<'r, 'c> {
    pub(super) fn new(writer: &'r StateWriter<'c>, watch: &'r CaptureMonitor) -> Self {
        Self {
            writer,
            watch,
            write: None,
            reload: None,
            next_reload: Instant::now() + scale_interval(RELOAD_INTERVAL),
            has_failed: false,
            next_store: Instant::now(),
            last_write: Instant::now(),
        }
    }

    /// Returns whether it is time for [`Self::store`].
    pub(super) fn is_due(&self) -> bool {
        self.write.is_none() && Instant::now() >= self.next_store
    }

    /// Starts to store the position, unless that can wait.
    pub(super) async fn store(
        &mut self,
        session: &mut dyn ChangeSession,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let now = Instant::now();
        self.next_store = now + scale_interval(STORE_INTERVAL);

        let is_stale = now >= self.last_write + scale_interval(idle_interval(session));
        let ledger = &self.writer.ledger;
        let has_unstored_gaps = ledger.unstored().is_some();
        if has_unstored_gaps || is_stale || progress.is_store_urgent() {
            self.start(session, progress).await?;
        }

        let has_open_gap = ledger.gaps().reported().any(|gap| !gap.is_quiet());
        let is_index_old = session.position_store().is_none()
            && now >= self.next_reload + scale_interval(IDLE_RELOAD_INTERVAL);
        let is_reload_due = is_index_old || has_open_gap && now >= self.next_reload;
        if is_reload_due && self.reload.is_none() && !has_unstored_gaps {
            self.reload = Some((self.writer.ledger_store.start_load(session).await?, now));
        }
        Ok(())
    }

    async fn start(
        &mut self,
        session: &mut dyn ChangeSession,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let writer = self.writer;
        let delivered = progress.position_to_store();
        let delivered = delivered.filter(|_| !writer.ledger.holds_position());

        // A read that overlaps a write of the gaps would show neither state reliably.
        self.reload.take_if(|_| writer.ledger.unstored().is_some());

        let request = match &delivered {
            Some(delivered) => {
                self.last_write = Instant::now();
                let previous = progress.stored();
                writer
                    .start_store(session, previous, &delivered.position)
                    .await?
            }
            None => writer.start_storing_gaps(session).await?,
        };
        self.write = Some(PendingWrite {
            request,
            position: delivered,
        });
        Ok(())
    }

    /// Advances the requests to the topic without waiting.
    ///
    /// # Errors
    /// Fails if the topic refuses the position.
    pub(super) fn collect(&mut self, progress: &mut Progress) -> Result<(), Failure> {
        self.collect_reload();

        let write = self.write.as_mut();
        let Some(outcome) = write.and_then(|write| write.request.as_mut().now_or_never()) else {
            return Ok(());
        };
        let position = self.write.take().and_then(|write| write.position);

        match outcome {
            Ok(()) => self.on_stored(progress, position),
            Err(TransactionSetupError::Transient(reason)) => {
                if !self.has_failed {
                    tracing::warn!(
                        "Retrying in the background: {reason}. Until then, a restart causes duplicates."
                    );
                }
                self.has_failed = true;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn collect_reload(&mut self) {
        let Some((reload, started)) = &mut self.reload else {
            return;
        };
        let Some(outcome) = reload.now_or_never() else {
            return;
        };

        let pause = started.elapsed() * RELOAD_PAUSE_FACTOR;
        self.next_reload = Instant::now() + pause.max(scale_interval(RELOAD_INTERVAL));
        self.reload = None;

        // After a failure, a closed gap is only reported for a little longer.
        if let Ok(loaded) = outcome {
            self.writer.ledger.on_reloaded(loaded);
        }
    }

    /// Stores the position, and waits until that is durable or the stop is overdue.
    pub(super) async fn flush(
        &mut self,
        session: &mut dyn ChangeSession,
        progress: &mut Progress,
        stop: &Stop,
    ) -> Result<(), Failure> {
        // The next write supersedes this one, whatever its outcome.
        let _ = self.finish(progress, stop).await;
        self.start(session, progress).await?;
        self.finish(progress, stop).await
    }

    async fn finish(&mut self, progress: &mut Progress, stop: &Stop) -> Result<(), Failure> {
        let Some(write) = self.write.take() else {
            return Ok(());
        };

        tokio::select! {
            biased;
            outcome = write.request => outcome?,
            () = stop.overdue().then(|()| sleep(OVERDUE_GRACE)) => return Err(Failure::Overdue),
        }

        self.on_stored(progress, write.position);
        Ok(())
    }

    fn on_stored(&mut self, progress: &mut Progress, delivered: Option<Delivered>) {
        let Some(delivered) = delivered else {
            return;
        };

        self.watch.set_stored(Some(&delivered.position));
        progress.on_stored(delivered);
        self.has_failed = false;
    }
}
