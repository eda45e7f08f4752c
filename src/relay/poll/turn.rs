use std::time::{Duration, Instant};

use tokio::time::sleep_until;
use tracing::Level;

use super::PolledDatabase;
use super::table::PolledTable;
use super::unmarked::UnmarkedRows;
use crate::config::PoisonPolicy;
use crate::model::{ErrorClass, Lsn, hurried};
use crate::ops;
use crate::relay::delivery::Delivery;
use crate::relay::delivery::claimed::Looking;
use crate::relay::delivery_health::DeliveryHealth;
use crate::relay::error::RelayError;
use crate::relay::event::{EventError, EventPlace, EventSender};
use crate::relay::log::events;
use crate::relay::log::stored::OffStream;
use crate::relay::stop::Stop;
use crate::source::postgres::{QueuedRow, SourceError};
use crate::translate::Position;
use crate::translate::Translator;

/// An instance at work: rounds of reading, sending and marking, until it is stopped.
pub(super) struct Turns<'t, 'c> {
    pub(super) database: &'t PolledDatabase,
    pub(super) tables: &'t mut Vec<PolledTable>,
    pub(super) unmarked: &'t mut UnmarkedRows,
    pub(super) delivery: &'t mut Delivery,
    pub(super) translator: &'t mut Translator,
    pub(super) poison: &'t PoisonPolicy,
    pub(super) max_attempts: i32,
    pub(super) health: DeliveryHealth<'c>,
    pub(super) stop: &'t Stop,
    pub(super) status: &'t ops::ConnectorStatus,
    pub(super) has_marked: &'t mut bool,
    /// Whether rows are locked (`outboxd.poll.instances=any`).
    pub(super) has_locked: bool,
    /// When it is counted again what waits.
    pub(super) count_again: Instant,
}

/// Rows that are marked together, while few come: so long the first of them waits for others.
const MARK_AFTER: Duration = Duration::from_millis(20);
/// Under this name the log has each event that is sent, at the level debug.
const SENT: &str = "outboxd::sent";
/// How often it is counted what waits.
const COUNT: Duration = Duration::from_secs(10);

impl Turns<'_, '_> {
    pub(super) async fn run(mut self) -> Result<(), RelayError> {
        let mut mark_again = Instant::now();
        while !self.stop.is_requested() {
            let begun = Instant::now();
            self.status.turned();
            self.delivery.turned();
            self.collect()?;
            self.look_around().await?;
            let now = Instant::now();
            if now >= self.count_again {
                self.count().await?;
                self.count_again = now + hurried(COUNT);
            }
            let next = self.next_table(now);
            let all_delivered = self.delivery.in_flight() == 0;
            // Locks are kept until everything is marked.
            let is_due = (next.is_some() || now >= mark_again) && !self.has_locked;
            let marks = (is_due || all_delivered) && self.unmarked.has_delivered();
            if self.has_locked && all_delivered && !marks {
                self.database.release_rows().await?;
                self.has_locked = false;
            }
            limit_locks(self.has_locked, self.delivery.oldest())?;
            if marks {
                mark_again = now + MARK_AFTER;
            }
            if !marks && next.is_none() {
                let until = if self.unmarked.has_delivered() && !self.has_locked {
                    mark_again
                } else {
                    self.count_again
                };
                self.wait(begun, until).await;
                continue;
            }
            let mut next = next.map(|index| self.tables.swap_remove(index));
            let outcome = match (self.mark_and_read(marks, &mut next).await, &mut next) {
                (Ok(rows), Some(table)) => self.send_all(table, rows).await,
                (read, _) => read.map(drop),
            };
            self.tables.extend(next);
            match outcome {
                Err(RelayError::Overdue) if self.stop.is_requested() => break,
                outcome => outcome?,
            }
        }
        self.finish().await
    }

    /// Enters what the broker has.
    fn collect(&mut self) -> Result<(), RelayError> {
        let outcome = self.delivery.collect();
        // Also before a failure.
        self.unmarked.in_flight(self.delivery.in_flight());
        outcome?;
        self.health.report(self.delivery.trouble());
        Ok(())
    }

    async fn look_around(&mut self) -> Result<(), RelayError> {
        for table in self.tables.iter_mut() {
            let has_rows = self.unmarked.count(table.id()) > 0;
            let looking = table.look_around(self.database, has_rows);
            self.health
                .asking(self.database.patience(), looking)
                .await?;
            // An error would end the transaction that has the locks.
            if table.is_ours() && !self.has_locked {
                self.health
                    .asking(self.database.patience(), table.clean_up(self.database))
                    .await?;
            }
        }
        Ok(())
    }

