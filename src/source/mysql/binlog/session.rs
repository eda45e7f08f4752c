//! A connection to the server of a binlog, as a [`ChangeSession`].

mod catalog_watch;
mod facts;
mod reading;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::sleep_until;

use super::claim::{Claim, Holder, find_holder, watcher_server_id};
use super::findings::{self, Logging};
use super::headroom::{LagMeter, unread_bytes};
use super::position::{BinlogPosition, to_timestamp};
use super::position_table::{self, PositionTable};
use super::resume::{self, ServerLog, Start};
use super::retention::BinlogRetention;
use super::server::{LogState, Variables};
use super::source::{BinlogSource, BinlogStart};
use crate::clock;
use crate::model::finding::{Finding, Severity};
use crate::model::{
    CaptureView, ErrorClass, MatchError, Problem, RelationId, ReplicaAddress, TableName, Timestamp,
};
use crate::source::DatabaseError;
use crate::source::advisory::advise;
use crate::source::changes::{
    ChangeBatch, ChangeContext, ChangeSession, ConnectorRows, Continuity, LogInspection,
    PendingCount, PositionStore, Result, SideRecord, SourcePosition,
};
use crate::source::mysql::announcement;
use crate::source::mysql::catalog;
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::sent_times::read_zones;
use crate::source::table::{FetchSize, Table};
use reading::Reading;

/// No successor disconnects a suspended watcher, whose full socket can block commits.
const WATCHER_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection for statements and the claim, and a second one for the binlog while it is read.
pub(super) struct BinlogSession {
    source: BinlogSource,
    connection: Arc<Connection>,
    table: Option<PositionTable>,
    /// The outboxes that the inspection found, or a later check.
    outboxes: Mutex<Vec<TableName>>,
    /// The refusals of listed outboxes that the account cannot see. A snapshot would omit them.
    invisible: Vec<Finding>,
    /// Whether the inspection found that the binlog can be read.
    has_access: bool,
    warnings: Mutex<Vec<Finding>>,
    claim: Option<Claim>,
    /// The holder of the claim that was last compared with this connector.
    holder: Option<Holder>,
    /// How that holder differs, if it does.
    rival: Option<String>,
    holder_address: Option<ReplicaAddress>,
    standstill: Mutex<Option<Problem>>,
    /// The time after which the server drops a stream that is not read.
    write_timeout: Duration,
    /// The mutex lets a caller that shares the session close the stream.
    reading: Mutex<Option<Reading>>,
    meter: LagMeter,
}

impl BinlogSession {
    pub(super) async fn connect(source: BinlogSource) -> Result<Self> {
        let connection = Arc::new(Connection::open(&source.options).await?);
        let table = |name| PositionTable::new(Arc::clone(&connection), name, &source);
        Ok(Self {
            table: source.position_table.clone().map(table),
            source,
            connection,
            outboxes: Mutex::default(),
            invisible: Vec::new(),
            has_access: false,
            warnings: Mutex::default(),
            claim: None,
            holder: None,
            rival: None,
            holder_address: None,
            standstill: Mutex::default(),
            write_timeout: super::stream::WRITE_TIMEOUT,
            reading: Mutex::default(),
            meter: LagMeter::default(),
        })
    }

    fn outboxes(&self) -> Vec<TableName> {
        self.outboxes.lock().clone()
    }

    async fn log(&self) -> Result<ServerLog<'_, Self>> {
        Ok(ServerLog::read(self).await?)
    }

    /// Warns once about each holder of the claim that is not a replica of this connector.
    async fn compare_holder(&mut self) -> Result<()> {
        let (source, connection) = (&self.source, &*self.connection);
        let holder = find_holder(source, connection).await?;
        if holder == self.holder {
            return Ok(());
        }

        self.holder_address = match holder {
            Some(holder) => announcement::read_address(connection, holder.0).await,
            None => None,
        };

        self.rival = None;
        if let Some(holder) = holder
            && !holder.is_replica(source, connection).await?
        {
            let difference = format!(
                "The instance that reads the binlog (connection {}) has the same name and topic.prefix \
                 as this one, but other tables or another destination; this is expected after a \
                 configuration change; otherwise, give each connector its own name.",
                holder.0
            );
            tracing::warn!("{difference}");
            self.rival = Some(difference);
        }
        self.holder = holder;
        Ok(())
    }
}

/// Waits until the claim is lost, which is never for a session without one.
async fn wait_for_loss(claim: Option<&Claim>) -> MySqlError {
    match claim {
        Some(claim) => claim.lost().await,
        None => pending().await,
    }
}

