//! Reads the operation and the primary key back from the record of an unrouted table.
//!
//! Such a record has no `id` header, and its times and positions differ from those of a resend. A row
//! is compared by reading its own record in the same way.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;

use super::fields::RecordFields;
use crate::model::{Record, RelationId, key_id};
use crate::router::ID_HEADER;
use crate::translate::layout::{KEY_PATH, RecordLayout, VALUE_PATH, header_path};
use crate::translate::{EventTranslator, Operation};

/// What a record says about a row.
pub(crate) struct ChangeRecord {
    /// A tombstone counts as a delete. A snapshot's row counts as an insert, and so does an update
    /// whose record does not show the operation.
    pub(crate) operation: Operation,
    pub(crate) id: Option<Vec<u8>>,
    /// A hash of the topic, the table and the primary key. Without an ID, it equals `values`.
    pub(crate) row: u64,
    /// A hash of the topic, the table and all columns.
    pub(crate) values: u64,
    /// Whether only `values` tells the insert from a delete, or from another table's record.
    pub(crate) needs_values: bool,
    /// The columns in the record's key, written like an ID.
    pub(crate) key: Option<Vec<u8>>,
    /// Whether the topic or a field names this connector, if either names any.
    pub(crate) is_own: Option<bool>,
}

/// A reader for the records of all unrouted tables of a connector.
#[derive(Default)]
pub(crate) struct ChangeReader {
    connector: String,
    /// Whether the connector has routed tables too, whose records have an `id` header.
    has_routed_tables: bool,
    by_topic: HashMap<String, TableGroup>,
    /// The tables, if a topic depends on the row.
    in_any_topic: Option<TableGroup>,
}

/// The tables whose records can share a topic.
struct TableGroup {
    structs: BTreeSet<String>,
    /// The paths of the fields that tell the tables apart, such as `source.table`.
    marks: Vec<String>,
    /// The layouts, by the hash of those fields.
    layouts: HashMap<u64, Vec<RecordLayout>>,
}

impl ChangeReader {
    /// Creates a reader for these tables, which the translator must know.
    pub(crate) fn new(
        translator: &EventTranslator,
        tables: &[RelationId],
        connector: &str,
    ) -> Self {
        let layouts = Vec::from_iter(tables.iter().filter_map(|id| translator.layout(*id)));
        let mut reader = Self {
            connector: connector.to_owned(),
            has_routed_tables: tables.iter().any(|id| translator.plan(*id).is_some()),
            ..Self::default()
        };
        if layouts.iter().any(|layout| layout.topic.is_none()) {
            reader.in_any_topic = Some(TableGroup::new(layouts));
            return reader;
        }

        let mut by_topic = HashMap::<String, Vec<RecordLayout>>::new();
        for layout in layouts {
            let topic = layout.topic.clone().unwrap_or_default();
            by_topic.entry(topic).or_default().push(layout);
        }
        for (topic, layouts) in by_topic {
            reader.by_topic.insert(topic, TableGroup::new(layouts));
        }
        reader
    }

    /// Returns the topics that are known without a row.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &String> {
        self.by_topic.keys()
    }

    /// Returns whether a topic can have the records of an unrouted table.
    pub(crate) fn covers(&self, topic: &str) -> bool {
        self.group(topic).is_some()
    }

    fn group(&self, topic: &str) -> Option<&TableGroup> {
        self.by_topic.get(topic).or(self.in_any_topic.as_ref())
    }

    /// Reads a record whose Avro is in the readable form. Returns `None` if it is from no such table.
    pub(crate) fn read(&self, record: &Record<'_>) -> Option<ChangeRecord> {
        let group = self.group(record.topic)?;
        if self.has_routed_tables && record.headers.iter().any(|header| header.name == ID_HEADER) {
            return None;
        }

        let mut fields = RecordFields::default();
        fields.add_part(KEY_PATH.to_owned(), record.key, &group.structs);
        fields.add_part(VALUE_PATH.to_owned(), record.value, &group.structs);
        for header in record.headers {
            fields.add_part(header_path(header.name), header.value, &group.structs);
        }

        let marks = group.marks.iter().map(|path| fields.text(path));
        let table = hash(Vec::from_iter(marks.map(Option::unwrap_or_default)));
        let layouts = group.layouts.get(&table).map_or(&[][..], Vec::as_slice);
        let with_key = layouts
            .iter()
            .find(|layout| read_primary_key(layout, &fields).is_some());

        let origin = (record.topic, table);
        let layout = with_key.or(layouts.first());
        let Some(mut change) = layout.and_then(|layout| self.read_as(layout, &fields, origin))
        else {
            return Some(ChangeRecord::unrecognised(record, &fields));
        };

        let id = change.id.as_deref().unwrap_or_default();
        change.needs_values |= layouts.len() > 1 && uuid::Uuid::try_parse_ascii(id).is_err();
        Some(change)
    }

    /// Returns `None` if the record does not have this layout. `origin` is its topic and table.
    fn read_as(
        &self,
        layout: &RecordLayout,
        fields: &RecordFields<'_>,
        origin: (&str, u64),
    ) -> Option<ChangeRecord> {
        let operation = read_operation(layout, fields)?;
        let columns = fields.iter().filter(|(path, _)| is_column(layout, path));
        let values = hash((origin, Vec::from_iter(columns)));

        let primary_key = read_primary_key(layout, fields);
        let id = primary_key.as_ref().map(|texts| {
            let parts = texts.iter().zip(&layout.primary_key);
            join(
                parts
                    .filter(|(_, field)| field.is_in_id)
                    .map(|(text, _)| &**text),
            )
        });

        let key = layout
            .columns_in(KEY_PATH)
            .map(|(path, _)| fields.text(path));
        let key = key.collect::<Option<Vec<_>>>();
        let connector = layout.connector.as_ref().and_then(|path| fields.text(path));
        let is_own = connector.map(|name| *name == *self.connector.as_bytes());

        Some(ChangeRecord {
            operation,
            id,
            row: primary_key.map_or(values, |texts| hash((origin, texts))),
            values,
            needs_values: layout.has_unmarked_deletes,
            key: key.map(|texts| join(texts.iter().map(|text| &**text))),
            is_own: is_own.or(layout.has_source_topic.then_some(true)),
        })
    }
}

