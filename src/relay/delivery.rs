//! One producer and everything that is known of its records: `send` numbers and hands over, `collect` takes
//! the reports, `ack` says what may be confirmed, `resume` what came before. `poison` finds the record that
//! is refused, `dead_letter` takes its place; `broker_watch` and `broker_health` look at the brokers. `claimed` is for
//! instances that take over from one another.

pub mod ack;
pub(super) mod batches;
pub(super) mod broker_health;
pub(super) mod broker_watch;
pub(super) mod claimed;
mod collect;
pub(super) mod dead_letter;
pub(super) mod heartbeat;
pub(super) mod poison;
pub(super) mod resume;
pub(super) mod send;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::error::RelayError;
use crate::config::DeliveryOptions;
use crate::model::{ConfirmedLsn, Lsn, Sequence};
use crate::ops::ConnectorStatus;
use crate::sink::{Report, Reports, Sink, SinkError, SinkOptions};
use crate::source::postgres::SystemIdentity;
use crate::source::postgres::pgoutput::{Begin, Timestamp};
use ack::{AckWindow, Limits};
use batches::Batches;
use broker_health::BrokerHealth;
use broker_watch::watch_brokers;
use poison::{RowPlace, Suspects};
use resume::{Continuity, Resume};

pub(super) use dead_letter::DEAD_LETTER_ID;
pub(super) use send::{Meanwhile, fit_batches};

/// A record that has its number and is not handed over yet.
struct Numbered {
    sequence: Sequence,
    topic: Arc<str>,
    since: Instant,
}

/// One producer with everything that is known of its records: the sink, its reports, the window
/// of what is not acknowledged yet, and what was handed over already. They live and die together
/// (rule R3), and outlive a lost database connection (rule R4).
pub(super) struct Delivery {
    /// What another producer in its place is opened with.
    options: SinkOptions,
    limits: DeliveryOptions,
    sink: Sink,
    reports: Arc<Reports>,
    window: AckWindow,
    resume: Resume,
    /// A record the sink had no room for, and which is tried again.
    numbered: Option<Numbered>,
    /// When the sink's client was last asked what it has to say.
    served: Instant,
    /// How often in a row reports were waited for, and none came.
    waited_in_vain: u32,
    /// Reports being handled; empty between calls, kept for its capacity.
    handling: Vec<Report>,
    /// Of what and of when the records in flight are, for those who watch.
    batches: Batches,
    status: ConnectorStatus,
    trouble: BrokerHealth,
    /// These go one by one: what fails alone is known.
    suspects: Option<Suspects>,
    /// Where the record that was handed over last stands.
    last: Option<RowPlace>,
    /// Whether that is a record of the row message that comes now. Places do not tell: polled rows can share one.
    is_sent: bool,
    /// Watches the brokers; ends with the producer.
    _watching: JoinSet<()>,
    /// The confirmed position that the metrics know.
    noted: ConfirmedLsn,
    /// Since when there is no connection.
    disconnected_at: Option<Instant>,
}

impl Delivery {
    pub(super) async fn open(
        options: &SinkOptions,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
        predecessor_failed: Option<String>,
        suspects: Option<Suspects>,
    ) -> Result<Self, SinkError> {
        options.ready().await?;
        let reports = Arc::new(Reports::default());
        let sink = Sink::open(options, Arc::clone(&reports))?;
        let trouble = BrokerHealth::new(limits.ready_max_unacknowledged, predecessor_failed);
        let mut watching = JoinSet::new();
        if let Some(probe) = sink.probe() {
            watching.spawn(watch_brokers(probe, trouble.clone()));
        }
        Ok(Self {
            options: options.clone(),
            limits: *limits,
            sink,
            reports,
            window: AckWindow::new(Limits {
                events: limits.max_queue_size,
                bytes: limits.max_queue_bytes,
            }),
            resume: Resume::new(limits.resume_transactions),
            numbered: None,
            served: Instant::now(),
            waited_in_vain: 0,
            handling: Vec::new(),
            batches: Batches::new(Instant::now()),
            status,
            trouble,
            suspects,
            last: None,
            is_sent: false,
            _watching: watching,
            noted: ConfirmedLsn::NONE,
            disconnected_at: None,
        })
    }

    /// What is handed over from here on counts as handed over now. Called once a turn, so that
    /// an event needs no look at the clock.
    pub(super) fn turned(&mut self) {
        self.batches.turned(Instant::now());
    }

    /// A connection was made to this system.
    pub(super) fn connected(&mut self, system: SystemIdentity) -> Continuity {
        self.disconnected_at = None;
        let continuity = self.resume.connected(system);
        if continuity != Continuity::Continues {
            self.window.forget_positions();
            self.suspects = None;
        }
        continuity
    }

    /// The connection is gone; what was not confirmed comes again on the next one.
    pub(super) fn disconnected(&mut self) {
        self.disconnected_at.get_or_insert_with(Instant::now);
        // A record that the sink had no room for comes again, if it does, as a new one.
        if self.numbered.take().is_some() {
            self.window.withdraw_last();
        }
        self.resume.disconnected();
        self.window.abandon_open_transaction();
    }

