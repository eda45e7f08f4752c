//! Implements the polling interface for SQL Server, using the statements in `queue`.

pub(super) mod findings;

use std::error::Error;
use std::time::SystemTime;

use async_trait::async_trait;

use super::queue::in_column_zone;
use super::{
    Database, RowReader, SqlServerError, SqlServerLogin, SqlServerOptions, TableUse, delivered,
};
use crate::model::finding::Finding;
use crate::model::{ConnectorIdentity, ErrorClass, MappingOptions, RelationId, TableSelection};
use crate::source::advisory::{Advisory, advise};
use crate::source::poll::findings::{check_next_rows, still_pending, unmatched_entries};
use crate::source::poll::interface::{EventPlanner, Inspection, PollSession, PollSource};
use crate::source::poll::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, Evaluator, EventColumns, Mapped, NewestRow,
    Peer, Polling, Purge, PurgedPage, ReadRequest, Rehearsal, Rejection, RowHandle, RowId, Share,
    Sharing, StrandedPage, StrandedRows, TableMapping,
};
use crate::source::sql::backlog::count_rejected;
use crate::source::sql::{
    ColumnDefault, FixSyntax, Inspector, Mapping, PollSettings, SqlDatabase, TableReport, Wakeup,
    dead_rows, inspect, newest_rows, rehearse, ties,
};
use crate::source::table::{OutboxFacts, RowCondition, Table, TableReader};
use crate::source::{DatabaseError, SourceOrigin};

type Result<T, E = DatabaseError> = std::result::Result<T, E>;

struct Session {
    database: Database,
    tables: TableSelection,
    mapping: MappingOptions,
}

impl SqlServerOptions {
    pub(super) fn location(&self) -> String {
        format!("database {} at {}", self.database, self.host)
    }

    pub(super) fn origin(&self) -> SourceOrigin<'_> {
        SourceOrigin {
            connector: "sqlserver",
            tables: &self.tables,
            messages: None,
            large_objects: None,
        }
    }
}

#[async_trait]
impl PollSource for Mapped<SqlServerOptions> {
    fn database(&self) -> &str {
        &self.database
    }

    fn location(&self) -> String {
        self.options.location()
    }

    fn origin(&self) -> SourceOrigin<'_> {
        self.options.origin()
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        match &self.login {
            SqlServerLogin::Tokens(tokens) => tokens.expires(),
            _ => None,
        }
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>> {
        Ok(Box::new(Session {
            database: Database::connect(self).await?,
            tables: self.tables.clone(),
            mapping: self.mapping.clone(),
        }))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        findings::diagnose(error, class)
    }
}

impl Database {
    /// See [`PollSession::inspect`].
    pub(crate) async fn inspect_polled_tables(
        &self,
        selection: &TableSelection,
        configured: &MappingOptions,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection> {
        let outboxes = self.outboxes(selection).await?;
        let mut findings = unmatched_entries(&outboxes.tables, &outboxes.unmatched, self.name());
        findings.extend(self.options.check_tls());
        findings.extend(self.check_policy_visibility().await?);

        let settings = PollSettings {
            polling,
            mapping: configured,
        };
        Ok(inspect(self, &outboxes.tables, settings, planner, findings).await?)
    }
}

impl Inspector for Database {
    const FIXES: FixSyntax = FixSyntax {
        identity: "IDENTITY",
        add_columns: findings::add_columns,
        for_problem: findings::suggest_fix,
    };

    async fn map_outbox(
        &self,
        outbox: &OutboxFacts,
        table: Table,
        events: EventColumns,
        PollSettings { polling, mapping }: PollSettings<'_>,
    ) -> Result<Mapping, SqlServerError> {
        let mapped = self.map_table(outbox, &events.key, &polling.queue, mapping);
        let mapped = Mapping::of(mapped.await?, table, events);

        if let Mapping::Found(table) = &mapped {
            self.declare_use(table.name(), TableUse::of_polling(table));
            let restrictions = self.find_restrictions(table.name()).await?;
            if !restrictions.is_empty() {
                return Ok(Mapping::Restricted(restrictions));
            }
        }
        Ok(mapped)
    }

    async fn column_defaults(
        &self,
        table: &TableMapping,
    ) -> Result<Vec<(String, ColumnDefault)>, SqlServerError> {
        self.read_defaults(table).await
    }

    async fn report(
        &self,
        _: &OutboxFacts,
        table: &mut TableMapping,
        _: PollSettings<'_>,
    ) -> Result<TableReport, SqlServerError> {
        let mut report = TableReport {
            zones: self.check_zones(table).await?,
            invalid_sql: Vec::new(),
            missing_indexes: Vec::new(),
            access: Vec::new(),
            is_ordered_by_application: false,
            wakeup: Wakeup::Polling(""),
            others: Vec::from_iter(findings::check_binary_json(table)),
        };

        let details = self.report_table(table).await;
        let subject = format!("the privileges and indexes of table {}", table.name());
        let details = details.or_unknown(subject, &mut report.access)?;
        if let Some(details) = &details {
            findings::add_details(&mut report, table, details);
        }

        if details.is_none_or(|details| details.may_select) {
            report.invalid_sql = self.check_sql(table).await?;
        }
        Ok(report)
    }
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
        self.database
            .inspect_polled_tables(&self.tables, &self.mapping, polling, planner)
            .await
    }

