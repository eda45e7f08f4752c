//! The effect of transforms and predicates on trace headers.

use super::{Action, Chain, Condition, Step, TransformRecord};

impl Chain {
    /// Restricts tracing to the events that match the predicate of `ActivateTracingSpan`.
    pub(crate) fn set_tracing_condition(&mut self, condition: Option<Condition>) {
        self.tracing = condition;
    }

    /// Returns whether the events that enter the transforms with this topic are traced.
    pub(crate) fn is_traced(&self, source_topic: String) -> bool {
        let record = TransformRecord::bare(source_topic);
        let is_match = |condition: &Condition| condition.matches(&record).unwrap_or_default();
        self.tracing.as_ref().is_none_or(is_match)
    }

    /// Returns whether a transform after the router removes this header from every record.
    pub(crate) fn always_drops(&self, header: &str) -> bool {
        self.after.iter().any(|step| match step {
            Step {
                action: Action::DropHeaders(names),
                condition: None,
            } => names.iter().any(|name| name == header),
            _ => false,
        })
    }
}
