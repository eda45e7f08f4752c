//! The connector's transforms, as one ordered chain in which the event router is a step.
//!
//! [`TransformChain::apply`] runs a record through the chain. `prediction` answers the questions that
//! arise before there is a row.

mod condition;
mod metadata;
mod prediction;
mod source_topic;
mod step;
mod tracing;

use std::sync::Arc;

use super::{ConnectRecord, Part, RecordHeader, Reshape, RouteError, TopicMap};
use crate::model::{Naming, TopicName};
pub use condition::{Condition, Predicate};
pub(crate) use metadata::SetSchemaMetadata;
pub(crate) use prediction::Prediction;
pub use step::ChainError;
pub(crate) use step::{ChainStep, Transform, TransformError, message_value};

/// The transforms in the order in which they apply (`transforms`). The steps cache what they derive
/// from topics and schemas, so each table has its own copy.
#[derive(Debug, Clone)]
pub(crate) struct TransformChain {
    pub(crate) steps: Vec<ChainStep>,
    /// The headers with which a table's changes enter the chain, without their values.
    context_headers: Vec<RecordHeader>,
    /// The rules for the final topic name.
    naming: Naming,
    /// The condition under which trace contexts are read.
    tracing: Option<Condition>,
}

/// The event router alone.
impl Default for TransformChain {
    fn default() -> Self {
        Self::new(vec![Transform::Route.into()])
    }
}

impl TransformChain {
    pub(crate) fn new(steps: Vec<ChainStep>) -> Self {
        Self {
            steps,
            context_headers: Vec::new(),
            naming: Naming::default(),
            tracing: None,
        }
    }

    /// Returns a copy of the chain with `map` as its last step.
    pub(crate) fn with_topic_map(&self, map: TopicMap) -> Self {
        let mut chain = self.clone();
        chain.steps.push(Transform::Map(Arc::new(map)).into());
        chain
    }

    pub(crate) fn set_context_headers(&mut self, names: &[&str]) {
        let headers = names
            .iter()
            .map(|name| RecordHeader::new(*name, Part::NULL));
        self.context_headers = headers.collect();
    }

    /// Makes the transforms that would read a change's record before the router unsupported, for a source
    /// whose envelope outboxd does not build.
    pub(crate) fn withhold_envelopes(&mut self) {
        let count = self.router_index().unwrap_or_default();
        for step in self.steps.iter_mut().take(count) {
            match &step.transform {
                // It keeps its table from the router, which is refused in itself.
                Transform::Reshape(reshape) if reshape.is_unwrap() => {}
                Transform::Reshape(_) | Transform::SetMetadata(_) => {
                    step.transform = Transform::Unsupported
                }
                _ => {}
            }
        }
    }

    pub(crate) fn set_naming(&mut self, naming: Naming) {
        self.naming = naming;
    }

    /// Transforms a record. `route` is the event router's work on a change envelope.
    ///
    /// Returns the topic before `outboxd.topic.map`, or `None` if the record is dropped.
    ///
    /// # Errors
    /// Fails if a transform rejects the record, or an unsupported one applies to it.
    pub(crate) fn apply<E: From<TransformError>>(
        &mut self,
        record: &mut ConnectRecord,
        mut route: impl FnMut(&mut ConnectRecord) -> Result<(), E>,
    ) -> Result<Option<Arc<str>>, E> {
        let mut unmapped_topic = None;
        for step in &mut self.steps {
            if matches!(step.transform, Transform::Map(_)) && unmapped_topic.is_none() {
                unmapped_topic = Some(Arc::clone(&record.topic));
            }
            if step.applies_to(record)? && !step.apply(record, &mut route)? {
                return Ok(None);
            }
        }
        Ok(unmapped_topic.or_else(|| Some(Arc::clone(&record.topic))))
    }

    /// Validates the topic that a record has after all transforms.
    ///
    /// # Errors
    /// Returns an error if the sink would reject the name.
    pub(crate) fn destination(&self, topic: String) -> Result<TopicName, RouteError> {
        super::topic::validate(self.naming, topic)
    }

    /// Describes the topics that records reach if the router, or else the source, sends them to `route`.
    pub(crate) fn describe_topics(&self, route: &str) -> String {
        let noun = self.naming.noun();
        let mut steps = self.steps_after_router().iter().rev();
        let moved = steps.find_map(|step| match &step.transform {
            Transform::Map(map) => Some(match map.only_topic() {
                Some(topic) => format!("{noun} {topic}"),
                None => format!("{noun}s mapped from {route} by outboxd.topic.map"),
            }),
            Transform::Rename(_) => Some(format!("{noun}s renamed from {route} by RegexRouter")),
            Transform::Reshape(reshape) if reshape.changes_topic() => {
                Some(format!("{noun}s chosen by transform {}", step.alias))
            }
            _ => None,
        });

        moved.unwrap_or_else(|| match route {
            "" => format!("the default {noun}"),
            route => format!("{noun}s {route}"),
        })
    }

    /// Returns whether the chain contains only an unconditional router and message decoding.
    pub(crate) fn is_router_only(&self) -> bool {
        let is_plain = |step: &ChainStep| match step.transform {
            Transform::Route => step.condition.is_none(),
            Transform::DecodeMessage => true,
            _ => false,
        };
        self.router_index().is_some() && self.steps.iter().all(is_plain)
    }

    /// Returns whether logical decoding messages become events.
    pub(crate) fn decodes_messages(&self) -> bool {
        (self.transforms()).any(|it| matches!(it, Transform::DecodeMessage))
    }

    /// Returns whether any transform sets a schema's name or version.
    pub(crate) fn has_metadata(&self) -> bool {
        (self.transforms()).any(|it| matches!(it, Transform::SetMetadata(_)))
    }

    /// Returns the transforms that work on the fields of keys and values.
    pub(crate) fn reshapes(&self) -> impl Iterator<Item = &Reshape> {
        self.transforms().filter_map(|transform| match transform {
            Transform::Reshape(reshape) => Some(reshape),
            _ => None,
        })
    }

    /// Returns the headers of all `InsertHeader` transforms.
    pub(crate) fn inserted_headers(&self) -> impl Iterator<Item = &RecordHeader> {
        self.transforms().filter_map(|transform| match transform {
            Transform::InsertHeader(header) => Some(header),
            _ => None,
        })
    }

    /// Returns the topic of logical decoding messages before routing
    /// (`LogicalDecodingMessageMonitor`).
    pub(crate) fn message_topic(topic_prefix: &str) -> String {
        format!("{topic_prefix}.message")
    }

    pub(crate) fn router_index(&self) -> Option<usize> {
        (self.transforms()).position(|it| matches!(it, Transform::Route))
    }

    /// Returns the steps that follow the router, or all of them if no record reaches one.
    fn steps_after_router(&self) -> &[ChainStep] {
        let router = self.router_index().filter(|_| self.has_router());
        let first = router.map_or(0, |index| index + 1);
        self.steps.get(first..).unwrap_or_default()
    }

    fn transforms(&self) -> impl Iterator<Item = &Transform> {
        self.steps.iter().map(|step| &step.transform)
    }
}