    async fn catalog_version(&self) -> Result<Option<String>> {
        Ok(Some(self.database.catalog_version(&self.tables).await?))
    }

    /// A session cannot commit less durably than the application's do.
    async fn make_marks_durable(&self) -> Result<()> {
        Ok(())
    }

    async fn read(
        &self,
        table: &TableMapping,
        assignment: &Share,
        cursor: &mut Cursor,
        request: ReadRequest<'_>,
    ) -> Result<Batch> {
        let database = &self.database;
        let read = database.read_in_key_order(table, assignment, cursor, request);
        let batch = read.await?;
        if matches!(&batch, Batch::Rows { rows, .. } if !rows.is_empty()) {
            database.verify_columns(table).await?;
            // The next inspection stops this table, and the others continue.
            if let Some(finding) = database.find_restrictions(table.name()).await?.first() {
                return Err(SqlServerError::NotYet(finding.to_string()).into());
            }
        }
        Ok(batch)
    }

    async fn mark_delivered(&self, table: &TableMapping, rows: &[RowHandle]) -> Result<u64> {
        let count = self.database.mark_delivered(table, rows).await?;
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
        Ok(self.database.reject(table, row, rejection).await?)
    }

    async fn dead_keys(&self, table: &TableMapping, limit: usize) -> Result<Vec<String>> {
        Ok(self.database.dead_keys(table, limit).await?)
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
        self.database.identify(connector).await;
        Ok(())
    }

    async fn peers(&self, own: &ConnectorIdentity, tables: &[RelationId]) -> Result<Vec<Peer>> {
        Ok(self.database.peers(own, tables).await?)
    }

    async fn register(&self, table: &TableMapping, sharing: Sharing) -> Result<Share> {
        Ok(self.database.join(table.relation().id, sharing).await?)
    }

    async fn claim(&self, assignment: &mut Share) -> Result<usize> {
        Ok(self.database.take_share(assignment).await?)
    }

    async fn release(&self, assignment: &mut Share, parts: usize) -> Result<()> {
        Ok(self.database.release_parts(assignment, parts).await?)
    }

    async fn unregister(&self, assignment: &mut Share) -> Result<()> {
        Ok(self.database.leave(assignment).await?)
    }

    async fn find_frozen_instance(&self, table: &TableMapping) -> Result<Option<String>> {
        Ok(self.database.find_frozen_instance(table).await?)
    }

    async fn unlock_rows(&self) -> Result<()> {
        Ok(self.database.release_rows().await?)
    }

    async fn ping(&self) -> Result<bool> {
        self.database.signal_liveness().await?;
        self.database
            .fetch("measuring the round trip", "SELECT 1")
            .await?;
        Ok(true)
    }

    async fn backlog(&self, table: &TableMapping) -> Result<Backlog> {
        // This is the only request while the loop waits for a broker.
        self.database.signal_liveness().await?;
        Ok(self.database.backlog(table).await?)
    }

    async fn rejected_rows(&self, table: &TableMapping) -> Result<u64> {
        Ok(count_rejected(&self.database, table).await?)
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
        Ok(self
            .database
            .find_stranded_rows(table, position, scale)
            .await?)
    }

    async fn dead_rows(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>> {
        Ok(self
            .database
            .dead_rows(table, &table.events.id, selection, limit)
            .await?)
    }

    async fn retry(&self, table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>> {
        Ok(self
            .database
            .retry(table, &table.events.id, selection)
            .await?)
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
        let state = self.database.state().await;
        let report = state.map(|state| [findings::report_server(&state, &self.database)]);
        Ok(advise("the server's version", report)?)
    }

    async fn check_first_order(&self, table: &TableMapping) -> Result<Option<Finding>> {
        Ok(ties::check_first_order(&self.database, table).await?)
    }

    async fn check_table(&self, table: &TableMapping) -> Result<Vec<Finding>> {
        let locking = self.database.locking(table.name()).await;
        let locking = locking.map(|locking| [findings::report_locking(table.name(), locking)]);
        let mut results = advise(format!("the locking of table {}", table.name()), locking)?;
        results.extend(check_next_rows(self, table).await);
        Ok(results)
    }

    async fn sample_routes(&self, table: &TableMapping) -> Result<Vec<String>> {
        Ok(self
            .database
            .sample_values(table, &table.events.route)
            .await?)
    }

    async fn rehearse(&self, table: &TableMapping) -> Result<Rehearsal> {
        Ok(rehearse(&self.database, table).await?)
    }

    fn delivered_condition(&self, table: &TableMapping) -> RowCondition {
        delivered(table)
    }

    fn sendable_condition(&self, table: &TableMapping) -> Option<RowCondition> {
        Database::sql(table).sendable_rows()
    }

    fn in_column_zone(&self, table: &TableMapping, condition: RowCondition) -> RowCondition {
        in_column_zone(table, condition)
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
        self.database.require_all_unrestricted().await?;
        Ok(Box::new(RowReader::new(self.database)))
    }
}
