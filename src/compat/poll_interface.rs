//! The released polling traits, whose signatures contain released findings.
//!
//! The sources implement the private traits of the same names in `source::poll::interface`, which
//! documents each method. The implementations here forward to them.

use std::error::Error;
use std::future::pending;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};
use uuid::Uuid;

use super::finding::{Finding, convert};
use crate::model::{ConnectorIdentity, ErrorClass, RelationId, finding};
use crate::source::poll::{
    Backlog, Batch, Cursor, DeadRow, DeadSelection, EventColumns, Instance, OpenTransaction, Peer,
    Polling, Purge, PurgedPage, ReadRequest, Rejection, RequestCharge, RowHandle, RowId, Share,
    Sharing, StrandedPage, TableMapping, interface,
};
use crate::source::table::{RowCondition, Table, TableReader};
use crate::source::{DatabaseError, HeartbeatTarget, RowFailure, SourceOrigin};

type Result<T> = std::result::Result<T, DatabaseError>;

/// The connection settings of a database that can be polled.
#[async_trait]
pub trait PollSource: Send + Sync {
    /// Returns the name of the database.
    fn database(&self) -> &str;

    /// Describes the location of the tables, such as "database claims at db.example.com".
    fn location(&self) -> String;

    fn origin(&self) -> SourceOrigin<'_>;

    /// Returns the expiry time of the current access token, if authentication uses one.
    fn token_expiry(&self) -> Option<SystemTime>;

    async fn connect(&self) -> Result<Box<dyn PollSession>>;

    /// Explains an error of this source, with a fix.
    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding;
}

#[async_trait]
impl<S: interface::PollSource> PollSource for S {
    fn database(&self) -> &str {
        interface::PollSource::database(self)
    }

    fn location(&self) -> String {
        interface::PollSource::location(self)
    }

    fn origin(&self) -> SourceOrigin<'_> {
        interface::PollSource::origin(self)
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        interface::PollSource::token_expiry(self)
    }

    async fn connect(&self) -> Result<Box<dyn PollSession>> {
        let session = interface::PollSource::connect(self).await?;
        Ok(Box::new(Session(session)))
    }

    fn diagnose(&self, error: &(dyn Error + 'static), class: ErrorClass) -> Finding {
        interface::PollSource::diagnose(self, error, class).into()
    }
}

/// A planner that selects the columns from which a table's events are built.
pub trait EventPlanner: Send {
    /// Selects the columns. Returns `None` if the table cannot be relayed, and adds the reasons to
    /// `findings`.
    fn plan(&mut self, table: &Table, findings: &mut Vec<Finding>) -> Option<EventColumns>;
}

/// A caller's planner, as the core sees it.
struct Planner<'p>(&'p mut dyn EventPlanner);

impl interface::EventPlanner for Planner<'_> {
    fn plan(
        &mut self,
        table: &Table,
        findings: &mut Vec<finding::Finding>,
    ) -> Option<EventColumns> {
        let mut released = convert(std::mem::take(findings));
        let columns = self.0.plan(table, &mut released);
        *findings = convert(released);
        columns
    }
}

/// The outbox tables that a session found.
#[derive(Default)]
pub struct Inspection {
    /// The tables that have a mapping.
    pub tables: Vec<TableMapping>,
    /// The findings of the inspection. `run` refuses to start if any of them is an error.
    pub findings: Vec<Finding>,
}

/// A connection to a polled database. Provided methods cover features that some databases lack.
#[async_trait]
pub trait PollSession: Send + Sync {
    fn server(&self) -> String;

    async fn inspect(
        &self,
        polling: &Polling,
        planner: &mut dyn EventPlanner,
    ) -> Result<Inspection>;

    async fn catalog_version(&self) -> Result<Option<String>> {
        Ok(None)
    }

    async fn prepare_for_delivery(&self, _instance: Uuid) -> Result<()> {
        Ok(())
    }

    async fn make_marks_durable(&self) -> Result<()> {
        Ok(())
    }

    async fn migration_versions(&self, _table: &TableMapping) -> Result<Vec<u32>> {
        Ok(Vec::new())
    }

    fn stall_timeout(&self) -> Duration {
        Duration::from_secs(10)
    }

    async fn read(
        &self,
        table: &TableMapping,
        share: &Share,
        cursor: &mut Cursor,
        request: ReadRequest<'_>,
    ) -> Result<Batch>;

    async fn mark_delivered(&self, table: &TableMapping, rows: &[RowHandle]) -> Result<u64>;

