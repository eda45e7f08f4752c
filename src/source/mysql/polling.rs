//! Implements the polling interface for MySQL and MariaDB, using the statements in `queue`.
//!
//! - `inspect` builds the mappings, and `validation` has the server check their SQL.
//! - `server`, `findings` and `indexes` judge the server, a table, and its indexes.

mod findings;
mod indexes;
mod inspect;
mod server;
mod validation;

use std::error::Error;
use std::time::SystemTime;

use async_trait::async_trait;
use uuid::Uuid;

use super::connection::quote;
use super::error::diagnose;
use super::options::MySqlOptions;
use super::queue::{Bound, Database};
use super::stored_tables::RowReader;
use crate::model::finding::Finding;
use crate::model::{ConnectorIdentity, ErrorClass, MappingOptions, RelationId};
use crate::source::poll::findings::{check_next_rows, still_pending};
use crate::source::poll::interface::{EventPlanner, Inspection, PollSession, PollSource};
use crate::source::poll::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, Evaluator, Instance, Mapped, NewestRow, Peer,
    Polling, Purge, PurgedPage, ReadRequest, Rehearsal, Rejection, RowHandle, RowId, Share,
    Sharing, StrandedPage, StrandedRows, TableMapping,
};
use crate::source::sql::{SqlDatabase, backlog, dead_rows, newest_rows, rehearse, ties};
use crate::source::table::{RowCondition, TableReader};
use crate::source::{DatabaseError, SourceOrigin};

type Result<T> = std::result::Result<T, DatabaseError>;

/// The number of route values that `check` looks up.
const SAMPLE_ROUTES: usize = 20;

struct Session {
    database: Database,
    options: MySqlOptions,
    mapping: MappingOptions,
}

#[async_trait]
impl PollSource for Mapped<MySqlOptions> {
    fn database(&self) -> &str {
        // The tables can be in several databases.
        self.database.as_deref().unwrap_or("*")
    }

    fn location(&self) -> String {
        self.options.location()
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "mysql",
            tables: &self.tables,
            messages: None,
            large_objects: None,
        }
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        None
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>> {
        Ok(Box::new(Session {
            database: Database::connect(self).await?,
            options: self.options.clone(),
            mapping: self.mapping.clone(),
        }))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        diagnose(self, error, class)
    }
}

#[async_trait]
impl PollSession for Session {
    fn server(&self) -> String {
        self.database.connection.server().address.clone()
    }

    async fn inspect(
        &self,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection> {
        let inspection = inspect::inspect(
            &self.database,
            &self.options,
            &self.mapping,
            polling,
            planner,
        );
        Ok(inspection.await?)
    }

    async fn catalog_version(&self) -> Result<Option<String>> {
        server::ensure_writable(&self.database.connection).await?;
        let version = inspect::catalog_version(&self.database, &self.options);
        Ok(Some(version.await?))
    }

    async fn prepare_for_delivery(&self, _instance: Uuid) -> Result<()> {
        Ok(server::prepare_for_delivery(&self.database.connection).await?)
    }

    /// A session cannot commit less durably than the application's do.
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
        let batch = self.database.read(table, share, cursor, &request).await;
        Ok(batch.map_err(|error| error.during("reading pending rows"))?)
    }

    async fn mark_delivered(&self, table: &TableMapping, rows: &[RowHandle]) -> Result<u64> {
        let count = self.database.mark_delivered(table, rows).await;
        let count = count.map_err(|error| error.during("marking rows as delivered"))?;
        count.ok_or_else(|| still_pending(table))
    }

    fn evaluator(&self) -> Option<&dyn Evaluator> {
        Some(&self.database)
    }

    async fn newest_rows(&self, table: &TableMapping) -> Result<Vec<NewestRow>> {
        Ok(newest_rows(&self.database, table).await?)
    }

