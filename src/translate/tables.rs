//! Registers and classifies the tables that a stream describes.
//!
//! A table's schema comes from the stream, as of that point in the WAL (rule R6). Types are
//! resolved by the stream's OID. Defaults and NOT NULL come from the current column of that name,
//! once the transaction's own changes are visible.

use std::collections::HashSet;

use super::omission::{DiscardLog, ForeignTable};
use super::outbox_table::{OutboxTable, OutboxTableBuilder, table_error};
use super::predating::PredatingTable;
use super::problem::{TableProblem, TranslateError};
use super::unrouted::UnroutedTable;
use super::{Event, EventRow, EventTranslator};
use crate::model::{
    Column, LaterColumns, Relation, RelationId, TableFacts, TableKind, TableName, TypeName,
    TypeNames, TypeOid,
};
use crate::router::Plan;

/// The classification of a table in the stream.
pub(super) enum StreamTable {
    Outbox(Box<OutboxTable>),
    /// An outbox whose changes do not reach the router.
    Unrouted(Box<UnroutedTable>),
    /// An outbox from before a migration, without a column that its records need.
    Predating(Box<PredatingTable>),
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

/// What the translator knows about the tables of one stream.
#[derive(Default)]
pub(super) struct StreamTables {
    /// The tables that the stream has described, each as of its latest description.
    pub(super) described: foldhash::HashMap<RelationId, StreamTable>,
    /// The tables that are or were outboxes.
    known_outboxes: HashSet<RelationId>,
    /// The outboxes in which an event has needed the catalog, for a default or for the key.
    with_facts: HashSet<RelationId>,
    type_names: TypeNames,
    pub(super) discard_log: DiscardLog,
}

impl StreamTables {
    /// Returns the table if the stream has described it as an outbox that the router handles.
    pub(super) fn outbox(&self, id: RelationId) -> Option<&OutboxTable> {
        match self.described.get(&id) {
            Some(StreamTable::Outbox(table)) => Some(table),
            _ => None,
        }
    }

    /// Returns the table if the stream has described it as an outbox that no router handles.
    pub(super) fn unrouted(&self, id: RelationId) -> Option<&UnroutedTable> {
        match self.described.get(&id) {
            Some(StreamTable::Unrouted(table)) => Some(table),
            _ => None,
        }
    }

    /// Returns the table of a row that is to be encoded.
    ///
    /// # Errors
    /// Fails if the rows may be events but cannot be encoded, so that none is discarded (rule R12).
    pub(super) fn table_to_encode(
        &mut self,
        id: RelationId,
    ) -> Result<&mut StreamTable, TranslateError> {
        match self.described.get_mut(&id) {
            Some(StreamTable::PossiblyRenamed { current, known }) => {
                let known = known.clone();
                Err(table_error(current, TableProblem::Renamed { known }))
            }
            Some(table) => Ok(table),
            None => Err(TranslateError::Undescribed(id)),
        }
    }
}

impl EventTranslator {
    /// Registers the known outbox tables before the stream describes them.
    pub(crate) fn register_outboxes(&mut self, outboxes: impl Iterator<Item = RelationId>) {
        self.tables.known_outboxes.extend(outboxes);
    }

    /// Returns whether this table requires metadata that only the catalog provides (rule R6).
    pub(crate) fn needs_facts(&self, relation: &Relation) -> Result<bool, TranslateError> {
        let converters = &self.settings.converters;
        let converters = [&converters.key, &converters.value, &converters.header];
        let mut columns = relation.columns.iter();
        let times = &self.settings.selection.sent_times;
        let is_sent_time =
            |column: &Column| column.type_oid == TypeOid::TIMESTAMP && times.includes(&column.name);
        let is_needed = converters
            .iter()
            .any(|converter| converter.needs_column_metadata())
            || columns.any(|column| column.type_oid.is_user_defined() || is_sent_time(column))
            || self.tables.with_facts.contains(&relation.id)
            || self.is_unrouted(relation)
            || self
                .settings
                .chain
                .needs_envelope(&self.table_builder().source_topic(&relation.table));
        Ok(is_needed && self.kind(relation, &LaterColumns::default())? == TableKind::Outbox)
    }

