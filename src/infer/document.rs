//! Infers the mapping of a Cosmos DB container from sampled documents.
//!
//! `selection` tells events from other documents. `columns` presents the events as a table, whose
//! state is then inferred as that of any other. `parts` finds the ids and the key.

mod columns;
mod parts;
mod selection;
#[cfg(test)]
mod tests;

use serde_json::Value;

pub(crate) use self::columns::outline;
use self::columns::{is_in_envelope, properties, words_of};
use self::parts::{Envelopes, is_encoded_json};
pub(crate) use self::selection::DocumentSelection;
use super::message::MessageColumns;
use super::role::InferredRole;
use super::setting::Setting;
use super::state::StateColumns;
use super::syntax::QuerySyntax;
use super::table::CandidateTable;
use super::words::{DELIVERED, FAILED, PENDING, STATUS, WordList, Words};
use super::{Addressing, DUE_OPTION, MessageMapping, ON_DELIVERED_OPTION, PENDING_OPTION};
use crate::model::{
    DocumentCondition, DocumentStates, PropertyAssignment, PropertyPath, TRACESTATE_HEADER,
    TableName,
};
use crate::router::MessageOptions;
use crate::source::cosmos::{
    DOCUMENT_COLUMN, KeyPaths, MODIFIED_AT, NSERVICEBUS_REFUSAL, PARTITION_KEY, STATELESS_ADVICE,
    is_nservicebus_record,
};
use crate::source::table::survey::TableSurvey;

pub(crate) const EVENTS_OPTION: &str = "outboxd.cosmos.events";
/// The properties in which outboxd records rejections. Those of the application may count more.
const ATTEMPTS: &str = "outboxdAttempts";
const ERROR: &str = "outboxdError";

// Whole names.
const PAYLOAD_NAMES: WordList = "payload eventpayload messagepayload payloadjson jsonpayload \
    serializedpayload eventdata eventbody messagebody messagedata eventjson serializedevent";
const WEAK_PAYLOAD_NAMES: WordList =
    "data body content event message domainevent integrationevent json";
const EVENT_TYPE_NAMES: WordList = "eventtype eventname messagetype eventtypename";
/// Words that refer to the delivery of a message even inside a payload.
const RELAYED: WordList = "published dispatched relayed outbox";

/// A sample of events.
pub(crate) struct Events<'d> {
    documents: &'d [Value],
    payload: Option<PropertyPath>,
    /// The paths of the properties around the payload.
    paths: Vec<PropertyPath>,
    /// Those properties as a table.
    envelope: TableSurvey,
    /// Those, and the nested properties that may have a role although they look like the
    /// application's data.
    extended: TableSurvey,
}

impl<'d> Events<'d> {
    pub(crate) fn new(
        documents: &'d [Value],
        selection: &DocumentCondition,
        name: &TableName,
    ) -> Self {
        let mut paths = properties(documents);
        let constants = selection.selected_values();
        paths.retain(|path| {
            ![ATTEMPTS, ERROR].contains(&path.as_str())
                && constants.iter().all(|(it, _)| *it != path)
        });
        let is_flag = |path: &PropertyPath| {
            let mut values = documents.iter().filter_map(|it| path.find(it));
            is_in_envelope(path) && words_of(path).has(DELIVERED) && values.any(Value::is_boolean)
        };
        if paths.iter().any(is_flag) {
            paths.retain(|path| !is_application_status(documents, path));
        }
        let payload = find_payload(documents, &paths);
        let is_in_payload =
            |path: &PropertyPath| payload.iter().any(|it| path.relative_to(it).is_some());
        let (mut outer, inner): (Vec<_>, Vec<_>) = paths
            .into_iter()
            .partition(|it| is_in_envelope(it) && !is_in_payload(it));
        let (envelope, paths) = (columns::survey(documents, &outer, name), outer.clone());
        outer.extend(
            inner
                .into_iter()
                .filter(|path| !is_in_payload(path) || describes_event(documents, path)),
        );
        Self {
            documents,
            extended: columns::survey(documents, &outer, name),
            payload,
            paths,
            envelope,
        }
    }

    /// Returns the envelope, then the extended table.
    fn tables(&self) -> [CandidateTable<'_>; 2] {
        [&self.envelope, &self.extended]
            .map(|survey| CandidateTable::new(survey, QuerySyntax::Document))
    }

    /// Returns the condition for events that would add evidence, if the sample may have missed any.
    pub(crate) fn unsampled(&self) -> Option<DocumentCondition> {
        let table = self.tables().into_iter().find(CandidateTable::has_mark)?;
        DocumentCondition::parse(&table.unsampled_sql()?).ok()
    }

