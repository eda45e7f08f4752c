//! Reads the binlog for a session, and verifies that it continues from the position.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::BinlogSession;
use super::catalog_watch::CatalogWatch;
use crate::clock;
use crate::model::{LogEnds, OldestEvent, TableKind, TableName, TableSelection, scale_interval};
use crate::source::DatabaseError;
use crate::source::changes::{
    Change, ChangeBatch, ChangeContext, ChangeSession, ChangeSource, PendingCount, Result,
    SourcePosition,
};
use crate::source::mysql::binlog::columns::Outboxes;
use crate::source::mysql::binlog::findings::Logging;
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::primary::follow_primary;
use crate::source::mysql::binlog::reader::BinlogReader;
use crate::source::mysql::binlog::resume::{
    Located, LogServer, ensure_not_reset, interruption, to_findings,
};
use crate::source::mysql::binlog::server::LogEnd;
use crate::source::mysql::binlog::source::BinlogSource;
use crate::source::mysql::catalog;
use crate::source::mysql::error::{DumpRefusal, MySqlError};
use crate::source::table::{FetchSize, Table};

/// The interval at which the server's settings are checked again during delivery.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which the catalog is searched for further outboxes.
const LISTING_INTERVAL: Duration = Duration::from_secs(60);
/// The time after which a count of the pending events is abandoned.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// An open stream of changes.
pub(super) struct Reading {
    pub(super) reader: BinlogReader,
    /// The position up to which everything has been returned.
    pub(super) position: SourcePosition,
    /// What the verification found, until the first batch has reported it.
    pub(super) opening: Option<Located>,
    /// `None` for a scan.
    pub(super) next_check: Option<Instant>,
    next_listing: Instant,
    catalog: CatalogWatch,
    /// All tables that the last listing has found.
    listed: Option<Vec<TableName>>,
    server_id: Option<u32>,
    max_bytes: usize,
}

impl Reading {
    pub(super) const fn limit_batches(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
        self.reader.limit_batches(max_bytes);
    }
}

impl BinlogSession {
    /// Verifies a position and opens the binlog there. With a replica id, the stream has no end.
    pub(super) async fn start_reading(
        &self,
        after: Option<&BinlogPosition>,
        server_id: Option<u32>,
        max_bytes: usize,
    ) -> Result<Reading> {
        let log = self.log().await?;
        let (located, stream) = log.open(after, server_id).await?;

        let connection = Arc::clone(&self.connection);
        let reader = BinlogReader::open(&self.source, connection, &located, stream, max_bytes);
        let mut reader = reader.await?;
        if server_id.is_some() {
            let end = LogEnd::read(&self.connection).await?;
            reader.log_ends = LogEnds::starting_at(end.clone());
            reader.report_visible_at(end, self.outboxes());
        }

        Ok(Reading {
            reader,
            next_listing: Instant::now() + scale_interval(LISTING_INTERVAL),
            catalog: CatalogWatch::default(),
            listed: None,
            position: SourcePosition::new(located.position.clone()),
            opening: Some(located),
            next_check: server_id.map(|_| Instant::now() + scale_interval(CHECK_INTERVAL)),
            server_id,
            max_bytes,
        })
    }

    /// Reads a batch, and repeats the checks when they are due.
    pub(super) async fn read_batch(
        &self,
        reading: &mut Reading,
        context: &mut dyn ChangeContext,
    ) -> Result<ChangeBatch> {
        if let Some(located) = reading.opening.take() {
            let suspicion = located.suspicion.map(Box::new).map(Change::Suspicion);
            // After a failover, this is the position on the new server.
            let end = Change::End(reading.position.clone());
            return Ok(ChangeBatch {
                changes: suspicion.into_iter().chain([end]).collect(),
                has_more: true,
                findings: to_findings(&located.remarks, self.address(), context),
            });
        }

        if let Some(due) = reading.next_check.filter(|due| *due <= Instant::now()) {
            let logging = Logging::read(&self.connection).await?;
            let position: &BinlogPosition = reading.position.get()?;
            let was_stalled = due.elapsed() > scale_interval(CHECK_INTERVAL);
            ensure_not_reset(self, position, &logging.end, was_stalled)
                .boxed()
                .await?;
            reading
                .reader
                .log_ends
                .observe(logging.end.clone(), clock::now());
            self.refresh_outboxes(reading).boxed().await?;
            let standstill = follow_primary(&self.source.options, &logging)
                .boxed()
                .await?;
            *self.standstill.lock() = standstill;

            reading.next_check = Some(Instant::now() + scale_interval(CHECK_INTERVAL));
            let findings = logging.check(&self.outboxes());
            if !findings.is_empty() {
                return Ok(ChangeBatch {
                    findings,
                    ..ChangeBatch::default()
                });
            }
        }

        let batch = match reading.reader.read(context).await {
            Err(error) if find_refusal(&error).is_some_and(DumpRefusal::is_damage) => {
                return self
                    .pass_damage(reading, &error)
                    .boxed()
                    .await?
                    .ok_or(error);
            }
            batch => batch?,
        };
        let mut changes = batch.changes.iter().rev();
        if let Some(Change::End(end)) = changes.find(|it| matches!(it, Change::End(_))) {
            reading.position = end.clone();
        }
        Ok(batch)
    }

    /// Lists the outboxes again if that is due, or the first one is gone, or there was none.
    async fn refresh_outboxes(&self, reading: &mut Reading) -> Result<()> {
        let connection = &*self.connection;
        if Instant::now() < reading.next_listing
            && let Some(first) = self.outboxes().first()
            && catalog::describe(connection, first).await?.is_some()
        {
            return Ok(());
        }
        reading.next_listing = Instant::now() + scale_interval(LISTING_INTERVAL);

        let logged = reading.reader.table_changes();
        if reading.catalog.may_have_changed(connection, logged).await? {
            self.list_outboxes(reading).await?;
        }

        let end = LogEnd::read(connection).await?;
        reading.reader.report_visible_at(end, self.outboxes());
        Ok(())
    }