    /// Whether records are still on their way although the last connection broke so long ago.
    pub(super) fn hangs_for(&mut self, time: Duration) -> bool {
        let is_over = self.disconnected_at.is_some_and(|at| at.elapsed() >= time);
        // What is wrong with the producer, if anything, shows on the next connection.
        is_over && self.collect().is_ok() && self.in_flight() > 0
    }

    /// A transaction begins.
    pub(super) fn begin(&mut self, begin: Begin) -> Result<(), RelayError> {
        self.begin_known_as(begin, begin.commit_time)
    }

    /// A message comes that belongs to no transaction, and so is one of its own. When it comes again
    /// it is sent at another time.
    pub(super) fn begin_message(&mut self, begin: Begin) -> Result<(), RelayError> {
        let known_as = Begin {
            commit_time: Timestamp(0),
            ..begin
        };
        self.begin_known_as(known_as, begin.commit_time)
    }

    fn begin_known_as(&mut self, begin: Begin, committed: Timestamp) -> Result<(), RelayError> {
        self.window.begin()?;
        self.batches.begin(committed);
        self.resume.begin(begin);
        self.is_sent = false;
        self.status.transaction(begin.xid.0);
        Ok(())
    }

    /// Whether the row message that comes now was handled on an earlier connection.
    pub(super) fn is_handled(&self) -> bool {
        self.resume.is_handled()
    }

    /// The row message is handled, whatever that meant for it.
    pub(super) fn handled(&mut self) {
        self.resume.handled();
        self.is_sent = false;
    }

    /// The transaction ends; `end` may be confirmed once all before it is acknowledged.
    pub(super) fn commit(&mut self, end: Lsn) -> Result<(), RelayError> {
        self.window.commit(end)?;
        self.resume.commit();
        self.resume.received(end);
        Ok(())
    }

    /// A keepalive says that nothing for us lies before `wal_end` but what we were sent.
    pub(super) fn idle(&mut self, wal_end: Lsn) {
        self.window.idle_position(wal_end);
        self.resume.received(wal_end);
    }

    /// The records of which one was refused.
    pub(super) fn suspects(&self) -> Option<Suspects> {
        let before = self.window.acknowledged_in_vain();
        self.last.map(|last| Suspects { before, last })
    }

    /// Whether a record of the row message that comes now was handed over.
    pub(super) fn is_sent(&self) -> bool {
        self.is_sent
    }

    /// How many row messages of the open transaction are handled.
    pub(super) fn rows_handled(&self) -> u64 {
        self.place().map_or(0, |place| place.row)
    }

    /// Where the row message that comes now stands.
    fn place(&self) -> Option<RowPlace> {
        self.resume.place()
    }

    /// Whether the producer takes nothing more.
    pub(super) fn is_finished(&self) -> bool {
        self.reports.is_finished()
    }

    /// Why nothing is delivered, as far as it is known.
    pub(super) fn trouble(&self) -> Option<String> {
        self.trouble.now()
    }

    /// Replaces the known reason, until a record is acknowledged or a probe finds another.
    pub(super) fn set_trouble(&self, why: String) {
        self.trouble.set_reason(why);
    }

    /// Everything before this is acknowledged.
    pub(super) fn confirmed(&self) -> ConfirmedLsn {
        self.window.confirmed()
    }

    /// Since when the oldest record that is not acknowledged has been waiting.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.batches.oldest().map(|(_, since)| since)
    }

    /// How many of so many records can be sent without waiting: none, rather than a few of them.
    pub(in crate::relay) fn room_for(&self, records: usize) -> usize {
        let (in_flight, most) = (self.in_flight(), self.limits.max_queue_size);
        match in_flight + records <= most {
            true => records,
            false if in_flight == 0 => most,
            false => 0,
        }
    }

    /// How many records are not acknowledged yet.
    pub(super) fn in_flight(&self) -> usize {
        self.window.in_flight()
    }

    /// Whether stopping now would cut a transaction whose events are partly handed over, so
    /// that they would be sent twice.
    pub(super) fn is_inside_sent_transaction(&self) -> bool {
        self.window.open_events() > 0 || self.resume.has_cut()
    }

    /// Returns once nothing is on its way.
    ///
    /// # Errors
    /// As those of [`Self::collect`].
    pub(super) async fn settled(&mut self) -> Result<(), RelayError> {
        self.collect()?;
        while self.in_flight() > 0 {
            self.needed().await;
            self.collect()?;
        }
        Ok(())
    }

    /// Gives the producer up. What it has not delivered is thrown away; it comes again.
    pub(super) async fn close(self) {
        self.status.in_flight(0, 0, None);
        close(self.sink).await;
    }
}

/// Ends the client's threads, which can take a while when a broker does not answer.
pub(super) async fn close(sink: Sink) {
    let closing = tokio::task::spawn_blocking(move || sink.close());
    if closing.await.is_err() {
        tracing::error!("Closing the sink failed.");
    }
}
