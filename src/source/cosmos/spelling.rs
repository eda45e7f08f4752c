//! Compares the configured property names with those of a document.

use serde_json::{Value, json};

use super::mapping::DocumentMapping;
use super::{CosmosOptions, is_synthetic_column};
use crate::model::PropertyPath;
use crate::source::poll::Mapped;

/// A mismatch in a property name, or in a value that identifies events or their state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameMismatch {
    /// The configured name.
    pub wanted: String,
    /// The name in the document, or `None` if there is no similar name.
    pub found: Option<String>,
}

impl NameMismatch {
    /// Returns the mismatch if the document lacks the property.
    fn of_property(document: &Value, property: &PropertyPath) -> Option<Self> {
        property.find(document).is_none().then(|| Self {
            wanted: property.to_string(),
            found: find_similar(document, property).map(|(path, _)| path.to_string()),
        })
    }

    /// Returns the setting that would match the documents, or `None` if the name is a part of a
    /// condition or of the event router's options. `all` are the mismatches of the same document.
    pub(super) fn suggest_setting(
        &self,
        all: &[Self],
        options: &Mapped<CosmosOptions>,
    ) -> Option<String> {
        let (names, documents) = (&options.outbox.names, &options.mapping.documents);
        let actual = |name: &str| {
            let mismatch = all.iter().find(|candidate| candidate.wanted == name);
            let found = mismatch.and_then(|candidate| candidate.found.clone());
            found.unwrap_or_else(|| name.to_owned())
        };
        if documents.events.is_none() && [&names.kind, &names.events].contains(&&self.wanted) {
            let (kind, events) = (actual(&names.kind), actual(&names.events));
            return Some(format!("outboxd.cosmos.events={kind}={events}"));
        }
        let order = documents.order_by.as_ref().map_or("", PropertyPath::as_str);
        let flag_options = [
            (&*names.published, "outboxd.poll.column.processed", ""),
            (&*names.published_at, "outboxd.cosmos.published.at", ""),
        ];
        let other_options = [
            (order, "outboxd.poll.order.by", ""),
            (
                &*names.created,
                "outboxd.poll.column.created",
                ", or to _ts if events have no creation time",
            ),
            (&*names.attempts, "outboxd.poll.column.attempts", ""),
            (&*names.error, "outboxd.poll.column.error", ""),
            // The default names, used when these options are not set.
            (
                "EventType",
                "outboxd.cosmos.event.type",
                ", or to none if events have no type",
            ),
            (
                "Payload",
                "outboxd.cosmos.payload",
                ", or to _document to send the whole document",
            ),
        ];
        let flag_options = flag_options.iter().filter(|_| documents.states.is_none());
        let mut options = flag_options.chain(&other_options);
        let (_, option, alternative) = options.find(|(name, ..)| *name == self.wanted)?;
        Some(match &self.found {
            Some(found) => format!("{option}={found}"),
            None => format!("{option} to the right property{alternative}"),
        })
    }
}

/// Finds a property whose path differs at most in case, underscores and separators.
pub(super) fn find_similar<'d>(
    document: &'d Value,
    property: &PropertyPath,
) -> Option<(PropertyPath, &'d Value)> {
    let normalise = |name: &str| name.replace('_', "").to_lowercase();
    let search = |property: &PropertyPath| {
        let (mut names, mut value) = (Vec::new(), document);
        for wanted in property.names() {
            let members = value.as_object()?;
            let is_similar = |(name, _): &(&String, &Value)| {
                !name.starts_with('_') && normalise(name) == normalise(wanted)
            };
            let exact = members.get_key_value(wanted);
            let (name, member) = exact.or_else(|| members.iter().find(is_similar))?;
            names.push(name.as_str());
            value = member;
        }
        Some((PropertyPath::from_names(names), value))
    };
    let names = property.as_str().split(['.', '/']);
    let nested = PropertyPath::from_names(names.filter(|name| !name.is_empty()));
    search(property).or_else(|| search(&nested))
}

