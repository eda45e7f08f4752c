//! The effect of transforms and predicates on trace headers.

use super::{Condition, Transform, TransformChain};
use crate::router::{Outline, ValueKind};

impl TransformChain {
    /// Restricts tracing to the events that match the predicate of `ActivateTracingSpan`.
    pub(crate) fn set_tracing_condition(&mut self, condition: Option<Condition>) {
        self.tracing = condition;
    }

    /// Returns whether the events that enter the transforms with this topic are traced.
    pub(crate) fn is_traced(&self, source_topic: String) -> bool {
        let record = Outline::new(&source_topic, ValueKind::Change);
        let is_match = |condition: &Condition| condition.predict(&record) == Ok(Some(true));
        self.tracing.as_ref().is_none_or(is_match)
    }

    /// Returns whether a transform after the router removes this header from every record.
    pub(crate) fn always_drops(&self, header: &str) -> bool {
        let mut steps = self.steps_after_router().iter();
        steps.any(|step| match (&step.transform, &step.condition) {
            (Transform::DropHeaders(names), None) => names.iter().any(|name| name == header),
            _ => false,
        })
    }
}
