//! Parses the connector's transform chain.

pub(super) mod aliases;
mod conditions;
mod reshape;

use std::collections::HashMap;
use std::sync::Arc;

use aliases::read_aliases;
use conditions::{predicates, read_condition, read_flag, read_topic_regex};

use super::options::names::MODE;
use super::reader::ConfigReader;
use super::text::is_quoted;
use crate::convert::{Expansion, NullMembers};
use crate::model::SchemaMetadata;
use crate::router::{
    Action, Chain, Condition, MessageOptions, MetadataStep, PreRouteOutcome, Step, TopicRoute,
    TopicRouteError, TransformRecord,
};

const EVENT_ROUTER: &str = "io.debezium.transforms.outbox.EventRouter";
const INSERT_HEADER: &str = "org.apache.kafka.connect.transforms.InsertHeader";
const DROP_HEADERS: &str = "org.apache.kafka.connect.transforms.DropHeaders";
const REGEX_ROUTER: &str = "org.apache.kafka.connect.transforms.RegexRouter";
const DECODE_MESSAGE: &str =
    "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
const ACTIVATE_TRACING: &str = "io.debezium.transforms.tracing.ActivateTracingSpan";
const FILTER: &str = "org.apache.kafka.connect.transforms.Filter";
const SET_KEY_METADATA: &str = "org.apache.kafka.connect.transforms.SetSchemaMetadata$Key";
const SET_VALUE_METADATA: &str = "org.apache.kafka.connect.transforms.SetSchemaMetadata$Value";
const UNWRAP: &str = "io.debezium.transforms.ExtractNewRecordState";
/// outboxd does not run these transforms' scripts, but honours their `topic.regex` option.
const SCRIPTED_FILTER: &str = "io.debezium.transforms.Filter";
const SCRIPTED_ROUTER: &str = "io.debezium.transforms.ContentBasedRouter";
/// The only `delete.tombstone.handling.mode` that preserves records with a null value.
const KEEP_TOMBSTONES_MODE: &str = "rewrite-with-tombstone";

/// The options that each transform accepts in addition to its class.
const INSERT_HEADER_KEYS: &[&str] = &["header", "value.literal"];
const DROP_HEADERS_KEYS: &[&str] = &["headers"];
const REGEX_ROUTER_KEYS: &[&str] = &["regex", "replacement"];
const METADATA_KEYS: &[&str] = &["schema.name", "schema.version", "replace.null.with.default"];
const DECODE_MESSAGE_KEYS: &[&str] = &["fields.null.include"];
/// The options of `ActivateTracingSpan`, which the event router has too.
pub(super) const TRACING_KEYS: [&str; 3] = [
    "tracing.span.context.field",
    "tracing.operation.name",
    "tracing.with.context.field.only",
];

/// The connector's `transforms`: exactly one outbox event router, and the supported Kafka Connect
/// transforms before and after it.
#[derive(Debug)]
pub(super) struct Transforms {
    router_alias: Option<String>,
    /// The alias of the transform that converts logical decoding messages to events.
    decoder_alias: Option<String>,
    /// The alias and condition of `ActivateTracingSpan`.
    tracing: Option<(String, Option<Condition>)>,
    chain: Option<Arc<Chain>>,
    /// The key prefix and accepted options of each remaining transform and predicate. `None` skips
    /// the option check, for example because the whole transform was rejected.
    known_options: HashMap<String, Option<&'static [&'static str]>>,
}

