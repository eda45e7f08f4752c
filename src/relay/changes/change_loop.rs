//! The loop that reads a change log and delivers its events.
//!
//! A position is stored only after the broker has acknowledged every event before it (rule R1),
//! only between transactions (rule R2), and only while the session holds the connector's claim: the
//! lock in the database that makes one replica the active one.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::hold::ChangeHold;
use super::obstacle::to_finding;
use super::planner::{ChangePlanner, to_failure};
use super::preflight::ensure_readable;
use super::progress::Progress;
use super::recorder::Recorder;
use super::scan::EventPosition;
use super::skip::ChangeSkip;
use crate::model::{Problem, RelationId, Timestamp, UnsentReason, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::{
    BrokerWait, CheckedWait, Delivery, DeliveryHealth, Transaction, WaitStrategy,
};
use crate::relay::error::{EventLocation, Failure, ProtocolViolation};
use crate::relay::event::{EventSender, event_from_row};
use crate::relay::gaps::changes::ChangeLedger;
use crate::relay::stop::Stop;
use crate::source::changes::{Change, ChangeBatch, ChangeSession, Obstacle, SourcePosition};
use crate::source::table::StoredRow;
use crate::translate::{Event, Position};

/// The interval between session checks while waiting for the broker.
pub(super) const PING_INTERVAL: Duration = Duration::from_millis(500);
/// The number of those checks during one send after which the log's stream is closed (rule R11).
const MAX_PINGS_UNREAD: u32 = 10;
/// The size from which the records of a batch share their requests, although nothing follows it.
const MIN_GATHERED_CHANGES: usize = 64;
/// The interval at which the position is tracked within one batch.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// The loop of one attempt. Its session holds the connector's claim.
pub(super) struct ChangeLoop<'r, 'c> {
    pub(super) session: Box<dyn ChangeSession>,
    pub(super) planner: ChangePlanner<'c>,
    pub(super) delivery: &'r mut Delivery,
    pub(super) progress: &'r mut Progress,
    pub(super) recorder: Recorder<'r, 'c>,
    pub(super) ledger: &'r ChangeLedger,
    pub(super) health: DeliveryHealth<'r>,
    pub(super) stop: &'r Stop,
    pub(super) status: &'c ConnectorStatus,
    /// The unreadable place in the log at which this attempt or the last one has stopped. It is
    /// reported until reading has passed it.
    pub(super) obstacle: &'r mut Option<Problem>,
    /// The request of `outboxd skip`, which ends the loop.
    pub(super) skip: Option<&'r mut ChangeSkip>,
    pub(super) state: AttemptState,
}

/// What the loop knows only for the length of one attempt.
pub(super) struct AttemptState {
    transaction: Option<PartialTransaction>,
    hold: ChangeHold,
    /// Whether an outbox existed after the last read.
    has_outbox: Option<bool>,
    /// The time at which a batch is interrupted to track the position.
    next_tick: Instant,
    /// The earliest time at which a wait for the broker checks the session again.
    next_ping: std::time::Instant,
}

/// A transaction whose end has not been read yet.
struct PartialTransaction {
    next_event: EventPosition,
    committed: Timestamp,
}

impl AttemptState {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            transaction: None,
            hold: ChangeHold::default(),
            has_outbox: None,
            next_tick: now,
            next_ping: now.into(),
        }
    }
}

/// The main line: read a batch, send its events, and store the position that the broker has reached.
impl ChangeLoop<'_, '_> {
    /// Reads until a stop is requested, a skip is complete or an error occurs.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let _reading = self.ledger.start_reading();
        let outcome = self.read_until_stopped().await;

        self.session.stop_reading();
        self.delivery.send_gathered();