impl ChangeRecord {
    /// Describes a record in an unknown form, which matches only the same bytes.
    fn unrecognised(record: &Record<'_>, fields: &RecordFields<'_>) -> Self {
        let values = hash((record.topic, record.key, record.value));
        Self {
            operation: if has_value(fields) {
                Operation::Insert
            } else {
                Operation::Delete
            },
            id: None,
            row: values,
            values,
            needs_values: true,
            key: None,
            is_own: None,
        }
    }
}

impl TableGroup {
    fn new(layouts: Vec<RecordLayout>) -> Self {
        let mut marks = Vec::new();
        for (path, text) in layouts.iter().take(1).flat_map(|first| &first.metadata) {
            let mut texts = layouts.iter().map(|layout| layout.metadata.get(path));
            if texts.clone().all(|other| other.is_some()) && texts.any(|other| other != Some(text))
            {
                marks.push(path.clone());
            }
        }

        let mut group = Self {
            structs: BTreeSet::new(),
            marks,
            layouts: HashMap::new(),
        };
        for mut layout in layouts {
            let texts = group
                .marks
                .iter()
                .filter_map(|path| layout.metadata.get(path));
            let table = hash(Vec::from_iter(texts.map(String::as_bytes)));
            group.structs.append(&mut layout.structs);
            group.layouts.entry(table).or_default().push(layout);
        }
        group
    }
}

/// Returns `None` if the record has a value, but not with the row in it.
fn read_operation(layout: &RecordLayout, fields: &RecordFields<'_>) -> Option<Operation> {
    let has_sign =
        |(path, text): &(String, String)| fields.text(path).as_deref() == Some(text.as_bytes());
    let is_row = |path: &str| {
        layout
            .columns_in(VALUE_PATH)
            .any(|(column, _)| column == path)
    };

    if !has_value(fields) || layout.delete_sign.as_ref().is_some_and(has_sign) {
        Some(Operation::Delete)
    } else if layout.update_sign.as_ref().is_some_and(has_sign) {
        Some(Operation::Update)
    } else {
        let has_row = fields.iter().any(|(path, _)| is_row(path));
        has_row.then_some(Operation::Insert)
    }
}

fn read_primary_key<'r>(
    layout: &RecordLayout,
    fields: &RecordFields<'r>,
) -> Option<Vec<Cow<'r, [u8]>>> {
    let columns = layout.primary_key.iter();
    let texts = columns.map(|field| field.paths.iter().find_map(|path| fields.text(path)));
    texts
        .collect::<Option<Vec<_>>>()
        .filter(|texts| !texts.is_empty())
}

fn has_value(fields: &RecordFields<'_>) -> bool {
    fields.iter().any(|(path, _)| path.starts_with(VALUE_PATH))
}

/// Returns whether a field belongs to the row. An unknown one beside the columns does too: it is a
/// former column, or the rest of a text that `StringConverter` has not escaped.
fn is_column(layout: &RecordLayout, path: &str) -> bool {
    fn parent(path: &str) -> &str {
        path.rsplit_once('/').map_or(path, |(parent, _)| parent)
    }

    let mut columns = layout.columns.iter();
    !layout.metadata.contains_key(path) && columns.any(|(column, _)| parent(column) == parent(path))
}

fn join<'t>(texts: impl Iterator<Item = &'t [u8]>) -> Vec<u8> {
    Vec::from_iter(texts).join(key_id::SEPARATOR.as_bytes())
}

fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}
