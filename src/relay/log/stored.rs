use std::collections::VecDeque;
use std::vec;

use super::events;
use crate::model::{ErrorClass, Lsn, Relation, RelationId, TableName};
use crate::ops;
use crate::relay::delivery::{Delivery, Meanwhile};
use crate::relay::delivery_health::DeliveryHealth;
use crate::relay::error::RelayError;
use crate::relay::event::{EventError, EventPlace, EventSender};
use crate::relay::ids::{IdPrint, IdSet};
use crate::relay::stop::Stop;
use crate::relay::supervise::backoff::Backoff;
use crate::sink::{Pause, SinkError};
use crate::source::postgres::{FetchSize, OutboxFacts, RowReader, RowSelection, StoredRow};
use crate::translate::{Event, Position, Translator};

/// What reads the rows of outbox tables, in whichever database they are.
pub(crate) trait TableReader {
    /// Begins to read a table; its shape.
    async fn open(
        &self,
        outbox: &OutboxFacts,
        selection: &RowSelection,
    ) -> Result<Relation, RelayError>;

    /// The next rows of the table; none at its end.
    async fn fetch(&self, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, RelayError>;

    /// Ends the reading of the table.
    async fn close(&self) -> Result<(), RelayError>;

    /// Gives up all locks on the tables. A table that is being read still brings its rows.
    async fn let_go(&self) -> Result<(), RelayError>;
}

impl TableReader for RowReader {
    async fn open(
        &self,
        outbox: &OutboxFacts,
        selection: &RowSelection,
    ) -> Result<Relation, RelayError> {
        Ok(Self::open(self, outbox, selection).await?)
    }

    async fn fetch(&self, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>, RelayError> {
        Ok(Self::fetch(self, fetch_size).await?)
    }

    async fn close(&self) -> Result<(), RelayError> {
        Ok(Self::close(self).await?)
    }

    async fn let_go(&self) -> Result<(), RelayError> {
        Ok(Self::let_go(self).await?)
    }
}

/// Reads rows that are in their tables, one table after the other.
pub(crate) struct StoredRows<'r, R> {
    reader: &'r R,
    tables: vec::IntoIter<(&'r OutboxFacts, &'r RowSelection)>,
    /// The one that is read now.
    table: Option<(RelationId, &'r TableName)>,
    fetched: vec::IntoIter<StoredRow>,
    fetch_size: FetchSize,
    /// How many rows were read.
    read: u64,
    /// The last event that was fetched of the table.
    last: Option<String>,
    /// The events that are wanted; all, where nothing is said.
    only: Option<&'r IdSet>,
    keeps_locks: bool,
}

/// A row, and its table.
pub(crate) struct FoundRow {
    relation: RelationId,
    row: StoredRow,
    /// How many were read before it.
    number: u64,
}

impl FoundRow {
    /// The event that it is.
    pub(crate) fn event(&self) -> Result<Event<'_>, RelayError> {
        Ok(events::of_stored(self.relation, &self.row)?)
    }
}

impl<'r, R: TableReader> StoredRows<'r, R> {
    pub(crate) fn new(
        reader: &'r R,
        tables: impl Iterator<Item = (&'r OutboxFacts, &'r RowSelection)>,
    ) -> Self {
        Self {
            reader,
            tables: tables.collect::<Vec<_>>().into_iter(),
            table: None,
            fetched: Vec::new().into_iter(),
            fetch_size: FetchSize::default(),
            read: 0,
            last: None,
            only: None,
            keeps_locks: true,
        }
    }

    /// Only those of them that are these events.
    pub(crate) fn only(self, only: Option<&'r IdSet>) -> Self {
        Self { only, ..self }
    }

    /// Nobody has to wait for the tables, however long their rows take. Each table is as of a moment of its own then.
    pub(crate) fn without_locks(self) -> Self {
        Self {
            keeps_locks: false,
            ..self
        }
    }

