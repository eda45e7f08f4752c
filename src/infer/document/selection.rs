//! Infers which documents of a container are events.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::columns::{is_in_envelope, properties, words_of};
use super::{EVENT_TYPE_NAMES, EVENTS_OPTION, PAYLOAD_NAMES};
use crate::infer::setting::Setting;
use crate::infer::syntax::QuerySyntax;
use crate::infer::words::{DELIVERED, STATUS, WordList, Words};
use crate::model::{DocumentCondition, PropertyPath, quantity};

/// The words of a type's name that says only that a document is an event.
const EVENT_WORDS: WordList = "outbox event events message messages domain integration outgoing \
    outbound item entry record document doc entity";
const MAX_CHOICES: usize = 8;

pub(crate) struct DocumentSelection {
    pub(crate) setting: Setting,
    /// The events, or the first choice if the setting is a question.
    pub(crate) condition: DocumentCondition,
}

/// A value of the option, and its meaning.
type Choice = (String, DocumentCondition);

fn all_documents() -> Choice {
    ("*".to_owned(), DocumentCondition::ALWAYS)
}

fn with_values(property: &PropertyPath, values: &BTreeSet<&str>) -> Choice {
    let is_plain = |text: &str| {
        !text.is_empty()
            && text
                .chars()
                .all(|c| c.is_alphanumeric() || "_->".contains(c))
    };
    let literals: Vec<_> = values
        .iter()
        .map(|it| QuerySyntax::Document.literal(it))
        .collect();
    let text = match Vec::from_iter(values)[..] {
        [value] if is_plain(value) && is_plain(property.as_str()) => format!("{property}={value}"),
        _ => format!(
            "{} IN ({})",
            QuerySyntax::Document.identifier(property.as_str()),
            literals.join(", ")
        ),
    };
    let terms = values
        .iter()
        .map(|it| DocumentCondition::equals(property.clone(), json!(it)));
    (text, DocumentCondition::Any(terms.collect()))
}

fn with_property(property: &PropertyPath) -> Choice {
    let name = QuerySyntax::Document.identifier(property.as_str());
    (
        format!("IS_DEFINED({name})"),
        DocumentCondition::IsDefined(property.clone()),
    )
}

fn texts<'d>(property: &PropertyPath, documents: &[&'d Value]) -> BTreeSet<&'d str> {
    documents
        .iter()
        .filter_map(|it| property.find(it)?.as_str())
        .collect()
}

/// Returns whether any of the documents has a top-level property that none of the others has.
fn has_own_properties(documents: &[&Value], others: &[&Value]) -> bool {
    let names = |documents: &[&Value]| -> BTreeSet<String> {
        let members = documents.iter().filter_map(|it| it.as_object()).flatten();
        members.map(|(name, _)| name.clone()).collect()
    };
    !names(documents).is_subset(&names(others))
}

/// The sampled documents and their properties.
struct Evidence<'d> {
    documents: Vec<&'d Value>,
    paths: Vec<PropertyPath>,
}

impl DocumentSelection {
    /// Returns a query condition that finds the usual forms of events among many other documents.
    pub(crate) fn search_sql() -> String {
        let types = "Type type docType DocType documentType DocumentType entityType EntityType kind Kind Discriminator discriminator $type";
        let types = types.split(' ').flat_map(|name| {
            ["outbox", "event"].map(|word| {
                format!(
                    "CONTAINS({}, '{word}', true)",
                    PropertyPath::new(name).sql()
                )
            })
        });
        let names = ["Payload", "payload", "EventType", "eventType", "event_type"];
        let names = names.map(|name| DocumentCondition::IsDefined(PropertyPath::new(name)).sql());
        format!("({})", Vec::from_iter(types.chain(names)).join(" OR "))
    }

    pub(crate) fn infer(documents: &[Value], container: &str) -> Self {
        let mut paths = properties(documents);
        paths.retain(is_in_envelope);
        let evidence = Evidence {
            documents: documents.iter().collect(),
            paths,
        };
        let (choices, reason) = evidence
            .by_type_name()
            .unwrap_or_else(|| evidence.by_shape(container));
        let (texts, conditions): (Vec<_>, Vec<_>) = choices.into_iter().take(MAX_CHOICES).unzip();
        let condition = conditions
            .into_iter()
            .next()
            .unwrap_or(DocumentCondition::ALWAYS);
        let count = documents.iter().filter(|it| condition.matches(it)).count();
        let setting = Setting::from_choices(EVENTS_OPTION, texts);
        let subject = if setting.value.is_some() {
            "This"
        } else {
            "The following options assume the first choice, which"
        };
        let setting = setting
            .explain("The documents that are events: PROPERTY=VALUE, a condition, or * for all.")
            .explain(reason)
            .explain(format!(
                "{subject} selects {count} of {}.",
                quantity(documents.len(), "sampled document", "sampled documents")
            ));
        Self { setting, condition }
    }
}

impl<'d> Evidence<'d> {
    /// Returns the properties that may name a document's type, as opposed to an event's.
    fn type_properties(&self) -> impl Iterator<Item = &PropertyPath> + Clone {
        self.paths.iter().filter(|path| {
            let words = words_of(path);
            let is_type = words.ends_with("type kind discriminator class") || words.joined() == "t";
            is_type && !words.has("event message content aggregate")
        })
    }

