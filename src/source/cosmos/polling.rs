//! Implements the polling interface for Cosmos DB, with one table and one lease per container.

mod findings;

use std::error::Error;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;

use super::{CosmosCredentials, CosmosError, CosmosOptions, Database, RowReader};
use crate::model::finding::Finding;
use crate::model::{ConnectorIdentity, ErrorClass, LeaseHolder, RelationId};
use crate::source::poll::interface::{EventPlanner, Inspection, PollSession, PollSource};
use crate::source::poll::numbered::NumberedRow;
use crate::source::poll::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, Evaluator, Mapped, NewestRow, Peer, Polling,
    Purge, PurgedPage, ReadRequest, Rehearsal, Rejection, RequestCharge, RowHandle, RowId, Share,
    Sharing, StrandedPage, TableMapping,
};
use crate::source::table::{DeliveredRows, RowCondition, TableReader};
use crate::source::{DatabaseError, RowFailure, SourceOrigin};

type Result<T> = std::result::Result<T, DatabaseError>;

struct Session {
    database: Database,
}

#[async_trait]
impl PollSource for Mapped<CosmosOptions> {
    fn database(&self) -> &str {
        &self.database
    }

    fn location(&self) -> String {
        format!(
            "container {}/{} at {}",
            self.database, self.container, self.endpoint
        )
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "cosmosdb",
            tables: &self.tables,
            messages: None,
            large_objects: None,
        }
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        match &self.login {
            CosmosCredentials::Tokens(tokens) => tokens.expires(),
            _ => None,
        }
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>> {
        let database = Database::open(self.clone()).await?;
        Ok(Box::new(Session { database }))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        findings::diagnose(error, class)
    }
}

impl Database {
    /// See [`PollSession::inspect`].
    pub(crate) async fn inspect_polled_tables(
        &self,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection> {
        let mut inspection = Inspection::default();
        let table = self.to_table();
        if let Some(events) = planner.plan(&table, &mut inspection.findings) {
            let mut mapping = self.mapping(table, &events.key);
            mapping.set_event_columns(events);
            inspection.tables.push(mapping);
            inspection
                .findings
                .extend(findings::check(self, polling).await?);
            inspection.findings.extend(self.throughput.findings());
        }
        Ok(inspection)
    }
}

/// Converts the error of a patch. The server refuses one that does not fit its document.
fn to_write_error(error: CosmosError) -> DatabaseError {
    let row_failure = match &error {
        CosmosError::Refused { status: 413, .. } => {
            Some("it would exceed the size limit".to_owned())
        }
        CosmosError::Refused {
            status: status @ (400 | 409),
            said,
            ..
        } => Some(format!(
            "the server refuses the patch (status {status}): {said}"
        )),
        _ => None,
    };
    DatabaseError::from(error).with_row_failure(row_failure.map(RowFailure::Refused))
}

#[async_trait]
impl PollSession for Session {
    fn server(&self) -> String {
        self.database.server().to_owned()
    }

