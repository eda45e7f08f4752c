//! The SQL for an event ID that has several columns, or none.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::{in_list, one_of_condition, text_condition, text_literal};
use crate::model::{Column, key_id};

/// Returns the expression for a column, or for a [composite ID](key_id::column_name).
pub(in crate::source::postgres::session) fn value_sql(name: &str) -> String {
    match key_id::split_name(name) {
        None => escape_identifier(name),
        Some(names) if names.is_empty() => escape_literal(key_id::NO_ID),
        Some(names) => format!(
            "pg_catalog.concat_ws('{}', {})",
            key_id::SEPARATOR,
            Vec::from_iter(names.into_iter().map(escape_identifier)).join(", ")
        ),
    }
}

/// Returns the condition that a column or a composite ID has one of these texts.
pub(in crate::source::postgres::session) fn one_of(
    columns: &[Column],
    name: &str,
    texts: &[String],
) -> String {
    let find = |name: &str| columns.iter().find(|column| column.name == name);
    let Some(names) = key_id::split_name(name) else {
        return match find(name) {
            Some(column) => one_of_condition(column, texts),
            // The column is not published, so its type is unknown.
            None => text_condition(name, texts),
        };
    };
    let mut conditions = vec![in_list(&value_sql(name), texts, text_literal)];

    // A condition for each column lets the server use the key's index, unless a value has a comma.
    let ids = Vec::from_iter(texts.iter().map(|text| text.split(key_id::SEPARATOR)));
    if ids.iter().all(|parts| parts.clone().count() <= names.len()) {
        for (index, name) in names.into_iter().enumerate() {
            let parts = ids.iter().filter_map(|parts| parts.clone().nth(index));
            let parts = Vec::from_iter(parts.map(str::to_owned));
            let column = find(name).filter(|column| key_id::is_comparable(column.type_oid));
            conditions.extend(column.map(|column| one_of_condition(column, &parts)));
        }
    }
    conditions.join(" AND ")
}
