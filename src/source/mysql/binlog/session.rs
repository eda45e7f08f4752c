//! The binlog as a [`ChangeSource`], and a connection to its server as a [`ChangeSession`].

use std::error::Error;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use super::claim::{Claim, Holder, find_holder};
use super::findings::{self, Logging};
use super::headroom::LagMeter;
use super::position::BinlogPosition;
use super::position_table::{self, PositionTable};
use super::reader::BinlogReader;
use super::resume::{Gap, Located, Log, Remark};
use super::retention::Retention;
use super::server::Variables;
use super::snapshot::TableSnapshot;
use super::source::{BinlogSource, BinlogStart};
use crate::model::{
    CaptureView, ErrorClass, Finding, RelationId, Severity, TableName, scale_interval,
};
use crate::source::changes::{
    Batch, Change, ChangeContext, ChangeSession, ChangeSource, Continuity, Inspection,
    PositionStore, Result, SnapshotRows, SourcePosition, StoredTables,
};
use crate::source::mysql::catalog;
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::{DumpRefusal, MySqlError, diagnose};
use crate::source::mysql::stored_tables::SourceTables;
use crate::source::table::{FetchSize, Table};
use crate::source::{DatabaseError, SourceOrigin};

/// The interval at which the server's settings are checked again during delivery.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The time after which a count of the pending events is abandoned.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

impl BinlogSource {
    /// The number of pending events at which counting stops.
    pub(crate) const MAX_COUNT: u64 = 100_000;
}

