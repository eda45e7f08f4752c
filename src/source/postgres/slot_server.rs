//! The interface between the WAL loop and its server, which tests replace with a simulated one.
//!
//! It covers the stream, the preflight, the first start, the monitor, gap detection, backfills and
//! cleanup. No method is called per message: a stream reads bytes from whatever its server connects
//! it to. Audits and commands need a real [`Database`].

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::{BoxStream, StreamExt};

use super::stream::batch::SqlBatch;
use super::{
    Addition, Batch, BatchOwner, BatchRefusal, CatalogWrites, Database, Facts, FirstStartFacts,
    Horizon, Inbound, LastInspection, Observation, OrderFacts, RecordedSlot, ReplicationStream,
    RestoredRows, RouteStats, RowCompletion, RowReader, RowSearch, Server, SlotFacts, SlotOwner,
    SlotReader, SnapshotSession, SourceError, SourceOptions, Standbys, StateComments, StoredSize,
    StreamFacts, SystemIdentity, TableHistories, TimelineSwitch, TupleVersion, VersionVisitor,
    lock_wait,
};
use crate::model::{
    Column, ConnectorIdentity, Lsn, Relation, RelationId, ReplicaAddress, SlotName, TableFacts,
    TableName, TypeNames, Xid,
};
use crate::source::table::{CapturedTable, OutboxFacts, RowCondition, Table};

type Result<T> = std::result::Result<T, SourceError>;
pub(crate) type OpenedBatch = std::result::Result<Box<dyn Batch>, BatchRefusal>;

/// The servers that a connector's settings lead to.
///
/// An implementer must guarantee the following:
///
/// - A method that is given a [`Server`] uses that server or fails. It never falls back to another,
///   because the results of a preflight apply only to the server that was checked.
/// - Each error has the right class, since that alone decides whether it is retried (rule R9).
/// - Any future can be dropped, as it is at a stop, without leaving a connection open.
#[async_trait]
pub(crate) trait SlotServer: Send + Sync {
    /// Opens a session on this server, or else on the primary among the configured ones.
    async fn connect(
        &self,
        options: &SourceOptions,
        server: Option<&Server>,
    ) -> Result<Box<dyn SlotSession>>;

    /// Fails with the server's error if it rejects all new connections, as it does during a smart
    /// shutdown (rule R11). Any other failure must be ignored.
    async fn check_accepts_connections(
        &self,
        options: &SourceOptions,
        server: &Server,
    ) -> Result<()>;

    /// Returns every ancestor of the server's timeline. A history that cannot be read must be an
    /// error, because an empty one says that the server was never promoted.
    async fn timeline_history(
        &self,
        options: &SourceOptions,
        server: &Server,
    ) -> Result<Vec<TimelineSwitch>>;

    /// Starts to stream from the slot's confirmed position, and shows other instances which connector
    /// reads the slot (rule R17). `wal_sender_timeout` overrides the server's setting.
    ///
    /// The stream must have the slot to itself, so this fails with a retryable error while another
    /// process reads it. It must contain whole transactions in commit order, and a keepalive must
    /// never report a position before which a transaction has yet to be sent (rules R1 to R3).
    async fn start_stream(
        &self,
        connector: &ConnectorIdentity,
        options: &SourceOptions,
        server: &Server,
        wal_sender_timeout: Option<Duration>,
    ) -> Result<(ReplicationStream, Inbound, SystemIdentity)>;

    /// Copies the configured slot, or the copy of the previous batch. Must refuse unless `owner` holds the
    /// configured slot on this very server (rule R1).
    async fn open_batch(
        &self,
        options: &SourceOptions,
        owner: &BatchOwner,
        original: &SlotName,
    ) -> Result<OpenedBatch>;
}

/// Real servers, reached over the network.
pub(crate) struct NetworkServer;

#[async_trait]
impl SlotServer for NetworkServer {
    async fn connect(
        &self,
        options: &SourceOptions,
        server: Option<&Server>,
    ) -> Result<Box<dyn SlotSession>> {
        Ok(Box::new(match server {
            Some(server) => Database::connect_to(options, server).await?,
            None => Database::connect(options).await?,
        }))
    }

    async fn check_accepts_connections(
        &self,
        options: &SourceOptions,
        server: &Server,
    ) -> Result<()> {
        super::check_accepts_connections(options, server).await
    }

    async fn timeline_history(
        &self,
        options: &SourceOptions,
        server: &Server,
    ) -> Result<Vec<TimelineSwitch>> {
        super::timeline_history(options, server).await
    }

    async fn start_stream(
        &self,
        connector: &ConnectorIdentity,
        options: &SourceOptions,
        server: &Server,
        wal_sender_timeout: Option<Duration>,
    ) -> Result<(ReplicationStream, Inbound, SystemIdentity)> {
        ReplicationStream::start_as(Some(connector), options, server, wal_sender_timeout).await
    }