/// Returns the configured names and values that a document spells differently, where that changes
/// whether it is an event, or pending.
pub(super) fn find_misspellings(document: &Value, mapping: &DocumentMapping) -> Vec<NameMismatch> {
    let mut mismatches = Vec::new();
    for condition in [&mapping.events, &mapping.states.pending] {
        let properties = condition.properties().into_iter();
        let missing = properties.filter_map(|it| NameMismatch::of_property(document, it));
        mismatches.extend(missing.filter(|mismatch| mismatch.found.is_some()));
        let values = condition.selected_values();
        for (property, wanted) in &values {
            let found = find_similar(document, property).map(|(_, value)| value);
            let found = found.filter(|found| !values.contains(&(*property, *found)));
            if let (Some(wanted), Some(found)) = (wanted.as_str(), found.and_then(Value::as_str))
                && wanted.eq_ignore_ascii_case(found)
            {
                mismatches.push(NameMismatch {
                    wanted: wanted.to_owned(),
                    found: Some(found.to_owned()),
                });
            }
        }
    }
    mismatches
}

/// Returns the properties that are sent or order events, and that an event lacks.
pub(super) fn find_missing(
    event: &Value,
    mapping: &DocumentMapping,
    columns: &[String],
) -> Vec<NameMismatch> {
    let columns = columns.iter().filter(|name| !is_synthetic_column(name));
    let columns: Vec<_> = columns.map(|name| PropertyPath::new(name)).collect();
    let required = columns
        .iter()
        .chain(&mapping.order)
        .chain([&mapping.created]);
    let missing = required.filter_map(|it| NameMismatch::of_property(event, it));
    // These are created on demand, so only a differently spelled duplicate is a problem.
    let written = mapping.written_properties();
    let duplicates = written.filter_map(|it| NameMismatch::of_property(event, it));
    missing
        .chain(duplicates.filter(|mismatch| mismatch.found.is_some()))
        .collect()
}

/// Returns whether a document that is not an event would be one if case were ignored.
pub(super) fn resembles_event(document: &Value, mapping: &DocumentMapping) -> bool {
    let mut values = mapping.events.selected_values().into_iter();
    values.any(|(property, wanted)| {
        let found = find_similar(document, property).and_then(|(_, value)| value.as_str());
        let texts = found.zip(wanted.as_str());
        property.find(document) != Some(wanted)
            && texts.is_some_and(|(found, wanted)| found.eq_ignore_ascii_case(wanted))
    })
}

/// Returns the query condition for most of the documents that [resemble an event](resembles_event).
pub(super) fn resemblance_sql(mapping: &DocumentMapping) -> Option<String> {
    let styles: [fn(&str) -> String; 5] = [
        str::to_owned,
        str::to_lowercase,
        |name| change_initial(name, str::to_lowercase),
        |name| change_initial(name, str::to_uppercase),
        |name| {
            let name = change_initial(name, str::to_lowercase);
            let parts = name
                .chars()
                .map(|character| match character.is_uppercase() {
                    true => format!("_{}", character.to_lowercase()),
                    false => character.to_string(),
                });
            parts.collect()
        },
    ];
    let mut terms = Vec::new();
    for (property, value) in mapping.events.selected_values() {
        let Some(text) = value.as_str() else { continue };
        for style in styles {
            let names: Vec<String> = property.names().map(style).collect();
            let path = PropertyPath::from_names(names.iter().map(String::as_str));
            let term = format!("STRINGEQUALS({}, {}, true)", path.sql(), json!(text));
            if !terms.contains(&term) {
                terms.push(term);
            }
        }
    }
    let others = mapping.events.complement_sql();
    (!terms.is_empty()).then(|| format!("({}) AND {others}", terms.join(" OR ")))
}

fn change_initial(name: &str, change: fn(&str) -> String) -> String {
    let (initial, rest) = name.split_at(name.chars().next().map_or(0, char::len_utf8));
    change(initial) + rest
}
