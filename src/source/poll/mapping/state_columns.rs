//! Recognises columns that appear to hold part of a row's state.
//!
//! Such a column can cause a warning or stop delivery. It never makes outboxd send or skip a row.

use super::state_values::is_listed;
use super::{TableMapping, is_integer, is_timestamp};
use crate::model::{Column, TypeOid};
use crate::source::table::Table;

const STATUS_WORDS: &[&str] = &["status", "state", "statusname", "statename"];
/// The words that can accompany a status word without naming a business status.
const STATUS_QUALIFIERS: &[&str] = &[
    "name",
    "code",
    "id",
    "outbox",
    "message",
    "event",
    "process",
    "processing",
    "delivery",
    "publish",
    "send",
    "dispatch",
];
const DELIVERED_WORDS: &[&str] = &[
    "processed",
    "published",
    "sent",
    "dispatched",
    "delivered",
    "relayed",
    "handled",
    "completed",
    "completion",
];
const ABANDONED_WORDS: &[&str] = &["abandoned", "failed", "dead", "discarded"];
const DUE_WORDS: &[&str] = &[
    "available",
    "next",
    "scheduled",
    "due",
    "visible",
    "after",
    "before",
    "until",
    "reserved",
];
/// The words of a time that ends a row's life, such as `delete_after`.
const EXPIRY_WORDS: &[&str] = &["delete", "purge", "keep", "retain", "expire", "expires"];
/// The words of a time that concerns the subject of an event, such as `payment_due_at`.
const BUSINESS_WORDS: &str = "payment invoice bill billing renewal subscription contract loan \
    appointment booking shipment shipping review";
/// The types of a column such as `state` that holds a document.
const DOCUMENT_TYPES: [TypeOid; 4] = [TypeOid::JSON, TypeOid::JSONB, TypeOid::XML, TypeOid::BYTEA];

/// What a column appears to say about its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StateKind {
    Status,
    /// A mark of rows that have been sent.
    Delivered,
    /// A mark of rows that must not be sent.
    Abandoned,
    DueTime,
}

/// Splits a name in snake or camel case into lower-case words.
pub(super) fn split_words(name: &str) -> Vec<String> {
    let (mut words, mut follows_lower_case) = (String::new(), false);
    for character in name.chars() {
        if character.is_uppercase() && follows_lower_case {
            words.push('_');
        }
        follows_lower_case = character.is_lowercase();
        words.extend(character.to_lowercase());
    }
    let words = words.split(|c: char| !c.is_alphanumeric());
    words.map(str::to_owned).collect()
}

pub(super) fn state_kind(table: &Table, column: &Column) -> Option<StateKind> {
    let words = split_words(&column.name);
    let is_one_of = |word: &String, list: &[&str]| list.contains(&word.as_str());
    // A name in lower case has no word boundaries, as in `processedat`.
    let has_word = |list: &[&str]| {
        let stems = words.iter().flat_map(|word| {
            ["", "at", "on"].map(|suffix| word.strip_suffix(suffix).unwrap_or_default())
        });
        stems.into_iter().any(|stem| list.contains(&stem))
    };
    let is_status = has_word(STATUS_WORDS)
        && !DOCUMENT_TYPES.contains(&column.type_oid)
        && words
            .iter()
            .all(|word| is_one_of(word, STATUS_WORDS) || is_one_of(word, STATUS_QUALIFIERS));
    let can_be_mark = column.type_oid == TypeOid::BOOL
        || is_timestamp(column) && table.is_nullable(column)
        || is_integer(column) && words.len() == 1;
    let is_expiry = has_word(EXPIRY_WORDS) || has_word(&["valid"]) && has_word(&["until"]);
    let is_due_time = is_timestamp(column) && has_word(DUE_WORDS) && !is_expiry;
    match () {
        () if is_status => Some(StateKind::Status),
        () if has_word(&["last"]) => None,
        () if is_due_time => Some(StateKind::DueTime),
        () if can_be_mark && has_word(ABANDONED_WORDS) => Some(StateKind::Abandoned),
        () if can_be_mark && has_word(DELIVERED_WORDS) => Some(StateKind::Delivered),
        () => None,
    }
}

/// Returns whether the name of an apparent due time is that of a business date.
pub(super) fn is_business_date(name: &str) -> bool {
    let words = split_words(name);
    let has_word = |list| words.iter().any(|word| is_listed(word, list));
    is_listed(&words.concat(), "duedate duedateutc datedue")
        || has_word(BUSINESS_WORDS) && !has_word("attempt retry send publish")
}

/// Returns the names of the columns that look like a status, a mark or a due time.
pub(in crate::source) fn state_columns(table: &Table) -> Vec<&str> {
    let columns = table.relation.columns.iter();
    let columns = columns.filter(|column| state_kind(table, column).is_some());
    columns.map(|column| column.name.as_str()).collect()
}

impl TableMapping {
    /// Returns the apparent state columns that are neither mapped nor part of the event.
    pub(in crate::source) fn unmapped_state_columns(&self) -> Vec<&str> {
        let by_role = [
            self.lease_column.as_ref(),
            self.created.as_ref().map(|column| &column.name),
        ];
        let is_mapped = |name: &str| {
            let mut transitions = self.states.transitions().into_iter();
            let index = self.table.column_index(name);
            by_role.iter().flatten().any(|it| *it == name)
                || index.is_some_and(|index| self.events.used.contains(&index))
                || self.predicates().any(|(_, it)| it.uses_column(name))
                || transitions.any(|it| it.columns().any(|column| column.name == name))
        };
        let mut columns = state_columns(&self.table);
        columns.retain(|name| !is_mapped(name));
        columns
    }
}
