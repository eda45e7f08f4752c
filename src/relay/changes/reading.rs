use std::time::{Duration, Instant};

use tokio::time::sleep_until;

use super::captured::CapturedTables;
use super::gaps::{gaps, of_another_log};
use super::progress::Progress;
use super::window::Window;
use crate::config::SqlServerConfig;
use crate::model::{Begin, RelationId, Timestamp, Xid, hurried};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::Delivery;
use crate::relay::delivery::claimed::Looking;
use crate::relay::delivery_health::DeliveryHealth;
use crate::relay::error::RelayError;
use crate::relay::event::{EventPlace, EventSender};
use crate::relay::log::events;
use crate::relay::log::findings::Unfit;
use crate::relay::log::stored::OffStream;
use crate::relay::stop::Stop;
use crate::source::sqlserver::{Change, ChangeLog, LogPosition, SqlServerError, StoredPosition};
use crate::translate::{Position, Translator};

/// So often it is asked whether the session is still there, while the broker is waited for.
const LOOK: Duration = Duration::from_millis(500);
/// So often the position is stored while events are delivered.
const STORE: Duration = Duration::from_secs(1);

/// One attempt at work, with a session that has the lock of the connector.
pub(super) struct Reading<'r, 'c> {
    pub(super) config: &'c SqlServerConfig,
    pub(super) log: &'r ChangeLog,
    pub(super) tables: CapturedTables,
    pub(super) translator: Translator,
    pub(super) positions: Vec<StoredPosition>,
    pub(super) delivery: &'r mut Delivery,
    pub(super) progress: &'r mut Progress,
    pub(super) health: DeliveryHealth<'r>,
    pub(super) stop: &'r Stop,
    pub(super) status: &'c ConnectorStatus,
    pub(super) has_stored: &'r mut bool,
    /// When the position may be stored again.
    pub(super) store_again: Instant,
    /// When the server is asked again how far the capture job is.
    pub(super) look_again: Instant,
}

