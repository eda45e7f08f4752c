//! The mapping of a container: which documents are events, and how they record delivery.

use serde_json::{Value, json};
use time::OffsetDateTime;

use super::{OutboxOptions, PatchOperation};
use crate::model::{
    Clock, DocumentCondition, DocumentOptions, DocumentStates, MappingOptions, Operand,
    PropertyAssignment, PropertyPath,
};
use crate::source::poll::{NewRow, Rehearsal, Requirement};
use crate::source::table::{DeliveredRows, RowCondition};

/// The time of a document's last change. As the creation time, it means that documents have none.
pub(crate) const MODIFIED_AT: &str = "_ts";
/// The properties that the server adds or interprets.
pub(crate) const SYSTEM_PROPERTIES: [&str; 7] = [
    "_rid",
    "_self",
    "_etag",
    "_attachments",
    "_lsn",
    MODIFIED_AT,
    TTL,
];
pub(super) const TTL: &str = "ttl";
const LEASE_ID_PREFIX: &str = "outboxd-lease-";

/// The configured options, completed with the conventional names.
#[derive(Debug, Clone)]
pub(super) struct DocumentMapping {
    pub(super) events: DocumentCondition,
    pub(super) states: DocumentStates,
    /// Whether the states are configured, rather than those of the conventional flag.
    pub(super) has_configured_states: bool,
    due: Option<DocumentCondition>,
    ignored: Option<DocumentCondition>,
    pub(super) created: PropertyPath,
    /// The property that orders events, or `None` if they are in the order of insertion.
    pub(super) order: Option<PropertyPath>,
    pub(super) payload: Option<PropertyPath>,
    pub(super) attempts: PropertyPath,
    pub(super) error: PropertyPath,
    ttl: PropertyPath,
    /// The time to live of delivered events that have none of their own, in seconds.
    keep: Option<u32>,
}

/// The facts about a document that decide how it is patched.
#[derive(Debug, Clone, Default)]
pub(super) struct PatchTarget {
    /// The document's own time to live.
    pub(super) ttl: Option<i64>,
    /// The objects that must be created before a nested property can be set, outermost first.
    missing_parents: Vec<PropertyPath>,
}

/// Returns the condition that leaves out outboxd's own documents.
pub(super) fn exclude_leases() -> DocumentCondition {
    DocumentCondition::StartsWith(PropertyPath::new("id"), LEASE_ID_PREFIX.to_owned()).negate()
}

impl DocumentMapping {
    pub(super) fn new(options: &OutboxOptions, documents: &DocumentOptions) -> Self {
        let (names, path) = (&options.names, PropertyPath::new);
        let flag = |value: bool| DocumentCondition::equals(path(&names.published), json!(value));
        let assign = |name, operand| PropertyAssignment {
            property: path(name),
            operand,
        };
        let conventional = || DocumentStates {
            pending: flag(false),
            delivered: flag(true),
            on_delivered: vec![
                assign(&names.published, Operand::Constant(json!(true))),
                assign(&names.published_at, Operand::Clock(Clock::NOW)),
            ],
        };
        let order = documents.order_by.clone();
        let order = order.unwrap_or_else(|| path(&names.created));
        Self {
            events: match documents.events.clone() {
                Some(events) => DocumentCondition::All(vec![events, exclude_leases()]),
                None => DocumentCondition::equals(path(&names.kind), json!(names.events)),
            },
            states: documents.states.clone().unwrap_or_else(conventional),
            has_configured_states: documents.states.is_some(),
            due: documents.due.clone(),
            ignored: documents.ignored.clone(),
            created: path(&names.created),
            order: Some(order).filter(|order| order.as_str() != MODIFIED_AT),
            payload: documents.payload.clone(),
            attempts: path(&names.attempts),
            error: path(&names.error),
            ttl: path(TTL),
            keep: options.keep,
        }
    }

    /// Returns the query condition for the events that are pending, whether or not they are due.
    pub(super) fn pending_sql(&self) -> String {
        format!("{} AND {}", self.events.sql(), self.states.pending.sql())
    }

    /// Returns the query condition for the pending events that are due now.
    pub(super) fn due_sql(&self) -> String {
        match &self.due {
            Some(due) => format!("{} AND {}", self.pending_sql(), due.sql()),
            None => self.pending_sql(),
        }
    }

    /// Returns the query condition for the events that are neither pending, delivered nor ignored.
    pub(super) fn stranded_sql(&self) -> String {
        let states = [&self.states.pending, &self.states.delivered];
        let states = states.into_iter().chain(&self.ignored);
        let terms: Vec<_> = states.map(DocumentCondition::complement_sql).collect();
        format!("{} AND {}", self.events.sql(), terms.join(" AND "))
    }

