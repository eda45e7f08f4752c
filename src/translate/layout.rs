//! Finds out where an unrouted table's columns end up in its records.
//!
//! The transforms are applied to an insert, an update and a delete in which each column's value is a
//! marker. A transform therefore need not say what it does to a row's identity.
//!
//! A *path* names a part of a record and the fields within it, such as `value/after/id`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::EventTranslator;
use super::unrouted::UnroutedTable;
use crate::convert::{Data, Field, Kind, Schema};
use crate::model::RelationId;
use crate::router::{ConnectRecord, Part, TransformChain, TransformError};

pub(crate) const KEY_PATH: &str = "key";
pub(crate) const VALUE_PATH: &str = "value";

/// The markers. They are valid in a topic's name, and that of a column ends with its index.
const COLUMN_MARKER: &str = "outboxd-column-";
const CONNECTOR_MARKER: &str = "outboxd-connector";
const METADATA_MARKER: &str = "outboxd-metadata";

/// The paths at which a table's records have their information.
#[derive(Debug, Default)]
pub(crate) struct RecordLayout {
    /// The topic, unless it depends on the row.
    pub(crate) topic: Option<String>,
    /// Whether the topic still starts with the connector's prefix.
    pub(crate) has_source_topic: bool,
    /// The columns of the primary key. It is empty unless the records have all of them, and show an ID.
    pub(crate) primary_key: Vec<KeyField>,
    /// The path and index of each column in the record of an insert.
    pub(crate) columns: Vec<(String, usize)>,
    /// That record's other fields, each with its text in the probe.
    pub(crate) metadata: BTreeMap<String, String>,
    pub(crate) structs: BTreeSet<String>,
    /// The path of `topic.prefix`.
    pub(crate) connector: Option<String>,
    /// The paths and texts by which an update and a delete differ from an insert.
    pub(crate) update_sign: Option<(String, String)>,
    pub(crate) delete_sign: Option<(String, String)>,
    /// Whether a delete has a value, but nothing that marks it as one.
    pub(crate) has_unmarked_deletes: bool,
}

/// A column of the primary key.
#[derive(Debug)]
pub(crate) struct KeyField {
    /// The paths to try, in order.
    pub(crate) paths: Vec<String>,
    pub(crate) is_in_id: bool,
}

impl RecordLayout {
    /// Returns the columns in the key or in the value.
    pub(crate) fn columns_in(&self, part: &'static str) -> impl Iterator<Item = &(String, usize)> {
        let columns = self.columns.iter();
        columns.filter(move |(path, _)| path.starts_with(part))
    }
}

pub(crate) fn header_path(name: &str) -> String {
    ["header ", name].concat()
}

pub(crate) fn field_path(parent: &str, name: &str) -> String {
    [parent, "/", name].concat()
}

impl EventTranslator {
    /// Returns the layout of an unrouted table's records. It has no paths if the transforms drop or
    /// reject the probe.
    pub(crate) fn layout(&self, id: RelationId) -> Option<RecordLayout> {
        let table = self.tables.unrouted(id)?;
        let mut chain = TransformChain::clone(&self.settings.chain);
        let [insert, update, delete] = ["c", "u", "d"].map(|operation| {
            let mut record = probe(table, operation);
            record.headers.clone_from(&self.headers.context);
            match chain.apply::<TransformError>(&mut record, |_| Ok(())) {
                Ok(Some(_)) => Outcome::of(&record),
                Ok(None) | Err(_) => Outcome::default(),
            }
        });

        let key_field = |index: &usize| {
            insert.paths_of(*index).next()?;
            let paths = insert.paths_of(*index).chain(delete.paths_of(*index));
            Some(KeyField {
                paths: paths.cloned().collect(),
                is_in_id: table.id.indexes.contains(index),
            })
        };
        let primary_key = table.changes.primary_key().iter().map(key_field);
        let primary_key = primary_key.collect::<Option<Vec<_>>>();

        let source_topic: &str = table.changes.topic();
        let topic = self.settings.chain.final_topic(source_topic);
        let connector = insert
            .metadata
            .iter()
            .find(|(_, text)| *text == CONNECTOR_MARKER);
        let delete_sign = delete.sign(&insert);
        let mut deleted_columns = delete.columns.iter();

        Some(RecordLayout {
            has_source_topic: topic.as_deref() == Some(source_topic),
            topic,
            primary_key: primary_key
                .filter(|_| table.id.is_comparable)
                .unwrap_or_default(),
            connector: connector.map(|(path, _)| path.clone()),
            update_sign: update.sign(&insert),
            has_unmarked_deletes: delete_sign.is_none()
                && deleted_columns.any(|(path, _)| path.starts_with(VALUE_PATH)),
            delete_sign,
            structs: &insert.structs | &delete.structs,
            columns: insert.columns,
            metadata: insert.metadata,
        })
    }
}

