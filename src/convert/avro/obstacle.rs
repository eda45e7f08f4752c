//! Finds out from the configuration alone that a selected schema can hold no event.

use super::compatibility::ROOT_PATH;
use super::names::scrub;
use super::parsed::{ParsedField, ParsedRecord, ParsedType, TypeId};
use super::payload::PAYLOAD_FIELD;
use super::{AvroEncodingOptions, ParsedSchema};

/// The simple name of the envelope of a table's rows.
const ENVELOPE_NAME: &str = "Value";

/// What the configuration says about every key or value.
pub(crate) struct Outline<'o> {
    /// If the payload is expanded, the test for the possible names of its column.
    pub(crate) expanded_column: Option<&'o dyn Fn(&str) -> bool>,
    /// The names of the envelope's additional fields. There is no envelope without them.
    pub(crate) envelope_fields: Vec<&'o str>,
    /// Whether the schema must be able to read the values' own schema.
    pub(crate) is_strict: bool,
    /// Whether a transform can give the outermost record another name.
    pub(crate) is_renamed: bool,
    pub(crate) options: &'o AvroEncodingOptions,
}

impl ParsedSchema {
    /// Returns the reason that no value with this outline can be written, if there is one.
    pub(crate) fn find_obstacle(&self, outline: &Outline<'_>) -> Option<String> {
        if outline.envelope_fields.is_empty() {
            return self.payload_obstacle(self.root, ROOT_PATH, outline);
        }
        if !outline.is_strict && self.allows(self.root, |it| matches!(it, ParsedType::Map(_))) {
            return None;
        }
        let records = self.records(self.root);
        let none = "the value is an envelope, but the schema has no record for it".to_owned();
        common_obstacle(records.map(|it| self.envelope_obstacle(it, outline)), none)
    }

    /// Returns whether the strict check passes only for a NOT NULL column.
    pub(crate) fn needs_not_null(&self, outline: &Outline<'_>) -> bool {
        outline.is_strict && outline.envelope_fields.is_empty() && !self.is_nullable(self.root)
    }

    fn envelope_obstacle(&self, record: &ParsedRecord, outline: &Outline<'_>) -> Option<String> {
        if outline.is_strict
            && !outline.is_renamed
            && !has_name(record, &|name| name == ENVELOPE_NAME)
        {
            return Some(format!(
                "the strict check needs the envelope's record to be named {ENVELOPE_NAME}"
            ));
        }
        if !outline.is_strict && record.fields.len() == outline.envelope_fields.len() + 1 {
            // The fields may be matched by position.
            return None;
        }
        let is_payload = |field: &ParsedField| field.names().any(|name| name == PAYLOAD_FIELD);
        let Some(payload) = record.fields.iter().find(|field| is_payload(field)) else {
            return Some(format!(
                "the envelope's record has no field {PAYLOAD_FIELD}"
            ));
        };
        let is_placed = |name: &String| {
            let mut placed = outline.envelope_fields.iter();
            placed.any(|it| *it == name || scrub(it, outline.options) == **name)
        };
        let mut required = record.fields.iter().filter(|it| it.default.is_none());
        if let Some(field) = required.find(|it| !is_payload(it) && !it.names().any(is_placed)) {
            let name = &field.name;
            return Some(format!(
                "the envelope lacks the field {name}, which has no default"
            ));
        }
        let path = format!("{ROOT_PATH}.{}", payload.name);
        self.payload_obstacle(payload.type_id, &path, outline)
    }

    /// Checks a key or payload. Without the strict check, any schema fits some text.
    fn payload_obstacle(&self, id: TypeId, path: &str, outline: &Outline<'_>) -> Option<String> {
        let has_other_types = self.allows(id, |it| {
            !matches!(it, ParsedType::Null | ParsedType::Record(_))
        });
        let is_column = match outline.expanded_column {
            _ if !outline.is_strict => return None,
            None if has_other_types || self.records(id).any(is_column_type) => return None,
            None => {
                return Some(format!(
                    "the strict check rejects a record at {path} for a column that is not expanded"
                ));
            }
            Some(is_column) => is_column,
        };
        if !self.is_nullable(id) {
            return Some(format!(
                "the strict check needs a union with null at {path}, because an expanded payload is optional"
            ));
        }
        let obstacle = |record: &ParsedRecord| {
            let is_renamed = outline.is_renamed && outline.envelope_fields.is_empty();
            if !is_renamed && !has_name(record, is_column) {
                return Some(format!(
                    "the strict check needs the record at {path} to be named after the payload column"
                ));
            }
            let mut required = record.fields.iter().filter(|it| it.default.is_none());
            let name = &required.find(|it| !self.is_nullable(it.type_id))?.name;
            Some(format!(
                "the strict check needs a union with null at {path}.{name}, because every expanded member is optional"
            ))
        };
        let none = format!("the strict check needs a record at {path} for an expanded payload");
        common_obstacle(self.records(id).map(obstacle), none)
    }

    fn records(&self, id: TypeId) -> impl Iterator<Item = &ParsedRecord> {
        self.branches(id).filter_map(|branch| match branch {
            ParsedType::Record(record) => Some(record),
            _ => None,
        })
    }
}

/// Returns the first record's obstacle if every record has one, and `none` if there is no record.
fn common_obstacle(
    obstacles: impl Iterator<Item = Option<String>>,
    none: String,
) -> Option<String> {
    let obstacles: Vec<String> = obstacles.collect::<Option<_>>()?;
    Some(obstacles.into_iter().next().unwrap_or(none))
}

/// Returns whether a record has the name of a column type that is a struct.
fn is_column_type(record: &ParsedRecord) -> bool {
    has_name(record, &|name| {
        matches!(name, "VariableScaleDecimal" | "Point")
    })
}

fn has_name(record: &ParsedRecord, test: &dyn Fn(&str) -> bool) -> bool {
    let names = std::iter::once(&record.full_name).chain(&record.aliases);
    names.filter_map(|name| name.rsplit('.').next()).any(test)
}
