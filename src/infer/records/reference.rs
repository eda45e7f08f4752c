//! Lists the columns and JSON fields that an expression may refer to, and the filters for each.

use std::collections::BTreeSet;
use std::fmt;

use super::values::is_time;
use crate::infer::dialect::SqlFlavour;
use crate::infer::field::SurveyedField;
use crate::infer::role::InferredRole;
use crate::infer::search::outline;
use crate::infer::table::CandidateTable;
use crate::infer::words::{UPDATED, Words};
use crate::model::{JsonPath, JsonValue, Relation, WorkerRecord, bytea};
use crate::router::{NOW, RANDOM_ID, TIME_FORMATS};
use crate::source::table::survey::{ColumnKind, SAMPLE_VALUE_LENGTH, TableSurvey};

const MAX_FIELDS: usize = 300;
const MAX_DEPTH: usize = 3;

const TEXT_FILTERS: [&str; 4] = ["", "string", "lower", "upper"];
const DOCUMENT_FILTERS: [&str; 5] = ["", "json", "compact", "string", "compact|string"];
const BASE64_FILTERS: [&str; 4] = ["base64", "base64|json", "base64|compact", "base64|string"];
const UUID_FILTERS: [&str; 4] = ["uuid", "uuid|upper", "uuid-swapped", "uuid-dotnet"];

/// A column, or a field of one.
pub(super) struct Reference {
    pub(super) column: String,
    /// The column's position in a row.
    pub(super) index: usize,
    /// The column's type.
    pub(super) kind: ColumnKind,
    pub(super) path: Vec<String>,
    /// The words of the last name.
    pub(super) words: Words,
    /// Whether it records attempts, errors or other state instead of the event.
    pub(super) is_state: bool,
    pub(super) is_creation_time: bool,
    pub(super) is_row_key: bool,
    /// Whether it holds JSON objects or arrays, or bytes that may be such.
    pub(super) is_document: bool,
    filters: Vec<&'static str>,
}

/// A reference with its filters.
#[derive(Clone, Copy)]
pub(super) struct FilteredReference<'r> {
    pub(super) reference: &'r Reference,
    /// The filters, separated by `|`.
    pub(super) filters: &'static str,
}

/// A part of a text template.
pub(super) enum TemplatePiece<'r> {
    Literal(String),
    Term(FilteredReference<'r>),
}

impl Reference {
    /// Returns the columns, followed by the fields that any record has.
    pub(super) fn list(
        relation: &Relation,
        records: &[WorkerRecord],
        dialect: SqlFlavour,
    ) -> Vec<Self> {
        let survey = survey(relation, records);
        let table = CandidateTable::new(&survey, dialect);
        let (mut columns, mut fields) = (Vec::new(), Vec::new());
        for field in table
            .fields
            .iter()
            .filter(|field| !is_set_by_worker(&table, field))
        {
            let values = records
                .iter()
                .filter_map(|it| it.row.get(field.index)?.as_deref());
            let example = values.clone().find(|value| !value.is_empty());
            let is_creation_time =
                matches!(field.role, InferredRole::Created | InferredRole::Occurred);
            let is_event = matches!(
                field.role,
                InferredRole::Unknown | InferredRole::ForeignStatus | InferredRole::Status
            );
            columns.push(Self {
                is_state: !is_event && !is_creation_time,
                is_creation_time,
                is_row_key: (relation.columns.get(field.index)).is_some_and(|it| it.is_key),
                ..Self::new(field, Vec::new(), example.unwrap_or_default())
            });
            let mut seen = BTreeSet::new();
            for value in values {
                // SQL Server cannot search bytes for a key.
                let decoded =
                    bytea::decode(value.as_bytes()).filter(|_| dialect != SqlFlavour::SqlServer);
                let json = decoded.as_deref().unwrap_or(value.as_bytes());
                if let Ok(Some(document)) = JsonPath::default().find(json) {
                    add_fields(field, &[], document, &mut seen, &mut fields);
                }
            }
        }
        columns.extend(fields);
        columns
    }