impl Transforms {
    /// Finds the event router and reads the transforms before and after it.
    pub(super) fn read(reader: &mut ConfigReader<'_>) -> Self {
        let mut known_options = Vec::new();
        let predicates = predicates(reader, &mut known_options);
        let mut routers: Vec<(String, Option<Condition>)> = Vec::new();
        let (mut steps_before, mut steps_after) = (Vec::new(), Vec::new());
        let (mut decoder_alias, mut tracing) = (None, None);
        let mut metadata_steps = Vec::new();
        let mut is_complete = true;
        let mut aliases = read_aliases(reader, "transforms");
        if lacks_router(reader, &aliases) {
            refuse_without_router(reader, &aliases);
            // Problems of the other transforms would only distract from this one.
            known_options.extend(
                aliases
                    .drain(..)
                    .map(|alias| (format!("transforms.{alias}."), None)),
            );
        }

        for alias in &aliases {
            let class_key = format!("transforms.{alias}.type");
            let remedy = format!("set {class_key}={EVENT_ROUTER}");
            let class = reader.required(&class_key, &remedy);
            let condition = read_condition(reader, &format!("transforms.{alias}"), &predicates);
            is_complete &= condition.is_some();
            if class == Some(EVENT_ROUTER) {
                routers.push((alias.clone(), condition.flatten()));
                continue;
            }
            let full_key = |name: &str| format!("transforms.{alias}.{name}");
            let condition = match (class, condition) {
                (Some(SCRIPTED_FILTER | SCRIPTED_ROUTER), Some(None)) => {
                    read_topic_regex(reader, &full_key("topic.regex"))
                }
                (_, condition) => condition,
            };
            let (action, keys) = match class {
                Some(INSERT_HEADER) => (
                    read_insert_header(reader, &full_key),
                    Some(INSERT_HEADER_KEYS),
                ),
                Some(DROP_HEADERS) => (
                    read_drop_headers(reader, &full_key),
                    Some(DROP_HEADERS_KEYS),
                ),
                Some(REGEX_ROUTER) => (
                    read_regex_router(reader, &full_key),
                    Some(REGEX_ROUTER_KEYS),
                ),
                Some(DECODE_MESSAGE) => {
                    let is_first = decoder_alias.replace(alias.clone()).is_none();
                    let is_usable =
                        check_decoder_position(reader, &class_key, is_first, routers.is_empty());
                    let action = is_usable.then_some(Action::DecodeMessage);
                    (action, Some(DECODE_MESSAGE_KEYS))
                }
                // After the router, a predicate would depend on the routed record.
                Some(ACTIVATE_TRACING)
                    if tracing.is_none()
                        && (routers.is_empty() || matches!(condition, Some(None))) =>
                {
                    known_options.push((format!("transforms.{alias}."), Some(&TRACING_KEYS[..])));
                    tracing = Some((alias.clone(), condition.flatten()));
                    continue;
                }
                Some(SET_KEY_METADATA | SET_VALUE_METADATA) if !routers.is_empty() => {
                    known_options.push((format!("transforms.{alias}."), Some(METADATA_KEYS)));
                    let metadata = read_metadata(reader, &full_key);
                    is_complete &= metadata.is_some();
                    metadata_steps.extend(metadata.map(|metadata| MetadataStep {
                        position: steps_after.len(),
                        condition: condition.flatten(),
                        is_key: class == Some(SET_KEY_METADATA),
                        metadata,
                    }));
                    continue;
                }
                Some(FILTER) => {
                    let action = match &condition {
                        Some(None) => {
                            let message = "without a predicate, this transform drops every record";
                            reader.problem(&class_key, message, "configure a predicate");
                            None
                        }
                        _ => Some(Action::Drop),
                    };
                    (action, Some(&[][..]))
                }
                Some(UNWRAP) if !routers.is_empty() => {
                    let mode = reader.configured_value(&full_key("delete.tombstone.handling.mode"));
                    if mode.is_some_and(|mode| mode.eq_ignore_ascii_case(KEEP_TOMBSTONES_MODE)) {
                        known_options.push((format!("transforms.{alias}."), None));
                        continue;
                    }
                    (Some(Action::DropNull), None)
                }
                Some(UNWRAP) if matches!(condition, Some(None)) => {
                    refuse_unwrapping(reader, alias, &aliases);
                    (None, None)
                }
                Some(UNWRAP) => (Some(Action::Unwrap), None),
                // The predicate may restrict the transform to records that outboxd never sends.
                Some(_) if matches!(condition, Some(Some(_))) => {
                    (Some(Action::Unknown(alias.as_str().into())), None)
                }
                Some(_) => {
                    let message = format!(
                        "the transform {} is not supported",
                        reader.display_value(&class_key)
                    );
                    let remedy = format!(
                        "remove {alias} from transforms; the supported transforms are {EVENT_ROUTER}, InsertHeader, DropHeaders, RegexRouter, Filter, SetSchemaMetadata after the router, Debezium's DecodeLogicalDecodingMessageContent and one ActivateTracingSpan; any other transform requires a predicate that excludes outbox events"
                    );
                    reader.problem(&class_key, message, remedy);
                    (None, None)
                }
                None => (None, None),
            };
            known_options.push((format!("transforms.{alias}."), keys));
            match (action, condition) {
                (Some(action), Some(condition)) => {
                    let steps = if routers.is_empty() {
                        &mut steps_before
                    } else {
                        &mut steps_after
                    };
                    steps.push(Step { action, condition });
                }
                _ => is_complete = false,
            }
        }
        if routers.len() > 1 {
            reader.problem(
                "transforms",
                "more than one outbox event router is listed",
                "keep only one of them",
            );
        }
        let mut routers = routers.into_iter();
        let (router_alias, condition) = match routers.next() {
            Some((alias, condition)) => (Some(alias), condition),
            None => (None, None),
        };
        known_options.extend(routers.map(|(alias, _)| (format!("transforms.{alias}."), None)));
        let chain = Chain::new(steps_before, condition, steps_after).with_metadata(metadata_steps);
        Self {
            router_alias,
            decoder_alias,
            tracing,
            chain: is_complete.then(|| Arc::new(chain)),
            known_options: known_options.into_iter().collect(),
        }
    }

