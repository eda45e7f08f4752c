//! Parses the connector's transform chain.

pub(super) mod aliases;
mod classes;
mod conditions;
mod reshape;

use std::collections::HashMap;
use std::sync::Arc;

use aliases::read_aliases;
use classes::{
    ACTIVATE_TRACING, DECODE_MESSAGE, EVENT_ROUTER, KnownOptions, ListedTransform, SCRIPTED_FILTER,
    SCRIPTED_ROUTER,
};
use conditions::{predicates, read_condition, read_flag, read_topic_regex};
pub(super) use reshape::unwrap;

use super::options::{OptionRow, Section};
use super::own_mapping::{has_message_options, is_router_optional};
use super::reader::ConfigReader;
use super::text::is_quoted;
use crate::convert::{Expansion, NullMembers};
use crate::router::{ChainError, ChainStep, Condition, Transform, TransformChain, ValueKind};

/// The options that every transform has.
const COMMON_OPTIONS: [&str; 3] = ["type", "predicate", "negate"];

/// The options of `ActivateTracingSpan`, which the event router has too.
pub(super) const TRACING_KEYS: [&str; 4] = [
    "tracing.span.context.field",
    "tracing.operation.name",
    "tracing.with.context.field.only",
    "tracing.span.context.format",
];

/// The reason that an [unused router option](Transforms::is_unused_router_option) has no effect.
pub(super) const NO_ROUTER: &str = "no event router is listed in transforms";

/// The connector's `transforms`, of which at most one is an outbox event router.
#[derive(Debug)]
pub(super) struct Transforms {
    router_alias: Option<String>,
    /// The alias of the transform that converts logical decoding messages to events.
    decoder_alias: Option<String>,
    /// The alias and condition of `ActivateTracingSpan`.
    tracing: Option<(String, Option<Condition>)>,
    chain: TransformChain,
    /// Whether every transform was read without a problem.
    is_complete: bool,
    /// The key prefix and accepted options of each remaining transform and predicate. `None` skips
    /// the option check, for example because the whole transform was rejected.
    known_options: HashMap<String, KnownOptions>,
}

impl Transforms {
    /// Reads the transforms in their order.
    pub(super) fn read(reader: &mut ConfigReader<'_>) -> Self {
        let mut known_options = Vec::new();
        let predicates = predicates(reader, &mut known_options);
        let aliases = read_aliases(reader, "transforms");
        let expects_router = expects_router(reader, &aliases);

        let mut transforms = Self {
            router_alias: None,
            decoder_alias: None,
            tracing: None,
            chain: TransformChain::new(Vec::new()),
            is_complete: true,
            known_options: known_options.into_iter().collect(),
        };
        for alias in &aliases {
            let condition = read_condition(reader, &format!("transforms.{alias}"), &predicates);
            transforms.read_step(reader, alias, condition, expects_router);
        }

        if expects_router && transforms.router_alias.is_none() {
            transforms.chain.steps.push(Transform::Route.into());
        }
        if transforms.sends_changes() && has_message_options(reader) {
            let message = "these transforms take the change event apart before the outboxd.message options can apply";
            let remedy =
                format!("list a transform of type {EVENT_ROUTER} first, or remove those options");
            reader.problem("transforms", message, remedy);
        }
        transforms
    }

    /// Appends a transform to the chain. `condition` is `None` if it was reported as invalid.
    fn read_step(
        &mut self,
        reader: &mut ConfigReader<'_>,
        alias: &str,
        mut condition: Option<Option<Condition>>,
        is_beside_router: bool,
    ) {
        let prefix = format!("transforms.{alias}.");
        let class_key = format!("{prefix}type");
        let class = reader.required(&class_key, &format!("set {class_key}={EVENT_ROUTER}"));
        let class = class.map(reshape::canonical_class);

        if let (Some(SCRIPTED_FILTER | SCRIPTED_ROUTER), Some(None)) = (class, &condition) {
            condition = read_topic_regex(reader, &format!("{prefix}topic.regex"));
        }
        self.is_complete &= condition.is_some();
        let has_predicate = !matches!(condition, Some(None));
        let condition = condition.flatten();

        if class == Some(DECODE_MESSAGE) && self.decoder_alias.replace(alias.to_owned()).is_some() {
            let message = "an earlier transform already parses logical decoding messages";
            reader.problem(&class_key, message, "keep only one of these transforms");
        }

        let (transform, keys) = match class {
            None => (None, None),
            // The router's options are in the option table.
            Some(EVENT_ROUTER) if self.router_alias.is_none() => {
                self.router_alias = Some(alias.to_owned());
                let router = ChainStep::new(alias, Transform::Route, condition);
                self.chain.steps.push(router);
                return;
            }
            Some(EVENT_ROUTER) => {
                let message = "more than one outbox event router is listed";
                reader.problem("transforms", message, "keep only one of them");
                (None, None)
            }
            // Trace contexts are read from the row, so a predicate cannot test the routed record.
            Some(ACTIVATE_TRACING)
                if self.tracing.is_none() && (self.router_alias.is_none() || !has_predicate) =>
            {
                self.known_options.insert(prefix, Some(&TRACING_KEYS[..]));
                self.tracing = Some((alias.to_owned(), condition));
                return;
            }
            Some(class) => {
                let listed = ListedTransform {
                    alias,
                    class,
                    has_predicate,
                    is_beside_router,
                };
                listed.read(reader)
            }
        };

        self.known_options.insert(prefix, keys);
        self.is_complete &= transform.is_some();
        let step = transform.map(|transform| ChainStep::new(alias, transform, condition));
        self.chain.steps.extend(step);
    }