    fn new(field: &SurveyedField<'_>, path: Vec<String>, example: &str) -> Self {
        let is_column = path.is_empty();
        let is_document = example.trim_start().starts_with(['{', '['])
            || is_column && matches!(field.kind, ColumnKind::Json | ColumnKind::Binary);
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte);
        let mut filters = match is_document {
            _ if field.is_timestamp() => Vec::new(),
            true => DOCUMENT_FILTERS.to_vec(),
            false => TEXT_FILTERS.to_vec(),
        };
        if field.is_timestamp() || is_time(example.as_bytes()) {
            filters.extend(TIME_FORMATS.iter().copied());
        } else if is_column && field.kind == ColumnKind::Binary {
            filters.extend(UUID_FILTERS);
        } else if example.len() >= 4 && example.bytes().all(is_base64) {
            filters.extend(BASE64_FILTERS);
        }
        Self {
            column: field.name.clone(),
            index: field.index,
            kind: field.kind,
            words: Words::of(path.last().unwrap_or(&field.name)),
            path,
            is_state: false,
            is_creation_time: false,
            is_row_key: false,
            is_document,
            filters,
        }
    }

    /// Returns [`NOW`] or [`RANDOM_ID`], which take the place of a column.
    pub(super) fn fresh(name: &str) -> Self {
        let (kind, filters) = match name {
            NOW => (ColumnKind::Instant, TIME_FORMATS.to_vec()),
            _ => (ColumnKind::Uuid, vec![""]),
        };
        Self {
            column: name.to_owned(),
            // No row has it.
            index: usize::MAX,
            kind,
            path: Vec::new(),
            words: Words::of(name),
            is_state: false,
            is_creation_time: false,
            is_row_key: false,
            is_document: false,
            filters,
        }
    }

    /// Returns the column's name in SQL.
    pub(super) fn sql(&self, dialect: SqlFlavour) -> String {
        match self.column.as_str() {
            NOW => "clock_timestamp()".to_owned(),
            RANDOM_ID => "gen_random_uuid()".to_owned(),
            name => dialect.identifier(name),
        }
    }

    pub(super) fn is_field(&self) -> bool {
        !self.path.is_empty()
    }

    pub(super) fn is_timestamp(&self) -> bool {
        matches!(self.kind, ColumnKind::Instant | ColumnKind::LocalTime)
    }

    pub(super) fn with(&self, filters: &'static str) -> FilteredReference<'_> {
        FilteredReference {
            reference: self,
            filters,
        }
    }

    /// Returns the reference with each sequence of filters that may suit it, the simplest first.
    pub(super) fn terms(&self) -> impl Iterator<Item = FilteredReference<'_>> {
        self.filters.iter().map(|&filters| self.with(filters))
    }
}

impl fmt::Display for FilteredReference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reference.column)?;
        for name in &self.reference.path {
            write!(f, "->{name}")?;
        }
        match self.filters {
            "" => Ok(()),
            filters => write!(f, "|{filters}"),
        }
    }
}

fn add_fields(
    column: &SurveyedField<'_>,
    parent: &[String],
    object: JsonValue<'_>,
    seen: &mut BTreeSet<Vec<String>>,
    fields: &mut Vec<Reference>,
) {
    let is_plain = |c: char| c.is_alphanumeric() || " _-.@".contains(c);
    // Any other value has no fields.
    let _ = object.for_each_member(|name, member| {
        if member.is_null() || !name.chars().all(is_plain) || seen.len() >= MAX_FIELDS {
            return;
        }
        let mut path = parent.to_vec();
        path.push(name.into_owned());
        if seen.insert(path.clone()) {
            let example = member.to_text().ok().flatten().unwrap_or_default();
            fields.push(Reference::new(column, path.clone(), &example));
        }
        if path.len() < MAX_DEPTH {
            add_fields(column, &path, member, seen, fields);
        }
    });
}

/// Returns whether the column got its value when the row was sent. It can equal a part of the
/// worker's record, but has no such value when outboxd reads a pending row.
fn is_set_by_worker(table: &CandidateTable<'_>, field: &SurveyedField<'_>) -> bool {
    match field.role {
        InferredRole::Mark | InferredRole::WeakMark | InferredRole::MarkOrDue => true,
        InferredRole::LeaseEnd | InferredRole::LeaseStart | InferredRole::LeaseHolder => true,
        InferredRole::Unused if field.is_time() && field.words.has(UPDATED) => {
            table.survey.rows.iter().any(|row| {
                field.seconds(row) > table.created().and_then(|created| created.seconds(row))
            })
        }
        InferredRole::Unused => {
            field.is_time() && field.words.has("attempt attempted retried started")
        }
        InferredRole::Status => BTreeSet::from_iter(field.values()).len() <= 1,
        _ => false,
    }
}

/// Describes the table as far as the roles of its columns need.
fn survey(relation: &Relation, records: &[WorkerRecord]) -> TableSurvey {
    let cut = |value: &Option<String>| {
        let characters = value.as_ref()?.chars();
        Some(characters.take(SAMPLE_VALUE_LENGTH).collect::<String>())
    };
    let mut survey = outline(relation);
    survey.unique_keys.clear();
    // No time of a delivered row counts as being in the future.
    survey.clock.now = i64::MAX / 2;
    survey.rows = Vec::from_iter(records.iter().map(|it| it.row.iter().map(cut).collect()));
    survey
}