    /// Returns the description of a table that must be registered again, with its catalog metadata,
    /// before this event is translated. A default matters only for a NULL unless the output includes
    /// schemas, so most streams never query the catalog.
    pub(crate) fn request_defaults(&mut self, event: &Event<'_>) -> Option<Relation> {
        let Event::Row(event) = event else {
            return None;
        };
        let table = self.tables.outbox(event.relation)?;
        if table.without_facts.is_none() || !table.has_null(&event.row) {
            return None;
        }
        self.request_facts(event.relation)
    }

    /// Returns the description of an outbox that was registered without its catalog metadata, and
    /// makes the next registration need it.
    pub(crate) fn request_facts(&mut self, id: RelationId) -> Option<Relation> {
        let relation = self.tables.outbox(id)?.without_facts.clone()?;
        self.tables.with_facts.insert(id);
        Some(relation)
    }

    /// Returns whether this is an update that leaves the key of a routed outbox's row as it was.
    /// Only the catalog tells that key from the replica identity; see [`Self::request_facts`].
    pub(crate) fn keeps_key(&self, update: &EventRow<'_>) -> bool {
        let table = self.tables.outbox(update.relation);
        table.is_some_and(|table| !table.change_key.is_changed_by(update))
    }

    /// Registers the name that the stream reports for a user-defined type.
    pub(crate) fn register_type(&mut self, oid: TypeOid, schema: &str, name: &str) {
        let name = TypeName {
            schema: schema.to_owned(),
            name: name.to_owned(),
        };
        self.tables.type_names.insert(oid, name);
    }

    /// Returns the names of the user-defined types in a table description.
    pub(crate) fn type_names(&self, relation: &Relation) -> TypeNames {
        let oids = relation.columns.iter().map(|column| column.type_oid);
        oids.filter_map(|oid| Some((oid, self.tables.type_names.get(&oid)?.clone())))
            .collect()
    }

    /// Classifies a table. A known outbox remains an outbox as long as its name matches, so that
    /// dropped columns are reported as missing. A table that has an outbox's columns today was one before.
    fn kind(&self, relation: &Relation, later: &LaterColumns) -> Result<TableKind, TranslateError> {
        let table = &relation.table;
        let is_known =
            self.tables.known_outboxes.contains(&relation.id) && !self.is_unrouted(relation);
        let selection = &self.settings.selection;
        let result = selection.kind(table, |name| {
            is_known || has_column(relation, name) || later.contains(name)
        });
        result.map_err(|reason| TranslateError::TableName {
            table: table.clone(),
            why: reason,
        })
    }

    fn is_unrouted(&self, relation: &Relation) -> bool {
        self.settings.selection.is_unrouted(&relation.table)
    }

    /// Returns whether an unlisted table has the columns from which this connector builds events.
    fn resembles_outbox(&self, relation: &Relation) -> bool {
        let selection = &self.settings.selection;
        if selection.names_columns() {
            selection.resembles_outbox(|name| has_column(relation, name))
        } else {
            self.router_plan(relation).is_some()
        }
    }

    /// Returns the router's plan for a table, if the router handles it and finds its columns.
    pub(super) fn router_plan(&self, relation: &Relation) -> Option<Plan> {
        let plan = self.router.plan(relation).ok();
        plan.filter(|_| !self.is_unrouted(relation))
    }

