//! Resolves the options that describe the events of a Cosmos DB container.

use super::ConfigReader;
use crate::model::{
    DocumentCondition, DocumentOptions, DocumentStates, MappingOptions, Naming, PropertyAssignment,
    PropertyPath, TopicName,
};
use crate::router::{self, MessageOptions, Place, Placement, TopicTemplate};
use crate::source::cosmos::{CREATED_AT_COLUMN, CosmosOptions, PARTITION_KEY, PropertyNames};
use crate::source::poll::Mapped;

/// The option that distinguishes events from other documents, such as `Type=OutboxEvent`.
const EVENTS: &str = "outboxd.cosmos.events";
const PROCESSED: &str = "outboxd.poll.column.processed";
const PUBLISHED_AT: &str = "outboxd.cosmos.published.at";
const MAX_LABEL_CHARS: usize = 100;

/// The value of `outboxd.cosmos.events`.
enum EventSelection<'t> {
    /// A property and the text that it has in events.
    Pair(&'t str, &'t str),
    Condition(DocumentCondition),
}

impl<'t> EventSelection<'t> {
    fn parse(text: &'t str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self::Condition(DocumentCondition::ALWAYS));
        }
        let pair = text.split_once('=');
        let name = pair.map_or(text, |(name, _)| name);
        let is_condition = name.starts_with("c.") || name.starts_with("c[") || name.contains('(');
        match (DocumentCondition::parse(text), pair) {
            (result, _) if is_condition => result.map(Self::Condition),
            (Ok(condition), _) if text.contains('\'') => Ok(Self::Condition(condition)),
            (_, Some((name, value))) => Ok(Self::Pair(name.trim(), value.trim())),
            (_, None) => Err("the value is not a property=value pair".to_owned()),
        }
    }
}

/// Returns the name of the lease for the events that match a condition. A comparison with one text
/// has the same lease as the equivalent pair.
fn label(condition: &DocumentCondition) -> String {
    let values = condition.selected_values().into_iter();
    let mut parts: Vec<String> = values
        .map(|(_, value)| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        })
        .collect();
    if parts.is_empty() {
        parts.extend(condition.properties().iter().map(ToString::to_string));
    }
    parts.sort();
    match parts.is_empty() {
        true => "all".to_owned(),
        false => parts.join("-").chars().take(MAX_LABEL_CHARS).collect(),
    }
}

/// Resolves the names of the document properties, and the conditions that take their place.
pub(super) fn options(reader: &mut ConfigReader<'_>) -> Option<(PropertyNames, DocumentOptions)> {
    let fix = "specify the property and value that distinguish events from other documents, such \
        as Type=OutboxEvent, a condition such as c.kind IN (1, 2), or * for all documents";
    let events = reader.parse_with(EVENTS, fix, EventSelection::parse);
    let fix =
        "specify one property that holds a time or a number, or _ts for the order of insertion";
    let order_by = reader.parse_with(MappingOptions::ORDER_BY, fix, |text| {
        match text.contains(',') {
            true => Err("documents can be ordered by only one property"),
            false => Ok(PropertyPath::new(text)),
        }
    });
    let ignored = condition(reader, MappingOptions::IGNORED);
    let (states, due) = (states(reader), condition(reader, MappingOptions::DUE));
    let (kind, events, condition) = match events? {
        EventSelection::Pair(name, value) => (name.to_owned(), value.to_owned(), None),
        EventSelection::Condition(condition) => (String::new(), label(&condition), Some(condition)),
    };
    let default = PropertyNames::default();
    let name = |key: &str, default: String| reader.text(key).map_or(default, str::to_owned);
    let created = order_by
        .as_ref()
        .map_or(default.created, ToString::to_string);
    let names = PropertyNames {
        kind,
        events,
        published: name(PROCESSED, default.published),
        published_at: name(PUBLISHED_AT, default.published_at),
        created: name("outboxd.poll.column.created", created),
        attempts: name("outboxd.poll.column.attempts", default.attempts),
        error: name("outboxd.poll.column.error", default.error),
    };
    let documents = DocumentOptions {
        events: condition,
        states,
        due,
        ignored,
        order_by,
        payload: None,
    };
    Some((names, documents))
}

