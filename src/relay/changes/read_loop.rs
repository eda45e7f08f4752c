//! The loop that reads a change log and delivers its events.
//!
//! A position is stored only after the broker has acknowledged every event before it (rule R1),
//! only between transactions (rule R2), and only while the session holds the connector's claim.

use std::time::Duration;

use tokio::time::Instant;

use super::planner::{Planner, to_failure};
use super::preflight::ensure_readable;
use super::progress::Progress;
use super::scan::EventPosition;
use super::skip::ChangeSkip;
use crate::model::{RelationId, Timestamp, UnsentReason, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::{BrokerWait, CheckedWait, Delivery, DeliveryHealth, Transaction};
use crate::relay::error::{EventLocation, Failure, ProtocolViolation};
use crate::relay::event::{EventSender, event_from_row};
use crate::relay::stop::Stop;
use crate::source::changes::{Change, ChangeSession, SourcePosition};
use crate::source::table::StoredRow;
use crate::translate::Position;

/// The interval between session checks while waiting for the broker.
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// The interval at which the position is stored during delivery.
const STORE_INTERVAL: Duration = Duration::from_secs(1);

/// The read loop of one attempt. Its session holds the connector's claim.
pub(super) struct ChangeReadLoop<'r, 'c> {
    pub(super) session: Box<dyn ChangeSession>,
    pub(super) planner: Planner<'c>,
    pub(super) delivery: &'r mut Delivery,
    pub(super) progress: &'r mut Progress,
    /// The position of the open transaction's next event, and its commit time.
    pub(super) transaction: Option<(EventPosition, Timestamp)>,
    pub(super) health: DeliveryHealth<'r>,
    pub(super) stop: &'r Stop,
    pub(super) status: &'c ConnectorStatus,
    pub(super) has_stored: &'r mut bool,
    /// The request of `outboxd skip`, which ends the loop.
    pub(super) skip: Option<&'r mut ChangeSkip>,
    /// The earliest time at which the position is stored again.
    pub(super) next_store: Instant,
    /// The earliest time at which a wait for the broker checks the session again.
    pub(super) next_ping: std::time::Instant,
}

impl ChangeReadLoop<'_, '_> {
    /// Reads until a stop is requested, a skip is complete or an error occurs.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        match self.read_until_stopped().await {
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
            self.read().await?;
        }
        Ok(())
    }

    /// Returns whether a stop was requested or the skip is complete, and no transaction is open.
    fn can_stop(&self) -> bool {
        let skip = self.skip.as_ref();
        let is_done = skip.is_some_and(|skip| skip.ends_by(self.progress.read()));
        self.transaction.is_none() && (self.stop.is_requested() || is_done)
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
                return self.store().await;
            }
            if Instant::now() >= next_ping {
                self.status.alive_during(self.session.ping()).await?;
                next_ping = Instant::now() + scale_interval(PING_INTERVAL);
            }
            tokio::select! {
                biased;
                () = self.stop.overdue() => {
                    self.store().await?;
                    return Err(Failure::Overdue);
                }
                () = self.delivery.wait_for_report_eagerly() => {}
            }
        }
    }

    /// Collects delivery reports and stores the position if it is due.
    async fn tick(&mut self) -> Result<(), Failure> {
        self.status.record_alive();
        self.delivery.tick();
        self.collect()?;
        let now = Instant::now();
        if now >= self.next_store {
            self.store().await?;
            self.next_store = now + scale_interval(STORE_INTERVAL);
        }
        Ok(())
    }

    /// Collects delivery reports and updates the progress.
    fn collect(&mut self) -> Result<(), Failure> {
        let outcome = self.delivery.collect();
        // Record progress even if collecting failed.
        self.progress.on_acknowledged(self.delivery.checkpoint());
        outcome?;
        self.health.report(self.delivery.stall_reason());
        Ok(())
    }

    /// Reads and sends one batch, or its start if the loop can stop.
    async fn read(&mut self) -> Result<(), Failure> {
        let read = self.session.read(&mut self.planner);
        let batch = self.status.alive_during(read).await.map_err(to_failure)?;
        ensure_readable(&batch.findings)?;
        self.delivery.tick();
        for change in batch.changes {
            match change {
                Change::Begin {
                    position,
                    committed,
                } => self.begin(position, committed)?,
                Change::Insert(relation, row) => self.send(relation, &row).await?,
                Change::End(position) => {
                    self.end(position)?;
                    // With a slow broker, delivering one batch can take a long time.
                    if Instant::now() >= self.next_store {
                        self.tick().await?;
                    }
                    if self.can_stop() {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn begin(&mut self, transaction: SourcePosition, committed: Timestamp) -> Result<(), Failure> {
        let checkpoint = self.progress.next_checkpoint();
        self.delivery
            .begin(Transaction::new(checkpoint, committed))?;
        let first = EventPosition {
            transaction,
            index: 0,
        };
        self.transaction = Some((first, committed));
        Ok(())
    }

    fn end(&mut self, position: SourcePosition) -> Result<(), Failure> {
        if self.transaction.take().is_some() {
            self.delivery.commit(self.progress.next_checkpoint())?;
            self.progress.on_sent(position);
        } else {
            self.progress.advance_to(position);
        }
        Ok(())
    }

    async fn send(&mut self, relation: RelationId, row: &StoredRow) -> Result<(), Failure> {
        let transaction = self.transaction.as_mut();
        let (at, committed) = transaction.ok_or(ProtocolViolation::EventOutsideTransaction)?;
        let event = event_from_row(relation, row)?;
        if self.delivery.is_handled() {
            // The connection was lost in the middle of this transaction.
            self.status.record_unsent(UnsentReason::AlreadySent, 1);
        } else if let Some(skip) = &mut self.skip
            && skip.consume(&self.planner.translator, &event, at)
        {
            self.status.record_unsent(UnsentReason::Operator, 1);
        } else {
            let (session, status) = (&*self.session, self.status);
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
                    next_check: &mut self.next_ping,
                    interval: scale_interval(PING_INTERVAL),
                    check: async |_| Ok(status.alive_during(session.ping()).await?),
                },
            };
            let position = Position::outside_wal_at(*committed);
            sender
                .send(&event, position, EventLocation::ChangeTable)
                .await?
                .check()?;
        }
        self.delivery.mark_handled();
        at.index += 1;
        Ok(())
    }

    async fn store(&mut self) -> Result<(), Failure> {
        let Some(position) = self.progress.position_to_store() else {
            return Ok(());
        };
        let store = self.session.position_store();
        let write = store.store(self.progress.stored(), &position);
        self.status.alive_during(write).await?;
        self.progress.on_stored(position);
        *self.has_stored = true;
        Ok(())
    }
}