    fn build_unrouted(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<UnroutedTable, TranslateError> {
        let table = UnroutedTable::new(&self.table_builder(), relation, facts);
        table.map_err(|problem| table_error(&relation.table, problem))
    }

    /// Registers a table definition, which applies from this point in the stream.
    pub(crate) fn register_relation(
        &mut self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<(), TranslateError> {
        let selection = &self.settings.selection;
        let table = match self.kind(relation, &facts.later_columns)? {
            TableKind::Outbox if self.is_unrouted(relation) => {
                let table = self.build_unrouted(relation, facts)?;
                self.tables.known_outboxes.insert(relation.id);
                StreamTable::Unrouted(Box::new(table))
            }
            TableKind::Outbox | TableKind::Unreadable
                if let Some(table) = self.find_predating(relation, facts) =>
            {
                StreamTable::Predating(Box::new(table))
            }
            // For an unreadable table, this reports the missing required columns.
            TableKind::Outbox | TableKind::Unreadable => {
                let mut outbox = self.table_builder().build(relation, facts)?;
                outbox.watched_payload = self.column_to_watch(relation, facts);
                if facts.is_empty() && !self.tables.with_facts.contains(&relation.id) {
                    outbox.without_facts = Some(relation.clone());
                }

                self.tables.known_outboxes.insert(relation.id);
                StreamTable::Outbox(Box::new(outbox))
            }
            TableKind::SentAsItIs => {
                let topic = self.table_builder().source_topic(&relation.table);
                return Err(table_error(
                    &relation.table,
                    TableProblem::Bypassed { topic },
                ));
            }
            TableKind::Foreign if !selection.is_ignored(&relation.table) => {
                StreamTable::Foreign(ForeignTable {
                    name: relation.table.clone(),
                    resembles_outbox: self.resembles_outbox(relation),
                })
            }
            TableKind::PassedOver(_) | TableKind::Foreign => StreamTable::Ignored,
        };

        self.tables.described.insert(relation.id, table);
        Ok(())
    }

    /// Registers a table that may be a renamed outbox. Any event from that table is an error.
    pub(crate) fn register_possibly_renamed(
        &mut self,
        relation: &Relation,
        previous_name: TableName,
    ) {
        let table = StreamTable::PossiblyRenamed {
            current: relation.table.clone(),
            known: previous_name,
        };
        self.tables.described.insert(relation.id, table);
    }

    /// Returns the name of the outbox table with this `id`, or `None` if it is not an outbox.
    ///
    /// # Errors
    /// Fails if the stream has not described the table.
    pub(crate) fn outbox_name(&self, id: RelationId) -> Result<Option<&TableName>, TranslateError> {
        match self.tables.described.get(&id) {
            Some(StreamTable::Outbox(table)) => Ok(Some(&table.name)),
            Some(StreamTable::Unrouted(table)) => Ok(Some(&table.name)),
            Some(StreamTable::Predating(table)) => Ok(Some(&table.name)),
            Some(_) => Ok(None),
            None => Err(TranslateError::Undescribed(id)),
        }
    }

    /// Returns the column plan of an outbox table, once the stream has described it.
    pub(crate) fn plan(&self, id: RelationId) -> Option<&Plan> {
        Some(&self.tables.outbox(id)?.plan)
    }

    /// Returns all problems that prevent this table from being relayed.
    pub(crate) fn problems(&self, relation: &Relation, facts: &TableFacts) -> Vec<TranslateError> {
        if self.is_unrouted(relation) {
            return Vec::from_iter(self.build_unrouted(relation, facts).err());
        }
        self.table_builder().problems(relation, facts)
    }

    /// Returns the columns whose defaults make the records differ from Debezium's.
    pub(crate) fn differing_defaults(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Vec<String> {
        let builder = self.table_builder();
        let columns = if self.is_unrouted(relation) {
            let (columns, converter) =
                (builder.columns(relation, facts), &builder.converters.value);
            let indexes = 0..relation.columns.len();
            indexes
                .filter_map(|index| columns.differing_default(converter, index))
                .collect()
        } else {
            builder.differing_defaults(relation, facts)
        };
        columns.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn table_builder(&self) -> OutboxTableBuilder<'_> {
        let settings = &self.settings;
        OutboxTableBuilder {
            router: &self.router,
            converters: &settings.converters,
            avro: &self.state.avro,
            expansion: settings.expansion,
            expansion_limit: settings.expansion_limit,
            chain: &settings.chain,
            changes: &settings.changes,
            topic_prefix: &settings.topic_prefix,
            source_topics: settings.selection.source_topics(),
            context_headers: &self.headers.context,
        }
    }
}

fn has_column(relation: &Relation, name: &str) -> bool {
    relation.columns.iter().any(|column| column.name == name)
}