#[async_trait]
impl ChangeSession for BinlogSession {
    async fn inspect(&mut self, context: &mut dyn ChangeContext) -> Result<LogInspection> {
        let (connection, options) = (&*self.connection, &self.source.options);
        let mut inspection = LogInspection::default();
        let log_off = findings::check_log_bin(connection).await?;
        let refusal = match &log_off {
            Some(bypass) => Some(bypass.to_finding()),
            None => findings::check_access(connection).await?,
        };
        if let Some(refusal) = refusal {
            inspection.is_disabled = true;
            inspection.bypass = log_off.map(|bypass| bypass.cause);
            inspection.findings.push(refusal);
            return Ok(inspection);
        }
        self.has_access = true;

        let mut outboxes = Vec::new();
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
            let mut table = definition.to_table(RelationId(id), options);
            table.facts.zones = read_zones(connection, options, definition).await?;
            if context.register(&table)?.is_some() {
                outboxes.push(definition.name.clone());
                inspection.tables.push(table);
            }
        }

        let logging = Logging::read(connection).await?;
        let mut warnings = logging.warnings(&self.source);
        warnings.extend(logging.role.to_finding());
        let visible = catalog::tables(connection).await?;
        let unusable = |error: MatchError| MySqlError::Unusable(error.to_string());
        let listed = options.tables.named_outboxes().map_err(unusable)?;
        self.invisible = findings::check_invisible_tables(connection, &listed, &visible).await?;
        if !outboxes.is_empty() {
            let unmatched = options.tables.unmatched(&Vec::from_iter(&visible));
            let unmatched = unmatched.map_err(unusable)?;
            warnings.extend(unmatched.iter().map(findings::unmatched_entry));
        } else if inspection.findings.is_empty() {
            warnings.push(findings::no_outbox(&self.source));
        }
        let retention = BinlogRetention::read(connection, &logging.variables).await?;
        warnings.extend(Some(retention.to_finding()).filter(|it| it.severity > Severity::Unknown));
        *self.warnings.get_mut() = warnings;