/// Builds the record of a change with this `op`, and with markers as its values.
fn probe(table: &UnroutedTable, operation: &str) -> ConnectRecord {
    let changes = &table.changes;
    let row = |columns: &[usize]| {
        let marker = |index| Data::Text(format!("{COLUMN_MARKER}{index}"));
        Data::Struct(columns.iter().map(marker).collect())
    };
    let source_field = |field: &Field| match &*field.name {
        "name" => Data::from(CONNECTOR_MARKER),
        "schema" => Data::Text(table.name.schema.to_string()),
        "table" => Data::Text(table.name.name.to_string()),
        _ => Data::from(METADATA_MARKER),
    };
    let envelope_field = |field: &Field| match (&*field.name, operation) {
        ("before", "d") | ("after", "c" | "u") => row(changes.value_columns()),
        ("before" | "after" | "transaction", _) => Data::Null,
        ("source", _) => Data::Struct(fields(&field.schema).iter().map(source_field).collect()),
        ("op", _) => Data::from(operation),
        _ => Data::from(METADATA_MARKER),
    };

    let key = changes.key_schema().map_or(Part::NULL, |schema| {
        Part::new(Arc::clone(schema), row(changes.key_columns()))
    });
    let schema = changes.value_schema();
    let envelope = Data::Struct(fields(schema).iter().map(envelope_field).collect());
    let topic: &str = changes.topic();
    ConnectRecord::new(topic.into(), key, Part::new(Arc::clone(schema), envelope))
}

fn fields(schema: &Schema) -> &[Field] {
    match &schema.kind {
        Kind::Struct(fields) => fields,
        _ => &[],
    }
}

/// What the transforms have made of a probe.
#[derive(Default)]
struct Outcome {
    columns: Vec<(String, usize)>,
    metadata: BTreeMap<String, String>,
    structs: BTreeSet<String>,
}

impl Outcome {
    fn of(record: &ConnectRecord) -> Self {
        let mut outcome = Self::default();
        let mut add_part = |path: String, part: &Part| {
            if let Some(schema) = &part.schema {
                outcome.add(path, schema, &part.data);
            }
        };

        add_part(KEY_PATH.to_owned(), &record.key);
        add_part(VALUE_PATH.to_owned(), &record.value);
        for header in &record.headers {
            add_part(header_path(&header.name), &header.value);
        }
        outcome
    }

    fn add(&mut self, path: String, schema: &Schema, data: &Data) {
        if let Data::Struct(values) = data {
            for (field, value) in fields(schema).iter().zip(values) {
                self.add(field_path(&path, &field.name), &field.schema, value);
            }
            self.structs.insert(path);
            return;
        }

        let text = match data {
            Data::Text(text) => text.as_str(),
            _ => "",
        };
        let index = text.strip_prefix(COLUMN_MARKER);
        if let Some(index) = index.and_then(|index| index.parse().ok()) {
            self.columns.push((path, index));
        } else if text.contains(COLUMN_MARKER) {
            self.metadata.insert(path, String::new());
        } else {
            self.metadata.insert(path, text.to_owned());
        }
    }

    fn paths_of(&self, column: usize) -> impl Iterator<Item = &String> {
        let columns = self.columns.iter();
        columns.filter_map(move |(path, index)| (*index == column).then_some(path))
    }

    /// Returns a field whose text tells this change from an insert.
    fn sign(&self, insert: &Self) -> Option<(String, String)> {
        let (path, text) = self.metadata.iter().rfind(|(path, text)| {
            let inserted = insert.metadata.get(*path);
            !text.is_empty() && inserted.is_some_and(|other| !other.is_empty() && other != *text)
        })?;
        Some((path.clone(), text.clone()))
    }
}
