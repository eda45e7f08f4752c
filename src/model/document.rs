//! The configured mapping of JSON documents: property paths, conditions and assignments.
//!
//! Unlike the SQL of a table's mapping, these are parsed completely. A document has no schema
//! against which a server could validate them, and a patch takes values instead of SQL.

mod condition;
mod lexer;
mod operand;
mod parser;
mod path;
#[cfg(test)]
mod tests;

pub(crate) use condition::DocumentCondition;
pub(crate) use operand::{Clock, Operand, PropertyAssignment};
pub(crate) use path::PropertyPath;

/// The options that describe a container's events. What is not set follows the conventional names.
#[derive(Debug, Clone, Default)]
pub(crate) struct DocumentOptions {
    /// The documents that are events, unless one property and one text identify them.
    pub(crate) events: Option<DocumentCondition>,
    /// The states of an event, if `outboxd.poll.pending` is set.
    pub(crate) states: Option<DocumentStates>,
    /// The condition under which a pending event can be sent now (`outboxd.poll.due`).
    pub(crate) due: Option<DocumentCondition>,
    /// The events that are not reported as stranded (`outboxd.poll.ignored`).
    pub(crate) ignored: Option<DocumentCondition>,
    /// The property that defines the delivery order (`outboxd.poll.order.by`).
    pub(crate) order_by: Option<PropertyPath>,
    /// The property that holds the payload.
    pub(crate) payload: Option<PropertyPath>,
}

/// The states of an event and the transition between them.
#[derive(Debug, Clone)]
pub(crate) struct DocumentStates {
    pub(crate) pending: DocumentCondition,
    pub(crate) delivered: DocumentCondition,
    pub(crate) on_delivered: Vec<PropertyAssignment>,
}

impl DocumentStates {
    /// Combines the options. Returns `None` if a marked event could still be pending (rule R13).
    pub(crate) fn new(
        pending: DocumentCondition,
        delivered: Option<DocumentCondition>,
        on_delivered: Vec<PropertyAssignment>,
    ) -> Option<Self> {
        let decisive = on_delivered.iter().filter(|it| pending.uses(&it.property));
        let by_mark =
            DocumentCondition::All(decisive.map(PropertyAssignment::to_condition).collect());
        pending.is_excluded_by(&on_delivered).then(|| Self {
            pending,
            delivered: delivered.unwrap_or(by_mark),
            on_delivered,
        })
    }
}
