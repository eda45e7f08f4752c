//! The PostgreSQL side of the loop: reading the stream and sending status updates.
//!
//! - `feedback` decides which position to confirm, and when.
//! - `pacing` decides when to read. It applies `throttle` while `backlog` detects a backlog, and
//!   `read_pause` whenever the throttle sets no limit.
//! - `volume` measures how busy the stream is.

mod backlog;
mod feedback;
mod pacing;
mod read_pause;
mod throttle;
mod volume;

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;

use crate::model::{ConfirmedLsn, Lsn};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::source::postgres::pgoutput::Timestamp;
use crate::source::postgres::{Inbound, ReplicationStream, SourceError};
use feedback::Feedback;
pub(crate) use feedback::FeedbackTimeouts;
use pacing::Pacing;

/// The time after which the loop yields so that signals and HTTP requests are served, even if the
/// socket has more data. The runtime alone would allow 128 reads of any size.
const MAX_TURN: Duration = Duration::from_millis(50);

/// A replication stream together with the status updates that it requires.
pub(crate) struct Upstream {
    stream: ReplicationStream,
    feedback: Feedback,
    pacing: Pacing,
    /// The time at which this task last gave way to others because of [`MAX_TURN`].
    turn_started: Instant,
    status: ConnectorStatus,
}

impl Upstream {
    pub(crate) fn new(
        stream: ReplicationStream,
        timeouts: FeedbackTimeouts,
        status: ConnectorStatus,
    ) -> Self {
        let now = Instant::now();
        Self {
            stream,
            feedback: Feedback::new(timeouts, now),
            pacing: Pacing::new(now.into_std()),
            turn_started: now,
            status,
        }
    }

    pub(crate) fn stream(&self) -> &ReplicationStream {
        &self.stream
    }

    /// Records that the server requested a reply.
    pub(crate) fn on_reply_requested(&mut self) {
        self.feedback.on_reply_requested();
    }

    /// Records a position received in a COMMIT or keepalive message.
    pub(crate) fn on_position(&mut self, position: Lsn) {
        self.feedback.received(position);
    }

    /// Resets the idle timer after a period in which the socket was not read.
    pub(crate) fn reset_idle_timer(&mut self) {
        self.feedback.reset_idle_timer(Instant::now());
    }

    /// Returns the time since the last response. A reply is requested every few seconds.
    pub(crate) fn idle_time(&self) -> Duration {
        self.feedback.idle_time(Instant::now())
    }

    /// Returns whether a response from the server is overdue.
    pub(crate) fn is_response_overdue(&self) -> bool {
        self.feedback.is_response_overdue(Instant::now())
    }

    /// Waits for data and reads as much of it as the pacing allows, which may be none. Cancel-safe.
    pub(crate) async fn receive(&mut self, inbound: &mut Inbound) -> Result<(), SourceError> {
        let bytes = match self.pacing.allowance() {
            None => self.stream.receive(inbound).await?,
            Some(0) => {
                tokio::task::yield_now().await;
                return Ok(());
            }
            Some(max_bytes) => self.stream.receive_at_most(inbound, max_bytes).await?,
        };

        let now = Instant::now();
        self.pacing.on_read(bytes, now.into_std());
        self.feedback.reset_idle_timer(now);
        Ok(())
    }

    /// Records when the server sent a message, and when its transaction was committed.
    pub(crate) fn on_message(&mut self, sent: Timestamp, committed: Timestamp) {
        let micros = u64::try_from(sent.0.saturating_sub(committed.0)).unwrap_or_default();
        self.pacing
            .backlog
            .on_message(Duration::from_micros(micros));
    }

    /// Returns whether the server is sending a backlog.
    pub(crate) fn is_backlog(&self) -> bool {
        self.pacing.backlog.is_backlog()
    }

    /// Pauses briefly on a busy stream so that the server can batch its writes, and other tasks can
    /// run. Must be called before each [`Self::receive`].
    pub(crate) async fn pause_if_busy(&mut self) {
        self.pacing.pause(self.stream.receive_buffer());

        if self.turn_started.elapsed() >= MAX_TURN {
            tokio::task::yield_now().await;
            self.turn_started = Instant::now();
        }
    }

    /// Returns the time at which the next status update is due.
    pub(crate) fn due_at(&self, confirmed: ConfirmedLsn) -> Instant {
        self.feedback.due_at(confirmed)
    }

    /// Sends a status update if one is due. Every loop that holds the stream calls this, so it also
    /// serves as the relay's liveness signal (rule R10).
    pub(crate) async fn send_status_if_due(
        &mut self,
        confirmed: ConfirmedLsn,
    ) -> Result<(), SourceError> {
        self.status.record_alive();

        let now = Instant::now();
        if now < self.feedback.due_at(confirmed) {
            return Ok(());
        }

        let report = self.feedback.report(confirmed, now);
        failpoint::maybe_crash(CrashPoint::BeforeConfirmation);
        self.stream
            .send(report.position, report.reply_requested)
            .await
    }

    /// Awaits work unrelated to the stream or the broker, while continuing to send status updates.
    pub(crate) async fn report_while<T, E: Into<Failure>>(
        &mut self,
        confirmed: ConfirmedLsn,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        tokio::pin!(work);
        loop {
            tokio::select! {
                biased;
                outcome = &mut work => return outcome.map_err(Into::into),
                () = tokio::time::sleep_until(self.due_at(confirmed)) => {
                    self.send_status_if_due(confirmed).await?;
                }
            }
        }
    }

    /// Confirms the final position and closes the stream; see [`ReplicationStream::finish`].
    pub(crate) async fn finish(
        mut self,
        inbound: Inbound,
        confirmed: ConfirmedLsn,
    ) -> Result<(), SourceError> {
        let report = self.feedback.report(confirmed, Instant::now());
        self.stream.finish(inbound, report.position).await
    }
}
