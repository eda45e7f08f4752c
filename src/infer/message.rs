//! Infers the columns from which a row's message is built.

use std::collections::BTreeSet;

use super::field::SurveyedField;
use super::role::InferredRole;
use super::setting::Setting;
use super::table::CandidateTable;
use super::words::WordList;
use super::{exchange, trace};
use crate::model::TopicName;
use crate::router::MessageOptions;
use crate::source::table::survey::ColumnKind;

/// The start of the option for each header.
pub(crate) const HEADER_PREFIX: &str = "outboxd.message.header.";

/// The options that say where a message goes. Each kind of broker has only some of them.
const ROUTE_OPTIONS: [&str; 3] = [
    MessageOptions::TOPIC,
    MessageOptions::EXCHANGE,
    MessageOptions::ROUTING_KEY,
];

// Whole names, the best first.
const ID_NAMES: WordList = "messageid eventid messageuuid eventuuid msgid uuid guid id";
const PAYLOAD_NAMES: WordList = "payload content data body eventdata";
const KEY_NAMES: WordList = "partitionkey messagekey kafkakey recordkey orderingkey msgkey \
    aggregateid eventkey key streamid aggregaterootid aggregatekey aggregateuuid entityid \
    messagegroupid";
const TYPE_NAMES: WordList =
    "type eventtype eventname messagename messagetype name eventtypename typename";
const AGGREGATE_NAMES: WordList = "aggregatetype aggregate";

const PAYLOAD: WordList = "payload body content data";
const WEAK_PAYLOAD: WordList = "message event value json document serialized envelope msg";
/// Words that make a column a description of the payload, or another document.
const NOT_PAYLOAD: WordList = "type id uuid name key class kind hash size length version schema \
    encoding format header headers meta metadata trace context compensation response old previous";
const HEADERS: WordList = "headers header";
const METADATA: WordList = "metadata meta properties attributes context baggage";
/// Words before `id` that name something other than the entity that the event is about.
const NOT_ENTITY: WordList = "correlation causation conversation trace span parent idempotency \
    dedup deduplication owner tenant inbox outbox message event request transaction tx saga \
    listener consumer worker lock lease instance node batch session by initiator type status \
    state schema source destination topic job process publisher producer unique external actor";
/// Columns that are sent as headers under their own names.
const HEADER_NAMES: WordList = "correlationid causationid conversationid traceid spanid requestid \
    tenantid contenttype";
/// Columns that are sent as headers under these names, unless they are read as the trace context.
const TRACE_NAMES: WordList = "traceparent tracestate";

/// How the broker is told where a message goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Addressing {
    Topic,
    /// An exchange and a routing key.
    Exchange,
}

/// The columns without which a table is not an outbox.
pub(super) struct MessageColumns<'t> {
    table: &'t CandidateTable<'t>,
    id: &'t SurveyedField<'t>,
    /// The payload, or `None` if several columns could hold it.
    pub(super) payload: Option<&'t SurveyedField<'t>>,
}

impl<'s> CandidateTable<'s> {
    fn best_named(
        &self,
        names: WordList,
        test: impl Fn(&SurveyedField<'_>) -> bool,
    ) -> Option<&SurveyedField<'s>> {
        let ranked = self
            .all(InferredRole::Unknown)
            .filter_map(|field| Some((field.words.rank(names)?, field)));
        let best = ranked
            .filter(|(_, field)| test(field))
            .min_by_key(|(rank, _)| *rank);
        best.map(|(_, field)| field)
    }

