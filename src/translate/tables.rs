//! Registers and classifies the tables that a stream describes.
//!
//! A table's schema comes from the stream, as of that point in the WAL (rule R6). Types are
//! resolved by the stream's OID. Defaults and NOT NULL come from the current column of that name,
//! once the transaction's own changes are visible.

use super::omission::ForeignTable;
use super::outbox_table::{OutboxTable, OutboxTableBuilder};
use super::problem::{TableError, TableProblem, TranslateError};
use super::{Event, EventTranslator};
use crate::model::{
    Relation, RelationId, TableFacts, TableKind, TableName, TypeName, TypeNames, TypeOid,
};
use crate::router::Plan;

/// The classification of a table in the stream.
pub(super) enum StreamTable {
    Outbox(Box<OutboxTable>),
    /// A published table that is not one of this connector's outboxes.
    Foreign(ForeignTable),
    /// A table whose rows are discarded on purpose.
    Ignored,
    /// A table that may be a known outbox under a new name that the table lists do not match.
    PossiblyRenamed {
        current: TableName,
        known: TableName,
    },
}

impl EventTranslator {
    /// Registers the known outbox tables before the stream describes them.
    pub(crate) fn register_outboxes(&mut self, outboxes: impl Iterator<Item = RelationId>) {
        self.outboxes.extend(outboxes);
    }

    /// Returns whether this table requires metadata that only the catalog provides (rule R6).
    pub(crate) fn needs_facts(&self, relation: &Relation) -> Result<bool, TranslateError> {
        let converters = [
            &self.converters.key,
            &self.converters.value,
            &self.converters.header,
        ];
        let mut columns = relation.columns.iter();
        let is_needed = converters
            .iter()
            .any(|converter| converter.needs_column_metadata())
            || columns.any(|column| column.type_oid.is_user_defined())
            || self.tables_with_nulls.contains(&relation.id);
        Ok(is_needed && self.kind(relation)? == TableKind::Outbox)
    }

    /// Returns the description of a table that must be registered again, with its catalog metadata,
    /// before this event is translated. A default matters only for a NULL unless the output includes
    /// schemas, so most streams never query the catalog.
    pub(crate) fn request_defaults(&mut self, event: &Event<'_>) -> Option<Relation> {
        let Event::Row(event) = event else {
            return None;
        };
        let Some(StreamTable::Outbox(table)) = self.tables.get(&event.relation) else {
            return None;
        };
        let relation = table.without_defaults.as_ref()?;
        table.has_null(&event.row).then(|| {
            self.tables_with_nulls.insert(relation.id);
            relation.clone()
        })
    }

    /// Registers the name that the stream reports for a user-defined type.
    pub(crate) fn register_type(&mut self, oid: TypeOid, schema: &str, name: &str) {
        let (schema, name) = (schema.to_owned(), name.to_owned());
        self.type_names.insert(oid, TypeName { schema, name });
    }

    /// Returns the names of the user-defined types in a table description.
    pub(crate) fn type_names(&self, relation: &Relation) -> TypeNames {
        let oids = relation.columns.iter().map(|column| column.type_oid);
        oids.filter_map(|oid| Some((oid, self.type_names.get(&oid)?.clone())))
            .collect()
    }

    /// Classifies a table. A known outbox remains an outbox as long as its name matches, so that
    /// dropped columns are reported as missing.
    fn kind(&self, relation: &Relation) -> Result<TableKind, TranslateError> {
        let has_column = |name: &str| relation.columns.iter().any(|column| column.name == name);
        let table = &relation.table;
        let result = match self.outboxes.contains(&relation.id) {
            true => self.selection.kind(table, |_| true),
            false => self.selection.kind(table, has_column),
        };
        result.map_err(|reason| TranslateError::TableName {
            table: table.clone(),
            why: reason,
        })
    }

    /// Registers a table definition, which applies from this point in the stream.
    pub(crate) fn register_relation(
        &mut self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<(), TranslateError> {
        let table = match self.kind(relation)? {
            // For an unreadable table, this reports the missing required columns.
            TableKind::Outbox | TableKind::Unreadable => {
                let mut outbox = self.table_builder().build(relation, facts)?;
                let is_requested = self.tables_with_nulls.contains(&relation.id);
                outbox.without_defaults =
                    (facts.is_empty() && !is_requested).then(|| relation.clone());
                outbox.watched_payload = self.column_to_watch(relation, facts);
                self.outboxes.insert(relation.id);
                StreamTable::Outbox(Box::new(outbox))
            }
            TableKind::SentAsItIs => {
                let topic = self.table_builder().source_topic(&relation.table);
                return Err(TranslateError::from(Box::new(TableError {
                    table: relation.table.clone(),
                    why: TableProblem::Bypassed { topic },
                })));
            }
            TableKind::Foreign if !self.selection.is_ignored(&relation.table) => {
                let has_column = |name: &str| relation.columns.iter().any(|it| it.name == name);
                StreamTable::Foreign(ForeignTable {
                    name: relation.table.clone(),
                    resembles_outbox: self.selection.resembles_outbox(has_column),
                })
            }
            TableKind::PassedOver(_) | TableKind::Foreign => StreamTable::Ignored,
        };
        self.tables.insert(relation.id, table);
        Ok(())
    }

    /// Registers a table that may be a renamed outbox. Any event from that table is an error.
    pub(crate) fn register_possibly_renamed(
        &mut self,
        relation: &Relation,
        previous_name: TableName,
    ) {
        let current_name = relation.table.clone();
        self.tables.insert(
            relation.id,
            StreamTable::PossiblyRenamed {
                current: current_name,
                known: previous_name,
            },
        );
    }

    /// Returns the name of the outbox table with this `id`, or `None` if it is not an outbox.
    ///
    /// # Errors
    /// Fails if the stream has not described the table.
    pub(crate) fn outbox_name(&self, id: RelationId) -> Result<Option<&TableName>, TranslateError> {
        match self.tables.get(&id) {
            Some(StreamTable::Outbox(table)) => Ok(Some(&table.name)),
            Some(_) => Ok(None),
            None => Err(TranslateError::Undescribed(id)),
        }
    }

    /// Returns the column plan of an outbox table, once the stream has described it.
    pub(crate) fn plan(&self, id: RelationId) -> Option<&Plan> {
        match self.tables.get(&id) {
            Some(StreamTable::Outbox(table)) => Some(&table.plan),
            _ => None,
        }
    }

    /// Returns all problems that prevent this table from being relayed.
    pub(crate) fn problems(&self, relation: &Relation, facts: &TableFacts) -> Vec<TranslateError> {
        self.table_builder().problems(relation, facts)
    }

    /// Returns the columns whose defaults make the records differ from Debezium's.
    pub(crate) fn differing_defaults(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Vec<String> {
        let builder = self.table_builder();
        let columns = builder.differing_defaults(relation, facts);
        columns.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn table_builder(&self) -> OutboxTableBuilder<'_> {
        let context = self.context_headers.iter();
        OutboxTableBuilder {
            router: &self.router,
            converters: &self.converters,
            avro: &self.state.avro,
            expansion: self.expansion,
            chain: &self.chain,
            topic_prefix: &self.topic_prefix,
            source_topics: self.selection.source_topics(),
            context_headers: context.map(|(name, _)| name.clone()).collect(),
        }
    }
}
