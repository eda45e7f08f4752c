//! Warns about the parts of a record that would hold a placeholder instead of the event's data.

use super::EventTranslator;
use super::columns::TableColumns;
use super::outbox_table::column_name;
use crate::convert::{
    BYTE_ARRAY_CONVERTER, Converter, JSON_CONVERTER, Kind, Placeholder, Role,
    SIMPLE_HEADER_CONVERTER, Schema,
};
use crate::model::finding::Finding;
use crate::model::{KeySource, Relation, TableFacts, advice};

impl EventTranslator {
    /// Returns a warning for each key, value or header whose type shows that it is a placeholder.
    /// The bytes stay as they are, because they equal Debezium's.
    pub(crate) fn check_placeholders(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Vec<Finding> {
        let Some(plan) = self.router_plan(relation) else {
            return Vec::new();
        };
        let columns = TableColumns {
            relation,
            facts,
            modes: &self.settings.converters.modes,
        };
        let options = self.router.settings();
        let schema = |index| Some(columns.column(index).ok()?.schema().clone());
        let payload = match options.message().value_field() {
            Some(_) => Some(Schema::text()),
            None => schema(plan.payload_column()),
        };
        let value = payload.map(|payload| {
            let is_expanded = self.settings.expansion.is_some() && payload.kind == Kind::String;
            match is_expanded || options.has_envelope() {
                true => Schema::required(Kind::Struct([].into())),
                false => payload,
            }
        });
        let has_key_column = options.message().key_source() == KeySource::Column;
        let key = schema(plan.key_column()).filter(|_| has_key_column);
        let headers = plan.headers().iter();
        let headers = headers.map(|header| (Role::Header, header.column, schema(header.column)));
        let parts = [
            (Role::Key, plan.key_column(), key),
            (Role::Value, plan.payload_column(), value),
        ];
        let warnings = parts.into_iter().chain(headers).filter_map(|(role, index, schema)| {
            let (part, converter) = self.converter(role);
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
        let large_object = large_object.filter(|column| column.is_certain());
        warnings
            .chain(large_object.map(|column| column.finding()))
            .collect()
    }

    /// Returns the name of a part of the record, and its converter.
    fn converter(&self, role: Role) -> (&'static str, &Converter) {
        let converters = &self.settings.converters;
        match role {
            Role::Key => ("key", &converters.key),
            Role::Value => ("value", &converters.value),
            Role::Header => ("header", &converters.header),
        }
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
