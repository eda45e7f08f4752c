//! Reports the parts of a record that would hold a placeholder instead of the event's data.
//!
//! An event's payload never does: see [`Converter::Payload`] and `large_objects` (rule R20).

use super::outbox_table::column_name;
use super::pipeline::undecided_router;
use super::unrouted::change_converters;
use super::{EventRow, EventTranslator, Position};
use crate::convert::{
    self, BYTE_ARRAY_CONVERTER, Converter, JSON_CONVERTER, Kind, Placeholder, Role,
    SIMPLE_HEADER_CONVERTER, Schema,
};
use crate::model::finding::Finding;
use crate::model::{KeySource, Relation, TableFacts, Value, advice};
use crate::router::{ConnectRecord, TransformChain};

impl EventTranslator {
    /// Returns a warning for each key or header whose type shows that it is a placeholder, and an error
    /// for a payload of type `oid`. Those keys and headers stay as they are, because they equal Debezium's.
    pub(crate) fn check_placeholders(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Vec<Finding> {
        if self.settings.selection.is_unrouted(&relation.table) {
            return self.check_change_parts(relation, facts);
        }
        let Some(plan) = self.router_plan(relation) else {
            return Vec::new();
        };

        let builder = self.table_builder();
        let columns = builder.columns(relation, facts);
        let options = self.router.settings();
        let schema = |index| Some(columns.column(index).ok()?.schema().clone());
        let has_key_column = options.message().key_source() == KeySource::Column;
        let key = schema(plan.key_column()).filter(|_| has_key_column);
        let headers = plan.headers().iter();
        let headers = headers.map(|header| (Role::Header, header.column, schema(header.column)));
        let parts = std::iter::once((Role::Key, plan.key_column(), key));
        let warnings = parts.chain(headers).filter_map(|(role, index, schema)| {
            let (part, converter) = select_converter(&self.settings.converters, role);
            let placeholder = converter.placeholder(&schema?)?;
            Some(Finding::warning(
                format!(
                    "The {part} from column '{}' of table {} is sent as {}, which describes a Java object \
                     instead of giving its content, as in Debezium with StringConverter.",
                    column_name(relation, index),
                    relation.table,
                    placeholder.example()
                ),
                advice(describe_fix(role, part, placeholder)),
            ))
        });

        let large_object = self.large_object_column(relation, facts);
        let large_object = large_object.filter(|(_, column)| column.is_certain());
        warnings
            .chain(large_object.map(|(_, column)| column.finding()))
            .collect()
    }

    /// Checks that the converters can write the key and the value that the transforms make of a change.
    pub(super) fn check_change_parts(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Vec<Finding> {
        let Some(record) = self.sample_change(relation, facts) else {
            return Vec::new();
        };

        let table = &relation.table;
        let converters = change_converters(&self.settings.converters);
        let check = |role, schema: &Schema| {
            let (part, converter) = select_converter(&converters, role);
            if let Err(error) = converter.check(schema) {
                return Some(Finding::error(
                    format!("The {part}s of table {table} cannot be sent: {error}."),
                    advice(format!("set {part}.converter={JSON_CONVERTER}")),
                ));
            }

            let placeholder = converter.placeholder(schema)?;
            // A key such as `Struct{id=1}` does its job, unless a field's content is missing.
            if let (Role::Key, Kind::Struct(fields)) = (role, &schema.kind) {
                fields
                    .iter()
                    .find_map(|field| Converter::String.placeholder(&field.schema))?;
            }
            Some(Finding::warning(
                format!(
                    "The {part}s of table {table} are sent as {}, which describes a Java object instead of \
                     giving its content, as in Debezium with StringConverter.",
                    placeholder.example()
                ),
                advice(describe_fix(role, part, placeholder)),
            ))
        };

        let parts = [(Role::Key, record.key), (Role::Value, record.value)];
        parts
            .into_iter()
            .filter_map(|(role, part)| check(role, part.schema.as_deref()?))
            .collect()
    }

    /// Returns the transformed record of an empty row, unless a transform drops or rejects it.
    fn sample_change(&self, relation: &Relation, facts: &TableFacts) -> Option<ConnectRecord> {
        let table = self.table_builder().change_table(relation, facts).ok()?;
        let row = relation.columns.iter().map(|_| Value::Null).collect();
        let insert = EventRow::inserted(relation.id, row);
        let mut record = table.record(&insert, Position::outside_wal()).ok()?;

        let mut chain = TransformChain::clone(&self.settings.chain);
        let result = chain.apply(&mut record, |_| Err(undecided_router()));
        result.ok().flatten().map(|_| record)
    }
}

/// Returns the name of a part of the record, and its converter.
fn select_converter(converters: &convert::Options, role: Role) -> (&'static str, &Converter) {
    match role {
        Role::Key => ("key", &converters.key),
        Role::Value => ("value", &converters.value),
        Role::Header => ("header", &converters.header),
    }
}

fn describe_fix(role: Role, part: &str, placeholder: Placeholder) -> String {
    let settings = match (placeholder, role) {
        (Placeholder::Decimal, _) => "decimal.handling.mode=string".to_owned(),
        (_, Role::Header) => format!("header.converter={SIMPLE_HEADER_CONVERTER}"),
        (Placeholder::Bytes, _) => format!("{part}.converter={BYTE_ARRAY_CONVERTER}"),
        _ => format!("{part}.converter={JSON_CONVERTER} and {part}.converter.schemas.enable=false"),
    };
    match role {
        Role::Key => format!(
            "set {settings} once the consumers have caught up, because events then move to other partitions"
        ),
        Role::Value | Role::Header => format!("set {settings}"),
    }
}
