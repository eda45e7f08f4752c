//! The facts for a first start that keeps its position in a holding slot.

use super::gap::oids;
use super::slot_conversion::find_original_slot;
use crate::model::{RelationId, Xid};
use crate::source::advisory::QueryError;
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SlotFacts, SourceError, SourceOptions};

/// What a first start depends on, besides the slot, the publication and the tables.
#[derive(Debug, Clone, Default)]
pub(crate) struct FirstStartFacts {
    /// The slot named by [`SlotName::holding`](crate::model::SlotName::holding), if it exists.
    pub(crate) holding_slot: Option<SlotFacts>,
    /// The slot named by [`SlotName::recovery`](crate::model::SlotName::recovery), if this database has it.
    pub(crate) recovery_slot: Option<SlotFacts>,
    /// The copy that an unfinished conversion of the slot has left in this database.
    pub(crate) conversion_copy: Option<SlotFacts>,
    /// The slot of another plug-in from which somebody has copied the configured one.
    pub(crate) original_slot: Option<String>,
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

/// Returns the query for whether tables were created since a transaction.
///
/// The dependency of a table's row type is written once, when the table is created. The type itself is
/// written again if the table gets another name or schema. A table that was unlogged has a new file.
fn created_since_query() -> String {
    let table_age = age_sql("created.xmin");
    let limit_age = age_sql("$2::text::xid");
    format!(
        "
SELECT count(*) = pg_catalog.cardinality($1::oid[])
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_type t ON t.oid = c.reltype
JOIN pg_catalog.pg_depend created ON created.classid = 'pg_catalog.pg_type'::regclass AND created.objid = t.oid
     AND created.refclassid = 'pg_catalog.pg_class'::regclass
WHERE c.oid = ANY ($1) AND c.relkind = 'r' AND c.relfilenode = c.oid
  AND t.xmin = created.xmin AND t.cmin = created.cmin
  AND {table_age} BETWEEN 0 AND {limit_age}"
    )
}

impl Database {
    /// Looks up the related slots and the published schemas.
    pub(crate) async fn first_start_facts(
        &self,
        options: &SourceOptions,
    ) -> Result<FirstStartFacts, SourceError> {
        let schemas = match self.published_schemas(options).await {
            // They decide only whether a first start holds a position for a future table.
            Err(error) if error.is_refusal() => {
                self.slot_facts(&options.slot).await?.ok_or(error)?;
                Vec::new()
            }
            schemas => schemas?,
        };

        let recovery_slot = self.slot_facts(&options.slot.recovery()).await?;
        let conversion_copy = self.slot_facts(&options.slot.conversion_copy()).await?;

        Ok(FirstStartFacts {
            conversion_copy: conversion_copy.filter(SlotFacts::is_in_this_database),
            original_slot: find_original_slot(self, &options.slot).await?,
            holding_slot: self.slot_facts(&options.slot.holding()).await?,
            recovery_slot: recovery_slot.filter(SlotFacts::is_in_this_database),
            published_schemas: schemas,
        })
    }

    /// Returns the schemas whose present and future tables are all in the publication.
    pub(super) async fn published_schemas(
        &self,
        options: &SourceOptions,
    ) -> Result<Vec<String>, SourceError> {
        const OPERATION: &str = "looking up the publication's schemas";
        let publication = options.publication.as_str();
        let rows = self
            .query(OPERATION, PUBLISHED_SCHEMAS_QUERY, &[&publication])
            .await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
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
            .query_one(OPERATION, &created_since_query(), &[&tables, &first])
            .await?;
        Ok(row.get(0))
    }
}