#[async_trait]
impl ChangeSource for BinlogSource {
    fn location(&self) -> String {
        self.options.location()
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "mysql",
            tables: &self.options.tables,
            messages: None,
        }
    }

    fn describe_retention(&self) -> &'static str {
        "Events remain in the binlog only until the server purges it"
    }

    async fn connect(&self) -> Result<Box<dyn ChangeSession>> {
        Ok(Box::new(BinlogSession::connect(self.clone()).await?))
    }

    async fn connect_to_tables(&self) -> Result<Box<dyn StoredTables>> {
        Ok(Box::new(SourceTables::connect(&self.options).await?))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotRows>> {
        Ok(Box::new(TableSnapshot::open(self).await?))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Option<Finding> {
        Some(diagnose(&self.options, error, class))
    }
}

/// A connection for statements and the claim, and a second one for the binlog while it is read.
struct BinlogSession {
    source: BinlogSource,
    connection: Arc<Connection>,
    table: Option<PositionTable>,
    /// The outboxes that the inspection found.
    outboxes: Vec<TableName>,
    /// Whether the inspection found that the binlog can be read.
    has_access: bool,
    warnings: Mutex<Vec<Finding>>,
    claim: Option<Claim>,
    /// The holder of the claim that was last compared with this connector.
    holder: Option<Holder>,
    reading: Option<Reading>,
    meter: LagMeter,
}

struct Reading {
    /// The mutex only makes the session `Sync`.
    reader: Mutex<BinlogReader>,
    /// The position up to which everything has been returned.
    position: SourcePosition,
    /// What the verification found, until the first batch has reported it.
    opening: Option<Vec<Remark>>,
    /// `None` for a scan.
    next_check: Option<Instant>,
}

impl BinlogSession {
    async fn connect(source: BinlogSource) -> Result<Self> {
        let connection = Arc::new(Connection::open(&source.options).await?);
        let table = |name| PositionTable::new(Arc::clone(&connection), name, &source);
        Ok(Self {
            table: source.position_table.clone().map(table),
            source,
            connection,
            outboxes: Vec::new(),
            has_access: false,
            warnings: Mutex::default(),
            claim: None,
            holder: None,
            reading: None,
            meter: LagMeter::default(),
        })
    }

    async fn log(&self) -> Result<Log<'_>> {
        Ok(Log::read(&self.source, &self.connection).await?)
    }

    async fn find_gap(&self, position: &BinlogPosition) -> Result<Option<Gap>> {
        Ok(self.log().await?.locate(position).await?.err())
    }

    /// Verifies a position and opens the binlog there. With a replica id, the stream has no end. A
    /// gap is an error to retry, because the next attempt's checks explain it.
    async fn start_reading(
        &self,
        after: Option<&BinlogPosition>,
        server_id: Option<u32>,
        max_bytes: usize,
    ) -> Result<Reading> {
        let log = self.log().await?;
        let Located { position, remarks } = match after {
            Some(after) => (log.locate(after).await?).map_err(|_| interruption(after))?,
            None => Located {
                position: log.oldest_position().await?,
                remarks: Vec::new(),
            },
        };
        let stream = log.open(&position, server_id).await?;
        let connection = Arc::clone(&self.connection);
        let reader = BinlogReader::open(&self.source, connection, &position, stream, max_bytes);
        Ok(Reading {
            reader: Mutex::new(reader.await?),
            position: SourcePosition::new(position),
            opening: Some(remarks),
            next_check: server_id.map(|_| Instant::now() + scale_interval(CHECK_INTERVAL)),
        })
    }

    /// Reads a batch, and repeats the checks when they are due.
    async fn read_batch(
        &self,
        reading: &mut Reading,
        context: &mut dyn ChangeContext,
    ) -> Result<Batch> {
        if let Some(remarks) = reading.opening.take() {
            return Ok(Batch {
                // After a failover, this is the position on the new server.
                changes: vec![Change::End(reading.position.clone())],
                has_more: true,
                findings: self.to_findings(&remarks, context),
            });
        }
        if let Some(due) = reading.next_check.filter(|due| *due <= Instant::now()) {
            let logging = Logging::read(&self.connection).await?;
            let position: &BinlogPosition = reading.position.get()?;
            // A stream does not notice a reset while it waits, and one that was held up can go on
            // with a file of the new log.
            let was_stalled = due.elapsed() > scale_interval(CHECK_INTERVAL);
            if logging.end.place() < (position.file.number(), position.offset)
                || was_stalled && Box::pin(self.find_gap(position)).await? == Some(Gap::Rewritten)
            {
                return Err(interruption(position));
            }
            reading.next_check = Some(Instant::now() + scale_interval(CHECK_INTERVAL));
            let findings = logging.check(&self.outboxes, context);
            if !findings.is_empty() {
                return Ok(Batch {
                    findings,
                    ..Batch::default()
                });
            }
        }
        let batch = reading.reader.get_mut().read(context).await?;
        let mut changes = batch.changes.iter().rev();
        if let Some(Change::End(end)) = changes.find(|it| matches!(it, Change::End(_))) {
            reading.position = end.clone();
        }
        Ok(batch)
    }

    /// Replaces an error of the stream by its cause, if that is a lost claim or a gap.
    async fn explain(&self, error: DatabaseError, position: &SourcePosition) -> DatabaseError {
        let Some(refusal) = find_refusal(&error) else {
            return error;
        };
        let find_cause = async {
            // The instance that has taken over disconnects this one with their common id.
            self.ping().await?;
            let position = position.get()?;
            if refusal != DumpRefusal::Evicted && self.find_gap(position).await?.is_some() {
                return Err(interruption(position));
            }
            match refusal {
                DumpRefusal::GtidsOff => Err(other_gtid_mode(position)),
                _ => Ok(()),
            }
        };
        find_cause.await.err().unwrap_or(error)
    }

    fn to_findings(&self, remarks: &[Remark], context: &dyn ChangeContext) -> Vec<Finding> {
        let server = &self.connection.server().address;
        Vec::from_iter(remarks.iter().map(|it| it.to_finding(server, context)))
    }

    /// Warns once about each holder of the claim that is not a replica of this connector.
    async fn compare_holder(&mut self) -> Result<()> {
        let (source, connection) = (&self.source, &*self.connection);
        let holder = find_holder(source, connection).await?;
        if let Some(holder) = holder.filter(|it| self.holder != Some(*it))
            && !holder.is_replica(source, connection).await?
        {
            tracing::warn!(
                "The instance that reads the binlog (connection {}) has the same name and topic.prefix \
                 as this one, but other tables or another destination; this is expected after a \
                 configuration change; otherwise, give each connector its own name.",
                holder.0
            );
        }
        self.holder = holder;
        Ok(())
    }
}

