//! A text that differs between configurations which can route an event differently.
//!
//! Its digest is stored and compared across releases, so the text of a configuration must not change.

use super::{
    ChainStep, Condition, MessageOptions, Predicate, RouterSettings, RoutingKey, Transform,
    TransformChain,
};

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

impl TransformChain {
    /// Returns a line for each step that moves or drops records.
    pub(crate) fn signature(&self) -> String {
        let router = self.router_index().filter(|_| self.has_router());
        let lines = self.steps.iter().enumerate().filter_map(|(index, step)| {
            let gets_events = router.is_some_and(|router| index > router);
            let action = match &step.transform {
                Transform::Rename(route) => {
                    format!("{} {}", route.regex.as_str(), route.replacement_text)
                }
                Transform::Map(map) => map.signature(),
                Transform::Filter => "drop".to_owned(),
                _ if gets_events && step.drops_nulls() => "drop null".to_owned(),
                // Stored signatures omit the transforms that may leave a router's events alone.
                Transform::Reshape(reshape)
                    if router.is_some() && (reshape.is_unwrap() || !gets_every_value(step)) =>
                {
                    return None;
                }
                Transform::Reshape(reshape) if reshape.changes_topic() => reshape.signature(),
                _ => return None,
            };
            let condition = step.condition.as_ref().map(Condition::signature);
            Some(action + &condition.unwrap_or_default())
        });
        Vec::from_iter(lines).join("\n")
    }
}

/// Returns whether a step applies to every record whose value is not null.
fn gets_every_value(step: &ChainStep) -> bool {
    step.condition.as_ref().is_none_or(|condition| {
        condition.negated && matches!(condition.predicate, Predicate::RecordIsTombstone)
    })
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
