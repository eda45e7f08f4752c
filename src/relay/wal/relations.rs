//! Passes the stream's table descriptions to the translator.
//!
//! A table that may have been the outbox blocks the stream until a setting resolves the ambiguity.
//! Unrelated tables are skipped. A maintenance tool's work table is recognised only by its
//! generated name, and is reported (rule R12).
//!
//! An outbox table is always registered under its configured name.

use crate::model::{
    Begin, ColumnMigrations, LaterColumns, Lsn, Relation, RelationId, SlotName, TableFacts,
    TableKind, TableName, TableSelection, TypeNames, Xid,
};
use crate::relay::error::Failure;
use crate::source::postgres::pgoutput::Message;
use crate::source::postgres::{
    Database, KnownOutboxes, Lineage, RowCompletion, RowSearch, SourceError, StreamFacts,
    TableHistories,
};
use crate::translate::EventTranslator;

/// A source of catalog metadata for the tables of a stream.
///
/// An implementer must query the server that the stream comes from, and must not answer before its
/// catalog shows the changes of the stream's current transaction (rule R6).
pub(super) trait Catalog {
    /// Returns the column metadata that the stream's description of a table lacks.
    async fn relation_facts(
        &self,
        relation: &Relation,
        types: TypeNames,
    ) -> Result<TableFacts, SourceError>;

    /// Returns the evidence of whether these tables are, or once were, outboxes (rule R12).
    async fn histories(&self, tables: Vec<RelationId>) -> Result<TableHistories, SourceError>;

    /// Returns what the table shows about a row that was inserted without a payload.
    async fn find_completion(&self, search: RowSearch) -> Result<RowCompletion, SourceError>;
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

    async fn find_completion(&self, search: RowSearch) -> Result<RowCompletion, SourceError> {
        self.database.find_completion(&search).await
    }
}

/// The table descriptions to which no change has referred yet.
///
/// PostgreSQL also describes each partition whose rows it sends under the root's name. Applying
/// those descriptions would cost a catalog query per partition.
#[derive(Default)]
pub(super) struct UnappliedRelations(foldhash::HashMap<RelationId, Relation>);

impl UnappliedRelations {
    pub(super) fn insert(&mut self, relation: Relation) {
        self.0.insert(relation.id, relation);
    }

    /// Removes the next description that must be applied before this message is handled.
    pub(super) fn take_for(&mut self, message: &Message<'_>) -> Option<Relation> {
        match message {
            _ if self.0.is_empty() => None,
            Message::Insert { relation, .. }
            | Message::Update { relation, .. }
            | Message::Delete { relation, .. } => self.0.remove(relation),
            Message::Truncate { relations, .. } => {
                relations.iter().find_map(|id| self.0.remove(id))
            }
            _ => None,
        }
    }
}

/// The published columns of each outbox, as an inspection has found them before the stream began.
#[derive(Default)]
pub(crate) struct CurrentColumns {
    tables: foldhash::HashMap<TableName, Vec<String>>,
    /// The end of the WAL before the inspection.
    wal_end: Lsn,
}

impl CurrentColumns {
    pub(super) fn new(facts: &StreamFacts) -> Self {
        let tables = facts.tables.iter().map(|outbox| {
            let Relation { table, columns, .. } = outbox.relation();
            (
                table,
                columns.into_iter().map(|column| column.name).collect(),
            )
        });
        let wal_end = facts.slot.as_ref().and_then(|slot| slot.server_lsn);
        Self {
            tables: tables.collect(),
            wal_end: wal_end.unwrap_or_default(),
        }
    }

    /// Returns the columns if they are newer than this transaction. A later transaction that lacks one
    /// of them shows that it has since been dropped, renamed or unpublished.
    pub(super) fn after(&self, transaction: Option<Begin>) -> Option<&Self> {
        (transaction?.final_lsn < self.wal_end).then_some(self)
    }

    fn find_later(&self, relation: &Relation) -> LaterColumns {
        let names = self.tables.get(&relation.table);
        let names = names.map(Vec::as_slice).unwrap_or_default();
        LaterColumns::find(relation, names, ColumnMigrations::AppendAndRename)
    }
}