impl Reading<'_, '_> {
    /// Reads until a stop is asked for, or something breaks.
    pub(super) async fn run(mut self) -> Result<(), RelayError> {
        match self.read_on().await {
            Ok(()) => self.settle().await,
            Err(error) if error.spares_the_producer() => match self.settle().await {
                // The producer failed meanwhile.
                Err(later) if !later.spares_the_producer() => Err(later),
                _ => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    async fn read_on(&mut self) -> Result<(), RelayError> {
        while !self.stop.is_requested() {
            self.turn().await?;
            if Instant::now() >= self.look_again {
                match self.read().await {
                    Err(RelayError::Overdue) if self.stop.is_requested() => break,
                    outcome => outcome?,
                }
                self.look_again = Instant::now() + hurried(self.config.changes.pause);
                continue;
            }
            tokio::select! {
                () = self.delivery.reported() => {}
                () = self.stop.requested() => {}
                () = sleep_until(self.look_again.into()) => {}
            }
        }
        Ok(())
    }

    /// Waits for what is on its way, and stores how far it is, while nobody else can deliver. Behind the end of the
    /// session it could follow newer events; and what precedes an event that cannot be sent would come again with
    /// each attempt.
    async fn settle(&mut self) -> Result<(), RelayError> {
        self.delivery.disconnected();
        let mut ask_again = Instant::now();
        loop {
            self.turn().await?;
            if self.delivery.in_flight() == 0 {
                return self.store().await;
            }
            if Instant::now() >= ask_again {
                // Whether the session is still there.
                self.status.alive_during(self.log.captured()).await?;
                ask_again = Instant::now() + hurried(LOOK);
            }
            tokio::select! {
                () = self.delivery.needed() => {}
                () = self.stop.overdue() => {
                    self.store().await?;
                    return Err(RelayError::Overdue);
                }
            }
        }
    }

    /// Enters what the broker has, and stores it if that is due.
    async fn turn(&mut self) -> Result<(), RelayError> {
        self.status.turned();
        self.delivery.turned();
        self.collect()?;
        let now = Instant::now();
        if now >= self.store_again {
            self.store().await?;
            self.store_again = now + hurried(STORE);
        }
        Ok(())
    }

    /// Enters what the broker has.
    fn collect(&mut self) -> Result<(), RelayError> {
        let outcome = self.delivery.collect();
        // Also before a failure.
        self.progress.acknowledged(self.delivery.confirmed().lsn());
        outcome?;
        self.health.report(self.delivery.trouble());
        Ok(())
    }

    /// Sends everything that was captured since the last look.
    async fn read(&mut self) -> Result<(), RelayError> {
        let status = self.status;
        let captured = status.alive_during(self.log.captured()).await?;
        let read = self.progress.read();
        let Some(until) = captured.map(|it| it.position) else {
            return Ok(());
        };
        if until <= read {
            let foreign = of_another_log(self.config, &self.tables, until, read);
            return Unfit::of(foreign.as_slice()).map_or(Ok(()), |unfit| Err(unfit.into()));
        }
        self.look_at_tables().await?;
        self.see_gaps().await?;
        // What the window borrows does not change while it is read.
        let tables = std::mem::take(&mut self.tables);
        let outcome = self.send_all(&tables, until).await;
        self.tables = tables;
        outcome
    }

    /// The position must not move on without a table: the next attempt says what it lacks.
    async fn look_at_tables(&mut self) -> Result<(), RelayError> {
        let before = self.tables.instances.clone();
        let selection = &self.config.source.tables;
        let looking = self.tables.look(self.log, selection, &mut self.translator);
        self.status.alive_during(looking).await?;
        match before.iter().find(|it| !self.tables.has(it.source)) {
            None => Ok(()),
            Some(gone) => {
                let what = format!(
                    "the capture instance {} is gone, and its table has no other",
                    gone.name
                );
                Err(SqlServerError::NotYet(what).into())
            }
        }
    }

    async fn see_gaps(&self) -> Result<(), RelayError> {
        let (read, tables) = (self.progress.read(), &self.tables);
        let looking = gaps(self.log, self.config, tables, &self.positions, read);
        match Unfit::of(&self.status.alive_during(looking).await?) {
            Some(unfit) => Err(unfit.into()),
            None => Ok(()),
        }
    }

    async fn send_all(
        &mut self,
        tables: &CapturedTables,
        until: LogPosition,
    ) -> Result<(), RelayError> {
        let status = self.status;
        let mut window = Window::new(self.log, tables, self.progress.read(), until);
        let mut open: Option<(LogPosition, Position)> = None;
        loop {
            let next = if window.has_to_ask() {
                self.turn().await?;
                status.alive_during(window.next()).await?
            } else {
                window.next().await?
            };
            let commit = next.as_ref().map(|(_, change)| change.place.commit);
            if let Some((ended, position)) = open
                && commit != Some(ended)
            {
                self.delivery.commit(position.commit_lsn())?;
                self.progress.sent(ended);
                open = None;
                // A slow broker takes long over one fetch.
                if Instant::now() >= self.store_again {
                    self.turn().await?;
                }
                if self.stop.is_requested() {
                    return Ok(());
                }
            }
            let Some((relation, change)) = next else {
                break;
            };
            let mut position = match open {
                Some((_, position)) => position,
                None => {
                    let begin = Begin {
                        final_lsn: self.progress.next_number(),
                        commit_time: Timestamp::of_unix_micros(change.committed),
                        xid: Xid(1),
                    };
                    self.delivery.begin(begin)?;
                    Position { begin, sequence: 0 }
                }
            };
            self.send(relation, &change, position).await?;
            position.sequence += 1;
            open = Some((change.place.commit, position));
        }
        self.progress.passed(until);
        Ok(())
    }

    async fn send(
        &mut self,
        relation: RelationId,
        change: &Change,
        position: Position,
    ) -> Result<(), RelayError> {
        // The connection broke in the middle of its transaction.
        if self.delivery.is_handled() {
            self.delivery.handled();
            return Ok(());
        }
        let event = events::of_stored(relation, &change.row)?;
        let mut sender = EventSender {
            delivery: &mut *self.delivery,
            translator: &mut self.translator,
            poison: &self.config.poison,
            status: self.status,
            meanwhile: Looking {
                meanwhile: OffStream {
                    health: &mut self.health,
                    stop: self.stop,
                    status: self.status,
                },
                due: &mut self.look_again,
                every: hurried(LOOK),
                look: async |_| {
                    Ok(self
                        .status
                        .alive_during(self.log.captured())
                        .await
                        .map(drop)?)
                },
            },
        };
        sender
            .send(&event, position, EventPlace::ChangeTable)
            .await?;
        self.delivery.handled();
        Ok(())
    }

    async fn store(&mut self) -> Result<(), RelayError> {
        let Some(position) = self.progress.to_store() else {
            return Ok(());
        };
        let (kept_in, before) = (&self.config.changes.kept_in, self.progress.stored());
        let storing = self.log.store(kept_in, &self.config.name, before, position);
        self.status.alive_during(storing).await?;
        self.progress.was_stored(position);
        *self.has_stored = true;
        // While a window is read its tables are elsewhere; they are looked at with the next one.
        let (log, config, tables) = (self.log, self.config, &self.tables);
        know_tables(log, config, tables, &mut self.positions, position).await
    }
}

/// Begins to keep the position of each table whose changes are read by now. So it is known later of which tables
/// events can be missing.
pub(super) async fn know_tables(
    log: &ChangeLog,
    config: &SqlServerConfig,
    tables: &CapturedTables,
    positions: &mut Vec<StoredPosition>,
    position: LogPosition,
) -> Result<(), RelayError> {
    let oldest = tables.by_table().filter_map(<[_]>::first);
    for instance in oldest.filter(|it| it.start <= position.next()) {
        let table = instance.source;
        if !positions.iter().any(|it| it.table == table) {
            let known = StoredPosition { table, position };
            log.begin_at(&config.changes.kept_in, &config.name, known)
                .await?;
            positions.push(known);
        }
    }
    Ok(())
}
