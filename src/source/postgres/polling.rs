//! The PostgreSQL implementation of the polling interface. The SQL statements are in `queue`.

pub(super) mod coordination;
mod inspector;

use std::error::Error;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use uuid::Uuid;

use super::connect::login::wait_for_shutdown;
use super::findings::{check_version, diagnose_login, idle_slot};
use super::lock_wait::lock_waits;
use super::queue::{LeaseTable, MatchedTables, open_transactions, polling_peers, unlock_rows};
use super::settings::TEXT_FORMAT;
use super::{Backend, Database, HeartbeatServer, Password, RowReader, SourceError, SourceOptions};
use crate::model::finding::{Finding, Severity};
use crate::model::{ConnectorIdentity, ErrorClass, RelationId, TableName, advice};
use crate::source::advisory::{Advisory, advise};
use crate::source::poll::findings::{check_next_rows, still_pending, unmatched_entries};
use crate::source::poll::interface::{EventPlanner, Inspection, PollSession, PollSource};
use crate::source::poll::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, Evaluator, Instance, Mapped, NewestRow,
    OpenTransaction, Peer, Polling, Purge, PurgedPage, ReadRequest, Rehearsal, Rejection,
    RowHandle, RowId, Share, Sharing, StrandedPage, StrandedRows, TableMapping,
};
use crate::source::sql::backlog::{self, count_rejected};
use crate::source::sql::{PollSettings, dead_rows, inspect, newest_rows, rehearse};
use crate::source::table::{RowCondition, RowSecurity, TableReader};
use crate::source::{DatabaseError, HeartbeatTarget, SourceOrigin};
use coordination::{Coordination, TAKEOVER_TIMEOUT};

type Result<T> = std::result::Result<T, DatabaseError>;

/// Statement timeout for `run`. A slower statement is assumed to be blocked on a lock.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);

struct Session {
    database: Database,
    options: Mapped<SourceOptions>,
    /// The task that detects a smart shutdown, which would wait for this session indefinitely.
    shutdown_watch: Mutex<JoinSet<SourceError>>,
    matched_tables: tokio::sync::Mutex<MatchedTables>,
    coordination: tokio::sync::Mutex<Coordination>,
}

impl Session {
    fn shutdown_watch(&self) -> MutexGuard<'_, JoinSet<SourceError>> {
        self.shutdown_watch.lock()
    }

    /// Renews the lease, if there is one. Fails if it is lost or the server is shutting down, so
    /// that the caller closes the session.
    async fn keep_alive(&self) -> Result<()> {
        let shutdown = self.shutdown_watch().try_join_next();
        if let Some(Ok(error)) = shutdown {
            return Err(error.into());
        }
        Ok(self.coordination.lock().await.renew(&self.database).await?)
    }

    fn lease_table(&self) -> Option<&TableName> {
        self.options.mapping.lease_table.as_ref()
    }
}

#[async_trait]
impl PollSource for Mapped<SourceOptions> {
    fn database(&self) -> &str {
        &self.database
    }

    fn location(&self) -> String {
        format!("database {} at {}", self.database, self.servers)
    }

    fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "postgresql",
            tables: &self.tables,
            messages: self.messages.as_ref(),
            large_objects: Some(&self.options),
        }
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        match &self.password {
            Some(Password::Token(tokens)) => tokens.expires(),
            _ => None,
        }
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>> {
        let database = Database::connect_with(self, Backend::for_polling(&self.mapping)).await?;
        // Every command must evaluate the mapping's SQL in the same time zone as `run`.
        database.set(TEXT_FORMAT).await?;
        Ok(Box::new(Session {
            database,
            options: self.clone(),
            shutdown_watch: Mutex::default(),
            matched_tables: tokio::sync::Mutex::default(),
            coordination: Coordination::new().into(),
        }))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        match error.downcast_ref::<SourceError>() {
            Some(error) => diagnose_login(error, self),
            None => Finding::failure(
                class,
                format!("{error}."),
                advice("correct the configuration"),
            ),
        }
    }
}