    /// Returns conditions for postponed events, which the sample of a backlog may have missed.
    pub(crate) fn postponed(&self) -> Vec<DocumentCondition> {
        let table = self.tables().into_iter().find(CandidateTable::has_mark);
        let conditions = table.iter().flat_map(CandidateTable::postponed_sql);
        conditions
            .filter_map(|sql| DocumentCondition::parse(&sql).ok())
            .collect()
    }

    /// Returns the options for the state and the order.
    ///
    /// # Errors
    /// Returns why the events cannot be delivered, as a sentence without its subject, the container.
    pub(crate) fn state_settings(&self) -> Result<Vec<Setting>, String> {
        let mut objects = self.documents.iter().filter_map(Value::as_object);
        if self.documents.is_empty() {
            return Err("has no documents from which to infer a mapping; write one event and run init again".to_owned());
        }
        if objects.any(|members| is_nservicebus_record(members.keys().map(String::as_str))) {
            return Err(format!(
                "has outbox records of NServiceBus, and outboxd cannot deliver them: {NSERVICEBUS_REFUSAL}"
            ));
        }
        let [envelope, extended] = &self.tables();
        let mut settings = if envelope.has_mark() {
            envelope.state_settings()
        } else if extended.has_mark() {
            let mut settings = extended.state_settings();
            doubt(
                &mut settings,
                PENDING_OPTION,
                "This nested property may describe something other than delivery.",
            );
            settings
        } else {
            let names = self
                .envelope
                .columns
                .iter()
                .filter(|it| !it.is_auto_increment);
            let names: Vec<&str> = names.map(|column| column.name.as_str()).collect();
            return Err(format!(
                "has no property that records delivery (the sampled events have {}). If one does, write {PENDING_OPTION} and {ON_DELIVERED_OPTION} by hand; {STATELESS_ADVICE}",
                names.join(", ")
            ));
        };
        adapt_to_documents(&mut settings);
        settings.extend([
            Setting::new("outboxd.poll.column.attempts", ATTEMPTS).explain(
                "The properties that outboxd adds to an event that the broker rejects. After outboxd.poll.max.attempts rejections, the event is dead and holds back its key until `outboxd dead` retries or discards it.",
            ),
            Setting::new("outboxd.poll.column.error", ERROR),
        ]);
        let created = [envelope, extended].into_iter().find_map(|table| {
            let named = table
                .all(InferredRole::Created)
                .chain(table.all(InferredRole::Occurred));
            let unnamed = table
                .all(InferredRole::Unknown)
                .filter(|it| it.is_time() && it.words.rank("time eventtime ts at date").is_some());
            named.chain(unnamed).find(|field| !field.is_nullable)
        });
        let (name, reason) = match created {
            Some(field) => (
                field.name.as_str(),
                "Events with the same key are sent in the order of this creation time.",
            ),
            None => (
                MODIFIED_AT,
                "No property is the creation time of every event, so events are sent in the order of insertion.",
            ),
        };
        settings.push(Setting::new("outboxd.poll.column.created", name).explain(reason));
        Ok(settings)
    }

    /// Returns the options for the key, the id and the correlation id, each with its property, or
    /// `None` for the partition key.
    fn identifier_settings(&self, key: &KeyPaths) -> Vec<(Setting, Option<&PropertyPath>)> {
        let envelopes = Envelopes {
            documents: self.documents,
            paths: &self.paths,
        };
        let aggregate = envelopes.aggregate(key);
        let setting = Setting::new(MessageOptions::KEY, aggregate.map_or(PARTITION_KEY, PropertyPath::as_str))
            .explain(format!("The record key: {PARTITION_KEY} ({key}), a property, or none. Events stay in order if they have the same record key and partition key."))
            .explain_all(aggregate.map(|it| format!("A partition is shared by several values of {it}.")));
        let mut settings = vec![(setting, aggregate)];
        settings.extend(envelopes.event_id().map(|path| {
            let setting = Setting::new("outboxd.message.id", path.as_str())
                .explain("The event id, by which consumers detect duplicates. Without this line, it is the document's id.");
            (setting, Some(path))
        }));
        settings.extend(envelopes.correlation_id().map(|(path, expression)| {
            let setting = Setting::new("outboxd.message.correlation.id", expression)
                .explain("The correlation id, or none.");
            (setting, Some(path))
        }));
        settings
    }

    /// Returns a warning if each sampled event has its own id as its partition key.
    fn order_warning(&self, key: &KeyPaths) -> Option<String> {
        let id = KeyPaths::new(["/id"]);
        let is_alone = |event: &Value| key.extract_text(event) == id.extract_text(event);
        self.documents.iter().all(is_alone).then(|| {
            format!(
                "The partition key ({key}) is each event's own id. Order is kept only within a partition key, so \
                 related events can arrive out of order with any record key."
            )
        })
    }