    /// Returns the payload column if its name leaves no doubt.
    pub(super) fn named_payload(&self) -> Option<&SurveyedField<'s>> {
        self.best_named(PAYLOAD_NAMES, can_hold_document)
            .or_else(|| {
                self.payload_candidates()
                    .find(|field| field.words.has(PAYLOAD))
            })
    }

    fn payload_candidates(&self) -> impl Iterator<Item = &SurveyedField<'s>> + Clone {
        let fields = self.all(InferredRole::Unknown);
        fields.filter(|field| {
            can_hold_document(field)
                && !field.has_trace_name()
                && !field.words.has(NOT_PAYLOAD)
                && !field.words.has(METADATA)
        })
    }

    fn payload(&self) -> Option<&SurveyedField<'s>> {
        let candidates = self.payload_candidates();
        let documents = candidates
            .clone()
            .filter(|field| field.kind == ColumnKind::Json || field.holds_objects() == Some(true));
        let is_named = |field: &&SurveyedField<'_>| field.words.without(WEAK_PAYLOAD).len() == 0;
        self.named_payload()
            .or_else(|| documents.clone().find(is_named))
            .or_else(|| self.best_named("message", can_hold_document))
            .or_else(|| only(documents))
            .or_else(|| {
                only(
                    candidates
                        .clone()
                        .filter(|field| field.kind == ColumnKind::Binary),
                )
            })
            .or_else(|| candidates.clone().find(is_named))
    }

    fn event_id(&self) -> Option<&SurveyedField<'s>> {
        // A nullable `message_id` may be assigned by the broker, after delivery.
        let is_always_set = |field: &SurveyedField<'_>| {
            !field.is_nullable || !self.rows().is_empty() && !field.has_nulls()
        };
        let identity = || {
            let key = self.identity()?;
            only(
                self.fields
                    .iter()
                    .filter(|field| key.contains(&field.name) && !field.is_time()),
            )
        };
        let is_distinct = |field: &SurveyedField<'_>| {
            field.values().collect::<BTreeSet<_>>().len() == field.values().count()
        };
        self.best_named(ID_NAMES, |field| {
            is_always_set(field) && (field.is_unique() || is_distinct(field))
        })
        .or_else(|| {
            only(
                self.fields
                    .iter()
                    .filter(|field| field.kind == ColumnKind::Uuid && field.is_unique()),
            )
        })
        .or_else(identity)
        .or_else(|| self.best_named(ID_NAMES, |_| true))
        .or_else(|| {
            only(
                self.fields
                    .iter()
                    .filter(|field| field.kind == ColumnKind::Uuid),
            )
        })
    }
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

fn can_hold_document(field: &SurveyedField<'_>) -> bool {
    use ColumnKind::{Binary, Json, Other, Text};
    matches!(field.kind, Json | Text | Binary | Other) && field.labels.is_empty()
}

impl SurveyedField<'_> {
    /// Returns whether every sampled value is a JSON object, or `None` if there is no value.
    fn holds_objects(&self) -> Option<bool> {
        let mut values = self
            .values()
            .filter(|value| !value.is_empty() && *value != "null")
            .peekable();
        values.peek()?;
        Some(values.all(|value| value.trim_start().starts_with('{')))
    }

    /// Returns why the sampled values cannot be, or be part of, topic names.
    fn topic_problem(&self) -> Option<&'static str> {
        if self.has_nulls() {
            return Some("is NULL in some rows");
        }
        let is_invalid = self.values().any(|value| TopicName::new(value).is_err());
        is_invalid.then_some("has values that are not valid topic names")
    }
}

impl<'t> MessageColumns<'t> {
    pub(super) fn infer(table: &'t CandidateTable<'t>) -> Option<Self> {
        let message = Self {
            table,
            id: table.event_id()?,
            payload: table.payload(),
        };
        (message.payload.is_some() || message.rest().any(can_hold_document)).then_some(message)
    }

    /// Creates the message of a document, given the property that holds its payload.
    pub(super) fn with_payload(
        table: &'t CandidateTable<'t>,
        payload: Option<&str>,
    ) -> Option<Self> {
        let find = |name: &str| table.fields.iter().find(|field| field.name == name);
        Some(Self {
            table,
            id: find("id")?,
            payload: payload.and_then(find),
        })
    }

    /// Returns the columns that are neither state, nor the id or the payload.
    fn rest(&self) -> impl Iterator<Item = &'t SurveyedField<'t>> + Clone {
        let taken = [self.id.index, self.payload.unwrap_or(self.id).index];
        self.table
            .all(InferredRole::Unknown)
            .filter(move |field| !taken.contains(&field.index))
    }

