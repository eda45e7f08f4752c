//! Detection of the outbox table and its columns.

use crate::model::{Column, Relation, TableName, TypeOid, WorkTable};
use crate::router::CommonColumns;
use crate::source::postgres::Queue;

/// An outbox table and its column mapping.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DetectedOutbox {
    pub(super) table: TableName,
    pub(super) id: String,
    pub(super) key: String,
    pub(super) payload: String,
    /// The column that selects the topic. If `None`, all events go to one topic.
    pub(super) aggregate: Option<String>,
    pub(super) event_type: Option<String>,
    /// Whether the payload is binary rather than text.
    pub(super) has_binary_payload: bool,
    /// Whether the table has a processed marker, which indicates a polled outbox.
    pub(super) has_processed_column: bool,
}

/// The result of searching for the outbox table.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Detection {
    Found(DetectedOutbox),
    /// No table looks like an outbox.
    None,
    /// Several tables look like an outbox.
    Ambiguous(Vec<TableName>),
}

impl DetectedOutbox {
    /// Returns the table created by sql/outbox.sql.
    pub(super) fn default_table() -> Self {
        let column = |name: &str| name.to_owned();
        Self {
            table: TableName {
                schema: column("public"),
                name: column("outbox"),
            },
            id: column("id"),
            key: column("aggregate_id"),
            payload: column("payload"),
            aggregate: Some(column("aggregate_type")),
            event_type: Some(column("type")),
            has_binary_payload: false,
            has_processed_column: false,
        }
    }

    /// Detects the columns by name, falling back to their types. Returns `None` if there is no
    /// candidate for the id or the payload.
    pub(super) fn from_relation(table: &Relation) -> Option<Self> {
        let columns = &table.columns;
        let by_name = CommonColumns::detect(columns);
        let only_column_of_type = |types: &[TypeOid]| {
            let mut candidates = columns
                .iter()
                .filter(|column| types.contains(&column.type_oid));
            let first = candidates.next()?;
            candidates.next().is_none().then(|| first.name.clone())
        };
        let payload = by_name.payload;
        let payload = payload.or_else(|| only_column_of_type(&[TypeOid::JSON, TypeOid::JSONB]));
        let payload = payload.or_else(|| only_column_of_type(&[TypeOid::BYTEA]))?;
        let primary_key = || {
            let mut keys = columns.iter().filter(|column| column.is_key);
            let first = keys.next()?;
            keys.next().is_none().then(|| first.name.clone())
        };
        let id = by_name.id.or_else(|| only_column_of_type(&[TypeOid::UUID]));
        let id = id.or_else(primary_key)?;
        let is_unassigned = |column: &&Column| column.name != id && column.name != payload;
        let find_by_suffix = |suffixes: &[&str], is_text: bool| {
            let mut unassigned_columns = columns.iter().filter(is_unassigned);
            let is_match = |column: &&Column| {
                let name = column.name.to_lowercase();
                let mut suffixes = suffixes.iter();
                (!is_text || is_string(column)) && suffixes.any(|suffix| name.ends_with(suffix))
            };
            unassigned_columns
                .find(is_match)
                .map(|column| column.name.clone())
        };
        let event_type = by_name.event_type;
        let event_type =
            event_type.or_else(|| find_by_suffix(&["type", "event", "event_name"], true));
        let is_text = |name: &String| {
            let mut columns = columns.iter();
            columns.any(|column| column.name == *name && is_string(column))
        };
        Some(Self {
            table: table.table.clone(),
            key: by_name
                .key
                .or_else(|| find_by_suffix(&["id", "key"], false))
                .unwrap_or_else(|| id.clone()),
            aggregate: by_name.aggregate.filter(is_text),
            event_type,
            has_binary_payload: columns
                .iter()
                .any(|column| column.name == payload && column.type_oid == TypeOid::BYTEA),
            has_processed_column: Queue::marks_rows(columns),
            id,
            payload,
        })
    }