    async fn list_outboxes(&self, reading: &mut Reading) -> Result<()> {
        let connection = &*self.connection;

        // The names cost far less than the definitions.
        let tables = Some(catalog::tables(connection).await?);
        if tables != reading.listed || !self.has_outbox() {
            let (_, definitions) = Outboxes::read(connection, &self.source.options).await?;
            let mut names = Vec::from_iter(definitions.into_iter().map(|table| table.name));
            names.retain(|name| Some(name) != self.source.position_table.as_ref());
            *self.outboxes.lock() = names;
            reading.listed = tables;
        }
        Ok(())
    }

    /// Returns the obstacle for a damaged file, and reopens the stream at the next readable one.
    /// Returns `None` if there is none, or the cause is a gap or the connection.
    async fn pass_damage(
        &self,
        reading: &mut Reading,
        error: &DatabaseError,
    ) -> Result<Option<ChangeBatch>> {
        let log = self.log().await?;
        let cause = error.specific().downcast_ref::<MySqlError>();
        if let Some(cause) = cause
            && !log.is_lasting(cause).await
        {
            return Ok(None);
        }
        if log.has_gap(reading.position.get()?).await? {
            return Ok(None);
        }
        let Some(next) = log.start_after(reading.reader.position()).await? else {
            return Ok(None);
        };

        let batch = reading.reader.report_damage(&next);
        let start = self.start_reading(Some(&next), reading.server_id, reading.max_bytes);
        *reading = start.await?;
        Ok(Some(batch))
    }

    /// Replaces an error of the stream by its cause, if that is a lost claim or a gap.
    pub(super) async fn explain(
        &self,
        error: DatabaseError,
        position: &SourcePosition,
    ) -> DatabaseError {
        let Some(refusal) = find_refusal(&error) else {
            return error;
        };
        let find_cause = async {
            // The instance that has taken over disconnects this one with their common id.
            self.ping().await?;
            let position = position.get()?;
            if refusal != DumpRefusal::Evicted && self.log().await?.has_gap(position).await? {
                return Err(interruption(position).into());
            }
            match refusal {
                DumpRefusal::GtidsOff => Err(other_gtid_mode(position)),
                _ => Ok(()),
            }
        };
        find_cause.await.err().unwrap_or(error)
    }

    /// Counts the events after a position and finds the oldest, as far as the time allows.
    pub(super) async fn count_after(&self, after: &BinlogPosition) -> Result<PendingCount> {
        let now = self.current_time().await?;
        let start = self.start_reading(Some(after), None, FetchSize::MAX_BYTES);
        let mut reader = start.boxed().await?.reader;
        let mut counter = RowCounter {
            outboxes: self.outboxes(),
            selection: self.source.origin().tables,
        };

        let deadline = Instant::now() + COUNT_TIMEOUT;
        let mut count = 0_u64;
        let mut first_commit = None;
        let mut has_obstacle = false;
        let mut is_complete = false;
        while !is_complete && Instant::now() < deadline {
            let batch = match reader.read(&mut counter).await {
                Err(error) if find_refusal(&error).is_some() => break,
                batch => batch?,
            };
            for change in &batch.changes {
                match change {
                    Change::Begin { committed, .. } => {
                        first_commit = first_commit.or(Some(*committed))
                    }
                    Change::Insert(..) => count += 1,
                    Change::Obstacle(_) => has_obstacle = true,
                    _ => {}
                }
            }
            is_complete = !batch.has_more || count >= BinlogSource::MAX_COUNT;
        }

        // Rows that cannot be decoded, such as those of a dropped table, may be events.
        is_complete &= count > 0 || !has_obstacle;

        let oldest = match first_commit.zip(now) {
            Some((commit, now)) => OldestEvent::committed_at(commit, now),
            None if is_complete && count == 0 => OldestEvent::None,
            None => OldestEvent::Unknown,
        };
        Ok(PendingCount {
            events: is_complete.then_some(count.min(BinlogSource::MAX_COUNT)),
            oldest: Some(oldest),
        })
    }
}

/// A context in which the rows of the outboxes are returned without their values.
struct RowCounter<'s> {
    outboxes: Vec<TableName>,
    /// The lists, which also select an outbox that has been dropped since.
    selection: &'s TableSelection,
}

impl ChangeContext for RowCounter<'_> {
    fn register(&mut self, table: &Table) -> Result<Option<Vec<bool>>> {
        let (name, columns) = (table.name(), &table.relation.columns);
        let has_column = |wanted: &str| columns.iter().any(|column| column.name == wanted);
        let is_outbox = self.outboxes.contains(name)
            || self.selection.kind(name, has_column) == Ok(TableKind::Outbox);
        Ok(is_outbox.then(|| vec![false; columns.len()]))
    }

    fn recovery_command(&self) -> String {
        String::new()
    }
}

fn other_gtid_mode(position: &BinlogPosition) -> DatabaseError {
    let message = format!(
        "the server does not send the transactions after {position}, because its gtid_mode has \
         changed since it logged them; until outboxd has caught up, set gtid_mode to ON_PERMISSIVE \
         if it is ON, and to OFF_PERMISSIVE if it is OFF"
    );
    MySqlError::Unusable(message).into()
}

fn find_refusal(error: &DatabaseError) -> Option<DumpRefusal> {
    error.specific().downcast_ref::<MySqlError>()?.refusal()
}
