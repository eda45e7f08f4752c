//! Passes the stream's table descriptions to the translator.
//!
//! A table that may have been the outbox blocks the stream until a setting resolves the ambiguity.
//! Unrelated tables are skipped. A maintenance tool's work table is recognised only by its
//! generated name, and is reported (rule R12).
//!
//! An outbox table is always registered under its configured name.

use crate::model::{
    Relation, RelationId, SlotName, TableFacts, TableKind, TableSelection, TypeNames, Xid,
};
use crate::relay::error::Failure;
use crate::source::postgres::{Database, KnownOutboxes, Lineage, SourceError, TableHistories};
use crate::translate::EventTranslator;

/// A source of catalog metadata for the tables of a stream.
pub(super) trait Catalog {
    async fn relation_facts(
        &self,
        relation: &Relation,
        types: TypeNames,
    ) -> Result<TableFacts, SourceError>;

    async fn histories(&self, tables: Vec<RelationId>) -> Result<TableHistories, SourceError>;
}

/// A catalog that is queried over the caller's own session.
pub(super) struct SessionCatalog<'c> {
    pub(super) database: &'c Database,
    pub(super) slot: &'c SlotName,
    /// The stream's current transaction.
    pub(super) transaction: Option<Xid>,
}

impl Catalog for SessionCatalog<'_> {
    async fn relation_facts(
        &self,
        relation: &Relation,
        types: TypeNames,
    ) -> Result<TableFacts, SourceError> {
        self.database.wait_for_catalog(self.transaction).await?;
        self.database.relation_facts(relation, &types).await
    }

    async fn histories(&self, tables: Vec<RelationId>) -> Result<TableHistories, SourceError> {
        self.database
            .histories(&tables, self.slot, self.transaction)
            .await
    }
}

/// Applies a table's new schema (rules R6 and R12). Queries the catalog only if the description is
/// insufficient.
pub(super) async fn apply_relation(
    relation: &Relation,
    translator: &mut EventTranslator,
    outboxes: &mut KnownOutboxes,
    selection: &TableSelection,
    catalog: &impl Catalog,
) -> Result<(), Failure> {
    let lineage = match outboxes.recognize(relation, selection)? {
        Some(lineage) => lineage,
        None => {
            let tables = outboxes.ids().chain([relation.id]).collect();
            let histories = catalog.histories(tables).await?;
            outboxes.resolve((relation.id, &relation.table), selection, &histories)?
        }
    };
    let mut relation = relation.clone();
    match lineage {
        Lineage::ByName => log_work_table(&relation, selection),
        Lineage::Outbox(outbox) => relation.table = outbox,
        Lineage::Ambiguous(outbox) => {
            translator.register_possibly_renamed(&relation, outbox);
            return Ok(());
        }
    }
    let facts = match translator.needs_facts(&relation)? {
        true => {
            catalog
                .relation_facts(&relation, translator.type_names(&relation))
                .await?
        }
        false => TableFacts::default(),
    };
    Ok(translator.register_relation(&relation, &facts)?)
}

/// Reports that the rows of a table are skipped only because it has the name of a work table.
fn log_work_table(Relation { table, columns, .. }: &Relation, selection: &TableSelection) {
    let has_column = |name: &str| columns.iter().any(|column| column.name == name);
    if let Some(work_table) = selection.work_table(table)
        && selection.resembles_outbox(has_column)
        && selection.kind(table, has_column) != Ok(TableKind::Foreign)
    {
        tracing::info!(
            "Ignoring the rows of table {table} because it is a work table of {}. If it is an outbox, list it by name in table.include.list.",
            work_table.tool
        );
    }
}