    fn split(&self, condition: &DocumentCondition) -> (Vec<&'d Value>, Vec<&'d Value>) {
        self.documents
            .iter()
            .copied()
            .partition(|it| condition.matches(it))
    }

    /// Returns the property that best shows that a document is an event, and whether it is certain.
    fn marker(&self) -> Option<(&PropertyPath, bool)> {
        let find = |test: &dyn Fn(&Words) -> bool| self.paths.iter().find(|it| test(&words_of(it)));
        let certain = find(&|words| words.rank(EVENT_TYPE_NAMES).is_some())
            .or_else(|| find(&|words| words.rank(PAYLOAD_NAMES).is_some()));
        let state = || {
            find(&|words| words.has(DELIVERED)).or_else(|| find(&|words| words.ends_with(STATUS)))
        };
        certain
            .map(|path| (path, true))
            .or_else(|| state().map(|path| (path, false)))
    }

    /// Finds a value such as `OutboxMessage` or `event`.
    fn by_type_name(&self) -> Option<(Vec<Choice>, String)> {
        let is_general = |words: &Words| words.without(EVENT_WORDS).len() == 0;
        let find = |paths: &mut dyn Iterator<Item = &PropertyPath>,
                    test: &dyn Fn(&Words) -> bool| {
            for path in paths {
                let mut values = texts(path, &self.documents);
                values.retain(|value| value.len() < 64 && test(&Words::of(value)));
                if !values.is_empty() {
                    return Some((with_values(path, &values), format!("{path} says so.")));
                }
            }
            None
        };
        let mut others = self.paths.iter().filter(|path| {
            let words = words_of(path);
            words
                .rank("pk partitionkey partition category entity")
                .is_some()
        });
        let outbox =
            find(&mut self.type_properties(), &|words| words.has("outbox")).or_else(|| {
                find(&mut others, &|words| {
                    words.has("outbox") && is_general(words)
                })
            });
        if let Some((choice, reason)) = outbox {
            return Some((vec![choice], reason));
        }
        let is_event =
            |words: &Words| words.has("event events message messages") && is_general(words);
        let (choice, reason) = find(&mut self.type_properties(), &is_event)?;
        let (events, rest) = self.split(&choice.1);
        let shared = self.marker().filter(|(marker, is_certain)| {
            let is_in = |documents: &[&Value]| documents.iter().any(|it| marker.find(it).is_some());
            (*is_certain || words_of(marker).has(DELIVERED)) && is_in(&events) && is_in(&rest)
        });
        Some(match shared {
            None => (vec![choice], reason),
            Some((marker, _)) => (
                vec![choice, with_property(marker)],
                format!("Documents of other types also have {marker}."),
            ),
        })
    }

    /// Compares the properties of the documents.
    fn by_shape(&self, container: &str) -> (Vec<Choice>, String) {
        let uniform = || {
            (
                vec![all_documents()],
                "The container seems to hold nothing else.".to_owned(),
            )
        };
        let Some((marker, is_certain)) = self.marker() else {
            return uniform();
        };
        let (marked, rest) = self.split(&DocumentCondition::IsDefined(marker.clone()));
        if !has_own_properties(&rest, &marked) {
            // Unlike a flag, a status is as common in the application's own documents.
            let is_clear = is_certain
                || words_of(marker).has(DELIVERED)
                || Words::of(container).has("outbox event events messages");
            let types = self
                .type_properties()
                .find(|it| texts(it, &self.documents).len() > 1);
            let Some(property) = types.filter(|_| !is_clear) else {
                return uniform();
            };
            let each = texts(property, &self.documents).into_iter();
            let each: Vec<_> = each
                .map(|it| with_values(property, &BTreeSet::from([it])))
                .collect();
            let has_own_shape = |(_, condition): &Choice| {
                let (documents, others) = self.split(condition);
                has_own_properties(&documents, &others) && has_own_properties(&others, &documents)
            };
            return match each.iter().any(has_own_shape) {
                true => (
                    [all_documents()].into_iter().chain(each).collect(),
                    format!(
                        "{property} distinguishes documents of different forms, and not all may be events."
                    ),
                ),
                false => uniform(),
            };
        }
        // One type may be that of all events, or only of those that have occurred so far. It is the
        // better choice if it shows that events can lack the marker.
        let mut choices = vec![with_property(marker)];
        for property in self.type_properties() {
            let values = texts(property, &marked);
            let choice = with_values(property, &values);
            let (selected, _) = self.split(&choice.1);
            let is_exact = marked.iter().all(|it| choice.1.matches(it))
                && !has_own_properties(&selected, &marked);
            if values.len() == 1 && is_exact {
                choices.insert(usize::from(selected.len() == marked.len()), choice);
            }
        }
        let reason = format!(
            "Only some documents have {marker}, and the others have properties of their own."
        );
        let has_mark = |documents: &[&Value], path: &PropertyPath| {
            documents.iter().any(|it| path.find(it).is_some())
        };
        let mut marks = self.paths.iter().filter(|it| words_of(it).has(DELIVERED));
        match is_certain && !marks.any(|it| has_mark(&marked, it) && has_mark(&rest, it)) {
            true => choices.truncate(1),
            false => choices.push(all_documents()),
        }
        (choices, reason)
    }
}