    /// Returns whether no change can reach an event router, so that all are sent as change records.
    pub(super) fn sends_changes(&self) -> bool {
        !self.chain.has_router()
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
        if self.is_complete
            && let Some(topic) = topic_prefix.map(TransformChain::message_topic)
            && let Some(problem) = self.find_message_problem(alias, &topic)
        {
            let remedy = "list it directly before the event router in transforms, correct the predicate, or remove the transform";
            reader.problem(&format!("transforms.{alias}.type"), problem, remedy);
            return None;
        }

        Some(Expansion {
            null_members: match includes_nulls {
                true => NullMembers::OptionalBytes,
                false => NullMembers::Ignore,
            },
            ..Expansion::default()
        })
    }

    /// Returns why the messages that `decoder` is meant for cannot be routed.
    fn find_message_problem(&self, decoder: &str, topic: &str) -> Option<String> {
        let message = match self.chain.predict_any(topic, ValueKind::Message) {
            Ok(message) => message,
            Err(error) => return Some(error.to_string()),
        };

        if let Some(alias) = message.unsupported {
            Some(ChainError::Unknown(alias).to_string())
        } else if !message.is_routed {
            Some(format!(
                "no logical decoding messages would be delivered, because no event router follows {decoder}, or \
                 the predicate of {decoder} or of the event router excludes topic {topic}"
            ))
        } else if message.needs_envelope {
            Some(format!(
                "a transform before the event router works on the keys or values of topic {topic}, which is not \
                 supported for logical decoding messages"
            ))
        } else {
            None
        }
    }

    /// Returns the transform chain, or `None` if a problem was reported for any transform.
    pub(super) fn chain(&self) -> Option<Arc<TransformChain>> {
        self.is_complete.then(|| Arc::new(self.chain.clone()))
    }

    /// Returns the alias of the transform that decodes logical decoding messages.
    pub(super) fn decoder(&self) -> Option<&str> {
        self.decoder_alias.as_deref()
    }

    /// Returns whether this is the router's option, in a valid file that builds its events without one.
    pub(super) fn is_unused_router_option(&self, option: &OptionRow) -> bool {
        let has_no_router = self.is_complete && self.router_alias.is_none();
        has_no_router && option.section == Section::Router
    }

    /// Returns whether the key needs no further check, because it is a valid option of another
    /// transform or predicate, or belongs to one whose options are not checked.
    pub(super) fn is_known_key(&self, key: &str) -> bool {
        let mut owners = self.find_owners(key);
        owners.any(|(keys, name)| {
            keys.is_none_or(|keys| keys.contains(&name) || COMMON_OPTIONS.contains(&name))
        })
    }

    /// Returns whether the key belongs to a transform or predicate whose options are not checked.
    pub(super) fn is_unchecked_key(&self, key: &str) -> bool {
        let mut owners = self.find_owners(key);
        owners.any(|(keys, name)| keys.is_none() && !COMMON_OPTIONS.contains(&name))
    }

    /// Returns the options of each transform or predicate whose prefix the key has, and the rest of the key.
    fn find_owners<'k>(&self, key: &'k str) -> impl Iterator<Item = (KnownOptions, &'k str)> {
        key.match_indices('.').filter_map(|(dot, _)| {
            let (prefix, name) = key.split_at(dot + 1);
            Some((*self.known_options.get(prefix)?, name))
        })
    }
}

fn class_of<'r>(reader: &ConfigReader<'r>, alias: &str) -> Option<&'r str> {
    reader.configured_value(&format!("transforms.{alias}.type"))
}

/// Returns whether the file implies an event router, or a transform can be meant as one.
fn expects_router(reader: &ConfigReader<'_>, aliases: &[String]) -> bool {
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
    !is_list_read || is_router_optional(reader) || aliases.iter().any(may_be_router)
}