/// See [`PollSession::inspect`].
pub(crate) async fn inspect_polled_tables(
    database: &Database,
    options: &Mapped<SourceOptions>,
    polling: &Polling,
    planner: &mut dyn EventPlanner,
) -> Result<Inspection> {
    let outboxes = database.polled_outboxes(options, None).await?;
    let mut findings = unmatched_entries(&outboxes.tables, &outboxes.unmatched, &options.database);
    // With `off`, a statement fails if any policy applies, even one that permits every row.
    let has_open_policy = outboxes
        .tables
        .iter()
        .any(|it| it.row_security == RowSecurity::Open);
    database
        .set(&[("row_security", &has_open_policy.to_string())])
        .await?;
    let (lease_table, count) = (&options.mapping.lease_table, outboxes.tables.len());
    let results =
        coordination::check(database, lease_table.as_ref(), polling.instances, count).await?;
    let can_coordinate = results.iter().all(|it| it.severity < Severity::Wait);
    findings.extend(results);

    let idle_slots = database.idle_slots().await;
    let idle_slots =
        idle_slots.or_unknown("whether events wait in a replication slot", &mut findings)?;
    if idle_slots.is_some_and(|slots| slots.contains(&options.slot)) {
        findings.push(idle_slot(&options.slot, "outboxd.source.mode=log"));
    }
    let is_read_only = database.is_read_only_by_default().await;
    is_read_only.or_unknown("whether the primary has moved", &mut findings)?;

    let settings = PollSettings {
        polling,
        mapping: &options.mapping,
    };
    let mut inspection = inspect(database, &outboxes.tables, settings, planner, findings).await?;
    for table in &mut inspection.tables {
        table.is_known_usable &= can_coordinate;
    }
    Ok(inspection)
}

#[async_trait]
impl PollSession for Session {
    fn server(&self) -> String {
        self.database.server().to_string()
    }