    /// Which table is to be read now.
    fn next_table(&self, now: Instant) -> Option<usize> {
        let may_be_read = |(_, table): &(usize, &PolledTable)| {
            table.pause.next() <= now
                && table.is_ours()
                && self.delivery.room_for(table.fetch_size.rows()) > 0
                && (!table.share.locks_rows() || self.unmarked.count(table.id()) == 0)
        };
        let tables = self.tables.iter().enumerate().filter(may_be_read);
        let longest_waiting = tables.min_by_key(|(_, table)| table.pause.next());
        longest_waiting.map(|(index, _)| index)
    }

    /// Marks what was delivered, and reads the next rows of this table: both in one way to the server.
    async fn mark_and_read(
        &mut self,
        marks: bool,
        next: &mut Option<PolledTable>,
    ) -> Result<Vec<QueuedRow>, RelayError> {
        let Self {
            database,
            tables,
            unmarked,
            delivery,
            ..
        } = self;
        let all = tables.iter().chain(&*next);
        let mut delivered: Vec<Vec<i64>> = match marks {
            true => all
                .map(|table| unmarked.take_delivered(table.id()))
                .collect(),
            false => Vec::new(),
        };
        let mark = async {
            for (table, numbers) in tables.iter().chain(&*next).zip(&mut delivered) {
                table.mark(database, numbers).await?;
            }
            Ok::<_, RelayError>(())
        };
        let read = async {
            match &*next {
                None => Ok(None),
                Some(table) => {
                    let room = delivery.room_for(table.fetch_size.rows());
                    let taken = table.read(database, room, unmarked).await?;
                    Ok::<_, RelayError>(Some(taken))
                }
            }
        };
        let both = Box::pin(async { tokio::join!(mark, read) });
        let (marked, read) = self.health.asking(database.patience(), both).await;
        let fresh = match (read, &mut *next) {
            (Ok(Some(taken)), Some(table)) => {
                self.has_locked = table.share.locks_rows();
                Ok(table.looked(taken, unmarked))
            }
            (Ok(_), _) => Ok(Vec::new()),
            (Err(error), _) => Err(error),
        };
        // Only now: what was read before it was marked is still known.
        for (table, numbers) in tables.iter_mut().chain(next).zip(delivered) {
            match &marked {
                Ok(()) => {
                    *self.has_marked |= !numbers.is_empty();
                    numbers.iter().for_each(|number| table.held.went(*number));
                    unmarked.marked(table.id(), &numbers);
                }
                Err(_) => unmarked.put_back(table.id(), numbers),
            }
        }
        marked?;
        fresh
    }

    /// Sends rows, in their order.
    async fn send_all(
        &mut self,
        table: &mut PolledTable,
        rows: Vec<QueuedRow>,
    ) -> Result<(), RelayError> {
        let Some(first) = rows.first() else {
            return Ok(());
        };
        let Position { mut begin, .. } = Position::of_row(Lsn::ZERO, 0);
        // All count as written with the first of them, which is the oldest.
        if let Some(written) = table.written(first)? {
            begin.commit_time = written;
        }
        self.delivery.begin(begin)?;
        for row in rows {
            self.send(table, &row).await?;
        }
        self.delivery.commit(Lsn::ZERO)
    }

    async fn send(&mut self, table: &mut PolledTable, row: &QueuedRow) -> Result<(), RelayError> {
        if table.has_to_wait(row)? {
            return Ok(());
        }
        match self.unmarked.goes_alone(table.id(), row.number) || table.held.was_refused(row.number)
        {
            true => self.delivery.one_by_one(1),
            false => self.delivery.together_again(),
        }
        let event = events::of_stored(table.id(), row.row())?;
        let mut sender = EventSender {
            delivery: &mut *self.delivery,
            translator: &mut *self.translator,
            poison: self.poison,
            status: self.status,
            meanwhile: Looking {
                meanwhile: OffStream {
                    health: &mut self.health,
                    stop: self.stop,
                    status: self.status,
                },
                due: &mut self.count_again,
                every: hurried(COUNT),
                look: async |oldest| {
                    for table in self.tables.iter().chain([&*table]) {
                        self.status.alive_during(table.count(self.database)).await?;
                    }
                    limit_locks(self.has_locked, oldest)
                },
            },
        };
        let position = Position::of_row(Lsn::ZERO, row.number.unsigned_abs());
        let outcome = sender.send(&event, position, EventPlace::Table).await;
        match &outcome {
            _ if self.delivery.is_sent() => self.unmarked.sent(table.id(), row.number),
            Ok(()) => self.unmarked.done(table.id(), row.number),
            Err(_) => {}
        }
        if self.delivery.is_sent() && tracing::enabled!(target: SENT, Level::DEBUG) {
            let id = self.translator.event(&event).map(|(id, _)| id);
            tracing::debug!(target: SENT, "Sent {}", id.unwrap_or_default());
        }
        self.delivery.handled();
        match outcome {
            Err(RelayError::Event(error)) => self.refused(table, row, &error).await,
            outcome => outcome,
        }
    }