/// Applies a table's new schema (rules R6 and R12). Queries the catalog only if the description is
/// insufficient.
pub(super) async fn apply_relation(
    relation: &Relation,
    translator: &mut EventTranslator,
    outboxes: &mut KnownOutboxes,
    selection: &TableSelection,
    current: Option<&CurrentColumns>,
    catalog: &impl Catalog,
) -> Result<(), Failure> {
    let lineage = match outboxes.recognize(relation, selection)? {
        Some(lineage) => lineage,
        None => trace_lineage(relation, outboxes, selection, catalog).await?,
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

    let mut facts = if translator.needs_facts(&relation)? {
        let types = translator.type_names(&relation);
        catalog.relation_facts(&relation, types).await?
    } else {
        TableFacts::default()
    };
    if let Some(current) = current {
        facts.later_columns = current.find_later(&relation);
    }
    Ok(translator.register_relation(&relation, &facts)?)
}

/// Classifies a table that has an outbox's columns, but not its name.
async fn trace_lineage(
    relation: &Relation,
    outboxes: &mut KnownOutboxes,
    selection: &TableSelection,
    catalog: &impl Catalog,
) -> Result<Lineage, SourceError> {
    // A partition is recognised by its own history, however many others are known.
    let own_history = catalog.histories(vec![relation.id]).await?;
    if let Some(outbox) = outboxes.recognize_partition(relation.id, &own_history) {
        return Ok(Lineage::Outbox(outbox));
    }

    let tables = outboxes.ids().chain([relation.id]).collect();
    let histories = catalog.histories(tables).await?;
    outboxes.resolve((relation.id, &relation.table), selection, &histories)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::event::{event_from_row, translation};
    use crate::relay::wal::findings::samples;
    use crate::source::table::StoredRow;
    use crate::translate::{Position, TableProblem, TranslateError, TranslationFailure};

    /// A catalog in which every table has been dropped.
    struct EmptyCatalog;

    impl Catalog for EmptyCatalog {
        async fn relation_facts(
            &self,
            _: &Relation,
            _: TypeNames,
        ) -> Result<TableFacts, SourceError> {
            Ok(TableFacts::default())
        }

        async fn histories(&self, _: Vec<RelationId>) -> Result<TableHistories, SourceError> {
            Ok(TableHistories::default())
        }

        async fn find_completion(&self, _: RowSearch) -> Result<RowCompletion, SourceError> {
            Ok(RowCompletion::None)
        }
    }

    /// Describes the outbox under another name and with these changes, and returns whether its next
    /// row has a record.
    async fn is_sent(changes: &[fn(&mut Relation)]) -> Result<bool, TranslationFailure> {
        let (config, tables) = (samples::config(), samples::facts().stream.tables);
        let mut translator = translation::translator(&config, "run").unwrap();
        let mut outboxes = KnownOutboxes::from_outboxes(&tables);

        let mut relation = tables[0].to_table().relation;
        relation.table.name = "archive".to_owned();
        changes.iter().for_each(|change| change(&mut relation));
        let selection = &config.source.tables;
        apply_relation(
            &relation,
            &mut translator,
            &mut outboxes,
            selection,
            None,
            &EmptyCatalog,
        )
        .await
        .unwrap();

        let id = uuid::Uuid::nil().to_string();
        let values = [&id, "claim", "key", "type", "{}"].map(|text| Some(text.to_owned()));
        let row = StoredRow::from_texts(values.into());
        let event = event_from_row(relation.id, &row).unwrap();
        Ok(translator
            .translate(&event, Position::outside_wal())?
            .is_some())
    }

    fn other_oid(relation: &mut Relation) {
        relation.id = RelationId(1);
    }

    fn other_columns(relation: &mut Relation) {
        for column in &mut relation.columns {
            column.name.push('2');
        }
    }

    #[tokio::test]
    async fn row_of_a_renamed_outbox_is_sent() {
        assert!(is_sent(&[]).await.unwrap());
    }

    #[tokio::test]
    async fn row_of_an_unrelated_table_is_skipped() {
        assert!(!is_sent(&[other_oid, other_columns]).await.unwrap());
    }

    #[tokio::test]
    async fn row_of_a_table_that_may_have_been_the_outbox_blocks_the_stream() {
        for change in [other_oid, other_columns] {
            let outcome = is_sent(&[change]).await;
            let Err(TranslationFailure::Other(TranslateError::Table(error))) = outcome else {
                panic!("{outcome:?}");
            };
            assert!(matches!(error.why, TableProblem::Renamed { .. }));
        }
    }
}
