//! Chooses the columns of a new outbox table, so that it fits the connector's options.

use crate::model::KeySource;
use crate::router::{Place, RouterSettings};

/// A database's types for the columns that only some options need.
pub(in crate::driver) struct ColumnTypes {
    pub(in crate::driver) text: &'static str,
    pub(in crate::driver) json: &'static str,
    pub(in crate::driver) integer: &'static str,
    pub(in crate::driver) timestamp: &'static str,
}

/// Returns each column's name and definition. `template` has those of the default table, which
/// are renamed or left out as the router requires.
pub(in crate::driver) fn event_columns<'a>(
    router: &'a RouterSettings,
    template: impl IntoIterator<Item = (&'a str, &'a str)>,
    types: &ColumnTypes,
) -> Vec<(String, &'a str)> {
    let mut columns: Vec<(String, &str)> = Vec::new();
    let mut add = |column: &str, definition: &'a str| {
        if columns.iter().all(|(name, _)| name != column) {
            columns.push((column.to_owned(), definition));
        }
    };
    let text_or_json = |is_json| if is_json { types.json } else { types.text };
    let message = router.message();
    for (column, definition) in template {
        let column = match column {
            "aggregate_type" if router.has_fixed_topic() => continue,
            "aggregate_id" if message.key_source() != KeySource::Column => continue,
            "id" => &router.id_column,
            "aggregate_type" => &router.route_column,
            "aggregate_id" => &router.key_column,
            "payload" => &router.payload_column,
            other => other,
        };
        if message.expression(column).is_none() {
            add(column, definition);
        }
    }
    let computed = message.computed.iter();
    for selector in computed.flat_map(|it| it.expression.selectors()) {
        let is_json = selector.is_field() || selector.column == "payload";
        add(&selector.column, text_or_json(is_json));
    }
    let headers = message.headers.iter();
    let headers = headers.filter(|it| message.expression(&it.column).is_none());
    for selector in message.key_field().into_iter().chain(headers) {
        add(&selector.column, types.json);
    }
    for placement in &router.placements {
        let definition = match placement.place {
            Place::Header | Place::Envelope => types.text,
            Place::Partition => types.integer,
        };
        add(&placement.column, definition);
    }
    for selector in message.trace_selectors() {
        add(&selector.column, text_or_json(selector.is_field()));
    }
    if let Some(column) = &router.timestamp_column {
        add(column, types.timestamp);
    }
    let version = router.version_column.as_ref();
    if let Some(column) = version.filter(|_| router.has_envelope()) {
        add(column, types.integer);
    }
    columns
}