    /// Returns whether an event that is not pending is ignored, or is scheduled for later.
    pub(super) fn is_set_aside(&self, event: &Value) -> bool {
        self.states.pending.will_match(event) || self.ignored.iter().any(|it| it.matches(event))
    }

    /// Returns the property by which stranded events are counted.
    pub(super) fn status_property(&self) -> Option<&PropertyPath> {
        let marks = self.states.on_delivered.iter();
        let constants = marks.filter(|it| matches!(it.operand, Operand::Constant(_)));
        constants
            .map(|it| &it.property)
            .find(|it| self.states.pending.uses(it))
    }

    /// Returns the query condition that leaves out abandoned and postponed events, if there can be
    /// any.
    pub(super) fn sendable_sql(&self) -> Option<String> {
        (self.has_configured_states || self.due.is_some())
            .then(|| format!("({} OR {})", self.states.delivered.sql(), self.due_sql()))
    }

    /// Describes the mapping for `adopt`. The worker's events must have the constants of the mark.
    pub(super) fn rehearse(&self) -> Rehearsal {
        let rows = |sql: String| RowCondition::Delivered(DeliveredRows(format!("({sql})")));
        let scheduled = |due: &DocumentCondition| {
            rows(format!(
                "{} AND {}",
                self.pending_sql(),
                due.complement_sql()
            ))
        };

        let mut requirements = Vec::new();
        let mut new_row = NewRow::Accounted;
        for PropertyAssignment { property, operand } in &self.states.on_delivered {
            if let Operand::Constant(value) = operand
                && !value.is_null()
                && *property != self.ttl
            {
                let is_marked = DocumentCondition::equals(property.clone(), value.clone());
                requirements.push(Requirement {
                    option: MappingOptions::ON_DELIVERED,
                    sql: is_marked.sql(),
                    violated: rows(is_marked.complement_sql()),
                });
                // Documents have no defaults that could show a status's first value.
                if !value.is_boolean() && self.states.pending.uses(property) {
                    new_row = NewRow::Unknown;
                }
            }
        }

        Rehearsal {
            ready: Some(rows(self.due_sql())),
            scheduled: self.due.as_ref().map(scheduled),
            ignored: self.ignored.as_ref().map(|ignored| rows(ignored.sql())),
            requirements,
            new_row,
            ..Rehearsal::default()
        }
    }

    /// Returns the properties that outboxd changes, apart from the time to live.
    pub(super) fn written_properties(&self) -> impl Iterator<Item = &PropertyPath> {
        let marks = self.states.on_delivered.iter().map(|it| &it.property);
        marks.chain([&self.attempts, &self.error])
    }

    pub(super) fn inspect(&self, document: &Value) -> PatchTarget {
        let mut missing_parents = Vec::new();
        for parent in self.written_properties().flat_map(PropertyPath::parents) {
            let is_missing = parent.find(document).is_none_or(Value::is_null);
            if is_missing && !missing_parents.contains(&parent) {
                missing_parents.push(parent);
            }
        }
        PatchTarget {
            ttl: document.get(TTL).and_then(Value::as_i64),
            missing_parents,
        }
    }

    /// Returns whether delivered events are meant to expire, but an event's own time to live takes
    /// precedence.
    pub(super) fn expires_by_retention(&self) -> bool {
        self.keep.is_some() && self.written_properties().all(|path| *path != self.ttl)
    }

    /// Returns the values that mark an event as delivered at the time `now`.
    pub(super) fn marks(&self, target: &PatchTarget, now: OffsetDateTime) -> Changes<'_> {
        let assignments = self.states.on_delivered.iter();
        let mut marks: Vec<_> = assignments
            .map(|it| (&it.property, it.value(now)))
            .collect();
        let has_ttl = target.ttl.is_some() || marks.iter().any(|(path, _)| **path == self.ttl);
        let keep = self.keep.filter(|_| !has_ttl);
        marks.extend(keep.map(|seconds| (&self.ttl, json!(seconds))));
        marks
    }
}

/// Properties and their new values.
pub(super) type Changes<'m> = Vec<(&'m PropertyPath, Value)>;

impl PatchTarget {
    /// Returns the operations that apply these changes to the document.
    pub(super) fn operations<'o>(&'o self, changes: &Changes<'o>) -> Vec<PatchOperation<'o>> {
        let is_needed = |parent: &&PropertyPath| {
            let mut paths = changes.iter();
            paths.any(|(path, _)| path.relative_to(parent).is_some())
        };
        let parents = self.missing_parents.iter().filter(is_needed);
        let parents = parents.map(|parent| (parent, json!({})));
        let all = parents.chain(changes.iter().cloned());
        all.map(|(path, value)| PatchOperation(path.as_str(), value))
            .collect()
    }
}