/// Resolves the states, if they are configured. Invalid options are reported and left out.
fn states(reader: &mut ConfigReader<'_>) -> Option<DocumentStates> {
    const PENDING: &str = MappingOptions::PENDING;
    const ON_DELIVERED: &str = MappingOptions::ON_DELIVERED;
    let is_set =
        |reader: &ConfigReader<'_>, key| reader.text(key).is_some() || !reader.has_no_error(key);
    if !is_set(reader, PENDING) {
        for key in [ON_DELIVERED, MappingOptions::DELIVERED] {
            if reader.text(key).is_some() {
                let fix = format!("set {PENDING} to the condition for events that must be sent");
                reader.problem(key, format!("this option requires {PENDING}"), fix);
            }
        }
        return None;
    }
    for key in [PROCESSED, PUBLISHED_AT] {
        if reader.configured_value(key).is_some() {
            let message = format!("has no effect because {PENDING} is set");
            reader.warning(key, message, "remove this option");
        }
    }
    let fix = "specify assignments such as c.status = 'SENT', c.sentAt = GetCurrentDateTime()";
    if !is_set(reader, ON_DELIVERED) {
        reader.problem(
            ON_DELIVERED,
            format!("this option is required with {PENDING}"),
            fix,
        );
    }
    let on_delivered = reader.parse_with(ON_DELIVERED, fix, PropertyAssignment::parse_list);
    let pending = condition(reader, PENDING);
    let delivered = condition(reader, MappingOptions::DELIVERED);
    let states = DocumentStates::new(pending?, delivered, on_delivered?);
    if states.is_none() {
        let message = "a marked event could still be pending, and would be sent indefinitely";
        let fix =
            format!("assign values that make {PENDING} false; names and values are case-sensitive");
        reader.problem(ON_DELIVERED, message, fix);
    }
    states
}

fn condition(reader: &mut ConfigReader<'_>, key: &str) -> Option<DocumentCondition> {
    let fix = "specify a condition such as c.status = 'NEW' or c.sentAt IS NULL";
    reader.parse_with(key, fix, DocumentCondition::parse)
}

/// Defaults the router's columns to the conventional document properties, unless configured.
/// `topic` is the container's.
pub(super) fn apply_router_defaults(
    reader: &ConfigReader<'_>,
    topic: Option<TopicName>,
    router: &mut router::RouterSettings,
) {
    let auto_detect = std::mem::take(&mut router.unnamed);
    let name = |key| reader.text(key).unwrap_or_default();
    let event_type = name("outboxd.cosmos.event.type");
    if auto_detect.id {
        router.id_column = "id".to_owned();
    }
    if auto_detect.key {
        router.key_column = PARTITION_KEY.to_owned();
    }
    if auto_detect.payload {
        router.payload_column = name("outboxd.cosmos.payload").to_owned();
    }
    match EventSelection::parse(name(EVENTS)) {
        _ if !auto_detect.route => {}
        // Every event has the same value for this property, so all events go to one topic.
        Ok(EventSelection::Pair(name, _)) => router.route_column = name.to_owned(),
        _ => {
            let topic =
                topic.and_then(|topic| TopicTemplate::parse(topic.as_str(), Naming::Kafka).ok());
            let message = router.message().clone();
            router.set_message(MessageOptions { topic, ..message });
        }
    }
    if auto_detect.event_type {
        let header = |column: &str, name: &str| Placement {
            column: column.to_owned(),
            place: Place::Header,
            name: name.to_owned(),
        };
        if event_type != "none" {
            router.placements.push(header(event_type, "eventType"));
        }
        // With other sinks, the record key carries this value.
        if super::sinks::capabilities(reader).has_correlation_id {
            let correlation = header(PARTITION_KEY, MessageOptions::CORRELATION_HEADER);
            router.placements.push(correlation);
        }
    }
}

/// Tells the source which properties make up an event's row.
pub(super) fn set_columns(
    reader: &mut ConfigReader<'_>,
    source: &mut Mapped<CosmosOptions>,
    router: &router::RouterSettings,
) {
    let parts = router.part_columns();
    let part_columns = parts.iter().map(|(column, _)| column);
    let router_columns = [router.id_column.as_str()].into_iter().chain(part_columns);
    let placement_columns = router.placements.iter().map(|it| it.column.as_str());
    source.columns = vec![CREATED_AT_COLUMN.to_owned()];
    let trace_columns = router
        .message()
        .trace_selectors()
        .map(|it| it.column.as_str());
    for column in router_columns.chain(placement_columns).chain(trace_columns) {
        if !source.columns.iter().any(|name| name == column) {
            source.columns.push(column.to_owned());
        }
    }
    let message = router.message();
    if (message.expression(MessageOptions::KEY)).is_some_and(|it| it.selectors().next().is_none()) {
        let message = "documents are ordered by a property, so their key must contain one";
        reader.problem(MessageOptions::KEY, message, "specify a property, or none");
    }
    // In a JSON template, a missing property is null.
    let payload = match message.expression(MessageOptions::VALUE) {
        None => parts.payload.0,
        Some(value) => value.sole_input().unwrap_or("id"),
    };
    source.mapping.documents.payload = Some(PropertyPath::new(payload));
}
