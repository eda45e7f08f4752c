//! Presents sampled documents as a table with one column for each property.

use std::collections::HashSet;

use serde_json::Value;
use time::OffsetDateTime;

use crate::infer::syntax::QuerySyntax;
use crate::infer::words::{TIME, WordList, Words};
use crate::model::{ColumnType, PropertyPath, TableName, TypeOid};
use crate::source::cosmos::{SYSTEM_PROPERTIES, insertion_number, normalise_timestamp};
use crate::source::table::schedule::units_per_second;
use crate::source::table::survey::{
    ColumnKind, SAMPLE_VALUE_LENGTH, ServerClock, SurveyColumn, TableSurvey,
};

/// The number of members that are kept of the objects at each depth.
const MAX_MEMBERS: [usize; 3] = [200, 30, 10];
/// The limit for documents whose names vary, such as those with a map.
const MAX_PROPERTIES: usize = 300;
/// Words in the name of an object that describes the event rather than what it is about.
const ENVELOPE: WordList = "meta metadata data outbox delivery dispatch publish publishing publication \
    processing relay header headers system sys envelope state status info tracking control sync \
    event message";

/// Returns a document without long strings, the elements of arrays, and deeply nested members.
pub(crate) fn outline(mut document: Value) -> Value {
    prune(&mut document, 0);
    document
}

fn prune(value: &mut Value, depth: usize) {
    match value {
        Value::String(text) => *text = text.chars().take(SAMPLE_VALUE_LENGTH).collect(),
        Value::Array(elements) => *elements = Vec::new(),
        Value::Object(members) => {
            let limit = MAX_MEMBERS.get(depth).copied().unwrap_or_default();
            *members = std::mem::take(members).into_iter().take(limit).collect();
            members.values_mut().for_each(|it| prune(it, depth + 1));
        }
        _ => {}
    }
}

/// Returns the paths of the application's properties in any of the documents, the outer ones first.
pub(super) fn properties<'d>(documents: impl IntoIterator<Item = &'d Value>) -> Vec<PropertyPath> {
    let mut level: Vec<(Vec<&str>, &Value)> =
        documents.into_iter().map(|it| (Vec::new(), it)).collect();
    let (mut paths, mut seen) = (Vec::new(), HashSet::new());
    while !level.is_empty() && paths.len() < MAX_PROPERTIES {
        for (parents, object) in std::mem::take(&mut level) {
            for (name, value) in object.as_object().into_iter().flatten() {
                let is_system = parents.is_empty() && SYSTEM_PROPERTIES.contains(&name.as_str());
                if is_system || name.contains(PropertyPath::SEPARATOR) {
                    continue;
                }
                let names = [&parents[..], &[name.as_str()]].concat();
                if seen.insert(names.clone()) {
                    paths.push(PropertyPath::from_names(names.iter().copied()));
                }
                level.extend(value.is_object().then_some((names, value)));
            }
        }
    }
    paths.truncate(MAX_PROPERTIES);
    paths
}

pub(super) fn words_of(path: &PropertyPath) -> Words {
    Words::of(QuerySyntax::Document.role_name(path.as_str()))
}

/// Returns whether a property is at the top level, or only inside objects such as `metadata`.
pub(super) fn is_in_envelope(path: &PropertyPath) -> bool {
    let mut parents = path.names().take(path.names().count() - 1).map(Words::of);
    parents.all(|words| words.without(ENVELOPE).len() == 0 && words.joined() != "data")
}

/// Returns the kind of a property's values, or `None` if all are null.
fn kind_of<'v>(values: impl Iterator<Item = &'v Value>) -> Option<ColumnKind> {
    let kinds = values.map(|value| match value {
        Value::Bool(_) => ColumnKind::Boolean,
        Value::Number(_) if value.is_i64() => ColumnKind::Integer,
        Value::String(_) if normalise_timestamp(value).is_some() => ColumnKind::Instant,
        Value::String(_) => ColumnKind::Text,
        Value::Object(_) | Value::Array(_) => ColumnKind::Json,
        _ => ColumnKind::Other,
    });
    kinds.reduce(|one, other| if one == other { one } else { ColumnKind::Other })
}

/// Returns a value in the text format of a [`SampledRow`](crate::source::table::survey::SampledRow).
fn text_of(value: &Value) -> String {
    match value {
        Value::Bool(true) => "t".to_owned(),
        Value::Bool(false) => "f".to_owned(),
        Value::String(text) => normalise_timestamp(value).unwrap_or_else(|| text.clone()),
        Value::Object(_) => "{}".to_owned(),
        other => other.to_string(),
    }
}

fn present<'d>(path: &PropertyPath, document: &'d Value) -> Option<&'d Value> {
    path.find(document).filter(|value| !value.is_null())
}

/// Builds the table. A missing property is NULL, and a last column numbers the documents.
pub(super) fn survey(documents: &[Value], paths: &[PropertyPath], name: &TableName) -> TableSurvey {
    let new_column = |name: &str, kind| SurveyColumn {
        name: name.to_owned(),
        kind,
        column_type: ColumnType::from_oid(TypeOid::TEXT, -1),
        is_nullable: false,
        is_auto_increment: false,
        is_computed: false,
        default: None,
        labels: Vec::new(),
        checks: Vec::new(),
    };
    let has_numeric_times = paths.iter().any(|path| {
        let mut numbers = documents.iter().filter_map(|it| path.find(it)?.as_i64());
        words_of(path).has(TIME) && numbers.any(|it| units_per_second(it).is_some())
    });
    let column = |path: &PropertyPath| {
        let values = documents.iter().filter_map(|it| present(path, it));
        // A time that is not set yet presumably gets the form of the others.
        let kind =
            kind_of(values.clone()).unwrap_or_else(|| match words_of(path).ends_with(TIME) {
                true if has_numeric_times => ColumnKind::Integer,
                true => ColumnKind::Instant,
                false => ColumnKind::Text,
            });
        SurveyColumn {
            is_nullable: values.count() < documents.len(),
            ..new_column(path.as_str(), kind)
        }
    };
    let number = SurveyColumn {
        is_auto_increment: true,
        ..new_column("_rid", ColumnKind::Integer)
    };
    let row = |document: &Value| {
        let values = paths
            .iter()
            .map(|path| present(path, document).map(text_of));
        values
            .chain([Some(insertion_number(document).to_string())])
            .collect()
    };
    TableSurvey {
        table: name.clone(),
        is_partitioned: false,
        columns: paths.iter().map(column).chain([number]).collect(),
        unique_keys: vec![vec!["id".to_owned()]],
        index_predicates: Vec::new(),
        clock: ServerClock {
            now: OffsetDateTime::now_utc().unix_timestamp(),
            zone: "UTC".to_owned(),
            utc_offset: 0,
            is_utc: true,
        },
        rows: documents.iter().map(row).collect(),
    }
}
