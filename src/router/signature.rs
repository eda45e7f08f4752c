//! A text that differs between configurations which can route an event differently.
//!
//! Its digest is stored and compared across releases, so the text of a configuration must not change.

use super::{Action, Condition, MessageOptions, Predicate, RouterSettings, RoutingKey, Step};

impl RouterSettings {
    pub(crate) fn signature(&self) -> String {
        let column = self.part_columns().route.map(|(name, _)| name);
        let (regex, topic) = (self.route.regex.as_str(), self.topic_pattern());
        let message = self.message();
        let routing_key = match &message.routing_key {
            None => String::new(),
            Some(RoutingKey::Constant(key)) => format!(" '{key}'"),
            Some(RoutingKey::Topic) => " topic".to_owned(),
            Some(RoutingKey::RecordKey) => " key".to_owned(),
            Some(RoutingKey::Computed) => (message.expression(MessageOptions::ROUTING_KEY))
                .map_or_else(String::new, |it| format!(" {it}")),
        };
        format!(
            "{} {regex} {topic}{routing_key}",
            column.unwrap_or_default()
        )
    }
}

impl Step {
    /// Returns `None` for a step that neither moves nor drops a record.
    pub(super) fn signature(&self) -> Option<String> {
        let action = match &self.action {
            Action::Reroute(route) => {
                format!("{} {}", route.regex.as_str(), route.replacement_text)
            }
            Action::Map(map) => map.signature(),
            Action::Drop => "drop".to_owned(),
            Action::DropNull => "drop null".to_owned(),
            Action::InsertHeader { .. }
            | Action::DropHeaders(_)
            | Action::DecodeMessage
            | Action::Unwrap
            | Action::Unknown(_) => return None,
        };
        let condition = self.condition.as_ref().map(Condition::signature);
        Some(action + &condition.unwrap_or_default())
    }
}

impl Condition {
    fn signature(&self) -> String {
        let conjunction = if self.negated { "unless" } else { "if" };
        let (subject, operand) = match &self.predicate {
            Predicate::TopicNameMatches(pattern) => ("topic", pattern.as_str()),
            Predicate::HasHeaderKey(name) => ("header", name.as_str()),
            Predicate::RecordIsTombstone => ("value", "null"),
        };
        format!(" {conjunction} {subject} {operand}")
    }
}