    async fn open_batch(
        &self,
        options: &SourceOptions,
        owner: &BatchOwner,
        original: &SlotName,
    ) -> Result<OpenedBatch> {
        let batch = SqlBatch::open(options, owner, original).await?;
        Ok(batch.map(|batch| Box::new(batch) as Box<dyn Batch>))
    }
}

/// Defines [`SlotSession`], and implements it for [`Database`]. `methods` are those of that type, and
/// `functions` are those of this module that take it as their first argument.
macro_rules! slot_session {
    (
        methods { $(fn $name:ident $(<$life:lifetime>)? ($($argument:ident: $type:ty),*) -> $output:ty;)* }
        functions { $(fn $function:ident($($parameter:ident: $parameter_type:ty),*);)* }
    ) => {
        /// A regular session on the slot's server. [`Database`] documents the listed methods.
        ///
        /// An implementer must guarantee the following:
        ///
        /// - The session stays on one server, and never reconnects by itself. Dropping it ends the
        ///   session, which releases its claim and rolls its transaction back.
        /// - At most one session has the claim on a slot. `claim_slot` fails in any other.
        /// - A query that fails returns an error, never an empty result. Callers take an absent slot,
        ///   table or comment as a fact (rule R8).
        /// - `replace_comment` compares and writes atomically, because several processes update the
        ///   state that the comment holds (rule R7).
        /// - Each transaction is either in the snapshot that `begin_addition` names or in the stream.
        /// - `delete_versions` spares a row that has changed since it was read (rule R13).
        #[async_trait]
        pub(crate) trait SlotSession: Send + Sync {
            /// Returns the server that the session is connected to.
            fn server(&self) -> &Server;

            /// Waits for the session to close, and returns whether a shutdown or an administrator
            /// terminated it. Must be cancel-safe.
            async fn ended(&mut self) -> bool;

            /// See [`lock_wait::inspect_server`].
            async fn inspect(
                &self,
                options: &SourceOptions,
                report_wait: &WaitReporter<'_>,
            ) -> Result<Facts>;

            /// Returns a stream that describes the sessions that block this one, whenever they change.
            async fn lock_waits(&self, options: &SourceOptions) -> Result<BoxStream<'static, String>>;

            /// Creates the holding slot, and returns its position and a reader for the rows. Each
            /// transaction is either in these rows or in the slot's stream. Reports the sessions that
            /// it has to wait for.
            async fn begin_snapshot(
                self: Box<Self>,
                options: &SourceOptions,
                report_blocker: &WaitReporter<'_>,
            ) -> Result<(Lsn, Box<dyn SlotReader>)>;

            /// Starts to read the rows of an [`Addition`]'s snapshot, or else the current rows.
            async fn begin_reading(self: Box<Self>, snapshot: Option<&str>) -> Result<Box<dyn SlotReader>>;

            $(async fn $name $(<$life>)? (&self, $($argument: $type),*) -> Result<$output>;)*

            $(async fn $function(&self, $($parameter: $parameter_type),*) -> Result<()>;)*
        }

        #[async_trait]
        impl SlotSession for Database {
            fn server(&self) -> &Server {
                Database::server(self)
            }

            async fn ended(&mut self) -> bool {
                Database::ended(self).await
            }

            async fn inspect(
                &self,
                options: &SourceOptions,
                report_wait: &WaitReporter<'_>,
            ) -> Result<Facts> {
                lock_wait::inspect_server(options, self, report_wait).await
            }

            async fn lock_waits(&self, options: &SourceOptions) -> Result<BoxStream<'static, String>> {
                let backend = self.backend().await?;
                Ok(lock_wait::lock_waits(options, Database::server(self), backend).boxed())
            }

            async fn begin_snapshot(
                self: Box<Self>,
                options: &SourceOptions,
                report_blocker: &WaitReporter<'_>,
            ) -> Result<(Lsn, Box<dyn SlotReader>)> {
                let server = Database::server(&self).clone();
                let exporter = SnapshotSession::open(options, &server).await?;
                let backend = exporter.backend();

                let begin = exporter.begin(*self);
                let begin = lock_wait::with_blocker_reports(options, &server, backend, report_blocker, begin);
                let snapshot = begin.await?;

                let position = snapshot.consistent_point();
                let rows = snapshot.hold_in(&options.slot.holding()).await?;
                Ok((position, Box::new(rows)))
            }

            async fn begin_reading(self: Box<Self>, snapshot: Option<&str>) -> Result<Box<dyn SlotReader>> {
                Ok(Box::new(RowReader::begin(*self, 0, snapshot).await?))
            }

            $(async fn $name $(<$life>)? (&self, $($argument: $type),*) -> Result<$output> {
                Database::$name(self, $($argument),*).await
            })*

            $(async fn $function(&self, $($parameter: $parameter_type),*) -> Result<()> {
                super::$function(self, $($parameter),*).await
            })*
        }
    };
}

/// A callback that receives the reason for which a statement is waiting.
pub(crate) type WaitReporter<'r> = dyn Fn(&str) + Sync + 'r;