    /// Returns the event router's alias.
    pub(super) fn router_alias(&self) -> Option<&str> {
        self.router_alias.as_deref()
    }

    /// Returns the alias of `ActivateTracingSpan`.
    pub(super) fn tracing_alias(&self) -> Option<&str> {
        Some(&self.tracing.as_ref()?.0)
    }

    /// Returns the condition of `ActivateTracingSpan`.
    pub(super) fn tracing_condition(&self) -> Option<&Condition> {
        self.tracing.as_ref()?.1.as_ref()
    }

    /// Returns the settings for decoding logical decoding messages into event fields. Returns
    /// `None` if no decoder is configured or its settings were reported as invalid.
    pub(super) fn read_decoding_options(
        &self,
        reader: &mut ConfigReader<'_>,
        topic_prefix: Option<&str>,
    ) -> Option<Expansion> {
        let alias = self.decoder_alias.as_deref()?;
        let includes_nulls = read_flag(reader, &format!("transforms.{alias}.fields.null.include"))?;
        if let (Some(chain), Some(topic_prefix)) = (&self.chain, topic_prefix) {
            let topic = Chain::message_topic(topic_prefix);
            let mut message = TransformRecord::bare(topic.clone());
            let problem = match chain.apply_before_router(&mut message) {
                Ok(PreRouteOutcome::Router) => None,
                Ok(PreRouteOutcome::PassedOver | PreRouteOutcome::Dropped) => Some(format!(
                    "no logical decoding messages would be delivered, because the predicate of {alias} or of the event router excludes topic {topic}"
                )),
                Err(error) => Some(error.to_string()),
            };
            if let Some(problem) = problem {
                let key = format!("transforms.{alias}.type");
                reader.problem(
                    &key,
                    problem,
                    "correct the predicate, or remove the transform",
                );
                return None;
            }
        }
        Some(Expansion {
            null_members: match includes_nulls {
                true => NullMembers::OptionalBytes,
                false => NullMembers::Ignore,
            },
            ..Expansion::default()
        })
    }

    /// Returns the transform chain, or `None` if a problem was reported for any transform.
    pub(super) fn chain(&self) -> Option<Arc<Chain>> {
        self.chain.clone()
    }

    /// Returns the alias of the transform that decodes logical decoding messages.
    pub(super) fn decoder(&self) -> Option<&str> {
        self.decoder_alias.as_deref()
    }

    /// Returns whether the key needs no further check, because it is a valid option of another
    /// transform or predicate, or belongs to one whose options are not checked.
    pub(super) fn is_known_key(&self, key: &str) -> bool {
        key.match_indices('.').any(|(dot, _)| {
            let common_options = ["type", "predicate", "negate"];
            let (prefix, name) = key.split_at(dot + 1);
            self.known_options.get(prefix).is_some_and(|keys| {
                keys.is_none_or(|keys| keys.contains(&name) || common_options.contains(&name))
            })
        })
    }
}

fn class_of<'r>(reader: &ConfigReader<'r>, alias: &str) -> Option<&'r str> {
    reader.configured_value(&format!("transforms.{alias}.type"))
}

/// Returns whether the connector needs an event router, and no transform can be meant as one.
fn lacks_router(reader: &ConfigReader<'_>, aliases: &[String]) -> bool {
    let may_be_router = |alias: &String| {
        let resembles_router = |class: &str| {
            class.is_empty()
                || class.contains("debezium.transforms.outbox")
                || class == "EventRouter"
        };
        class_of(reader, alias).is_none_or(resembles_router)
    };
    let is_list_read =
        !reader.is_hidden("transforms") && !reader.text("transforms").is_some_and(is_quoted);
    is_list_read && !is_router_optional(reader) && !aliases.iter().any(may_be_router)
}