    /// The next row; `translator` is told of each table's shape.
    ///
    /// # Errors
    /// When a table cannot be read, or cannot be relayed as it is.
    pub(crate) async fn next(
        &mut self,
        translator: &mut Translator,
    ) -> Result<Option<FoundRow>, RelayError> {
        loop {
            if let Some((relation, table)) = self.table {
                if let Some(row) = self.fetched.next() {
                    if let Some(only) = self.only {
                        let event = events::of_stored(relation, &row)?;
                        let id = translator.row_id(&event).unwrap_or_default();
                        if !only.has(IdPrint::of(id)) {
                            continue;
                        }
                    }
                    let number = self.read;
                    self.read += 1;
                    return Ok(Some(FoundRow {
                        relation,
                        row,
                        number,
                    }));
                }
                let fetched = self.reader.fetch(&mut self.fetch_size).await;
                let fetched = fetched.map_err(|error| error.of_rows(table, self.last.take()))?;
                if let Some(row) = fetched.last() {
                    let event = translator.event(&events::of_stored(relation, row)?);
                    self.last = event.map(|(id, _)| id);
                    self.fetched = fetched.into_iter();
                    continue;
                }
                self.reader.close().await?;
                self.table = None;
            }
            let Some((outbox, selection)) = self.tables.next() else {
                return Ok(None);
            };
            let relation = self.reader.open(outbox, selection).await?;
            if !self.keeps_locks {
                self.reader.let_go().await?;
            }
            translator.relation(&relation, &outbox.facts)?;
            self.table = Some((relation.id, &outbox.table.name));
            self.fetch_size = FetchSize::default();
            self.last = None;
        }
    }
}

/// Sends such rows in order, all of them as one transaction.
pub(crate) struct Sending<'s, 'c> {
    sender: EventSender<'s, OffStream<'s, 'c>>,
    met: EventPlace,
    lsn: Lsn,
    /// Those whose records are not acknowledged, oldest first.
    open: VecDeque<FoundRow>,
    /// Those that a producer had when it failed: they go first.
    again: VecDeque<FoundRow>,
    backoff: Backoff,
}

/// How far it is.
pub(crate) struct Progress<'r> {
    /// The table that is being read; none at the end, while the last rows are waited for.
    pub(crate) table: Option<&'r TableName>,
    /// How many rows were read.
    pub(crate) read: u64,
    /// How many are acknowledged.
    pub(crate) acknowledged: u64,
}

impl<'s, 'c> Sending<'s, 'c> {
    /// Errors say where events were `met`; the rows are as of `lsn`.
    pub(crate) fn new(
        sender: EventSender<'s, OffStream<'s, 'c>>,
        met: EventPlace,
        lsn: Lsn,
    ) -> Self {
        Self {
            sender,
            met,
            lsn,
            open: VecDeque::new(),
            again: VecDeque::new(),
            backoff: Backoff::new(),
        }
    }

