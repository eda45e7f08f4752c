//! Resolves the `outboxd.message.*` options.

use super::ConfigReader;
use super::naming::naming;
use crate::config::own_mapping::is_own_mapping;
use crate::config::raw::RawConfig;
use crate::model::{Computation, DatabaseKind, Formula, MessageProperty, Predicate};
use crate::router::{
    ComputedColumn, Expression, ID_HEADER, MessageKey, MessageOptions, RoutingKey, Selector,
    TopicTemplate, TraceOptions,
};
use crate::source::cosmos::DOCUMENT_COLUMN;

/// The event router's options that outboxd's own options override.
const OVERRIDDEN: [(&str, &str); 9] = [
    (MessageOptions::EXCHANGE, "route.by.field"),
    (MessageOptions::EXCHANGE, "route.topic.regex"),
    (MessageOptions::EXCHANGE, "route.topic.replacement"),
    (MessageOptions::TOPIC, "route.by.field"),
    (MessageOptions::TOPIC, "route.topic.regex"),
    (MessageOptions::TOPIC, "route.topic.replacement"),
    (MessageOptions::KEY, "table.field.event.key"),
    (MessageOptions::VALUE, "table.field.event.payload"),
    (TraceOptions::CONTEXT, "tracing.span.context.field"),
];

const FIX: &str = "specify a column, a field of a JSON column such as payload->orderId, text such \
    as 'order-{id}', JSON such as {\"id\":{id},\"data\":{payload}}, or SQL in parentheses";

/// Resolves the options. `alias` is the event router's, if one is configured.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    alias: Option<&str>,
) -> Option<MessageOptions> {
    for (overridden, option) in overridden_options(reader.raw(), alias) {
        let message = format!("has no effect because {option} is set");
        reader.warning(&overridden, message, "remove this option");
    }
    let naming = naming(reader);
    let topic = topic(reader);
    let mut parts = Parts {
        reader,
        message: MessageOptions::default(),
        is_valid: true,
    };
    if let Some(expression) = topic.iter().flatten().find_map(TopicTemplate::computed) {
        parts.compute(expression.option, expression.clone());
    }
    parts.resolve_properties();
    let key = match parts.reader.text(MessageOptions::KEY) {
        Some("none") => Some(MessageKey::None),
        _ => parts
            .selector(MessageOptions::KEY)
            .map(MessageKey::Selected),
    };
    let [value, headers] =
        [MessageOptions::VALUE, MessageOptions::HEADERS].map(|option| parts.selector(option));
    parts.resolve_id();
    parts.resolve_headers();
    let (message, is_valid) = (parts.message, parts.is_valid);
    let id = (super::sinks::selected(reader).message_id)(reader);
    let message = MessageOptions {
        adjustments: super::schemas::adjustments(reader)?,
        applies_updates: applies_updates(reader),
        topic: topic?,
        key,
        value,
        headers,
        naming,
        id: id?,
        is_own_mapping: is_own_mapping(reader),
        ..message
    };
    is_valid.then_some(message)
}

/// Returns whether events have the values that their transaction committed, unlike Debezium's.
fn applies_updates(reader: &ConfigReader<'_>) -> bool {
    let skipped = reader.text("skipped.operations").unwrap_or_default();
    let skips_updates = skipped.split(',').any(|operation| operation.trim() == "u");
    is_own_mapping(reader) && !skips_updates
}

/// Resolves the topic's template. Returns `None` on error and `Some(None)` if it is not set.
fn topic(reader: &mut ConfigReader<'_>) -> Option<Option<TopicTemplate>> {
    let (option, naming) = (super::sinks::selected(reader).topic_option, naming(reader));
    if option == MessageOptions::TOPIC || reader.configured_value(option).is_none() {
        let parse = |text: &str| TopicTemplate::parse(text, naming);
        return parse_optional(
            reader,
            MessageOptions::TOPIC,
            &name_fix("a topic name"),
            parse,
        );
    }
    if reader.text(MessageOptions::TOPIC).is_some() {
        let message = format!("has no effect because {option} is set");
        reader.warning(MessageOptions::TOPIC, message, "remove this option");
    }
    let parse = |text: &str| TopicTemplate::parse_option(option, text, naming);
    parse_name(reader, option, &name_fix("a name"), parse).map(Some)
}

fn name_fix(what: &str) -> String {
    format!(
        "specify {what}, in which {{column}} stands for a column's value, such as orders or \
         shop.{{event_type}}"
    )
}