fn refuse_without_router(reader: &mut ConfigReader<'_>, aliases: &[String]) {
    let unlisted = reader.raw().iter().find_map(|(key, entry)| {
        let alias = key.strip_prefix("transforms.")?.strip_suffix(".type")?;
        (entry.text().trim() == EVENT_ROUTER).then_some(alias)
    });

    let router = unlisted.unwrap_or("outbox");
    let mut list = vec![router];
    let is_kept = |alias: &&str| *alias != router && class_of(reader, alias) != Some(UNWRAP);
    list.extend(aliases.iter().map(String::as_str).filter(is_kept));
    let mut lines = format!("transforms={}", list.join(","));
    if unlisted.is_none() {
        lines += &format!(" and transforms.outbox.type={EVENT_ROUTER}");
    }

    let message = "no outbox event router is configured, and outboxd sends neither Debezium's change events nor flat rows";
    let remedy = format!(
        "adding the router changes the topic, key and value for existing consumers, so keep this connector on \
         Debezium or, if they can change, set {lines}"
    );
    reader.problem("transforms", message, remedy);
}

/// Refuses an `ExtractNewRecordState` that applies to the outbox and follows no event router.
fn refuse_unwrapping(reader: &mut ConfigReader<'_>, alias: &str, aliases: &[String]) {
    if !aliases
        .iter()
        .any(|alias| class_of(reader, alias) == Some(EVENT_ROUTER))
    {
        return refuse_without_router(reader, aliases);
    }

    let message = "this transform runs before the event router, which would skip every event because unwrapped records are no longer change events";
    let remedy =
        format!("remove {alias} from transforms, or restrict it to other tables with a predicate");
    reader.problem(&format!("transforms.{alias}.type"), message, remedy);
}

/// Checks that messages are decoded only once, and before the router.
fn check_decoder_position(
    reader: &mut ConfigReader<'_>,
    key: &str,
    is_first: bool,
    is_before_router: bool,
) -> bool {
    if !is_before_router {
        let message = "this transform runs after the event router, which would skip logical decoding messages";
        reader.problem(
            key,
            message,
            "list it before the event router in transforms",
        );
    } else if !is_first {
        let message = "an earlier transform already parses logical decoding messages";
        reader.problem(key, message, "keep only one of these transforms");
    }
    is_first && is_before_router
}

fn read_insert_header(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<Action> {
    let name = reader.required(&full_key("header"), "specify the header name");
    let literal = reader.required(&full_key("value.literal"), "specify the header value");
    Some(Action::InsertHeader {
        name: name?.into(),
        literal: literal?.into(),
    })
}

fn read_drop_headers(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<Action> {
    let names = reader.required(&full_key("headers"), "specify the header names")?;
    let names: Arc<[String]> = names
        .split(',')
        .map(|name| name.trim().to_owned())
        .collect();
    Some(Action::DropHeaders(names))
}

fn read_metadata(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<SchemaMetadata> {
    let (name, version) = (full_key("schema.name"), full_key("schema.version"));
    if reader.text(&version).is_none() {
        reader.required(&name, "specify the schema's name, or set schema.version")?;
    }
    Some(SchemaMetadata {
        name: reader.text(&name).map(Arc::from),
        version: match reader.text(&version) {
            Some(_) => {
                Some(reader.parse_with(&version, "specify an integer", str::parse::<i32>)?)
            }
            None => None,
        },
    })
}

fn read_regex_router(
    reader: &mut ConfigReader<'_>,
    full_key: &dyn Fn(&str) -> String,
) -> Option<Action> {
    let (regex, replacement) = (full_key("regex"), full_key("replacement"));
    let pattern = reader.required(&regex, "specify a Java regular expression");
    // The replacement is required, because a topic name cannot be empty.
    let template = reader.required(
        &replacement,
        "specify the new topic name, referring to capture groups as $1 or ${name}",
    );
    match TopicRoute::new(pattern?, template?) {
        Ok(route) => Some(Action::Reroute(Box::new(route))),
        Err(TopicRouteError::Regex(error)) => {
            reader.report_invalid(&regex, &error, "specify a Java regular expression");
            None
        }
        Err(TopicRouteError::Replacement(error)) => {
            reader.report_invalid(
                &replacement,
                &error,
                "refer to capture groups as ${name} or $1",
            );
            None
        }
    }
}

/// Returns whether the file configures records with outboxd's own options, so that the event router
/// is optional.
pub(super) fn is_router_optional(reader: &ConfigReader<'_>) -> bool {
    let names = reader.raw().iter().map(|(name, _)| name);
    let mut names = names.filter(|name| MessageOptions::is_option(name));
    let mut present = [MODE, MessageOptions::EXCHANGE].into_iter();
    present.any(|name| reader.configured_value(name).is_some())
        || names.any(|name| reader.text(name).is_some())
}