    /// Sends all of them and waits until they are acknowledged. An event that cannot be sent ends it,
    /// unless `refused` takes note of it.
    ///
    /// # Errors
    /// Whatever ends it; [`RelayError::Overdue`] when it was asked to stop.
    pub(crate) async fn all<R: TableReader>(
        mut self,
        mut rows: StoredRows<'_, R>,
        tell: &mut dyn FnMut(Progress<'_>),
        mut refused: Option<&mut dyn FnMut(&EventError)>,
    ) -> Result<(), RelayError> {
        let mut without = 0;
        // Not as of `lsn`: rows are told apart by their places alone.
        let Position { begin, .. } = Position::of_row(Lsn::ZERO, 0);
        self.sender.delivery.begin(begin)?;
        loop {
            let outcome = match self.next(&mut rows).await? {
                Some(row) => self.send_row(row).await,
                None if self.sender.delivery.in_flight() > 0 => self.wait().await,
                None => break,
            };
            match (outcome, &mut refused) {
                (Ok(()), _) => {}
                (Err(RelayError::Event(error)), Some(refused)) => {
                    // It was put there last, and is not on its way.
                    self.open.pop_back();
                    without += 1;
                    refused(&error);
                }
                (Err(error), _) => self.try_again(error).await?,
            }
            while self.open.len() > self.sender.delivery.in_flight() {
                self.open.pop_front();
                self.backoff.reset();
            }
            let waiting = self.open.len() + self.again.len();
            tell(Progress {
                table: rows.table.map(|(_, name)| name),
                read: rows.read,
                acknowledged: rows.read - waiting as u64 - without,
            });
        }
        self.sender.delivery.commit(self.lsn)
    }

    async fn next<R: TableReader>(
        &mut self,
        rows: &mut StoredRows<'_, R>,
    ) -> Result<Option<FoundRow>, RelayError> {
        if let Some(row) = self.again.pop_front() {
            return Ok(Some(row));
        }
        let EventSender {
            translator,
            status,
            meanwhile,
            ..
        } = &mut self.sender;
        tokio::select! {
            row = status.alive_during(rows.next(translator)) => row,
            () = meanwhile.stop.requested() => Err(RelayError::Overdue),
        }
    }

    async fn send_row(&mut self, row: FoundRow) -> Result<(), RelayError> {
        self.sender.delivery.turned();
        let outcome = self.send_event(&row).await;
        if outcome.is_err() || self.sender.delivery.is_sent() {
            self.open.push_back(row);
        }
        self.sender.delivery.handled();
        outcome
    }

    async fn send_event(&mut self, row: &FoundRow) -> Result<(), RelayError> {
        let position = Position::of_row(self.lsn, row.number);
        let event = row.event()?;
        self.sender.send(&event, position, self.met).await
    }

    async fn wait(&mut self) -> Result<(), RelayError> {
        let EventSender {
            delivery,
            meanwhile,
            ..
        } = &mut self.sender;
        meanwhile.wait(delivery).await
    }

    /// Puts what was not delivered before what is still to be read, if that is all that `error`
    /// stands for: another producer takes it, one by one if one of several records was refused, so
    /// that it is known which.
    async fn try_again(&mut self, error: RelayError) -> Result<(), RelayError> {
        match error {
            RelayError::Sink(SinkError::Refused(failure))
                if failure.class() != ErrorClass::Fatal =>
            {
                if failure.class() != ErrorClass::Poison {
                    self.pause(failure.to_string(), failure.pause()).await?;
                }
                let delivery = &mut *self.sender.delivery;
                delivery.replace_producer(&failure).await?;
                if failure.class() == ErrorClass::Poison {
                    delivery.one_by_one(self.open.len());
                }
            }
            RelayError::Event(error) if !error.is_of_the_event() => {
                // Otherwise each retry would report the producer's reason, which names no event.
                self.sender.delivery.set_trouble(error.to_string());
                self.pause(error.to_string(), Pause::Long).await?;
                self.sender.delivery.one_by_one(self.open.len());
            }
            error => return Err(error),
        }
        self.open.append(&mut self.again);
        std::mem::swap(&mut self.open, &mut self.again);
        Ok(())
    }

    /// Waits for what can come right.
    async fn pause(&mut self, why: String, pause: Pause) -> Result<(), RelayError> {
        let OffStream {
            health,
            stop,
            status,
        } = &mut self.sender.meanwhile;
        health.report(Some(why));
        tokio::select! {
            () = status.alive_during(tokio::time::sleep(self.backoff.next(pause))) => Ok(()),
            () = stop.requested() => Err(RelayError::Overdue),
        }
    }
}

/// Nothing else goes on than what the brokers do.
pub(crate) struct OffStream<'w, 'c> {
    pub(crate) health: &'w mut DeliveryHealth<'c>,
    pub(crate) stop: &'w Stop,
    pub(crate) status: &'w ops::ConnectorStatus,
}

impl Meanwhile for OffStream<'_, '_> {
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), RelayError> {
        tokio::select! {
            biased;
            () = self.stop.requested() => return Err(RelayError::Overdue),
            () = delivery.needed() => {}
        }
        self.status.turned();
        delivery.collect()?;
        self.health.report(delivery.trouble());
        Ok(())
    }
}
