//! The PostgreSQL side of the loop: reading the stream and sending status updates.
//!
//! - `feedback` decides which position to confirm, and when.
//! - `pacing` decides when to read. It applies `throttle` while `backlog` detects a backlog, and
//!   `read_pause` whenever the throttle sets no limit.
//! - `volume` measures how busy the stream is.
//! - `round` replaces the stream's data with `batches`.

mod backlog;
mod batches;
mod feedback;
mod pacing;
mod read_pause;
mod round;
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
use batches::Requested;
pub(crate) use batches::{BatchSource, RoundEnd, RoundTimes};
use feedback::Feedback;
pub(crate) use feedback::FeedbackTimeouts;
use pacing::Pacing;
use round::Round;
pub(crate) use round::stalled_round;

/// The time after which the loop yields so that signals and HTTP requests are served, even if the
/// socket has more data. The runtime alone would allow 128 reads of any size.
const MAX_TURN: Duration = Duration::from_millis(50);

/// What a stream has read so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StreamCounts {
    /// The position before which it has had every transaction, or zero if it has had none.
    pub(crate) position: Lsn,
    pub(crate) bytes: u64,
    /// The number of commits and keepalives.
    pub(crate) positions: u64,
    pub(crate) broker_waits: u64,
}

/// A replication stream together with the status updates that it requires.
pub(crate) struct Upstream {
    stream: ReplicationStream,
    feedback: Feedback,
    pacing: Pacing,
    counts: StreamCounts,
    /// If set, the stream is not read again.
    round: Option<Round>,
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
            counts: StreamCounts::default(),
            round: None,
            turn_started: now,
            status,
        }
    }

    pub(crate) fn stream(&self) -> &ReplicationStream {
        &self.stream
    }

    pub(crate) fn counts(&self) -> StreamCounts {
        StreamCounts {
            position: self.feedback.position(),
            ..self.counts
        }
    }

    /// Records that the socket was not read while the loop waited for the broker.
    pub(crate) fn on_broker_wait(&mut self) {
        self.counts.broker_waits += 1;
        self.reset_idle_timer();
    }

    /// Fills `inbound` from batches from now on, instead of from the stream.
    pub(crate) fn begin_round(
        &mut self,
        source: &BatchSource,
        first: Requested,
        inbound: &mut Inbound,
    ) {
        self.round = Some(Round::start(source, first, std::mem::take(inbound)));
        self.feedback.on_unread();
    }

    /// Gives up the rest of any round. Nothing more may be read.
    pub(crate) fn drop_batches(&mut self) {
        if let Some(round) = &mut self.round {
            round.drop_batches();
        }
    }

    pub(crate) const fn is_in_round(&self) -> bool {
        self.round.is_some()
    }

    /// Returns why the stream should be closed before the next transaction, if its round is over.
    pub(crate) fn round_end(&self) -> Option<RoundEnd> {
        self.round.as_ref()?.end
    }

    /// Records that the server requested a reply.
    pub(crate) fn on_reply_requested(&mut self) {
        self.feedback.on_reply_requested();
    }

    /// Records a position received in a COMMIT or keepalive message.
    pub(crate) fn on_position(&mut self, position: Lsn) {
        self.counts.positions += 1;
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
        if let Some(round) = &mut self.round {
            return round.receive(inbound).await;
        }

        let bytes = match self.pacing.allowance() {
            None => self.stream.receive(inbound).await?,
            Some(0) => {
                tokio::task::yield_now().await;
                return Ok(());
            }
            Some(max_bytes) => self.stream.receive_at_most(inbound, max_bytes).await?,
        };

        let now = Instant::now();
        self.counts.bytes += bytes as u64;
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
        self.is_in_round() || self.pacing.backlog.is_backlog()
    }

    /// Pauses briefly on a busy stream so that the server can batch its writes, and other tasks can
    /// run. Must be called before each [`Self::receive`].
    pub(crate) async fn pause_if_busy(&mut self) {
        if !self.is_in_round() {
            self.pacing.pause(self.stream.receive_buffer());
        }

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
        if let Some(round) = &mut self.round {
            round.check_time(now)?;
            self.feedback.reset_idle_timer(now);
        }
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
        let inbound = self.round.take().map_or(inbound, |round| round.unread);
        self.stream.finish(inbound, report.position).await
    }
}