    async fn inspect(
        &self,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection> {
        inspect_polled_tables(&self.database, &self.options, polling, planner).await
    }

    async fn catalog_version(&self) -> Result<Option<String>> {
        self.keep_alive().await?;

        // The inspection reports a refusal.
        let primary = self.database.find_new_primary(&self.options).await;
        if primary.unless_refused()?.flatten().is_some() {
            let message = "the server has become read-only, and its address leads to a new primary";
            return Err(SourceError::NotYet(message.to_owned()).into());
        }

        let mut matched = self.matched_tables.lock().await;
        let version = matched.catalog_version(&self.database, &self.options.tables);
        Ok(Some(version.await?))
    }

    async fn prepare_for_delivery(&self, instance: Uuid) -> Result<()> {
        if let Some(table) = self.lease_table() {
            self.coordination.lock().await.use_leases(table, instance);
        }
        // A pooler owns its server connections, and closes them for a shutdown itself.
        if !self.database.has_shared_backend() {
            let (options, server) = (self.options.clone(), self.database.server().clone());
            self.shutdown_watch()
                .spawn(async move { wait_for_shutdown(&options, &server).await });
        }
        self.database.prepare_for_polling(STATEMENT_TIMEOUT).await?;
        // The timeouts release the locks of a frozen instance.
        let timeout = TAKEOVER_TIMEOUT.as_millis().to_string();
        let settings = [
            ("idle_session_timeout", timeout.as_str()),
            ("idle_in_transaction_session_timeout", &timeout),
            // Hashing the held keys must not fall back to a scan for each row.
            ("work_mem", "32MB"),
        ];
        Ok(self.database.set(&settings).await?)
    }

    async fn make_marks_durable(&self) -> Result<()> {
        // Marks wait for the same standbys as the application's commits, to survive a failover.
        const QUERY: &str =
            "SELECT CASE reset_val WHEN 'off' THEN 'local' WHEN 'remote_apply' THEN 'on'
                ELSE reset_val END
            FROM pg_catalog.pg_settings WHERE name = 'synchronous_commit'";
        let rows = self
            .database
            .query_text_rows("setting up the session", QUERY);
        let rows = rows.await?;
        let level = rows.first().and_then(|row| row.get(0)).unwrap_or("local");
        Ok(self.database.set(&[("synchronous_commit", level)]).await?)
    }

    async fn migration_versions(&self, table: &TableMapping) -> Result<Vec<u32>> {
        const QUERY: &str =
            "SELECT DISTINCT xmin::text::oid FROM pg_catalog.pg_attribute WHERE attrelid = $1";
        let (operation, id) = (
            "looking for migrations of the outbox table",
            table.relation().id.0,
        );
        let rows = self.database.query(operation, QUERY, &[&id]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    async fn read(
        &self,
        table: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: ReadRequest<'_>,
    ) -> Result<Batch> {
        self.keep_alive().await?;
        let batch = if table.keys.is_numbered {
            let batch = table.read_numbered(&self.database, share, cursor, &request);
            batch.await?
        } else {
            let batch = table.read_in_order(&self.database, share, cursor, &request);
            batch.await?
        };
        // The read may have waited for a lock until another instance took over.
        self.keep_alive().await?;
        Ok(batch)
    }

    async fn mark_delivered(&self, table: &TableMapping, rows: &[RowHandle]) -> Result<u64> {
        let count = table.mark_delivered(&self.database, rows).await?;
        count.ok_or_else(|| still_pending(table))
    }

    async fn record_rejection(
        &self,
        table: &TableMapping,
        row: &RowHandle,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>> {
        Ok(table.reject(&self.database, row, rejection).await?)
    }

    async fn dead_keys(&self, table: &TableMapping, limit: usize) -> Result<Vec<String>> {
        Ok(backlog::dead_keys(&self.database, table, limit).await?)
    }

    fn evaluator(&self) -> Option<&dyn Evaluator> {
        Some(&self.database)
    }

    async fn newest_rows(&self, table: &TableMapping) -> Result<Vec<NewestRow>> {
        Ok(newest_rows(&self.database, table).await?)
    }

    async fn purge(
        &self,
        table: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage> {
        Ok(table.purge(&self.database, after, purge).await?)
    }

    async fn notified(&self) {
        self.database.notified().await;
    }

    fn is_closed(&self) -> bool {
        self.database.is_closed()
    }

    fn heartbeat_target(&self) -> Option<Box<dyn HeartbeatTarget>> {
        Some(Box::new(
            HeartbeatServer::new(&self.options, self.database.server())
                .with_backend(Backend::for_polling(&self.options.mapping)),
        ))
    }

    async fn identify(&self, connector: &ConnectorIdentity) -> Result<()> {
        let mut coordination = self.coordination.lock().await;
        Ok(coordination.identify(&self.database, connector).await?)
    }

    async fn peers(&self, _: &ConnectorIdentity, _: &[RelationId]) -> Result<Vec<Peer>> {
        Ok(polling_peers(&self.database, self.lease_table()).await?)
    }

    async fn register(&self, table: &TableMapping, sharing: Sharing) -> Result<Share> {
        let (mut coordination, id) = (self.coordination.lock().await, table.relation().id);
        Ok(coordination.register(&self.database, id, sharing).await?)
    }

    async fn claim(&self, share: &mut Share) -> Result<usize> {
        Ok(self.claim_all(&mut [share]).await?.iter().sum())
    }

    async fn claim_all(&self, shares: &mut [&mut Share]) -> Result<Vec<usize>> {
        self.keep_alive().await?;
        let mut coordination = self.coordination.lock().await;
        Ok(coordination.claim(&self.database, shares).await?)
    }

    async fn release(&self, share: &mut Share, parts: usize) -> Result<()> {
        let mut coordination = self.coordination.lock().await;
        Ok(coordination.release(&self.database, share, parts).await?)
    }

    async fn unregister(&self, share: &mut Share) -> Result<()> {
        let mut coordination = self.coordination.lock().await;
        Ok(coordination.unregister(&self.database, share).await?)
    }

    async fn deregister(&self) -> Result<()> {
        let mut coordination = self.coordination.lock().await;
        Ok(coordination.give_up(&self.database).await?)
    }

    /// The server ends the session of a frozen instance, and its lease expires.
    async fn find_frozen_instance(&self, _: &TableMapping) -> Result<Option<String>> {
        Ok(None)
    }

    async fn unlock_rows(&self) -> Result<()> {
        Ok(unlock_rows(&self.database).await?)
    }

    async fn ping(&self) -> Result<bool> {
        self.keep_alive().await?;
        self.database
            .query_text_rows("measuring the round trip", "SELECT 1")
            .await?;
        Ok(true)
    }

    async fn backlog(&self, table: &TableMapping) -> Result<Backlog> {
        self.keep_alive().await?;
        Ok(backlog::count(&self.database, table).await?)
    }

    async fn rejected_rows(&self, table: &TableMapping) -> Result<u64> {
        Ok(count_rejected(&self.database, table).await?)
    }

    async fn seek_stranded_rows(&self, table: &TableMapping) -> Result<Option<StrandedRows>> {
        Ok(table.seek_stranded_rows(&self.database).await?)
    }

    async fn find_stranded_rows(
        &self,
        table: &TableMapping,
        position: Option<&RowId>,
        scale: u32,
    ) -> Result<StrandedPage> {
        self.keep_alive().await?;
        Ok(table
            .find_stranded_rows(&self.database, position, scale)
            .await?)
    }

    async fn open_transactions(&self, tables: &[TableMapping]) -> Result<Vec<OpenTransaction>> {
        Ok(open_transactions(&self.database, tables).await?)
    }

    async fn instances(&self, table: &TableMapping) -> Result<Option<Vec<Instance>>> {
        Ok(match self.lease_table() {
            Some(leases) => {
                match LeaseTable::holders(&self.database, leases, table.relation().id).await {
                    // The inspection reports what is wrong with the lease table.
                    Err(error) if error.class() == ErrorClass::Fatal => None,
                    holders => Some(holders?),
                }
            }
            None if self.database.has_shared_backend() => None,
            None => Some(table.instances(&self.database).await?),
        })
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
        let server = self.database.server_facts().await;
        Ok(advise(
            "the server's version",
            server.map(|server| [check_version(&server)]),
        )?)
    }

    async fn check_table(&self, table: &TableMapping) -> Result<Vec<Finding>> {
        Ok(Vec::from_iter(check_next_rows(self, table).await))
    }

    async fn sample_routes(&self, table: &TableMapping) -> Result<Vec<String>> {
        let (id, rows) = (table.relation().id, table.table.sql_target());
        Ok(self
            .database
            .distinct_values(id, &rows, &table.sql().route_expression())
            .await?)
    }

    async fn lock_waits(&self) -> Result<BoxStream<'static, String>> {
        if self.database.has_shared_backend() {
            return Ok(stream::empty().boxed());
        }
        let backend = self.database.backend().await?;
        Ok(lock_waits(&self.options, self.database.server(), backend).boxed())
    }

    async fn rehearse(&self, table: &TableMapping) -> Result<Rehearsal> {
        Ok(rehearse(&self.database, table).await?)
    }

    fn delivered_condition(&self, table: &TableMapping) -> RowCondition {
        table.delivered()
    }

    fn sendable_condition(&self, table: &TableMapping) -> Option<RowCondition> {
        table.sql().sendable_rows()
    }

    fn in_column_zone(&self, table: &TableMapping, condition: RowCondition) -> RowCondition {
        table.in_column_zone(condition)
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
        Ok(Box::new(RowReader::begin_current(self.database).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::DatabaseKind;
    use crate::source::poll::snapshots::{assert_sent, mapping, reply};

    async fn open() -> Session {
        Session {
            database: Database::recording().await,
            options: Mapped {
                options: SourceOptions::example(),
                mapping: crate::model::MappingOptions::default(),
            },
            shutdown_watch: Mutex::default(),
            matched_tables: tokio::sync::Mutex::default(),
            coordination: Coordination::new().into(),
        }
    }

    #[tokio::test]
    async fn durable_marks_never_commit_asynchronously() {
        let session = open().await;
        session.make_marks_durable().await.unwrap();
        assert_sent(&["WHEN 'off' THEN 'local'", "('synchronous_commit', 'local')"]);

        reply("reset_val", &[&["on"]]);
        session.make_marks_durable().await.unwrap();
        assert_sent(&["('synchronous_commit', 'on')"]);
    }

    #[tokio::test]
    async fn discard_counts_the_rows_with_the_id_in_the_same_statement() {
        let session = open().await;
        let table = mapping(DatabaseKind::Postgres, "time");
        let by_id = DeadSelection::Ids(vec!["7".to_owned()]);

        session
            .discard(&table, &by_id, "old", Some(1))
            .await
            .unwrap();
        assert_sent(&[" AND (SELECT count(*) FROM ", ") <= 1 RETURNING"]);
    }

    #[tokio::test]
    async fn mark_of_a_partitioned_table_compares_the_partition_too() {
        let session = open().await;
        let mut table = mapping(DatabaseKind::Postgres, "time");
        table.table.is_partitioned = true;
        let row = RowHandle::new(RowId::from_number(7), 42);

        session.mark_delivered(&table, &[row]).await.unwrap();
        assert_sent(&["(tableoid::bigint << 32 | xmin::text::bigint) = ('{42}'"]);
    }
}