slot_session! {
    methods {
        // The slot
        fn facts(options: &SourceOptions) -> Facts;
        fn stream_facts(options: &SourceOptions) -> StreamFacts;
        fn claim_slot(slot: &SlotName) -> ();
        fn slot_owner(options: &SourceOptions) -> SlotOwner;
        fn recorded_slots() -> Vec<RecordedSlot>;
        fn idle_slots() -> Vec<SlotName>;
        fn is_slot_younger(options: &SourceOptions) -> bool;
        fn wait_for_free_slot(slot: &SlotName) -> ();
        fn create_named_slot(slot: &SlotName, failover: bool) -> Lsn;
        fn drop_slot(slot: &SlotName) -> ();

        // The holding slot
        fn first_start_facts(options: &SourceOptions) -> FirstStartFacts;
        fn copy_slot(from: &SlotName, to: &SlotName) -> ();
        fn enable_failover(options: &SourceOptions) -> ();
        fn advance_slot(slot: &SlotName, target: Lsn) -> ();
        fn release_claim() -> ();
        fn are_created_since(tables: &[RelationId], first: Xid) -> bool;
        fn are_unused(names: &[TableName]) -> bool;
        fn slot_claimant(slot: &SlotName) -> Option<i32>;
        fn announced_address(pid: i32) -> Option<ReplicaAddress>;
        fn read_wait_marker(options: &SourceOptions) -> Option<Xid>;
        fn create_wait_marker(options: &SourceOptions, since: Xid) -> ();
        fn drop_wait_marker(options: &SourceOptions) -> ();

        // The monitor
        fn limit_statements(limit: Duration) -> ();
        fn slot_facts(slot: &SlotName) -> Option<SlotFacts>;
        fn recheck_stream_facts(options: &SourceOptions, slot: Option<SlotFacts>, last: &mut Option<LastInspection>) -> StreamFacts;
        fn standbys(slot: &SlotName) -> Standbys;
        fn request_standby_feedback() -> ();
        fn find_new_primary(options: &SourceOptions) -> Option<Database>;

        // Gaps
        fn observe(options: &SourceOptions, tables: &[RelationId]) -> Observation;
        fn catalog_writes(xids: &[u32]) -> Vec<CatalogWrites>;
        fn horizon(options: &SourceOptions) -> Horizon;
        fn state_comments(options: &SourceOptions, role: Option<&str>) -> StateComments;
        fn replace_comment(options: &SourceOptions, old: Option<&str>, new: &str) -> bool;

        // The stream's tables
        fn wait_for_catalog(streamed: Option<Xid>) -> ();
        fn invisible_schema_changes() -> Vec<Xid>;
        fn table_facts(id: RelationId) -> TableFacts;
        fn tables_facts(ids: &[RelationId]) -> HashMap<RelationId, TableFacts>;
        fn add_former_types(facts: TableFacts, relation: &Relation, names: &TypeNames) -> TableFacts;
        fn find_completion(search: &RowSearch) -> RowCompletion;
        fn histories(tables: &[RelationId], slot: &SlotName, event: Option<Xid>) -> TableHistories;

        // Snapshots and backfills
        fn outboxes_with_data<'o>(outboxes: &'o [OutboxFacts]) -> Vec<&'o OutboxFacts>;
        fn count_rows(table: &CapturedTable, limit: i64) -> i64;
        fn count_waiting_events(options: &SourceOptions) -> Option<u64>;
        fn stored_size(tables: &[RelationId]) -> StoredSize;
        fn backend() -> i32;
        fn is_blocking(backend: i32) -> bool;
        fn begin_addition<'o>(options: &SourceOptions, outboxes: &[&'o OutboxFacts]) -> Option<Addition<'o>>;
        fn commit_addition() -> ();
        fn unused_tables(tables: &[RelationId]) -> HashSet<RelationId>;
        fn order_facts(tables: &[RelationId]) -> HashMap<RelationId, OrderFacts>;
        fn restored_rows(table: &Table) -> Option<RestoredRows>;
        fn original_rows(table: &Table, is_restored: bool) -> RowCondition;

        // Cleanup
        fn prepare_for_cleaning() -> ();
        fn table_sizes(tables: &[OutboxFacts]) -> Vec<i64>;
        fn rows_by_route(outbox: &OutboxFacts, route: &str, time: Option<&str>) -> Vec<RouteStats>;
        fn for_each_event(
            outbox: &OutboxFacts,
            ids: (&Column, &[String]),
            routes: Option<(&Column, &[String])>,
            on_row: &mut VersionVisitor<'_>
        ) -> ();
        fn delete_versions(outbox: &OutboxFacts, id: &Column, versions: &[&TupleVersion]) -> u64;
    }
    functions {
        fn create_publication(options: &SourceOptions, tables: &[OutboxFacts]);
        fn add_to_publication(options: &SourceOptions, tables: &[&OutboxFacts]);
    }
}
