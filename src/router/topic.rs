//! Regex-based mapping from route values to topic names.

use super::{MessageOptions, RouteError};
use crate::model::{
    Case, JavaPattern, JavaReplacement, MatchError, Naming, PatternError, ReplacementError,
    TopicName,
};

/// Debezium's default for `route.topic.regex`.
const DEFAULT_REGEX: &str = "(?<routedByValue>.*)";
/// Debezium's default for `route.topic.replacement`.
const DEFAULT_REPLACEMENT: &str = "outbox.event.${routedByValue}";
/// The maximum number of characters of a topic name to include in an error message.
const MAX_DISPLAY_CHARS: usize = 80;

/// A mapping from route values to topics. Equivalent to Kafka's
/// `org.apache.kafka.connect.transforms.RegexRouter`, which Debezium's event router uses.
#[derive(Debug, Clone)]
pub struct TopicRoute {
    pub(super) regex: JavaPattern,
    replacement: JavaReplacement,
    /// The replacement as configured, for display.
    pub(super) replacement_text: String,
}

/// An invalid topic pattern or replacement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicRouteError {
    #[error("invalid route.topic.regex: {0}")]
    Regex(PatternError),
    /// The replacement is not valid for the pattern.
    #[error("invalid route.topic.replacement: {0}")]
    Replacement(ReplacementError),
}

impl TopicRoute {
    /// Creates a route from `route.topic.regex` and `route.topic.replacement`.
    ///
    /// # Errors
    /// Returns an error if the pattern or the replacement is malformed, or if the replacement
    /// refers to a group that is not in the pattern.
    pub fn new(regex: &str, replacement: &str) -> Result<Self, TopicRouteError> {
        let regex = JavaPattern::new(regex, Case::Sensitive).map_err(TopicRouteError::Regex)?;
        let replacement_text = replacement.to_owned();
        let replacement =
            JavaReplacement::parse(replacement, &regex).map_err(TopicRouteError::Replacement)?;
        Ok(Self {
            regex,
            replacement,
            replacement_text,
        })
    }

    /// Returns the topic for a route value. The message options' topic replaces the pattern.
    pub(crate) fn topic_for(
        &self,
        message: &MessageOptions,
        route_value: &str,
    ) -> Result<TopicName, RouteError> {
        let name = match &message.topic {
            Some(template) => template.render(route_value),
            None => self.rename(route_value).map_err(RouteError::Regex)?,
        };
        validate(message.naming, name)
    }

    /// Returns the text that [`Self::topic_for`] fills in.
    pub(crate) fn topic_pattern(&self, message: &MessageOptions) -> String {
        let template = message.topic.as_ref();
        template.map_or_else(|| self.replacement_text.clone(), ToString::to_string)
    }

    /// Returns the replacement if the pattern matches the entire name, or the unchanged name
    /// otherwise. Does not validate the result.
    ///
    /// # Errors
    /// Returns an error if matching fails.
    pub(super) fn rename(&self, name: &str) -> Result<String, MatchError> {
        let replaced = self.regex.replace_whole(name, &self.replacement)?;
        Ok(replaced.unwrap_or_else(|| name.to_owned()))
    }
}

impl Default for TopicRoute {
    fn default() -> Self {
        Self::new(DEFAULT_REGEX, DEFAULT_REPLACEMENT)
            .expect("the default pattern and replacement are valid")
    }
}

pub(super) fn validate(naming: Naming, name: String) -> Result<TopicName, RouteError> {
    naming
        .topic(name.as_str())
        .map_err(|error| RouteError::InvalidTopic {
            shown: escape_and_truncate(&name),
            rule: error.to_string(),
        })
}

fn escape_and_truncate(topic: &str) -> String {
    let mut escaped: String = topic
        .chars()
        .take(MAX_DISPLAY_CHARS)
        .flat_map(char::escape_debug)
        .collect();
    if topic.chars().nth(MAX_DISPLAY_CHARS).is_some() {
        escaped.push('…');
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(regex: &str, replacement: &str, route_value: &str) -> String {
        let route = TopicRoute::new(regex, replacement).unwrap();
        route
            .topic_for(&MessageOptions::default(), route_value)
            .unwrap()
            .as_str()
            .to_owned()
    }

    #[test]
    fn default_route_prefixes_the_value() {
        let route = TopicRoute::default();
        assert_eq!(
            route
                .topic_for(&MessageOptions::default(), "Order")
                .unwrap()
                .as_str(),
            "outbox.event.Order"
        );
        assert_eq!(
            route
                .topic_for(&MessageOptions::default(), "")
                .unwrap()
                .as_str(),
            "outbox.event."
        );
    }

    /// Based on the Debezium recordings for `route.topic.*`.
    #[test]
    fn topic_names_match_debezium() {
        let named_group = "(?<routedByValue>.*)";
        for (regex, replacement, route_value, expected) in [
            (
                named_group,
                "claims.${routedByValue}.events",
                "claim",
                "claims.claim.events",
            ),
            (
                named_group,
                "E.${routedByValue}",
                "my.agg-x_1",
                "E.my.agg-x_1",
            ),
            (named_group, "all.events", "policy", "all.events"),
            ("(.*)-(.*)", "$2.$1", "a-b", "b.a"),
            ("(.*)-(.*)", "$2.$1", "a-b-c", "c.a-b"),
            ("(.*)-(.*)", "$2.$1", "nodash", "nodash"),
            (
                "(?:v[0-9]+_)?(?<name>[a-z]+).*",
                "t.${name}",
                "v12_claim",
                "t.claim",
            ),
            (
                "(?:v[0-9]+_)?(?<name>[a-z]+).*",
                "t.${name}",
                "policy9",
                "t.policy",
            ),
            (
                "(?:v[0-9]+_)?(?<name>[a-z]+).*",
                "t.${name}",
                "UPPER",
                "UPPER",
            ),
            ("(.*)", r"a\.b-$0-$1", "claim", "a.b-claim-claim"),
            ("cla", "x", "claim", "claim"),
        ] {
            assert_eq!(
                topic(regex, replacement, route_value),
                expected,
                "{regex} {replacement} {route_value}"
            );
        }
    }

    #[test]
    fn invalid_topic_is_escaped_and_truncated_in_error() {
        let route = TopicRoute::default();
        let error = route
            .topic_for(&MessageOptions::default(), "has space")
            .unwrap_err()
            .to_string();
        assert!(error.contains("\"outbox.event.has space\""), "{error}");
        // `.` does not match a line break, so the value itself becomes the topic.
        let error = route
            .topic_for(&MessageOptions::default(), "a\nb")
            .unwrap_err()
            .to_string();
        assert!(error.contains("\"a\\nb\""), "{error}");
        let error = route
            .topic_for(&MessageOptions::default(), &"x".repeat(500))
            .unwrap_err()
            .to_string();
        assert!(error.contains('…') && error.len() < 400, "{error}");
    }

    #[test]
    fn replacement_must_refer_to_existing_groups() {
        let error = TopicRoute::new("(.*)", "x.${routedByValue}")
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with(
                "invalid route.topic.replacement: the pattern has no group named 'routedByValue'"
            ),
            "{error}"
        );
        let error = TopicRoute::new("(", "x").unwrap_err().to_string();
        assert!(
            error.starts_with("invalid route.topic.regex: unclosed group"),
            "{error}"
        );
    }
}