    fn payload_setting(&self) -> Setting {
        let is_encoded = |path: &&PropertyPath| {
            let values = self.documents.iter().filter_map(|it| path.find(it));
            let mut values = values.filter(|it| !it.is_null()).peekable();
            values.peek().is_some() && values.all(is_encoded_json)
        };
        if let Some(path) = self.payload.as_ref().filter(is_encoded) {
            return Setting::new(MessageOptions::VALUE, format!("{path}|base64")).explain(format!(
                "The record value. {path} holds JSON in Base64, which the filter decodes."
            ));
        }
        let payload = self
            .payload
            .as_ref()
            .map_or(DOCUMENT_COLUMN, PropertyPath::as_str);
        Setting::new("outboxd.cosmos.payload", payload).explain(format!(
            "The record value: a property, or {DOCUMENT_COLUMN} for the document without its state and system properties."
        ))
    }

    /// Returns the message options. `key` is the container's partition key.
    pub(crate) fn message_mapping(
        &self,
        database: &str,
        addressing: Addressing,
        key: &KeyPaths,
    ) -> MessageMapping {
        let [envelope, extended] = &self.tables();
        let payload = self.payload.as_ref().map(PropertyPath::as_str);
        let [message, nested] =
            [envelope, extended].map(|table| MessageColumns::with_payload(table, payload));
        let (mut settings, mut used) = (Vec::<Setting>::new(), vec!["id"]);
        let state = StateColumns::infer(envelope);
        if let Some(message) = &message {
            settings.extend(message.route(database, addressing));
            let routes = settings.iter().filter_map(|it| it.value.as_deref());
            let routes = String::from_iter(routes);
            let names = envelope.fields.iter().map(|field| field.name.as_str());
            used.extend(names.filter(|name| routes.contains(&format!("{{{name}}}"))));
            let headers = message
                .header_column()
                .filter(|it| it.words.has("header headers"));
            used.extend(headers.map(|field| field.name.as_str()));
            settings.extend(headers.map(|field| {
                Setting::new("outboxd.message.headers", &field.name)
                    .explain("Each member of this object is sent as a header.")
            }));
        }
        for (setting, field) in nested.iter().flat_map(MessageColumns::trace_settings) {
            settings.push(setting);
            used.push(&field.name);
        }
        let key_names = key.to_string();
        for (setting, property) in self.identifier_settings(key) {
            settings.push(setting);
            match property {
                Some(property) => used.push(property.as_str()),
                None => used.extend(key_names.split(", ")),
            }
        }
        let types = message
            .iter()
            .chain(&nested)
            .filter_map(MessageColumns::event_type);
        let mut types = types.filter(|field| {
            let is_nested = !self.envelope.columns.iter().any(|it| it.name == field.name);
            let is_vague = is_nested || payload.is_none() && field.words.joined() == "name";
            !field.is_nullable
                && (!is_vague
                    || field.words.rank(EVENT_TYPE_NAMES).is_some()
                    || field.words.joined() == "action")
        });
        let event_type = types.next().map_or("none", |field| field.name.as_str());
        settings.push(
            Setting::new("outboxd.cosmos.event.type", event_type)
                .explain("The property that is sent as the header eventType, or none."),
        );
        settings.push(self.payload_setting());
        used.extend(payload.into_iter().chain([event_type]));
        let status = state.status.as_ref().map(|status| status.field.index);
        let unsent = envelope
            .all(InferredRole::Unknown)
            .chain(envelope.all(InferredRole::ForeignStatus))
            .filter(|field| {
                let path = PropertyPath::new(&field.name);
                let is_state =
                    state.is_mark(field.index) || status == Some(field.index) || field.is_time();
                let is_used = used.iter().any(|it| {
                    *it == field.name || path.relative_to(&PropertyPath::new(it)).is_some()
                });
                let has_members = envelope
                    .fields
                    .iter()
                    .any(|it| PropertyPath::new(&it.name).relative_to(&path).is_some());
                payload.is_some()
                    && !is_state
                    && !is_used
                    && !has_members
                    && !field.is_auto_increment
            });
        let unsent: Vec<&str> = unsent.map(|field| field.name.as_str()).collect();
        let mut notes = Vec::from_iter((!unsent.is_empty()).then(|| {
            format!("Not sent: {}. To send a property as a header, set outboxd.message.header.NAME=PROPERTY, and to send the whole document, outboxd.message.value=*.", unsent.join(", "))
        }));
        notes.extend(self.order_warning(key));
        settings.extend(notes.iter().map(Setting::note));
        settings.iter_mut().for_each(reword);
        MessageMapping { settings, notes }
    }
}

