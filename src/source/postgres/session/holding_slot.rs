//! The statements of a first start that keeps its position in a holding slot.

use postgres_protocol::escape::escape_literal;

use super::gap::oids;
use super::slot::AbortOnDrop;
use super::snapshot::{SnapshotSession, copy_slot_sql};
use crate::model::{Lsn, RelationId, SlotName, TableName, Xid};
use crate::source::postgres::{Database, SlotFacts, SourceError, SourceOptions};

/// What a first start depends on, besides the slot, the publication and the tables.
#[derive(Debug, Clone, Default)]
pub(crate) struct FirstStartFacts {
    /// The slot named by [`SlotName::holding`], if it exists.
    pub(crate) holding_slot: Option<SlotFacts>,
    /// The schemas of which the publication includes every present and future table.
    pub(crate) published_schemas: Vec<String>,
}

/// `pg_depend` exists in every version, unlike `pg_publication_namespace`.
const PUBLISHED_SCHEMAS_QUERY: &str = "
SELECT n.nspname::text
FROM pg_catalog.pg_publication p
JOIN pg_catalog.pg_depend m ON m.refclassid = 'pg_catalog.pg_publication'::regclass AND m.refobjid = p.oid
JOIN pg_catalog.pg_depend t ON t.classid = m.classid AND t.objid = m.objid
JOIN pg_catalog.pg_namespace n ON t.refclassid = 'pg_catalog.pg_namespace'::regclass AND n.oid = t.refobjid
WHERE p.pubname = $1";

/// The dependency of a table's row type is written once, when the table is created. The type itself is
/// written again if the table gets another name or schema. A table that was unlogged has a new file.
const CREATED_SINCE_QUERY: &str = "
SELECT count(*) = pg_catalog.cardinality($1::oid[])
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_type t ON t.oid = c.reltype
JOIN pg_catalog.pg_depend created ON created.classid = 'pg_catalog.pg_type'::regclass AND created.objid = t.oid
     AND created.refclassid = 'pg_catalog.pg_class'::regclass
WHERE c.oid = ANY ($1) AND c.relkind = 'r' AND c.relfilenode = c.oid
  AND t.xmin = created.xmin AND t.cmin = created.cmin
  AND pg_catalog.age(created.xmin) BETWEEN 0 AND pg_catalog.age($2::text::xid)";

impl Database {
    /// Looks up the holding slot and the published schemas.
    pub(crate) async fn first_start_facts(
        &self,
        options: &SourceOptions,
    ) -> Result<FirstStartFacts, SourceError> {
        const OPERATION: &str = "looking up the publication's schemas";
        let publication = options.publication.as_str();
        let schemas = self
            .query(OPERATION, PUBLISHED_SCHEMAS_QUERY, &[&publication])
            .await?;

        Ok(FirstStartFacts {
            holding_slot: self.slot_facts(&options.slot.holding()).await?,
            published_schemas: schemas.iter().map(|row| row.get(0)).collect(),
        })
    }

    /// Creates a lasting slot at the position of another.
    pub(crate) async fn copy_slot(
        &self,
        from: &SlotName,
        to: &SlotName,
    ) -> Result<(), SourceError> {
        let sql = copy_slot_sql(from.as_str(), to.as_str(), false);
        self.execute("creating the replication slot", &sql).await
    }

    /// Makes standbys synchronise a slot, which a copy does not inherit. Does nothing before
    /// PostgreSQL 17.
    pub(crate) async fn enable_failover(&self, options: &SourceOptions) -> Result<(), SourceError> {
        let mut session = SnapshotSession::open(options, self.server()).await?;
        session.enable_failover(&options.slot).await
    }

    /// Moves a slot forward. The transactions that it passes can never be read from it.
    pub(crate) async fn advance_slot(
        &self,
        slot: &SlotName,
        target: Lsn,
    ) -> Result<(), SourceError> {
        let slot = escape_literal(slot.as_str());
        let sql =
            format!("SELECT pg_catalog.pg_replication_slot_advance({slot}::name, '{target}')");

        // The statement keeps the slot active, so it must end with a stop.
        let mut guard = AbortOnDrop(Some(self.session.abort_handle()));
        let result = self.execute("advancing the replication slot", &sql).await;
        guard.0 = None;
        result
    }

    /// Ends this session's [claim](Self::claim_slot), however often it was made.
    pub(crate) async fn release_claim(&self) -> Result<(), SourceError> {
        let sql = "SELECT pg_catalog.pg_advisory_unlock_all()";
        self.execute("letting other instances create the slot", sql)
            .await
    }

    /// Returns whether each of these is an ordinary, logged table that this transaction or a later
    /// one has created under its present name.
    pub(crate) async fn are_created_since(
        &self,
        tables: &[RelationId],
        first: Xid,
    ) -> Result<bool, SourceError> {
        const OPERATION: &str = "checking when the outbox tables were created";
        let tables = oids(tables);
        let first = first.0.to_string();
        let row = self
            .query_one(OPERATION, CREATED_SINCE_QUERY, &[&tables, &first])
            .await?;
        Ok(row.get(0))
    }

    /// Returns whether each of these tables exists and has never had a row.
    pub(crate) async fn are_unused(&self, names: &[TableName]) -> Result<bool, SourceError> {
        let mut tables = self.tables().await?;
        tables.retain(|table| names.contains(&table.name));

        let ids = Vec::from_iter(tables.iter().map(|table| table.id));
        Ok(self.unused_tables(&ids).await?.len() == names.len())
    }
}