    async fn inspect(
        &self,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection> {
        self.database.inspect_polled_tables(polling, planner).await
    }

    async fn catalog_version(&self) -> Result<Option<String>> {
        Ok(Some(self.database.conformity_version().await?.to_string()))
    }

    /// Disables stall detection, because one call sends many requests, each with its own timeout.
    fn stall_timeout(&self) -> Duration {
        Duration::MAX
    }

    /// A write is durable once it is acknowledged.
    async fn make_marks_durable(&self) -> Result<()> {
        Ok(())
    }

    async fn read(
        &self,
        table: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: ReadRequest<'_>,
    ) -> Result<Batch> {
        if cursor.take_restart() {
            self.database.restart().await;
        }
        let mut query = cursor.plan(&request);
        // Events are numbered when they are first read, so a second pass meets them out of order.
        if cursor.is_forward_only() {
            query.after = i64::MIN;
        }

        let read = self.database.take_unheld(table, query, &request.held);
        let batch = match share.is_empty() {
            // Commands read without the lease.
            true => read.await?,
            false => self.database.lease().while_held(read).await?,
        };
        if !share.is_empty() && !batch.rows.is_empty() {
            self.database.lease().check_not_superseded().await?;
        }
        Ok(cursor.advance(batch, &request))
    }

    fn forget_row(&self, row: &RowId) {
        if let Some(number) = row.number() {
            self.database.outbox().forget(number);
        }
    }

    async fn mark_delivered(&self, _: &TableMapping, rows: &[RowHandle]) -> Result<u64> {
        let rows = NumberedRow::from_handles(rows);
        let mark = self.database.outbox().mark(&rows);
        let count = self.database.lease().while_held(mark).await;
        count.map_err(to_write_error)
    }

    /// A condition that does not fit a document is undefined for it, instead of failing.
    fn evaluator(&self) -> Option<&dyn Evaluator> {
        None
    }

    async fn newest_rows(&self, _: &TableMapping) -> Result<Vec<NewestRow>> {
        Ok(Vec::new())
    }

    async fn record_rejection(
        &self,
        _: &TableMapping,
        row: &RowHandle,
        Rejection { reason, .. }: Rejection<'_>,
    ) -> Result<Option<i32>> {
        let Some(row) = NumberedRow::from_handle(row) else {
            return Ok(None);
        };
        let record = self.database.outbox().record_rejection(row, reason);
        let attempts = self.database.lease().while_held(record).await;
        attempts.map_err(to_write_error)
    }

    /// Returns no keys, because reads already skip the events that follow a dead event.
    async fn dead_keys(&self, _: &TableMapping, _: usize) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Does nothing, because published documents expire through their time to live.
    async fn purge(&self, _: &TableMapping, _: Option<&RowId>, _: Purge) -> Result<PurgedPage> {
        Ok(PurgedPage::default())
    }

    fn take_request_charge(&self) -> Option<RequestCharge> {
        let (units, throttled_requests) = self.database.take_charge();
        Some(RequestCharge {
            units,
            throttled_requests,
        })
    }

    async fn identify(&self, connector: &ConnectorIdentity) -> Result<()> {
        self.database.lease().identify(connector).await;
        Ok(())
    }

    async fn peers(&self, _: &ConnectorIdentity, tables: &[RelationId]) -> Result<Vec<Peer>> {
        let text = self.database.lease().other_holder().await?;
        let holder = text.as_deref().map(LeaseHolder::parse);
        Ok(Vec::from_iter(holder.map(|holder| Peer {
            location: "the holder of the lease".to_owned(),
            connector: holder.connector,
            address: holder.address,
            tables: tables.to_vec(),
            has_claim: true,
        })))
    }

    async fn register(&self, table: &TableMapping, _: Sharing) -> Result<Share> {
        Ok(Database::join(table.relation().id))
    }

    async fn claim(&self, assignment: &mut Share) -> Result<usize> {
        self.database.take_share(assignment).await?;
        Ok(0)
    }

    /// The lease of a frozen instance expires.
    async fn find_frozen_instance(&self, _: &TableMapping) -> Result<Option<String>> {
        Ok(None)
    }

    /// Reads lock nothing.
    async fn unlock_rows(&self) -> Result<()> {
        Ok(())
    }

    async fn deregister(&self) -> Result<()> {
        Ok(self.database.leave().await?)
    }

    async fn backlog(&self, _: &TableMapping) -> Result<Backlog> {
        // A refused renewal must not pass for a refused count.
        let lease = self.database.lease().check_not_lost().await;
        lease.map_err(|error| DatabaseError::from(error).with_refusal(false))?;

        Ok(self.database.backlog().await?)
    }

    /// Counting them would cost request units. They are late, or dead, within minutes.
    async fn rejected_rows(&self, _: &TableMapping) -> Result<u64> {
        Ok(0)
    }

    /// Returns the result of the last check of the documents, which costs no request units.
    async fn find_stranded_rows(
        &self,
        _: &TableMapping,
        _: Option<&RowId>,
        _: u32,
    ) -> Result<StrandedPage> {
        let rows = self.database.stranded_events().await;
        Ok(StrandedPage {
            rows,
            ..StrandedPage::default()
        })
    }

    async fn dead_rows(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>> {
        let columns = Some(&table.events);
        Ok(self.database.list_dead(columns, selection, limit).await?)
    }

    async fn retry(&self, table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>> {
        let columns = Some(&table.events);
        Ok(self.database.retry_dead(columns, selection).await?)
    }

    async fn discard(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        reason: &str,
        max_rows: Option<usize>,
    ) -> Result<Vec<DeadRow>> {
        let columns = Some(&table.events);
        Ok(self
            .database
            .discard_dead(columns, selection, reason, max_rows)
            .await?)
    }

    async fn check_table(&self, _: &TableMapping) -> Result<Vec<Finding>> {
        Ok(vec![self.database.check_write_permissions().await])
    }

    async fn rehearse(&self, _: &TableMapping) -> Result<Rehearsal> {
        Ok(Rehearsal {
            untested_schedules: self.database.find_untested_schedules().await?,
            ..self.database.outbox().mapping().rehearse()
        })
    }

    fn delivered_condition(&self, _: &TableMapping) -> RowCondition {
        self.database.published()
    }

    fn sendable_condition(&self, _: &TableMapping) -> Option<RowCondition> {
        let sql = self.database.outbox().mapping().sendable_sql()?;
        Some(RowCondition::Delivered(DeliveredRows(sql)))
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
        Ok(Box::new(RowReader::new(self.database)))
    }
}