    /// Returns the payload column, or each column that may be it.
    pub(super) fn possible_payloads(&self) -> Vec<&'t SurveyedField<'t>> {
        match self.payload {
            Some(field) => vec![field],
            None => self.rest().filter(|it| can_hold_document(it)).collect(),
        }
    }

    /// Returns a warning if the event id is only a part of the row's key.
    pub(super) fn id_warning(&self) -> Option<String> {
        let key = self.table.identity()?;
        let parts = self
            .table
            .fields
            .iter()
            .filter(|field| key.contains(&field.name) && !field.is_time());
        let is_partial = parts.count() > 1 && key.contains(&self.id.name) && !self.id.is_unique();
        is_partial.then(|| format!(
            "The event id ({}) is not unique, so consumers must not use it alone to detect duplicates.",
            self.id.name
        ))
    }

    pub(super) fn event_type(&self) -> Option<&'t SurveyedField<'t>> {
        let is_type = |field: &&SurveyedField<'_>| {
            let words = &field.words;
            field.kind == ColumnKind::Text
                && words.ends_with("type event kind class action")
                && !words.has("content aggregate entity mime")
        };
        self.table
            .best_named(TYPE_NAMES, |_| true)
            .or_else(|| self.rest().find(is_type))
    }

    pub(super) fn destination(&self) -> Option<&'t SurveyedField<'t>> {
        let listed = self
            .table
            .framework
            .and_then(|framework| self.table.named(framework.topic?));
        let texts = self.rest().filter(|field| {
            field.kind == ColumnKind::Text && !field.words.has("reply response source dead dlq")
        });
        let named = |name| {
            texts
                .clone()
                .find(|field| field.words.without("name").ends_with(name))
        };
        listed
            .or_else(|| named("topic"))
            .or_else(|| named("destination"))
            .or_else(|| named("queue"))
    }

    pub(super) fn aggregate_type(&self) -> Option<&'t SurveyedField<'t>> {
        let is_text = |field: &SurveyedField<'_>| field.kind == ColumnKind::Text;
        self.table.best_named(AGGREGATE_NAMES, is_text)
    }

    /// Returns the column that is named as a key, preferring one that the application sets.
    pub(super) fn named_key(&self) -> Option<&'t SurveyedField<'t>> {
        let is_used = |field: &SurveyedField<'_>| field.values().next().is_some();
        let table = self.table;
        (table.best_named(KEY_NAMES, is_used)).or_else(|| table.best_named(KEY_NAMES, |_| true))
    }

    pub(super) fn topic(&self, database: &str) -> Setting {
        const TOPIC: &str = MessageOptions::TOPIC;
        let question = "Which topic do your consumers read? In its name, {COLUMN} stands for a column's value.";
        let fixed = format!("{database}.events");
        if let Some(field) = self.destination() {
            let name = &field.name;
            return match field.topic_problem() {
                None => Setting::new(TOPIC, format!("{{{name}}}"))
                    .explain(question)
                    .explain(format!("{name} names the destination.")),
                Some(problem) => Setting::question(TOPIC, vec![fixed])
                    .explain(question)
                    .explain(format!("{name} names the destination, but {problem}.")),
            };
        }
        let aggregate = self.aggregate_type();
        let aggregate = aggregate.filter(|field| field.topic_problem().is_none());
        let topic = aggregate.map_or(fixed, |field| {
            format!("{database}.{{{}}}.events", field.name)
        });
        let setting = Setting::new(TOPIC, topic).explain(question);
        setting.explain("No column names it, so the proposed name is made up.")
    }

    /// Returns the options that say where a message goes.
    pub(super) fn route(&self, database: &str, addressing: Addressing) -> Vec<Setting> {
        match addressing {
            Addressing::Topic => vec![self.topic(database)],
            Addressing::Exchange => exchange::settings(
                self.table,
                self.event_type(),
                self.aggregate_type(),
                database,
            ),
        }
    }

    /// Returns the columns that may identify what an event is about.
    fn entities(&self) -> Vec<&'t SurveyedField<'t>> {
        let rows = self.table.rows().len();
        let names_entity = |field: &&SurveyedField<'_>| {
            let distinct = field.values().collect::<BTreeSet<_>>().len();
            let words = &field.words;
            words.len() > 1
                && words.ends_with("id uuid")
                && !words.has(NOT_ENTITY)
                && !field.has_trace_name()
                && !field.holds_trace_context()
                && (distinct > 1 || rows < 3 && distinct == rows.min(1))
        };
        self.rest().filter(names_entity).collect()
    }

    /// Returns the column that is the likeliest key, which is the event id unless one entity stands out.
    pub(super) fn key(&self) -> &'t SurveyedField<'t> {
        let entity = || only(self.entities().into_iter());
        self.named_key().or_else(entity).unwrap_or(self.id)
    }

    /// Returns why that column cannot keep related events in order, as a clause.
    fn key_problem(&self) -> Option<String> {
        let key = self.key();
        if key.index == self.id.index || key.is_unique() {
            return Some("No single column shows which events belong together".to_owned());
        }
        (key.is_sampled() && key.has_nulls()).then(|| format!("{} is not always set", key.name))
    }

    /// Returns the proposed key. A constant keeps the table's order, but is proposed only if the key is
    /// not sent. Elsewhere, consumers would see it, and compaction would keep just one event.
    fn proposed_key(&self, addressing: Addressing) -> &'t str {
        if addressing == Addressing::Exchange && self.key_problem().is_some() {
            return MessageOptions::CONSTANT_KEY;
        }
        &self.key().name
    }

    /// Returns what the proposed key means for the order, unless a column names the entity.
    pub(super) fn key_warning(&self, addressing: Addressing) -> Option<String> {
        let option = MessageOptions::KEY;
        let problem = self.key_problem().filter(|_| !self.is_prescribed(option))?;
        let effect = match addressing {
            Addressing::Topic => {
                let name = &self.key().name;
                let guess = if self.key().index == self.id.index {
                    format!(
                        "the key is a guess: the event id, {name}. That keeps no order between events"
                    )
                } else {
                    format!("the key {name} is a guess")
                };
                format!(
                    "{guess}: related events can reach different partitions or sessions, and arrive out of order. \
                     Set {option} to the column that names what an event is about, or to a field such as \
                     COLUMN->orderId. If a worker has been sending these events, use its key"
                )
            }
            Addressing::Exchange => format!(
                "a constant key keeps the order of the whole table. Events are then sent one at a time, and one \
                 that is rejected or reaches no queue holds back the later ones. To avoid that, set {option} to an \
                 entity's id such as COLUMN->orderId, or to none if the order does not matter"
            ),
        };
        Some(format!("{problem}, so {effect}."))
    }

    fn key_setting(&self, addressing: Addressing) -> Setting {
        let key = self.proposed_key(addressing);
        let mut setting = Setting::new(MessageOptions::KEY, key).explain(match addressing {
            Addressing::Topic => "Which key do the records have: COLUMN, COLUMN->field of a JSON column, or none? Order is kept per key.",
            Addressing::Exchange => "By which key must events stay in order: COLUMN, COLUMN->field of a JSON column, or none? It is not sent, and is not the routing key.",
        });

        let Some(warning) = self.key_warning(addressing) else {
            return setting.explain(format!("{key} names what the event is about."));
        };
        setting.choices = self.key_choices(addressing);
        setting.explain(warning)
    }

    /// Returns the proposed key and its alternatives.
    pub(super) fn key_choices(&self, addressing: Addressing) -> Vec<String> {
        let named = self.rest().filter(|it| it.words.rank(KEY_NAMES).is_some());
        let id = (addressing == Addressing::Topic).then_some(self.id);
        let others = named.chain(self.entities()).chain(id);

        let mut names = vec![self.proposed_key(addressing)];
        names.extend(others.map(|field| field.name.as_str()));
        names.push("none");

        let mut seen = BTreeSet::new();
        names.retain(|name| seen.insert(*name));
        names.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn header_column(&self) -> Option<&'t SurveyedField<'t>> {
        let documents = self
            .rest()
            .filter(|field| matches!(field.kind, ColumnKind::Json | ColumnKind::Text))
            .filter(|field| !field.has_trace_name());
        let named = |list, is_assumed: bool| {
            documents.clone().find(|field| {
                field.words.has(list)
                    && field
                        .holds_objects()
                        .unwrap_or(is_assumed || field.kind == ColumnKind::Json)
            })
        };
        named(HEADERS, true)
            .or_else(|| named("metadata meta", false))
            .or_else(|| named(METADATA, false))
    }

    /// Returns the options for the trace context, each with the column that it names.
    pub(super) fn trace_settings(&self) -> Vec<(Setting, &'t SurveyedField<'t>)> {
        trace::settings(self.rest())
    }

    /// Returns the options that build the message.
    pub(super) fn settings(&self, database: &str, addressing: Addressing) -> Vec<Setting> {
        let mut settings = self.route(database, addressing);
        settings.push(self.key_setting(addressing));
        match self.payload.map(|field| &field.name) {
            Some(payload) => {
                settings.push(Setting::new(MessageOptions::VALUE, payload).explain(
                    r#"The value: a column, or a template such as {"id":{COLUMN},"data":{COLUMN}}."#,
                ));
            }
            None => {
                let columns = self.possible_payloads().into_iter();
                let columns = columns.map(|field| field.name.clone()).collect();
                settings.push(Setting::question(MessageOptions::VALUE, columns).explain(
                    "Which column holds the payload? No name, type or value identifies it.",
                ));
            }
        }
        settings.push(
            Setting::new(MessageOptions::ID, &self.id.name)
                .explain("The event id, by which consumers detect duplicates, and the headers."),
        );
        let (trace_settings, traced): (Vec<_>, Vec<_>) = self.trace_settings().into_iter().unzip();
        let event_type = self.event_type();
        let header = |field: &'t SurveyedField<'t>| {
            let words = &field.words;
            let name = if event_type.is_some_and(|other| other.index == field.index) {
                "eventType".to_owned()
            } else if words.rank(TRACE_NAMES).is_some() {
                let is_traced = traced.iter().any(|other| other.index == field.index);
                (!is_traced).then(|| words.joined())?
            } else {
                words.rank(HEADER_NAMES).or(words.rank(TYPE_NAMES))?;
                field.name.clone()
            };
            Some(Setting::new(&format!("{HEADER_PREFIX}{name}"), &field.name))
        };
        settings.extend(self.rest().filter_map(header));
        // A framework that wraps its messages keeps their headers in the same envelope.
        let has_envelope = self.is_prescribed(MessageOptions::VALUE);
        let headers = self.header_column().filter(|_| !has_envelope);
        settings.extend(headers.map(|field| {
            Setting::new(MessageOptions::HEADERS, &field.name)
                .explain("Each member of this JSON object is sent as a header.")
        }));
        settings.extend(trace_settings);
        self.apply_framework(&mut settings);
        settings
    }

    /// Returns whether the table's framework determines this option.
    pub(super) fn is_prescribed(&self, option: &str) -> bool {
        let framework = self.table.framework;
        framework.is_some_and(|framework| framework.sets(option))
    }

    /// Replaces inferred options with the framework's, apart from the route for another kind of broker.
    fn apply_framework(&self, settings: &mut Vec<Setting>) {
        let Some(framework) = self.table.framework else {
            return;
        };
        let expand = |template: &str| {
            let fields = self.table.fields.iter();
            fields.fold(template.to_owned(), |text, field| {
                text.replace(&format!("<{}>", field.words.joined()), &field.name)
            })
        };

        for (option, value, comment) in framework.messages {
            let setting = Setting::new(option, expand(value)).explain(expand(comment));
            match settings.iter_mut().find(|inferred| inferred.key == *option) {
                Some(inferred) => *inferred = setting,
                None if ROUTE_OPTIONS.contains(option) => {}
                None => settings.push(setting),
            }
        }
    }
}
