//! The loop that reads change tables and delivers their events.

use std::time::{Duration, Instant};

use tokio::time::sleep_until;

use super::captured::CapturedTables;
use super::findings::check_start_position;
use super::gaps::{check_foreign_position, find_gaps};
use super::progress::CdcProgress;
use super::skip::ChangeSkip;
use super::window::ChangeWindow;
use crate::config::SqlServerSettings;
use crate::model::{Begin, RelationId, Timestamp, UnsentReason, Xid, scale_interval};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::{BrokerWait, CheckedWait, Delivery, DeliveryHealth};
use crate::relay::error::{EventLocation, Failure, PreflightError};
use crate::relay::event::{EventSender, event_from_row};
use crate::relay::stop::Stop;
use crate::source::sqlserver::{
    CapturedInsert, ChangeLog, LogPosition, SqlServerError, StoredPosition,
};
use crate::translate::{EventTranslator, Position};

/// The interval between session checks while waiting for the broker.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The interval at which the position is stored during delivery.
const STORE_INTERVAL: Duration = Duration::from_secs(1);

/// The read loop of one attempt. Its session holds the connector's lock.
pub(super) struct ChangeReadLoop<'r, 'c> {
    pub(super) config: &'c SqlServerSettings,
    pub(super) log: &'r ChangeLog,
    pub(super) tables: CapturedTables,
    pub(super) translator: EventTranslator,
    pub(super) positions: Vec<StoredPosition>,
    pub(super) delivery: &'r mut Delivery,
    pub(super) progress: &'r mut CdcProgress,
    pub(super) health: DeliveryHealth<'r>,
    pub(super) stop: &'r Stop,
    pub(super) status: &'c ConnectorStatus,
    pub(super) has_stored: &'r mut bool,
    /// The request of `outboxd skip`, which ends the loop.
    pub(super) skip: Option<&'r mut ChangeSkip>,
    /// The earliest time at which the position is stored again.
    pub(super) next_store: Instant,
    /// The time of the next query for the capture job's progress.
    pub(super) next_poll: Instant,
}