        inspection.findings.extend(logging.check(&outboxes));
        inspection.bypass = logging.find_bypass(&outboxes).map(|bypass| bypass.cause);
        *self.outboxes.get_mut() = outboxes;
        Ok(inspection)
    }

    fn may_have_migrated(&self, table: &Table, after: &SourcePosition) -> bool {
        let Ok(position) = after.get::<BinlogPosition>() else {
            return false;
        };
        let Some(known) = position.tables.columns(table.name()) else {
            return true;
        };

        let current = table.relation.columns.iter();
        let current = current.map(|column| column.name.as_str());
        !current.eq(known.iter().map(|column| column.name()))
    }

    fn position_store(&mut self) -> Option<&mut dyn PositionStore> {
        Some(self.table.as_mut()?)
    }

    fn encode_offset(&mut self, position: &SourcePosition) -> Result<Value> {
        position.get().map(BinlogPosition::to_offset)
    }

    async fn decode_offset(&mut self, offset: &Value) -> Result<SourcePosition> {
        let Some(position) = resume::decode_offset(offset, self.source.start) else {
            let message = "the stored offset is not a position in MySQL's binlog, or a later \
                release of outboxd has written it; use that release; only if another connector has \
                written it, give this one its own name";
            return Err(DatabaseError::new(ErrorClass::Fatal, message));
        };
        Ok(SourcePosition::new(position))
    }

    async fn former_offset(&self) -> Result<Option<Value>> {
        position_table::find_offset(&self.connection, &self.source).await
    }

    async fn former_record(&self, record: SideRecord) -> Result<Option<String>> {
        position_table::find_record(&self.connection, &self.source, record).await
    }

    async fn connector_rows(&self, records: &[SideRecord]) -> Result<Vec<ConnectorRows>> {
        position_table::find_rows(&self.connection, &self.source, records).await
    }

    async fn delete_rows(&self, rows: &ConnectorRows) -> Result<()> {
        self.connection.execute(&rows.deletion).await?;
        Ok(())
    }

    async fn check_position(
        &self,
        stored: Option<&SourcePosition>,
        context: &mut dyn ChangeContext,
    ) -> Result<Continuity> {
        let stored = stored.map(SourcePosition::get).transpose()?;
        let mode = self.source.start;
        if stored.is_none() {
            let finding = findings::check_deleted_rows(&self.connection, &self.outboxes()).await;
            let finding = advise("whether rows were deleted before this first start", finding)?;
            self.warnings.lock().extend(finding);
        }

        Ok(
            match Start::select(stored, mode, !self.invisible.is_empty()) {
                Start::IncompleteSnapshot => self.invisible.clone().into(),
                Start::Refused => vec![findings::no_position_to_recover()].into(),
                Start::WithoutRows => {
                    let outboxes = self.outboxes();
                    let rows = findings::check_unproven_rows(&self.connection, &outboxes, context);
                    let finding = advise("for existing rows, which are not sent", rows.await)?;
                    self.warnings.lock().extend(finding);
                    Continuity::default()
                }
                Start::First if mode == BinlogStart::Oldest => Continuity {
                    findings: Vec::new(),
                    gap: self.log().await?.describe_damaged_start().await?,
                },
                Start::First => Continuity::default(),
                Start::Stored(stored) => self.log().await?.check(stored, mode, context).await?,
            },
        )
    }

    async fn first_position(&self) -> Result<Option<SourcePosition>> {
        let position = self.log().await?.first_position(self.source.start).await?;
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
        let retention = BinlogRetention::read(&self.connection, &variables).await?;
        findings.extend(Some(retention.to_finding()).filter(|it| it.severity <= Severity::Unknown));
        Ok(findings)
    }

    fn describe(&self) -> String {
        let server = self.connection.server();
        let log = format!("the binlog of {server} at {}", server.address);
        let names = Vec::from_iter(self.outboxes().iter().map(TableName::to_string));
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

    fn describe_rival(&self) -> Option<String> {
        self.rival.clone()
    }

    fn reader_address(&self) -> Option<ReplicaAddress> {
        self.holder_address.clone()
    }

    async fn ping(&self) -> Result<()> {
        match &self.claim {
            Some(claim) => Ok(claim.confirm().await?),
            None => Ok(self.connection.ping().await?),
        }
    }

    async fn follow(&mut self, after: &SourcePosition, max_bytes: usize) -> Result<()> {
        self.stop_reading();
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
        *self.reading.get_mut() = Some(reading);
        Ok(())
    }

    async fn scan(&mut self, after: Option<&SourcePosition>) -> Result<()> {
        self.stop_reading();
        let after = after.map(SourcePosition::get).transpose()?;
        let reading = Box::pin(self.start_reading(after, None, FetchSize::MAX_BYTES)).await?;
        *self.reading.get_mut() = Some(reading);
        Ok(())
    }

    async fn watch(&mut self) -> Result<()> {
        self.stop_reading();
        let end = self.log().await?.first_position(BinlogStart::End).await?;
        let server_id = watcher_server_id(self.connection.id(), self.source.server_id);
        self.write_timeout = WATCHER_WRITE_TIMEOUT;

        let start = self.start_reading(Some(&end), Some(server_id), FetchSize::MAX_BYTES);
        let reading = Box::pin(start).await?;
        *self.reading.get_mut() = Some(reading);
        Ok(())
    }

    async fn readable(&mut self) {
        let reading = self.reading.get_mut().as_mut();
        let Some(reading) = reading.filter(|reading| reading.opening.is_none()) else {
            return;
        };
        let Some(next_check) = reading.next_check else {
            return;
        };
        tokio::select! {
            biased;
            _ = reading.reader.readable() => {}
            _ = wait_for_loss(self.claim.as_ref()) => {}
            () = sleep_until(next_check) => {}
        }
    }

    async fn read(&mut self, context: &mut dyn ChangeContext) -> Result<ChangeBatch> {
        let Some(mut reading) = self.reading.get_mut().take() else {
            let message = "the binlog stream was closed while it could not be read";
            return Err(MySqlError::NotYet(message.to_owned()).into());
        };
        let outcome = tokio::select! {
            biased;
            error = wait_for_loss(self.claim.as_ref()) => Err(error.into()),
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
        *self.reading.get_mut() = Some(reading);
        Ok(batch)
    }

    fn limit_batches(&mut self, max_bytes: usize) {
        if let Some(reading) = self.reading.get_mut() {
            reading.limit_batches(max_bytes);
        }
    }

    /// Up to MySQL 8.0.30, a heartbeat that waits for a full socket blocks every commit.
    fn stop_reading(&self) {
        *self.reading.lock() = None;
    }

    fn is_far_behind(&self) -> bool {
        let reading = self.reading.lock();
        reading
            .as_ref()
            .is_none_or(|reading| reading.reader.log_ends.is_far_behind(clock::now()))
    }

    fn has_outbox(&self) -> bool {
        !self.outboxes.lock().is_empty()
    }

    fn standstill(&self) -> Option<Problem> {
        self.standstill.lock().clone()
    }

    fn holdup(&self) -> Option<Problem> {
        self.reading.lock().as_ref()?.reader.holdup()
    }

    async fn measure(&mut self, stored: Option<&SourcePosition>) -> Result<Option<CaptureView>> {
        let Some(stored) = stored.map(SourcePosition::get).transpose()? else {
            return Ok(None);
        };
        (self.meter.measure(&self.source, &self.connection, stored)).await
    }

    async fn current_time(&self) -> Result<Option<Timestamp>> {
        let rows = self.connection.query("SELECT UNIX_TIMESTAMP()").await?;
        let seconds = rows.first().and_then(|row| row.parse::<u32>(0));
        Ok(seconds.map(to_timestamp))
    }

    async fn backlog_size(&self, after: &SourcePosition) -> Result<Option<u64>> {
        let state = LogState::read(&self.connection).await?;
        Ok(unread_bytes(&state, after.get()?))
    }

    async fn count_pending(&self, after: &SourcePosition) -> Result<PendingCount> {
        let after: &BinlogPosition = after.get()?;
        if after.is_snapshot_due || self.log().await?.has_gap(after).await? {
            return Ok(PendingCount::default());
        }
        self.count_after(after).await
    }
}
