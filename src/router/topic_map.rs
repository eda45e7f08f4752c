//! Topic overrides that are applied after routing (`outboxd.topic.map`).

use std::collections::HashMap;
use std::sync::Arc;

use crate::model::{InvalidName, Naming, TopicName};

/// A mapping from routed topics to destination topics, applied after all transforms. Intended for
/// brokers that offer only one or a few topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMap {
    exact: HashMap<String, Arc<str>>,
    fallback: Option<Arc<str>>,
}

/// An error parsing a topic map.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum TopicMapError {
    /// An entry has no `=`.
    #[error("invalid entry {0:?}: expected two topic names separated by '='")]
    NoPair(String),
    /// A topic is mapped twice.
    #[error("{0:?} is mapped twice")]
    Twice(String),
    /// A destination is not a valid topic name.
    #[error(transparent)]
    Name(#[from] InvalidName),
}

impl TopicMap {
    /// Creates a map that sends all events to `topic`.
    pub fn to_one(topic: TopicName) -> Self {
        Self {
            exact: HashMap::new(),
            fallback: Some(topic.as_str().into()),
        }
    }

    /// Returns the entries in a fixed order.
    pub(super) fn signature(&self) -> String {
        let entries = self.exact.iter().map(|(from, to)| format!("{from}={to}"));
        let mut entries: Vec<String> = entries.collect();
        entries.sort();
        entries.extend(self.fallback.as_deref().map(str::to_owned));
        entries.join(",")
    }

    /// Returns the topic that receives all events, if there is one.
    pub(super) fn only_topic(&self) -> Option<&str> {
        self.fallback.as_deref().filter(|_| self.exact.is_empty())
    }

    /// Parses comma-separated `routed=topic` pairs. `*` matches every topic that is not listed.
    ///
    /// # Errors
    /// Returns an error if an entry is malformed or duplicated, or a topic name is invalid.
    #[cfg(test)]
    pub fn parse(text: &str) -> Result<Self, TopicMapError> {
        Self::parse_with(text, Naming::Kafka)
    }

    /// Like [`parse`](Self::parse), with these rules for the destinations.
    pub(crate) fn parse_with(text: &str, naming: Naming) -> Result<Self, TopicMapError> {
        let mut map = Self {
            exact: HashMap::new(),
            fallback: None,
        };
        for pair in text
            .split(',')
            .map(str::trim)
            .filter(|entry| !entry.is_empty())
        {
            let (routed_topic, topic) = pair
                .split_once('=')
                .ok_or_else(|| TopicMapError::NoPair(pair.to_owned()))?;
            let topic: Arc<str> = naming.topic(topic.trim())?.as_str().into();
            let previous = match routed_topic.trim() {
                "*" => map.fallback.replace(topic),
                routed_topic => map.exact.insert(routed_topic.to_owned(), topic),
            };
            if previous.is_some() {
                return Err(TopicMapError::Twice(routed_topic.trim().to_owned()));
            }
        }
        Ok(map)
    }

    /// Returns the destination for a routed topic, or `None` if the topic is not mapped.
    pub(super) fn get(&self, routed_topic: &str) -> Option<&str> {
        let destination = self.exact.get(routed_topic).or(self.fallback.as_ref());
        destination.map(|topic| &**topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_topics_fall_back_to_the_wildcard() {
        let map = TopicMap::parse("claim.events=claims, order.events = orders,*=rest").unwrap();
        assert_eq!(map.get("claim.events"), Some("claims"));
        assert_eq!(map.get("order.events"), Some("orders"));
        assert_eq!(map.get("else"), Some("rest"));
        let partial = TopicMap::parse("a=b").unwrap();
        assert_eq!(partial.get("else"), None);
    }

    #[test]
    fn invalid_maps_are_rejected() {
        for (text, expected) in [
            ("a", "expected two topic names"),
            ("a=b,a=c", "mapped twice"),
            ("*=b,*=c", "mapped twice"),
            ("a=b c", "a topic name"),
            ("a=", "a topic name"),
        ] {
            let message = TopicMap::parse(text).unwrap_err().to_string();
            assert!(message.contains(expected), "{text}: {message}");
        }
    }
}