    /// Searches `tables` for the outbox. Prefers tables with "outbox" in their name, and falls back
    /// to tables that have all event columns under their conventional names.
    pub(super) fn detect(tables: &[Relation]) -> Detection {
        let tables = tables.iter();
        let tables = tables.filter(|table| WorkTable::recognize(&table.table).is_none());
        let is_named_outbox =
            |table: &&Relation| table.table.name.to_lowercase().contains("outbox");
        let has_event_columns = |table: &&Relation| {
            let by_name = CommonColumns::detect(&table.columns);
            let event = (by_name.id, by_name.key, by_name.payload, by_name.event_type);
            matches!(event, (Some(_), Some(_), Some(_), Some(_)))
        };
        let mut candidates: Vec<Self> = tables
            .clone()
            .filter(is_named_outbox)
            .filter_map(Self::from_relation)
            .collect();
        if candidates.is_empty() {
            candidates = tables
                .filter(has_event_columns)
                .filter_map(Self::from_relation)
                .collect();
        }
        match (candidates.pop(), candidates.is_empty()) {
            (None, _) => Detection::None,
            (Some(outbox), true) => Detection::Found(outbox),
            (Some(last), false) => {
                let names = candidates.into_iter().chain([last]);
                Detection::Ambiguous(names.map(|outbox| outbox.table).collect())
            }
        }
    }
}

fn is_string(column: &Column) -> bool {
    let types = [TypeOid::TEXT, TypeOid::VARCHAR, TypeOid::BPCHAR];
    types.contains(&column.type_oid) || column.type_oid.is_user_defined()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::RelationId;

    fn table(name: &str, columns: &[(&str, TypeOid)]) -> Relation {
        let column = |(index, (name, type_oid)): (usize, &(&str, TypeOid))| Column {
            name: (*name).to_owned(),
            type_oid: *type_oid,
            type_modifier: -1,
            is_key: index == 0,
        };
        Relation {
            id: RelationId(1),
            table: TableName {
                schema: "public".to_owned(),
                name: name.to_owned(),
            },
            columns: columns.iter().enumerate().map(column).collect(),
        }
    }

    fn standard_table(name: &str) -> Relation {
        let columns = [
            ("id", TypeOid::UUID),
            ("aggregate_type", TypeOid::TEXT),
            ("aggregate_id", TypeOid::TEXT),
            ("type", TypeOid::TEXT),
            ("payload", TypeOid::JSONB),
        ];
        table(name, &columns)
    }

    #[test]
    fn columns_are_detected_by_name_then_by_type() {
        assert_eq!(
            DetectedOutbox::from_relation(&standard_table("outbox")),
            Some(DetectedOutbox::default_table())
        );
        let polled_columns = [
            ("Id", TypeOid::INT8),
            ("MessageId", TypeOid::UUID),
            ("Type", TypeOid::TEXT),
            ("Payload", TypeOid::TEXT),
            ("PartitionKey", TypeOid::TEXT),
            ("ProcessedOnUtc", TypeOid::TIMESTAMPTZ),
        ];
        let outbox =
            DetectedOutbox::from_relation(&table("OutboxMessages", &polled_columns)).unwrap();
        assert_eq!(
            (outbox.id.as_str(), outbox.key.as_str()),
            ("MessageId", "PartitionKey")
        );
        assert_eq!(outbox.event_type.as_deref(), Some("Type"));
        assert!(outbox.has_processed_column && outbox.aggregate.is_none());
        let custom_columns = [
            ("uid", TypeOid::UUID),
            ("claim_id", TypeOid::INT8),
            ("domain_event", TypeOid::VARCHAR),
            ("document", TypeOid::JSONB),
        ];
        let outbox = DetectedOutbox::from_relation(&table("outbox", &custom_columns)).unwrap();
        let columns = [&outbox.id, &outbox.key, &outbox.payload];
        assert_eq!(columns, ["uid", "claim_id", "document"]);
        assert_eq!(outbox.event_type.as_deref(), Some("domain_event"));
        assert_eq!(
            DetectedOutbox::from_relation(&table("outbox", &[("id", TypeOid::UUID)])),
            None
        );
    }

    #[test]
    fn table_is_selected_only_if_unambiguous() {
        let posts = table("posts", &[("id", TypeOid::UUID), ("body", TypeOid::TEXT)]);
        let detect = |tables: &[Relation]| DetectedOutbox::detect(tables);
        assert_eq!(detect(std::slice::from_ref(&posts)), Detection::None);
        let events = standard_table("events");
        assert!(
            matches!(detect(&[posts, events.clone()]), Detection::Found(found_outbox) if found_outbox.table.name == "events")
        );
        let outbox = standard_table("claims_outbox");
        assert!(
            matches!(detect(&[events, outbox.clone()]), Detection::Found(found_outbox) if found_outbox.table.name == "claims_outbox")
        );
        assert!(
            matches!(detect(&[outbox, standard_table("outbox")]), Detection::Ambiguous(names) if names.len() == 2)
        );
    }
}
