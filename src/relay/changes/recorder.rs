//! The schedule on which an attempt stores its position.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use super::progress::{Delivered, Progress};
use super::store::{Positions, TopicWrite, idle_interval};
use super::watch::CaptureMonitor;
use crate::model::scale_interval;
use crate::relay::error::Failure;
use crate::relay::stop::Stop;
use crate::sink::TransactionSetupError;
use crate::source::changes::ChangeSession;

/// The interval at which the position is stored during delivery.
const STORE_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which the last write is awaited after the shutdown timeout.
const OVERDUE_GRACE: Duration = Duration::from_secs(1);

/// The writes of one attempt. Delivery continues during a write to the topic, and after its
/// transient failure.
pub(super) struct Recorder<'r, 'c> {
    positions: &'r Positions<'c>,
    watch: &'r CaptureMonitor,
    has_stored: &'r mut bool,
    write: Option<(TopicWrite, Delivered)>,
    has_failed: bool,
    next_store: Instant,
    /// The time at which the last write has started.
    last_write: Instant,
}

impl<'r, 'c> Recorder<'r, 'c> {
    pub(super) fn new(
        positions: &'r Positions<'c>,
        watch: &'r CaptureMonitor,
        has_stored: &'r mut bool,
    ) -> Self {
        Self {
            positions,
            watch,
            has_stored,
            write: None,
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
        if is_stale || progress.is_store_urgent() {
            self.start(session, progress).await?;
        }
        Ok(())
    }

    async fn start(
        &mut self,
        session: &mut dyn ChangeSession,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let Some(delivered) = progress.position_to_store() else {
            return Ok(());
        };
        self.last_write = Instant::now();
        let (previous, position) = (progress.stored(), &delivered.position);
        match self
            .positions
            .start_store(session, previous, position)
            .await?
        {
            Some(write) => self.write = Some((write, delivered)),
            None => self.on_stored(progress, delivered),
        }
        Ok(())
    }

    /// Advances the write to the topic without waiting.
    ///
    /// # Errors
    /// Fails if the topic refuses the position.
    pub(super) fn collect(&mut self, progress: &mut Progress) -> Result<(), Failure> {
        let outcome = self.write.as_mut().and_then(|(it, _)| it.now_or_never());
        match outcome.and_then(|outcome| Some((outcome, self.write.take()?.1))) {
            None => {}
            Some((Ok(()), delivered)) => self.on_stored(progress, delivered),
            Some((Err(TransactionSetupError::Transient(reason)), _)) => {
                if !self.has_failed {
                    tracing::warn!(
                        "Retrying in the background: {reason}. Until then, a restart causes duplicates."
                    );
                }
                self.has_failed = true;
            }
            Some((Err(error), _)) => return Err(error.into()),
        }
        Ok(())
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
        let Some((write, delivered)) = self.write.take() else {
            return Ok(());
        };
        tokio::select! {
            biased;
            outcome = write => outcome?,
            () = stop.overdue().then(|()| sleep(OVERDUE_GRACE)) => return Err(Failure::Overdue),
        }
        self.on_stored(progress, delivered);
        Ok(())
    }

    fn on_stored(&mut self, progress: &mut Progress, delivered: Delivered) {
        self.watch.set_stored(Some(&delivered.position));
        progress.on_stored(delivered);
        (*self.has_stored, self.has_failed) = (true, false);
    }
}
