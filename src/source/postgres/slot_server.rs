//! The interface between the WAL loop and its server, which tests replace with a simulated one.
//!
//! It covers the stream, the preflight, the monitor, gap detection and the lookup of tables. No
//! method is called per message: a stream reads bytes from whatever its server connects it to.
//! Work that reads a table's rows or creates the slot needs a real [`Database`].

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;

use super::{
    CatalogWrites, Database, Facts, Horizon, Inbound, Observation, ReplicationStream, Server,
    SlotFacts, SlotHistory, SlotOwner, SourceError, SourceOptions, Standbys, StreamFacts,
    SystemIdentity, TableHistories, TimelineSwitch, lock_wait,
};
use crate::model::{ConnectorIdentity, Relation, RelationId, SlotName, TableFacts, TypeNames, Xid};

type Result<T> = std::result::Result<T, SourceError>;

/// The servers that a connector's settings lead to.
#[async_trait]
pub(crate) trait SlotServer: Send + Sync {
    /// Opens a session on this server, or else on the primary among the configured ones.
    async fn connect(
        &self,
        options: &SourceOptions,
        server: Option<&Server>,
    ) -> Result<Box<dyn SlotSession>>;

    /// See [`super::check_accepts_connections`].
    async fn check_accepts_connections(
        &self,
        options: &SourceOptions,
        server: &Server,
    ) -> Result<()>;

    /// See [`super::timeline_history`].
    async fn timeline_history(
        &self,
        options: &SourceOptions,
        server: &Server,
    ) -> Result<Vec<TimelineSwitch>>;

    /// See [`ReplicationStream::start_as`].
    async fn start_stream(
        &self,
        connector: &ConnectorIdentity,
        options: &SourceOptions,
        server: &Server,
        wal_sender_timeout: Option<Duration>,
    ) -> Result<(ReplicationStream, Inbound, SystemIdentity)>;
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
}

/// Defines [`SlotSession`] with the listed methods of [`Database`], and implements it.
macro_rules! slot_session {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $output:ty;)*) => {
        /// A regular session on the slot's server. [`Database`] documents each method.
        #[async_trait]
        pub(crate) trait SlotSession: Send + Sync {
            fn server(&self) -> &Server;

            /// Returns the real session, and fails if there is none.
            fn into_database(self: Box<Self>) -> Result<Database>;

            async fn ended(&mut self) -> bool;

            /// See [`lock_wait::inspect_server`].
            async fn inspect(
                &self,
                options: &SourceOptions,
                report_wait: &WaitReporter<'_>,
            ) -> Result<Facts>;

            /// See [`super::remember_external_slot`].
            async fn remember_external_slot(
                &self,
                options: &SourceOptions,
                stream: &StreamFacts,
            ) -> Result<()>;

            $(async fn $name(&self, $($argument: $type),*) -> Result<$output>;)*
        }

        #[async_trait]
        impl SlotSession for Database {
            fn server(&self) -> &Server {
                Database::server(self)
            }

            fn into_database(self: Box<Self>) -> Result<Database> {
                Ok(*self)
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

            async fn remember_external_slot(
                &self,
                options: &SourceOptions,
                stream: &StreamFacts,
            ) -> Result<()> {
                super::remember_external_slot(self, options, stream).await
            }

            $(async fn $name(&self, $($argument: $type),*) -> Result<$output> {
                Database::$name(self, $($argument),*).await
            })*
        }
    };
}

/// A callback that receives the reason for which an inspection is waiting.
pub(crate) type WaitReporter<'r> = dyn Fn(&str) + Sync + 'r;

slot_session! {
    // The slot
    fn facts(options: &SourceOptions) -> Facts;
    fn claim_slot(slot: &SlotName) -> ();
    fn slot_owner(options: &SourceOptions) -> SlotOwner;
    fn record_slot_owner(options: &SourceOptions, owner: &ConnectorIdentity, may_replace: bool) -> ();
    fn slot_history(options: &SourceOptions, stream: &StreamFacts) -> SlotHistory;
    fn stand_by(options: &SourceOptions) -> ();
    fn drop_slot(slot: &SlotName) -> ();

    // The monitor
    fn limit_statements(limit: Duration) -> ();
    fn slot_facts(slot: &SlotName) -> Option<SlotFacts>;
    fn stream_facts_with_slot(options: &SourceOptions, slot: Option<SlotFacts>) -> StreamFacts;
    fn standbys(slot: &SlotName) -> Standbys;
    fn request_standby_feedback() -> ();

    // Gaps
    fn observe(options: &SourceOptions, tables: &[RelationId]) -> Observation;
    fn catalog_writes(xids: &[u32]) -> Vec<CatalogWrites>;
    fn horizon(options: &SourceOptions) -> Horizon;
    fn read_comment(options: &SourceOptions) -> Option<String>;
    fn replace_comment(options: &SourceOptions, old: Option<&str>, new: &str) -> bool;

    // The stream's tables
    fn wait_for_catalog(streamed: Option<Xid>) -> ();
    fn invisible_schema_changes() -> Vec<Xid>;
    fn table_facts(id: RelationId) -> TableFacts;
    fn tables_facts(ids: &[RelationId]) -> HashMap<RelationId, TableFacts>;
    fn add_former_types(facts: TableFacts, relation: &Relation, names: &TypeNames) -> TableFacts;
    fn histories(tables: &[RelationId], slot: &SlotName, event: Option<Xid>) -> TableHistories;
}