impl ChangeReadLoop<'_, '_> {
    /// Reads until a stop is requested, a skip is complete or an error occurs.
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        match self.read_until_stopped().await {
            Ok(()) => self.drain().await,
            Err(error) if error.preserves_producer() => match self.drain().await {
                // The producer failed while draining.
                Err(drain_error) if !drain_error.preserves_producer() => Err(drain_error),
                _ => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    async fn read_until_stopped(&mut self) -> Result<(), Failure> {
        while !self.stop.is_requested() {
            self.tick().await?;
            if Instant::now() >= self.next_poll {
                match self.read().await {
                    Err(Failure::Overdue) if self.stop.is_requested() => break,
                    outcome => outcome?,
                }
                if self
                    .last_commit()
                    .is_some_and(|last| last <= self.progress.read())
                {
                    break;
                }
                self.next_poll = Instant::now() + scale_interval(self.config.changes.pause);
                continue;
            }
            tokio::select! {
                () = self.delivery.wait_for_report() => {}
                () = self.stop.requested() => {}
                () = sleep_until(self.next_poll.into()) => {}
            }
        }
        Ok(())
    }

    /// Returns the commit after which the loop ends, if any.
    fn last_commit(&self) -> Option<LogPosition> {
        self.skip.as_ref().map(|skip| skip.last_commit())
    }

    /// Waits for in-flight events and stores the position while this session still holds the lock.
    ///
    /// After the session ends, in-flight events could arrive after newer ones from another
    /// instance. Also, the events before a poison event would otherwise be resent on every attempt.
    async fn drain(&mut self) -> Result<(), Failure> {
        self.delivery.on_disconnected();
        let mut next_check = Instant::now();
        loop {
            self.tick().await?;
            if self.delivery.in_flight() == 0 {
                return self.store().await;
            }
            if Instant::now() >= next_check {
                // Check that the session is still alive.
                self.status
                    .alive_during(self.log.capture_progress())
                    .await?;
                next_check = Instant::now() + scale_interval(SESSION_CHECK_INTERVAL);
            }
            tokio::select! {
                () = self.delivery.wait_for_report_eagerly() => {}
                () = self.stop.overdue() => {
                    self.store().await?;
                    return Err(Failure::Overdue);
                }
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
        self.progress
            .on_acknowledged(self.delivery.confirmed().lsn());
        outcome?;
        self.health.report(self.delivery.stall_reason());
        Ok(())
    }

    /// Sends everything that has been captured since the last poll.
    async fn read(&mut self) -> Result<(), Failure> {
        let status = self.status;
        let captured = status.alive_during(self.log.capture_progress()).await?;
        let read_position = self.progress.read();
        let Some(until) = captured.map(|captured| captured.position) else {
            return Ok(());
        };
        if until <= read_position {
            let finding = check_foreign_position(self.config, &self.tables, until, read_position);
            return PreflightError::from_findings(finding.as_slice())
                .map_or(Ok(()), |error| Err(error.into()));
        }
        self.refresh_tables().await?;
        self.check_gaps().await?;
        // The window borrows the tables, which do not change while it is read.
        let tables = std::mem::take(&mut self.tables);
        let until = self.last_commit().map_or(until, |last| last.min(until));
        let outcome = self.send_all(&tables, until).await;
        self.tables = tables;
        outcome
    }

    /// Refreshes the change tables. Fails if a table is not being captured, because the position
    /// must not advance without it. The next attempt reports what is missing.
    async fn refresh_tables(&mut self) -> Result<(), Failure> {
        let previous_instances = self.tables.instances.clone();
        let selection = &self.config.source.tables;
        let refresh = self
            .tables
            .refresh(self.log, selection, &mut self.translator);
        self.status.alive_during(refresh).await?;
        let unstarted = self.tables.instances.iter().find_map(check_start_position);
        if let Some(error) = PreflightError::from_findings(unstarted.as_slice()) {
            return Err(error.into());
        }
        match previous_instances
            .iter()
            .find(|instance| !self.tables.is_captured(instance.source))
        {
            None => Ok(()),
            Some(dropped_instance) => {
                let message = format!(
                    "capture instance {} no longer exists, and its table has no other capture instance",
                    dropped_instance.name
                );
                Err(SqlServerError::NotYet(message).into())
            }
        }
    }

    async fn check_gaps(&self) -> Result<(), Failure> {
        let (read_position, tables) = (self.progress.read(), &self.tables);
        let search = find_gaps(
            self.log,
            self.config,
            tables,
            &self.positions,
            read_position,
        );
        match PreflightError::from_findings(&self.status.alive_during(search).await?) {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    async fn send_all(
        &mut self,
        tables: &CapturedTables,
        until: LogPosition,
    ) -> Result<(), Failure> {
        let status = self.status;
        let (after, max_bytes) = (self.progress.read(), self.config.delivery.max_read_bytes());
        let mut window = ChangeWindow::with_max_bytes(self.log, tables, after, until, max_bytes);
        let mut open_transaction: Option<(LogPosition, Position)> = None;
        loop {
            let next = if window.needs_fetch() {
                self.tick().await?;
                status.alive_during(window.next()).await?
            } else {
                window.next().await?
            };
            let commit = next.as_ref().map(|(_, change)| change.place.commit);
            if let Some((open_commit, position)) = open_transaction
                && commit != Some(open_commit)
            {
                self.delivery.commit(position.commit_lsn())?;
                self.progress.on_sent(open_commit);
                open_transaction = None;
                // With a slow broker, delivering one fetch can take a long time.
                if Instant::now() >= self.next_store {
                    self.tick().await?;
                }
                if self.stop.is_requested() {
                    return Ok(());
                }
            }
            let Some((relation, change)) = next else {
                break;
            };
            let mut position = match open_transaction {
                Some((_, position)) => position,
                None => {
                    let begin = Begin {
                        final_lsn: self.progress.next_number(),
                        commit_time: Timestamp::from_unix_micros(change.committed),
                        xid: Xid(1),
                    };
                    self.delivery.begin(begin)?;
                    Position { begin, sequence: 0 }
                }
            };
            self.send(relation, &change, position).await?;
            position.sequence += 1;
            open_transaction = Some((change.place.commit, position));
        }
        self.progress.advance_to(until);
        Ok(())
    }

    async fn send(
        &mut self,
        relation: RelationId,
        change: &CapturedInsert,
        position: Position,
    ) -> Result<(), Failure> {
        // Already handled before the connection was lost in the middle of this transaction.
        if self.delivery.is_handled() {
            self.status.record_unsent(UnsentReason::AlreadySent, 1);
            self.delivery.mark_handled();
            return Ok(());
        }
        let event = event_from_row(relation, &change.row)?;
        if let Some(skip) = &mut self.skip
            && skip.consume(&self.translator, &event, change.place)
        {
            self.status.record_unsent(UnsentReason::Operator, 1);
            self.delivery.mark_handled();
            return Ok(());
        }
        let mut sender = EventSender {
            delivery: &mut *self.delivery,
            translator: &mut self.translator,
            poison: &self.config.poison,
            status: self.status,
            waiter: CheckedWait {
                wait: BrokerWait {
                    health: &mut self.health,
                    stop: self.stop,
                    status: self.status,
                },
                next_check: &mut self.next_poll,
                interval: scale_interval(SESSION_CHECK_INTERVAL),
                check: async |_| {
                    Ok(self
                        .status
                        .alive_during(self.log.capture_progress())
                        .await
                        .map(drop)?)
                },
            },
        };
        sender
            .send(&event, position, EventLocation::ChangeTable)
            .await?;
        self.delivery.mark_handled();
        Ok(())
    }

    async fn store(&mut self) -> Result<(), Failure> {
        let Some(position) = self.progress.position_to_store() else {
            return Ok(());
        };
        let (position_table, previous_position) =
            (&self.config.changes.kept_in, self.progress.stored());
        let store_future = self.log.store(
            position_table,
            &self.config.name,
            previous_position,
            position,
        );
        self.status.alive_during(store_future).await?;
        self.progress.on_stored(position);
        *self.has_stored = true;
        // While a window is being read, `self.tables` is empty. A later call registers the tables.
        let (log, config, tables) = (self.log, self.config, &self.tables);
        register_tables(log, config, tables, &mut self.positions, position).await
    }
}

/// Starts storing a position for each table whose changes are now being read. This makes it
/// possible to determine later which tables may have missing events.
pub(super) async fn register_tables(
    log: &ChangeLog,
    config: &SqlServerSettings,
    tables: &CapturedTables,
    positions: &mut Vec<StoredPosition>,
    position: LogPosition,
) -> Result<(), Failure> {
    let oldest = tables.by_table().filter_map(<[_]>::first);
    for instance in oldest.filter(|entry| !entry.start.is_none() && entry.start <= position.next())
    {
        let table = instance.source;
        if !positions.iter().any(|entry| entry.table == table) {
            let stored_position = StoredPosition { table, position };
            log.insert_position(&config.changes.kept_in, &config.name, stored_position)
                .await?;
            positions.push(stored_position);
        }
    }
    Ok(())
}