    async fn record_rejection(
        &self,
        table: &TableMapping,
        row: &RowHandle,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>>;

    async fn dead_keys(&self, table: &TableMapping, limit: usize) -> Result<Vec<String>>;

    async fn newest_marked_row(&self, _table: &TableMapping) -> Result<Option<i64>> {
        Ok(None)
    }

    async fn purge(
        &self,
        table: &TableMapping,
        after: Option<&RowId>,
        purge: Purge,
    ) -> Result<PurgedPage>;

    async fn notified(&self) {
        pending().await
    }

    fn is_closed(&self) -> bool {
        false
    }

    fn heartbeat_target(&self) -> Option<Box<dyn HeartbeatTarget>> {
        None
    }

    fn take_request_charge(&self) -> Option<RequestCharge> {
        None
    }

    async fn identify(&self, _connector: &ConnectorIdentity) -> Result<()> {
        Ok(())
    }

    async fn peers(&self, _own: &ConnectorIdentity, _tables: &[RelationId]) -> Result<Vec<Peer>> {
        Ok(Vec::new())
    }

    async fn register(&self, table: &TableMapping, sharing: Sharing) -> Result<Share>;

    async fn claim(&self, share: &mut Share) -> Result<usize>;

    async fn claim_all(&self, shares: &mut [&mut Share]) -> Result<Vec<usize>> {
        let mut surpluses = Vec::with_capacity(shares.len());
        for share in shares {
            surpluses.push(self.claim(share).await?);
        }
        Ok(surpluses)
    }

    async fn release(&self, _share: &mut Share, _parts: usize) -> Result<()> {
        Ok(())
    }

    async fn unregister(&self, _share: &mut Share) -> Result<()> {
        Ok(())
    }

    async fn find_frozen_instance(&self, _table: &TableMapping) -> Result<Option<String>> {
        Ok(None)
    }

    async fn unlock_rows(&self) -> Result<()> {
        Ok(())
    }

    async fn deregister(&self) -> Result<()> {
        Ok(())
    }

    async fn backlog(&self, table: &TableMapping) -> Result<Backlog>;

    async fn rejected_rows(&self, _table: &TableMapping) -> Result<u64> {
        Ok(0)
    }

    async fn find_stranded_rows(
        &self,
        _table: &TableMapping,
        _position: Option<&RowId>,
        _scale: u32,
    ) -> Result<StrandedPage> {
        Ok(StrandedPage::default())
    }

    async fn open_transactions(&self, _tables: &[TableMapping]) -> Result<Vec<OpenTransaction>> {
        Ok(Vec::new())
    }

    async fn instances(&self, _table: &TableMapping) -> Result<Option<Vec<Instance>>> {
        Ok(None)
    }

    async fn dead_rows(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>>;

    async fn retry(&self, table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>>;

    async fn discard(
        &self,
        table: &TableMapping,
        selection: &DeadSelection,
        reason: &str,
    ) -> Result<Vec<DeadRow>>;

    async fn check_server(&self) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    async fn check_table(&self, _table: &TableMapping) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    async fn sample_routes(&self, _table: &TableMapping) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn lock_waits(&self) -> Result<BoxStream<'static, String>> {
        Ok(stream::empty().boxed())
    }

    fn delivered_condition(&self, table: &TableMapping) -> RowCondition;

    fn sendable_condition(&self, _table: &TableMapping) -> Option<RowCondition> {
        None
    }

    fn in_column_zone(&self, _table: &TableMapping, condition: RowCondition) -> RowCondition {
        condition
    }

    async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>>;
}

/// One of the core's sessions, as a caller sees it.
struct Session(Box<dyn interface::PollSession>);

/// Repeats a write for up to a minute while one of its rows is locked. The released methods wait.
async fn wait_for_locks<T, F: Future<Output = Result<T>>>(write: impl Fn() -> F) -> Result<T> {
    for _ in 0..1200 {
        match write().await {
            Err(error) if error.row_failure() == Some(&RowFailure::Locked) => {}
            result => return result,
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    write().await
}

/// Implements [`PollSession`] for [`Session`], given the methods that need no conversion.
macro_rules! forward_session {
    (
        {$(fn $plain:ident($($plain_arg:ident: $plain_type:ty),*) -> $plain_result:ty;)*}
        {$(async fn $name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*}
    ) => {
        #[async_trait]
        impl PollSession for Session {
            $(fn $plain(&self $(, $plain_arg: $plain_type)*) -> $plain_result {
                self.0.$plain($($plain_arg),*)
            })*
            $(async fn $name(&self $(, $arg: $type)*) -> $result {
                self.0.$name($($arg),*).await
            })*

            async fn inspect(
                &self,
                polling: &Polling,
                planner: &mut dyn EventPlanner,
            ) -> Result<Inspection> {
                let inspection = self.0.inspect(polling, &mut Planner(planner)).await?;
                Ok(Inspection {
                    tables: inspection.tables,
                    findings: convert(inspection.findings),
                })
            }

            async fn mark_delivered(&self, table: &TableMapping, rows: &[RowHandle]) -> Result<u64> {
                wait_for_locks(|| self.0.mark_delivered(table, rows)).await
            }

            async fn discard(
                &self,
                table: &TableMapping,
                selection: &DeadSelection,
                reason: &str,
            ) -> Result<Vec<DeadRow>> {
                self.0.discard(table, selection, reason, None).await
            }

            async fn record_rejection(
                &self,
                table: &TableMapping,
                row: &RowHandle,
                rejection: Rejection<'_>,
            ) -> Result<Option<i32>> {
                wait_for_locks(|| self.0.record_rejection(table, row, rejection)).await
            }

            async fn newest_marked_row(&self, table: &TableMapping) -> Result<Option<i64>> {
                let mut rows = self.0.newest_rows(table).await?.into_iter();
                Ok(rows.find(|row| row.looks_delivered).and_then(|row| row.position.parse().ok()))
            }

            async fn check_server(&self) -> Result<Vec<Finding>> {
                self.0.check_server().await.map(convert)
            }

            async fn check_table(&self, table: &TableMapping) -> Result<Vec<Finding>> {
                self.0.check_table(table).await.map(convert)
            }

            async fn into_reader(self: Box<Self>) -> Result<Box<dyn TableReader>> {
                self.0.into_reader().await
            }
        }
    };
}

forward_session! {
    {
        fn server() -> String;
        fn stall_timeout() -> Duration;
        fn is_closed() -> bool;
        fn heartbeat_target() -> Option<Box<dyn HeartbeatTarget>>;
        fn take_request_charge() -> Option<RequestCharge>;
        fn delivered_condition(table: &TableMapping) -> RowCondition;
        fn sendable_condition(table: &TableMapping) -> Option<RowCondition>;
        fn in_column_zone(table: &TableMapping, condition: RowCondition) -> RowCondition;
    }
    {
        async fn catalog_version() -> Result<Option<String>>;
        async fn prepare_for_delivery(instance: Uuid) -> Result<()>;
        async fn make_marks_durable() -> Result<()>;
        async fn migration_versions(table: &TableMapping) -> Result<Vec<u32>>;
        async fn read(
            table: &TableMapping, share: &Share, cursor: &mut Cursor, request: ReadRequest<'_>
        ) -> Result<Batch>;
        async fn dead_keys(table: &TableMapping, limit: usize) -> Result<Vec<String>>;
        async fn purge(
            table: &TableMapping, after: Option<&RowId>, purge: Purge
        ) -> Result<PurgedPage>;
        async fn notified() -> ();
        async fn identify(connector: &ConnectorIdentity) -> Result<()>;
        async fn peers(own: &ConnectorIdentity, tables: &[RelationId]) -> Result<Vec<Peer>>;
        async fn register(table: &TableMapping, sharing: Sharing) -> Result<Share>;
        async fn claim(share: &mut Share) -> Result<usize>;
        async fn claim_all(shares: &mut [&mut Share]) -> Result<Vec<usize>>;
        async fn release(share: &mut Share, parts: usize) -> Result<()>;
        async fn unregister(share: &mut Share) -> Result<()>;
        async fn find_frozen_instance(table: &TableMapping) -> Result<Option<String>>;
        async fn unlock_rows() -> Result<()>;
        async fn deregister() -> Result<()>;
        async fn backlog(table: &TableMapping) -> Result<Backlog>;
        async fn rejected_rows(table: &TableMapping) -> Result<u64>;
        async fn find_stranded_rows(
            table: &TableMapping, position: Option<&RowId>, scale: u32
        ) -> Result<StrandedPage>;
        async fn open_transactions(tables: &[TableMapping]) -> Result<Vec<OpenTransaction>>;
        async fn instances(table: &TableMapping) -> Result<Option<Vec<Instance>>>;
        async fn dead_rows(
            table: &TableMapping, selection: &DeadSelection, limit: usize
        ) -> Result<Vec<DeadRow>>;
        async fn retry(table: &TableMapping, selection: &DeadSelection) -> Result<Vec<DeadRow>>;
        async fn sample_routes(table: &TableMapping) -> Result<Vec<String>>;
        async fn lock_waits() -> Result<BoxStream<'static, String>>;
    }
}

/// Loads the source of a polling connector, for the contract tests of the databases that the
/// released types cannot describe.
///
/// # Errors
/// Returns all problems together.
#[cfg(feature = "failpoints")]
#[expect(
    clippy::type_complexity,
    reason = "an alias would be another public item"
)]
pub fn load_polled(
    connector: &std::path::Path,
    overrides: &[String],
) -> std::result::Result<Option<(Box<dyn PollSource>, Polling)>, crate::config::ConfigErrors> {
    let environment = crate::config::Environment::default();
    let loaded = crate::config::load_connector(connector, None, overrides, &environment)?;
    let config = loaded.config.into_mysql();
    Ok(config.and_then(|config| Some((Box::new(config.source) as _, config.polling?))))
}