    /// The row waits, and others go on.
    async fn refused(
        &mut self,
        table: &mut PolledTable,
        row: &QueuedRow,
        error: &EventError,
    ) -> Result<(), RelayError> {
        let key = table.key(row)?;
        let said = error.why.to_string();
        self.status.error(ErrorClass::Poison, &error.to_string());
        // What has to come right around the row is no fault of its own.
        let attempts = match error.is_of_the_event() {
            true => {
                let noting = self.database.refuse(&table.queue, row.number, &said);
                noting.await?
            }
            false => None,
        };
        let (event, outbox) = (&error.event, &error.outbox);
        match attempts {
            Some(attempts) if attempts >= self.max_attempts => {
                table.held.bury(row.number, key);
                self.status.poisoned();
                tracing::error!(
                    "The event {event} of {outbox} is dead after {attempts} attempts: {said}. See outboxd dead list."
                );
            }
            attempts => {
                table.held.refuse(row.number, key, Instant::now());
                let times = attempts.map_or(String::new(), |attempts| {
                    format!(" (attempt {attempts} of {})", self.max_attempts)
                });
                tracing::warn!(
                    "The event {event} of {outbox} was refused{times}: {said}. It is tried again."
                );
            }
        }
        Ok(())
    }

    /// Counts what waits, and what requests have cost.
    async fn count(&mut self) -> Result<(), RelayError> {
        for table in self.tables.iter() {
            self.health
                .asking(self.database.patience(), table.count(self.database))
                .await?;
        }
        if let Some((units, throttled)) = self.database.take_charge() {
            self.status.metrics().request_units.increment(units);
            self.status
                .metrics()
                .throttled_requests
                .increment(throttled);
        }
        Ok(())
    }

    /// Until something happened, or is due. What was due when the turn had `begun` waits for something else, such as
    /// room.
    async fn wait(&mut self, begun: Instant, until: Instant) {
        let due = self.tables.iter().flat_map(PolledTable::due);
        let until = due.filter(|at| *at > begun).fold(until, Instant::min);
        tokio::select! {
            () = self.delivery.reported() => {}
            () = self.stop.requested() => {}
            () = sleep_until(until.into()) => {}
            () = self.database.notified() => {
                let now = Instant::now();
                self.tables.iter_mut().for_each(|table| table.pause.notified(now));
            }
        }
    }

    /// Waits for what is on its way, and marks it.
    async fn finish(mut self) -> Result<(), RelayError> {
        self.delivery.disconnected();
        loop {
            self.collect()?;
            self.mark_and_read(true, &mut None).await?;
            if self.delivery.in_flight() == 0 && !self.unmarked.has_delivered() {
                if self.has_locked {
                    self.database.release_rows().await?;
                }
                return self.database.leave().await;
            }
            tokio::select! {
                () = self.delivery.needed() => {}
                () = self.stop.overdue() => return Err(RelayError::Overdue),
            }
        }
    }
}

/// Others wait for locked rows, and vacuum for the transaction that holds them. The `oldest` is on its way since then.
fn limit_locks(has_locked: bool, oldest: Option<Instant>) -> Result<(), RelayError> {
    const LONGEST: Duration = Duration::from_secs(30);
    match oldest {
        Some(since) if has_locked && since.elapsed() > LONGEST => {
            Err(SourceError::NotYet(format!(
                "the broker has not acknowledged rows for {} s, so their locks are let go",
                LONGEST.as_secs()
            ))
            .into())
        }
        _ => Ok(()),
    }
}