    async fn record_rejection(
        &self,
        table: &TableMapping,
        row: &RowHandle,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>> {
        Ok(self
            .database
            .record_rejection(table, row, rejection)
            .await?)
    }

    async fn dead_keys(&self, table: &TableMapping, limit: usize) -> Result<Vec<String>> {
        Ok(backlog::dead_keys(&self.database, table, limit).await?)
    }

    async fn purge(
        &self,
        table: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage> {
        Ok(self.database.purge(table, after, purge).await?)
    }

    async fn identify(&self, connector: &ConnectorIdentity) -> Result<()> {
        Ok(self.database.identify(connector).await?)
    }

    async fn peers(&self, _own: &ConnectorIdentity, tables: &[RelationId]) -> Result<Vec<Peer>> {
        Ok(self.database.peers(tables).await?)
    }

    async fn register(&self, table: &TableMapping, sharing: Sharing) -> Result<Share> {
        Ok(self.database.register(table.relation().id, sharing).await?)
    }

    async fn claim(&self, share: &mut Share) -> Result<usize> {
        Ok(self.claim_all(&mut [share]).await?.into_iter().sum())
    }

    async fn claim_all(&self, shares: &mut [&mut Share]) -> Result<Vec<usize>> {
        // The locks that are already held last exactly as long as the session.
        self.database.connection.ping().await?;
        let mut surpluses = Vec::with_capacity(shares.len());
        for share in shares {
            surpluses.push(self.database.claim(share).await?);
        }
        Ok(surpluses)
    }

    async fn release(&self, share: &mut Share, parts: usize) -> Result<()> {
        Ok(self.database.release(share, parts).await?)
    }

    async fn unregister(&self, share: &mut Share) -> Result<()> {
        Ok(self.database.unregister(share).await?)
    }

    /// The server ends the session of a frozen instance.
    async fn find_frozen_instance(&self, _: &TableMapping) -> Result<Option<String>> {
        Ok(None)
    }

    async fn unlock_rows(&self) -> Result<()> {
        Ok(self.database.unlock_rows().await?)
    }

    async fn ping(&self) -> Result<bool> {
        self.database.connection.ping().await?;
        Ok(true)
    }

    async fn backlog(&self, table: &TableMapping) -> Result<Backlog> {
        Ok(backlog::count(&self.database, table).await?)
    }

    async fn rejected_rows(&self, table: &TableMapping) -> Result<u64> {
        Ok(backlog::count_rejected(&self.database, table).await?)
    }

    async fn seek_stranded_rows(&self, table: &TableMapping) -> Result<Option<StrandedRows>> {
        Ok(self.database.seek_stranded_rows(table).await?)
    }

    async fn find_stranded_rows(
        &self,
        table: &TableMapping,
        position: Option<&RowId>,
        scale: u32,
    ) -> Result<StrandedPage> {
        let page = self.database.find_stranded_rows(table, position, scale);
        Ok(page.await?)
    }

    async fn instances(&self, table: &TableMapping) -> Result<Option<Vec<Instance>>> {
        Ok(Some(self.database.instances(table.relation().id).await?))
    }

    async fn dead_rows(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>> {
        Ok(dead_rows::list(&self.database, table, &table.events.id, selection, limit).await?)
    }

    async fn retry(&self, table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>> {
        Ok(dead_rows::retry(&self.database, table, &table.events.id, selection).await?)
    }

    async fn discard(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        reason: &str,
        max_rows: Option<usize>,
    ) -> Result<Vec<DeadRow>> {
        Ok(dead_rows::discard(
            &self.database,
            table,
            &table.events.id,
            selection,
            reason,
            max_rows,
        )
        .await?)
    }

    async fn check_server(&self) -> Result<Vec<Finding>> {
        Ok(server::check(&self.database.connection).await?)
    }

    async fn check_first_order(&self, table: &TableMapping) -> Result<Option<Finding>> {
        Ok(ties::check_first_order(&self.database, table).await?)
    }

    async fn check_table(&self, table: &TableMapping) -> Result<Vec<Finding>> {
        Ok(Vec::from_iter(check_next_rows(self, table).await))
    }

    async fn sample_routes(&self, table: &TableMapping) -> Result<Vec<String>> {
        let route = table.table.value_sql(&table.events.route, quote);
        let route = Database::DIALECT.text(&table.table, &route);
        let pending = Database::sql(table).deliverable_condition();
        Ok(
            backlog::distinct_values(&self.database, table, &route, &pending, SAMPLE_ROUTES)
                .await?,
        )
    }

    async fn rehearse(&self, table: &TableMapping) -> Result<Rehearsal> {
        Ok(rehearse(&self.database, table).await?)
    }

    fn delivered_condition(&self, table: &TableMapping) -> RowCondition {
        Database::sql(table).delivered_rows()
    }

    fn sendable_condition(&self, table: &TableMapping) -> Option<RowCondition> {
        Database::sql(table).sendable_rows()
    }

    fn in_column_zone(&self, table: &TableMapping, condition: RowCondition) -> RowCondition {
        let in_zone = |it: Bound<'_>| it.in_zone(&table.table, &table.zone_of(it.column)?.zone);
        Bound::of(&condition).and_then(in_zone).unwrap_or(condition)
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
        let reader = RowReader::new(self.database.connection, self.options);
        Ok(Box::new(reader))
    }
}