#[async_trait]
impl ChangeSession for BinlogSession {
    async fn inspect(&mut self, context: &mut dyn ChangeContext) -> Result<Inspection> {
        let (connection, options) = (&*self.connection, &self.source.options);
        let mut inspection = Inspection::default();
        if let Some(refusal) = findings::check_access(connection, context).await? {
            inspection.is_disabled = true;
            inspection.findings.push(refusal);
            return Ok(inspection);
        }
        self.has_access = true;
        self.outboxes.clear();
        for (definition, id) in catalog::outboxes(connection, options)
            .await?
            .iter()
            .zip(1..)
        {
            if Some(&definition.name) == self.source.position_table.as_ref() {
                continue;
            }
            if let Some(refusal) = findings::check_table(connection, &definition.name).await? {
                inspection.findings.push(refusal);
                continue;
            }
            let table = definition.to_table(RelationId(id), options);
            if context.register(&table)?.is_some() {
                self.outboxes.push(definition.name.clone());
                inspection.tables.push(table);
            }
        }
        let logging = Logging::read(connection).await?;
        let mut warnings = logging.warnings(&self.source);
        if self.outboxes.is_empty() && inspection.findings.is_empty() {
            warnings.push(findings::no_outbox(&self.source));
        }
        let retention = Retention::read(connection, &logging.variables).await?;
        warnings.extend(Some(retention.to_finding()).filter(|it| it.severity > Severity::Ok));
        *self.warnings.get_mut() = warnings;
        (inspection.findings).extend(logging.check(&self.outboxes, context));
        Ok(inspection)
    }

    fn position_store(&mut self) -> Option<&mut dyn PositionStore> {
        Some(self.table.as_mut()?)
    }

    fn encode_offset(&mut self, position: &SourcePosition) -> Result<Value> {
        position.get().map(BinlogPosition::to_offset)
    }

    async fn decode_offset(&mut self, offset: &Value) -> Result<SourcePosition> {
        let Some(mut position) = BinlogPosition::from_offset(offset) else {
            let message = "the stored offset is not a position in MySQL's binlog, or a later \
                release of outboxd has written it; use that release, or give this connector its \
                own name";
            return Err(DatabaseError::new(ErrorClass::Fatal, message));
        };
        // Debezium also marks the time in which it reads only the tables' definitions.
        position.is_snapshot_due &= position.server.is_some() || self.source.start.takes_snapshot();
        Ok(SourcePosition::new(position))
    }

    async fn former_offset(&self) -> Result<Option<Value>> {
        position_table::find_offset(&self.connection, &self.source).await
    }

    async fn check_position(
        &self,
        stored: Option<&SourcePosition>,
        context: &mut dyn ChangeContext,
    ) -> Result<Continuity> {
        let Some(stored) = stored.map(SourcePosition::get).transpose()? else {
            if self.source.start == BinlogStart::End {
                let rows = findings::check_unproven_rows(&self.connection, &self.outboxes, context);
                let finding = rows.await?;
                self.warnings.lock().extend(finding);
            }
            return Ok(Continuity::default());
        };
        let log = self.log().await?;
        Ok(match log.locate(stored).await? {
            Ok(located) => self.to_findings(&located.remarks, context).into(),
            Err(gap) => Continuity {
                findings: Vec::new(),
                gap: Some(log.describe_gap(stored, &gap).await?),
            },
        })
    }

    async fn first_position(&self) -> Result<Option<SourcePosition>> {
        let position = self.log().await?.first_position().await?;
        Ok(Some(SourcePosition::new(position)))
    }

    fn warnings(&self) -> Vec<Finding> {
        self.warnings.lock().clone()
    }

    async fn check_environment(&self) -> Result<Vec<Finding>> {
        if !self.has_access {
            return Ok(Vec::new());
        }
        let variables = Variables::read(&self.connection).await?;
        let mut findings = findings::check_environment(self.connection.server(), &variables);
        let retention = Retention::read(&self.connection, &variables).await?;
        findings.extend(Some(retention.to_finding()).filter(|it| it.severity == Severity::Ok));
        Ok(findings)
    }

    fn describe(&self) -> String {
        let server = self.connection.server();
        let log = format!("the binlog of {server} at {}", server.address);
        let names = Vec::from_iter(self.outboxes.iter().map(TableName::to_string));
        match names.is_empty() {
            true => log,
            false => format!("{} in {log}", names.join(", ")),
        }
    }

    async fn claim(&mut self) -> Result<bool> {
        if self.claim.is_none() {
            self.claim = Claim::try_take(&self.source, &self.connection).await?;
        }
        if self.claim.is_none() {
            self.compare_holder().await?;
        }
        Ok(self.claim.is_some())
    }

    async fn is_claimed(&self) -> Result<bool> {
        let holder = find_holder(&self.source, &self.connection).await?;
        Ok(holder.is_some() && self.claim.is_none())
    }

    async fn ping(&self) -> Result<()> {
        match &self.claim {
            Some(claim) => Ok(claim.confirm().await?),
            None => Ok(self.connection.ping().await?),
        }
    }

