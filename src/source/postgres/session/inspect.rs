//! Read-only inspection of the server objects that a connector depends on.
//!
//! This module only collects facts; `relay::findings` evaluates them.
//!
//! The number of statements does not depend on the number of tables, and a lock on a table does not
//! delay them.
//!
//! Catalog views differ between versions, so wide views are read as JSON with optional keys.

mod backlog;
mod functions;
mod identity;
mod outbox;
mod pending;
mod publication;
mod published_tables;
mod recheck;
mod role;
mod server;
mod slot;
mod table;

pub(crate) use functions::DeniedFunction;
pub use pending::Pending;
pub use publication::{PublicationFacts, PublishedTable, slot_mark};
pub(crate) use recheck::LastInspection;
pub(in crate::source::postgres) use recheck::names_checksum_sql;
pub use role::RoleFacts;
pub use server::ServerFacts;
pub(super) use slot::is_relay;
pub use slot::{SlotFacts, SlotHolder};
pub use table::OtherTable;

use crate::model::{TableName, UnmatchedEntry};
use crate::source::advisory::Advisory;
use crate::source::poll::Mapped;
use crate::source::postgres::stream::identify_system;
use crate::source::postgres::{Database, ReplicationStream, Server, SourceError, SourceOptions};
use crate::source::table::{CapturedTable, OutboxFacts};

/// The `application_name` of every outboxd session.
pub const APPLICATION_NAME: &str = "outboxd";

/// The number of times that an inspection is repeated because the tables changed during it.
const MAX_RETRIES: usize = 2;

/// The state of all database objects that a connector depends on, at one point in time.
#[derive(Debug, Clone)]
pub struct Facts {
    /// Settings and limits of the server.
    pub server: ServerFacts,
    /// The connector's role. `None` if it does not exist or, when connected as that role, if the
    /// server has refused the query.
    pub role: Option<RoleFacts>,
    /// The slot, publication and tables.
    pub stream: StreamFacts,
}

/// The slot, publication and tables. All of them can change while the relay runs (rule R8).
#[derive(Debug, Clone)]
pub struct StreamFacts {
    /// The slot named by `slot.name`, if it exists.
    pub slot: Option<SlotFacts>,
    /// The publication named by `publication.name`, if it exists.
    pub publication: Option<PublicationFacts>,
    /// The outbox tables, sorted by schema and name.
    pub tables: Vec<OutboxFacts>,
    /// Other tables captured by `table.include.list` and the related settings.
    pub others: Vec<OtherTable>,
    /// Entries of those lists that match no table.
    pub unmatched: Vec<UnmatchedEntry>,
}

impl Database {
    /// Collects all facts, checking the privileges of the current role.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn facts(&self, options: &SourceOptions) -> Result<Facts, SourceError> {
        self.collect_facts(options, None).await
    }

    /// Collects all facts, checking the privileges of the connector's role.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn facts_for_role(&self, options: &SourceOptions) -> Result<Facts, SourceError> {
        self.collect_facts(options, Some(&options.user)).await
    }

    async fn collect_facts(
        &self,
        options: &SourceOptions,
        role: Option<&str>,
    ) -> Result<Facts, SourceError> {
        let server = self.server_facts().await?;
        let privileges = self.role_facts(role).await;
        let slot = self.slot_facts(&options.slot).await?;
        let stream = self.collect_stream_facts(options, slot, role).await?;

        // The privileges decide what `setup` grants, and whether a position is held for a future table.
        let role = if role.is_some() || stream.tables.is_empty() && stream.slot.is_none() {
            privileges?
        } else {
            privileges.or_log("the role's privileges")?.flatten()
        };
        Ok(Facts {
            server,
            role,
            stream,
        })
    }

    /// Inspects the slot, the publication and the tables.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn stream_facts(&self, options: &SourceOptions) -> Result<StreamFacts, SourceError> {
        let slot = self.slot_facts(&options.slot).await?;
        self.stream_facts_with_slot(options, slot).await
    }

    /// Inspects the publication and the tables, reusing freshly collected slot facts.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn stream_facts_with_slot(
        &self,
        options: &SourceOptions,
        slot: Option<SlotFacts>,
    ) -> Result<StreamFacts, SourceError> {
        self.collect_stream_facts(options, slot, None).await
    }

    async fn collect_stream_facts(
        &self,
        options: &SourceOptions,
        slot: Option<SlotFacts>,
        role: Option<&str>,
    ) -> Result<StreamFacts, SourceError> {
        let (mut all_tables, mut retries) = (self.tables().await?, 0..MAX_RETRIES);
        loop {
            // In this order, a table that is created and published at once never appears unpublished.
            let publication = PublicationFacts::read(self, options, role).await?;
            let facts = self
                .collect_table_facts(options, all_tables.clone(), slot.clone(), publication, role)
                .await?;
            let mut publication = facts.publication.iter();
            if publication.all(|it| it.lacks(&facts.tables).is_empty()) {
                return Ok(facts);
            }
            // The outbox may only have been renamed between the two statements.
            let previous = std::mem::replace(&mut all_tables, self.tables().await?);
            if previous == all_tables || retries.next().is_none() {
                return Ok(facts);
            }
        }
    }

    /// Inspects only the tables, for polling. Privileges are checked for `role`, or for the current
    /// role if it is `None`.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub(crate) async fn polled_outboxes(
        &self,
        options: &Mapped<SourceOptions>,
        role: Option<&str>,
    ) -> Result<StreamFacts, SourceError> {
        let mut all_tables = self.tables().await?;
        // A pattern for outboxes can also match its name.
        let lease_table = options.mapping.lease_table.as_ref();
        all_tables.retain(|table| Some(&table.name) != lease_table);
        self.collect_table_facts(options, all_tables, None, None, role)
            .await
    }

    async fn collect_table_facts(
        &self,
        options: &SourceOptions,
        all_tables: Vec<CapturedTable>,
        slot: Option<SlotFacts>,
        mut publication: Option<PublicationFacts>,
        role: Option<&str>,
    ) -> Result<StreamFacts, SourceError> {
        let names: Vec<&TableName> = all_tables.iter().map(|table| &table.name).collect();
        let unmatched = options
            .tables
            .unmatched(&names)
            .map_err(|error| SourceError::Unusable(error.to_string()))?;
        let classification =
            table::find_outboxes(self, all_tables, options, publication.as_ref(), role);
        let (mut tables, others) = classification.await?;
        if let Some(publication) = &mut publication {
            published_tables::load_row_filters(self, options, publication, &tables).await?;
        }
        for outbox in &mut tables {
            publication::mark_published(outbox, publication.as_ref());
        }
        Ok(StreamFacts {
            slot,
            publication,
            tables,
            others,
            unmatched,
        })
    }
}

/// Sets up and closes a replication connection. Only an actual attempt shows whether `pg_hba.conf`, a
/// pooler, the walsender limit or a refused statement prevents it.
///
/// # Errors
/// Returns the connection error.
pub async fn try_replication_login(
    options: &SourceOptions,
    server: &Server,
) -> Result<(), SourceError> {
    let mut connection = ReplicationStream::open_session(options, server, None).await?;
    identify_system(&mut connection).await.map(drop)
}