        match outcome {
            Ok(()) => self.drain().await,
            Err(Failure::Overdue) if self.stop.is_requested() => self.drain().await,
            Err(error) if error.preserves_producer() => match self.drain().await {
                // The producer failed while draining.
                Err(drain_error) if !drain_error.preserves_producer() => Err(drain_error),
                _ => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    async fn read_until_stopped(&mut self) -> Result<(), Failure> {
        while !self.can_stop() {
            self.tick().await?;

            let is_stopping = self.stop.is_requested();
            tokio::select! {
                biased;
                () = self.stop.requested(), if !is_stopping => continue,
                () = self.stop.overdue(), if is_stopping => return Err(Failure::Overdue),
                () = self.session.readable() => {}
                () = self.delivery.wait_for_report() => continue,
            }

            let batch = self.read_batch().await?;
            let has_more = batch.has_more;
            self.send_batch(batch).await?;
            self.report_distance(has_more);
            self.wait_for_room().await?;

            if let Some(problem) = self.session.holdup() {
                *self.obstacle = Some(problem);
            }
        }
        Ok(())
    }

    /// Returns whether a stop was requested or the skip is complete, and no transaction is open.
    fn can_stop(&self) -> bool {
        let skip = self.skip.as_ref();
        let is_skip_done = skip.is_some_and(|skip| skip.ends_by(self.progress.read()));
        self.state.transaction.is_none() && (self.stop.is_requested() || is_skip_done)
    }

    /// Reports whether the reader is far from the end of the log, or has nothing left to deliver.
    fn report_distance(&self, has_more: bool) {
        let is_far_behind = self.session.is_far_behind();
        self.status.set_far_behind(is_far_behind);

        let is_sending = self.state.transaction.is_some() || self.delivery.in_flight() > 0;
        if !(is_far_behind || has_more || is_sending) {
            self.status.progress().on_idle();
        }
    }

    async fn read_batch(&mut self) -> Result<ChangeBatch, Failure> {
        let max_bytes = self.delivery.limits().max_read_bytes();
        self.session.limit_batches(max_bytes);

        let read = self.session.read(&mut self.planner);
        let batch = self.status.alive_during(read).await.map_err(to_failure)?;

        self.status.set_standstill(self.session.standstill());
        ensure_readable(&batch.findings)?;
        for finding in &batch.findings {
            tracing::warn!("{finding}.");
        }
        Ok(batch)
    }

    /// Sends the events of a batch, up to the first transaction after which the loop can stop.
    async fn send_batch(&mut self, batch: ChangeBatch) -> Result<(), Failure> {
        let is_backlog = batch.has_more || batch.changes.len() >= MIN_GATHERED_CHANGES;
        self.delivery.tick();
        self.delivery.gather(is_backlog);

        let limits = self.delivery.limits();
        self.state.hold.receive(batch.changes);
        while let Some(change) = self
            .state
            .hold
            .next_change(&self.planner.translator, limits)?
        {
            match change {
                Change::Begin {
                    position,
                    committed,
                } => self.begin(position, committed)?,
                Change::Insert(relation, row) => self.handle_row(relation, &row).await?,
                Change::Update(..) => {}
                Change::Obstacle(obstacle) => self.handle_obstacle(&obstacle)?,
                Change::Suspicion(suspicion) => {
                    self.ledger.change(|record| record.on_suspicion(&suspicion));
                }
                Change::Table(table, fact) => self.ledger.on_table(&table, &fact),
                Change::End(position) => {
                    self.end(position)?;

                    // With a slow broker, delivering one batch can take a long time.
                    if Instant::now() >= self.state.next_tick {
                        self.tick().await?;
                    }
                    if self.can_stop() {
                        break;
                    }
                    self.delivery.gather(is_backlog);
                }
            }
        }

        if !batch.has_more {
            self.delivery.send_gathered();
        }
        Ok(())
    }

    fn begin(&mut self, transaction: SourcePosition, committed: Timestamp) -> Result<(), Failure> {
        let checkpoint = self.progress.next_checkpoint();
        self.delivery
            .begin(Transaction::new(checkpoint, committed))?;

        let next_event = EventPosition {
            transaction,
            index: 0,
        };
        self.state.transaction = Some(PartialTransaction {
            next_event,
            committed,
        });
        Ok(())
    }

    async fn handle_row(&mut self, relation: RelationId, row: &StoredRow) -> Result<(), Failure> {
        let transaction = self.state.transaction.as_ref();
        let transaction = transaction.ok_or(ProtocolViolation::EventOutsideTransaction)?;
        let event = event_from_row(relation, row)?;

        // A log can yield the events of a table that the role cannot see.
        if self.state.has_outbox == Some(false) && self.ledger.holds_position() {
            self.ledger.change(|record| record.holds_position = false);
        }

        if self.delivery.is_handled() {
            // The connection was lost in the middle of this transaction.
            self.status.record_unsent(UnsentReason::AlreadySent, 1);
        } else if let Some(skip) = &mut self.skip
            && skip.consume(
                &self.planner.translator,
                &event,
                &transaction.next_event,
                self.ledger,
            )
        {
            self.status.record_unsent(UnsentReason::Operator, 1);
        } else {
            self.send(&event, transaction.committed).await?;
        }

        // Marked last, so that a row that failed above is processed again.
        self.delivery.mark_handled();
        if let Some(transaction) = &mut self.state.transaction {
            transaction.next_event.index += 1;
        }
        Ok(())
    }

    /// Enqueues an event, or its dead letter. While that waits for the broker, pings notice a lost claim.
    async fn send(&mut self, event: &Event<'_>, committed: Timestamp) -> Result<(), Failure> {
        let session = &*self.session;
        let status = self.status;
        let pings = AtomicU32::new(0);
        let check = async |_| ping(session, status, &pings).await;

        let mut sender = EventSender {
            delivery: &mut *self.delivery,
            translator: &mut self.planner.translator,
            poison: &self.planner.settings.poison,
            status,
            waiter: CheckedWait {
                wait: BrokerWait {
                    health: &mut self.health,
                    stop: self.stop,
                    status,
                },
                next_check: &mut self.state.next_ping,
                interval: scale_interval(PING_INTERVAL),
                check,
            },
        };

        let position = Position::outside_wal_at(committed);
        let sent = sender.send(event, position, EventLocation::ChangeTable);
        sent.await?.check()
    }

    /// Waits as [`Self::send`] does, until the held changes fit beside the events in flight (rule R5).
    async fn wait_for_room(&mut self) -> Result<(), Failure> {
        let session = &*self.session;
        let status = self.status;
        let pings = AtomicU32::new(0);
        let check = async |_| ping(session, status, &pings).await;

        let mut waiter = CheckedWait {
            wait: BrokerWait {
                health: &mut self.health,
                stop: self.stop,
                status,
            },
            next_check: &mut self.state.next_ping,
            interval: scale_interval(PING_INTERVAL),
            check,
        };
        while !self.delivery.can_hold(self.state.hold.size()) {
            waiter.wait(self.delivery).await?;
        }
        Ok(())
    }

    /// Ends the open transaction. Without one, the log has only moved past other tables' changes.
    fn end(&mut self, position: SourcePosition) -> Result<(), Failure> {
        if self.state.transaction.take().is_some() {
            self.delivery.commit(self.progress.next_checkpoint())?;
            self.progress.on_sent(position);
        } else if !self.progress.advance_to(position) {
            return Ok(());
        } else if self.delivery.in_flight() == 0 {
            // The ack window does not see this position, which needs no acknowledgement.
            self.status.progress().on_progress();
        }

        *self.obstacle = None;
        Ok(())
    }

    /// Stops at an unreadable place in the log, unless `outboxd skip` is to pass it.
    fn handle_obstacle(&mut self, obstacle: &Obstacle) -> Result<(), Failure> {
        if let Some(skip) = &mut self.skip
            && skip.pass(obstacle, self.ledger, self.status)
        {
            return Ok(());
        }

        let failure = Failure::from(to_finding(self.planner.settings, obstacle));
        *self.obstacle = Some(failure.to_problem());
        Err(failure)
    }
}

/// The way back: from the broker's acknowledgements to the stored position.
impl ChangeLoop<'_, '_> {
    /// Collects delivery reports and stores the position if it is due.
    async fn tick(&mut self) -> Result<(), Failure> {
        self.status.record_alive();
        self.delivery.tick();
        self.collect()?;
        self.report_outbox();
        self.state.next_tick = Instant::now() + scale_interval(TICK_INTERVAL);

        if self.recorder.is_due() {
            let store = self.recorder.store(&mut *self.session, self.progress);
            self.status.alive_during(Box::pin(store)).await?;
        }
        self.recorder.collect(self.progress)
    }

    /// Collects delivery reports and updates the progress.
    fn collect(&mut self) -> Result<(), Failure> {
        let outcome = self.delivery.collect();
        // Record progress even if collecting failed.
        self.progress.on_acknowledged(self.delivery.checkpoint());
        outcome?;

        let reason = self.delivery.stall_reason();
        self.health.report(reason.or_else(|| self.obstacle.clone()));
        Ok(())
    }

    /// Makes the verdict say so while the connector has no outbox, and lets the position move once it has.
    fn report_outbox(&mut self) {
        let has_outbox = self.session.has_outbox();
        if self.state.has_outbox.replace(has_outbox) == Some(has_outbox) {
            return;
        }

        self.ledger
            .change(|record| record.holds_position &= !has_outbox);

        let detail = "No outbox table is visible. One that is created is read from its first row; if it \
                      exists, correct table.include.list or the privileges, which `outboxd check` verifies.";
        self.status
            .set_awaited_table((!has_outbox).then(|| detail.to_owned()));
    }

    /// Waits for in-flight events and stores the position while this session still holds the claim.
    ///
    /// After the session ends, in-flight events could arrive after newer ones from another
    /// instance. Also, the events before a poison event would otherwise be resent on every attempt.
    async fn drain(&mut self) -> Result<(), Failure> {
        self.delivery.on_disconnected();

        let mut next_ping = Instant::now();
        loop {
            self.tick().await?;
            if self.delivery.in_flight() == 0 {
                return self.flush().await;
            }

            if Instant::now() >= next_ping {
                self.status.alive_during(self.session.ping()).await?;
                next_ping = Instant::now() + scale_interval(PING_INTERVAL);
            }

            tokio::select! {
                biased;
                () = self.stop.overdue() => {
                    self.flush().await?;
                    return Err(Failure::Overdue);
                }
                () = self.delivery.wait_for_report_eagerly() => {}
            }
        }
    }

    /// Stores the position now.
    async fn flush(&mut self) -> Result<(), Failure> {
        let session = &mut *self.session;
        let flush = self.recorder.flush(session, self.progress, self.stop);
        self.status.alive_during(Box::pin(flush)).await
    }
}

/// Checks the claim during a wait for the broker. `pings` counts the checks of that wait.
async fn ping(
    session: &dyn ChangeSession,
    status: &ConnectorStatus,
    pings: &AtomicU32,
) -> Result<(), Failure> {
    if pings.fetch_add(1, Ordering::Relaxed) == MAX_PINGS_UNREAD {
        session.stop_reading();
    }
    Ok(status.alive_during(session.ping()).await?)
}