    async fn follow(&mut self, after: &SourcePosition, max_bytes: usize) -> Result<()> {
        self.reading = None;
        let Some(claim) = &self.claim else {
            let message = "the binlog cannot be followed without the connector's lock";
            return Err(DatabaseError::new(ErrorClass::Fatal, message));
        };
        // The request disconnects any instance that has taken over.
        claim.confirm().await?;
        let after: &BinlogPosition = after.get()?;
        let start = self.start_reading(Some(after), Some(claim.server_id), max_bytes);
        let reading = Box::pin(start).await?;
        let found: &BinlogPosition = reading.position.get()?;
        if let (Some(former), Some(current)) = (&after.server, &found.server)
            && former != current
        {
            tracing::warn!(
                "The server at {} has changed from {former} to {current}. Delivery continues by GTID, \
                 from {found}.",
                self.connection.server().address
            );
        }
        self.reading = Some(reading);
        Ok(())
    }

    async fn scan(&mut self, after: Option<&SourcePosition>) -> Result<()> {
        self.reading = None;
        let after = after.map(SourcePosition::get).transpose()?;
        let reading = Box::pin(self.start_reading(after, None, FetchSize::MAX_BYTES)).await?;
        self.reading = Some(reading);
        Ok(())
    }

    async fn readable(&mut self) {
        let Some(reading) = self.reading.as_mut().filter(|it| it.opening.is_none()) else {
            return;
        };
        let (Some(claim), Some(next_check)) = (&self.claim, reading.next_check) else {
            return;
        };
        tokio::select! {
            biased;
            _ = reading.reader.get_mut().readable() => {}
            _ = claim.lost() => {}
            () = sleep_until(next_check) => {}
        }
    }

    async fn read(&mut self, context: &mut dyn ChangeContext) -> Result<Batch> {
        let Some(mut reading) = self.reading.take() else {
            return Ok(Batch::default());
        };
        let lost = async {
            match &self.claim {
                Some(claim) => claim.lost().await,
                None => pending().await,
            }
        };
        let outcome = tokio::select! {
            biased;
            error = lost => Err(error.into()),
            outcome = self.read_batch(&mut reading, context) => outcome,
        };
        let batch = match outcome {
            Ok(batch) => batch,
            Err(error) => {
                let position = reading.position.clone();
                drop(reading);
                return Err(Box::pin(self.explain(error, &position)).await);
            }
        };
        // The process may have been frozen meanwhile.
        self.claim.iter().try_for_each(Claim::ensure_held)?;
        self.reading = Some(reading);
        Ok(batch)
    }

    async fn measure(&mut self, stored: Option<&SourcePosition>) -> Result<Option<CaptureView>> {
        let Some(stored) = stored.map(SourcePosition::get).transpose()? else {
            return Ok(None);
        };
        (self.meter.measure(&self.source, &self.connection, stored)).await
    }

    async fn count_pending(&self, after: &SourcePosition) -> Result<Option<u64>> {
        let after: &BinlogPosition = after.get()?;
        if after.is_snapshot_due || self.find_gap(after).await?.is_some() {
            return Ok(None);
        }
        let start = self.start_reading(Some(after), None, FetchSize::MAX_BYTES);
        let mut reader = Box::pin(start).await?.reader.into_inner();
        let (mut count, deadline) = (0, Instant::now() + COUNT_TIMEOUT);
        while Instant::now() < deadline {
            let batch = match reader.read(&mut RowCounter(&self.outboxes)).await {
                Err(error) if find_refusal(&error).is_some() => return Ok(None),
                batch => batch?,
            };
            let changes = batch.changes.iter();
            count += changes
                .filter(|it| matches!(it, Change::Insert(..)))
                .count() as u64;
            if !batch.has_more || count >= BinlogSource::MAX_COUNT {
                return Ok(Some(count.min(BinlogSource::MAX_COUNT)));
            }
        }
        Ok(None)
    }
}

/// A context in which the rows of these tables are returned without their values.
struct RowCounter<'s>(&'s [TableName]);

impl ChangeContext for RowCounter<'_> {
    fn register(&mut self, table: &Table) -> Result<Option<Vec<bool>>> {
        let is_outbox = self.0.contains(&table.relation.table);
        Ok(is_outbox.then(|| vec![false; table.relation.columns.len()]))
    }

    fn recovery_command(&self, _: Option<(&str, &str)>) -> String {
        String::new()
    }
}

fn interruption(position: &BinlogPosition) -> DatabaseError {
    MySqlError::NotYet(format!("the binlog no longer continues from {position}")).into()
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
