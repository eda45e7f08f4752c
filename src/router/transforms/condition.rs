//! The predicates that restrict a transform to certain records.

use crate::model::{JavaPattern, MatchError};
use crate::router::{Outline, ValueKind};

/// A predicate that may be negated (`predicate`, `negate`).
#[derive(Debug, Clone)]
pub struct Condition {
    pub predicate: Predicate,
    /// Whether the result of the predicate is inverted.
    pub negated: bool,
}

/// A Kafka Connect predicate (`org.apache.kafka.connect.transforms.predicates`).
#[derive(Debug, Clone)]
pub enum Predicate {
    /// `TopicNameMatches`: the pattern matches the entire topic name.
    TopicNameMatches(Box<JavaPattern>),
    /// `HasHeaderKey`: the record has a header with this name.
    HasHeaderKey(String),
    /// `RecordIsTombstone`: the value is null.
    RecordIsTombstone,
}

impl Condition {
    pub(crate) fn matches<'n>(
        &self,
        topic: &str,
        mut header_names: impl Iterator<Item = &'n str>,
        is_null: bool,
    ) -> Result<bool, MatchError> {
        let is_match = match &self.predicate {
            Predicate::TopicNameMatches(pattern) => pattern.matches(topic)?,
            Predicate::HasHeaderKey(wanted) => header_names.any(|name| name == wanted),
            Predicate::RecordIsTombstone => is_null,
        };
        Ok(is_match != self.negated)
    }

    /// Returns whether a record matches, or `None` if that depends on its row.
    pub(super) fn predict(&self, outline: &Outline) -> Result<Option<bool>, MatchError> {
        let is_known = match self.predicate {
            Predicate::TopicNameMatches(_) => outline.topic.is_some(),
            Predicate::HasHeaderKey(_) | Predicate::RecordIsTombstone => !outline.is_uncertain,
        };
        if !is_known {
            return Ok(None);
        }

        let topic = outline.topic.as_deref().unwrap_or_default();
        let names = outline.headers.iter().map(|header| &*header.name);
        let is_null = outline.value == ValueKind::Null;
        self.matches(topic, names, is_null).map(Some)
    }
}