/// Returns the property that holds the payload, or `None` if the document itself is the message.
fn find_payload(documents: &[Value], paths: &[PropertyPath]) -> Option<PropertyPath> {
    let is_named = |path: &PropertyPath, names| words_of(path).rank(names).is_some();
    let has_envelope = paths
        .iter()
        .any(|it| is_named(it, EVENT_TYPE_NAMES) || is_named(it, "topic destination queue"));
    let is_payload = |value: &Value| match value {
        Value::String(text) => {
            has_envelope || text.trim_start().starts_with(['{', '[']) || is_encoded_json(value)
        }
        other => other.is_object() || other.is_array(),
    };
    let candidates = paths.iter().filter(|path| is_in_envelope(path));
    let weak = || {
        let named = candidates
            .clone()
            .filter(|path| is_named(path, WEAK_PAYLOAD_NAMES));
        let mut found = named.filter(|path| {
            documents
                .iter()
                .all(|it| path.find(it).is_some_and(is_payload))
        });
        // Of `message` and `message->body`, the first is only an envelope.
        let outer = found.next()?;
        Some(
            found
                .find(|it| it.relative_to(outer).is_some())
                .unwrap_or(outer),
        )
    };
    let named = candidates
        .clone()
        .find(|path| is_named(path, PAYLOAD_NAMES));
    named.or_else(weak).cloned()
}

/// Returns whether a property is a status whose values say too little about delivery to compete with
/// a flag. Where the document is the message, such a status is usually a part of it.
fn is_application_status(documents: &[Value], path: &PropertyPath) -> bool {
    let texts = documents.iter().filter_map(|it| path.find(it)?.as_str());
    let mut values = texts.map(Words::of);
    words_of(path).ends_with(STATUS)
        && words_of(path).joined() != TRACESTATE_HEADER
        && !values.clone().all(|it| it.has(PENDING) || it.has(FAILED))
        && !values.any(|it| it.has("sent published dispatched processed relayed"))
}

/// Returns whether a property inside the payload may be the event's type, time or state.
fn describes_event(documents: &[Value], path: &PropertyPath) -> bool {
    let words = words_of(path);
    let mut texts = documents.iter().filter_map(|it| path.find(it)?.as_str());
    words.rank(EVENT_TYPE_NAMES).is_some()
        || words.joined() == "action"
        || words.has("created occurred timestamp")
        || words.has(RELAYED)
        || words.has(STATUS) && texts.any(|it| Words::of(it).has(RELAYED))
}

/// Turns an inferred option into a question that offers its value.
fn doubt(settings: &mut [Setting], key: &str, reason: &str) {
    for setting in settings.iter_mut().filter(|setting| setting.key == key) {
        setting.choices.extend(setting.value.take());
        *setting = setting.clone().explain(reason);
    }
}

/// Adds what a table's options do not say about documents, and drops marks that cannot work.
fn adapt_to_documents(settings: &mut [Setting]) {
    let pending = settings.iter().find(|it| it.key == PENDING_OPTION);
    let pending = pending.and_then(|it| match (&it.value, &it.choices[..]) {
        (Some(sql), _) | (None, [sql]) => DocumentCondition::parse(sql).ok(),
        _ => None,
    });
    let ends_pending = |sql: &String| {
        let parts = pending
            .clone()
            .zip(PropertyAssignment::parse_list(sql).ok());
        parts.is_none_or(|(pending, mark)| DocumentStates::new(pending, None, mark).is_some())
    };
    for setting in settings {
        let sentence = match (setting.key.as_str(), &setting.value) {
            (PENDING_OPTION, None) => Some(
                "An example is c.state = 0. If no property records delivery, c.sentAt IS NULL lets outboxd add one, and sends all stored events.",
            ),
            (ON_DELIVERED_OPTION, None) => {
                setting.choices.retain(ends_pending);
                Some("An example is c.status = 'SENT', c.sentAt = GetCurrentDateTime().")
            }
            (DUE_OPTION, _) => Some("Times are compared as text, so they must be in UTC."),
            _ => None,
        };
        *setting = setting.clone().explain_all(sentence.map(str::to_owned));
        reword(setting);
    }
}

/// Replaces the terms for tables in a comment with those for documents.
fn reword(setting: &mut Setting) {
    for (table, container) in [
        (" a row", " an event"),
        (" row", " event"),
        ("Rows ", "Events "),
        (" column", " property"),
        ("{COLUMN}", "{PROPERTY}"),
    ] {
        setting.comment = setting.comment.replace(table, container);
    }
}