/// Parses an option that is present, and whose value can be empty.
fn parse_name<T, E: std::fmt::Display>(
    reader: &mut ConfigReader<'_>,
    option: &str,
    fix: &str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Option<T> {
    match reader.text(option) {
        Some(_) => reader.parse_with(option, fix, parse),
        None => parse("").ok(),
    }
}

/// Reads the options that are expressions, and collects their computed columns.
struct Parts<'r, 'a> {
    reader: &'r mut ConfigReader<'a>,
    message: MessageOptions,
    is_valid: bool,
}

impl Parts<'_, '_> {
    fn expression(&mut self, key: &str, option: &'static str) -> Option<Expression> {
        let is_document = self.reader.raw().source().database() == DatabaseKind::Cosmos;
        let expression = parse_optional(self.reader, key, FIX, |text| match text {
            "*" if is_document => Expression::parse(option, DOCUMENT_COLUMN),
            _ => Expression::parse(option, text),
        });
        self.is_valid &= expression.is_some();
        expression?
    }

    fn compute(&mut self, key: &str, expression: Expression) {
        let name = key.to_owned();
        self.message
            .computed
            .push(ComputedColumn { name, expression });
    }

    fn selector(&mut self, option: &'static str) -> Option<Selector> {
        let expression = self.expression(option, option)?;
        if let Some(selector) = expression.as_selector() {
            return Some(selector.clone());
        }
        self.compute(option, expression);
        Some(Selector::column(option, option))
    }

    fn resolve_properties(&mut self) {
        let Some(default) = super::sinks::selected(self.reader).default_routing_key else {
            return;
        };
        self.message.routing_key = Some(default(self.reader));

        for (option, property) in MessageOptions::PROPERTIES {
            let Some(expression) = self.property(option, property) else {
                continue;
            };
            if property == MessageProperty::RoutingKey {
                if let Some(key) = expression.as_constant() {
                    self.message.routing_key = Some(RoutingKey::Constant(key.to_owned()));
                    continue;
                }
                self.message.routing_key = Some(RoutingKey::Computed);
            }
            self.compute(option, expression);
        }
    }

    fn property(&mut self, option: &'static str, property: MessageProperty) -> Option<Expression> {
        self.reader.configured_value(option)?;
        let fix = "specify a value, in which {column} stands for a column's value";
        let expression = parse_name(self.reader, option, fix, |text| {
            let expression = Expression::parse(option, text).map_err(|error| error.to_string())?;
            if let Some(constant) = expression.as_constant().filter(|text| !text.is_empty()) {
                property.validate(constant.as_bytes())?;
            }
            Ok::<_, String>(expression)
        });
        self.is_valid &= expression.is_some();
        expression
    }

    /// Commands identify an event by a column, so any other id changes only the header.
    fn resolve_id(&mut self) {
        let Some(id) = self.expression(MessageOptions::ID, MessageOptions::ID) else {
            return;
        };
        self.message.id_column = id.as_column().map(str::to_owned);
        if id.as_selector().is_none_or(Selector::is_field) {
            self.set_header(ID_HEADER, Some((MessageOptions::ID, id)));
        }
    }

    fn resolve_headers(&mut self) {
        let prefix = MessageOptions::HEADER.trim_end_matches('*');
        let keys = self.reader.raw().iter().map(|(key, _)| key.as_str());
        let named = keys.filter_map(|key| Some((key, key.strip_prefix(prefix)?)));
        let correlation = (
            MessageOptions::CORRELATION_ID,
            MessageOptions::CORRELATION_HEADER,
        );
        for (key, name) in [correlation].into_iter().chain(named) {
            let option = match key {
                MessageOptions::CORRELATION_ID => MessageOptions::CORRELATION_ID,
                _ => MessageOptions::HEADER,
            };
            if !MessageOptions::is_header_name(name) {
                let message = "the header's name is empty or reserved";
                self.reader.problem(key, message, "use another name");
            } else if self.reader.text(key) == Some("none") {
                self.set_header(name, None);
            } else if let Some(expression) = self.expression(key, option) {
                self.set_header(name, Some((key, expression)));
            }
        }
    }

    fn set_header(&mut self, name: &str, source: Option<(&str, Expression)>) {
        let column = source.map(|(key, expression)| {
            self.compute(key, expression);
            key.to_owned()
        });
        self.message.named_headers.retain(|(it, _)| it != name);
        self.message.named_headers.push((name.to_owned(), column));
    }
}

/// Returns what a polled SQL database must compute for the options. For any other source,
/// `database` is `None`, and SQL is reported.
pub(super) fn computations(
    reader: &mut ConfigReader<'_>,
    message: &MessageOptions,
    database: Option<DatabaseKind>,
) -> Vec<Computation> {
    let mut computations = Vec::new();
    for ComputedColumn { name, expression } in &message.computed {
        let groups_rows = [message.topic_option(), MessageOptions::KEY].contains(&name.as_str());
        let formula = match (expression.sql(), database) {
            (Some(_), Some(database)) => reader
                .parse_with(name, "correct the SQL", |sql| {
                    Predicate::parse(sql, database)
                })
                .map(Formula::Sql),
            (Some(_), None) => {
                let message =
                    "SQL can be used only with polled PostgreSQL, MySQL and SQL Server tables";
                let fix =
                    "use a template such as '{type}-{id}' or {\"id\":{id},\"data\":{payload}}";
                reader.problem(name, message, fix);
                None
            }
            (None, _) if groups_rows && expression.is_whole_row() => {
                reader.problem(name, "the whole row cannot be the key", FIX);
                None
            }
            (None, Some(_)) if groups_rows => Some(Formula::Concatenation(expression.terms())),
            (None, _) => None,
        };
        let name = name.clone();
        computations.extend(formula.map(|formula| Computation { name, formula }));
    }
    computations
}

/// Parses an option without a default. Returns `None` on error and `Some(None)` if it is not set.
pub(super) fn parse_optional<T, E: std::fmt::Display>(
    reader: &mut ConfigReader<'_>,
    option: &str,
    fix: &str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Option<Option<T>> {
    match reader.text(option) {
        Some(_) => reader.parse_with(option, fix, parse).map(Some),
        None => reader.has_no_error(option).then_some(None),
    }
}

/// Returns the event router's options that are set but overridden, each with the overriding option.
pub(in crate::config) fn overridden_options(
    raw: &RawConfig,
    alias: Option<&str>,
) -> Vec<(String, &'static str)> {
    let is_set = |key: &str| raw.get(key).is_some_and(|it| !it.text().trim().is_empty());
    let overridden = OVERRIDDEN.into_iter().filter_map(|(option, overridden)| {
        let overridden = format!("transforms.{}.{overridden}", alias?);
        (is_set(option) && is_set(&overridden)).then_some((overridden, option))
    });
    overridden.collect()
}
