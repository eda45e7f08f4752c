//! Kafka Connect transforms and predicates that run before and after the event router.

mod metadata;
mod source_topic;
mod tracing;

use std::sync::Arc;

use super::{RouteError, TopicMap, TopicRoute};
use crate::model::{AvroConverters, JavaPattern, MatchError, Naming, TopicName};
pub(crate) use metadata::MetadataStep;

/// The transforms around the event router, in the order they are applied (`transforms`). See
/// "Transformations" in the Kafka Connect documentation.
#[derive(Debug, Clone, Default)]
pub struct Chain {
    before: Vec<Step>,
    /// The condition under which the router itself applies.
    router: Option<Condition>,
    after: Vec<Step>,
    /// The rules for the final topic name.
    naming: Naming,
    /// Keeps the Avro converters in a released configuration. Only `compat` uses it.
    pub(crate) carried_avro: AvroConverters,
    /// The condition under which trace contexts are read.
    tracing: Option<Condition>,
    metadata: Vec<MetadataStep>,
}

/// A transform with an optional condition.
#[derive(Debug, Clone)]
pub struct Step {
    /// The transform to apply.
    pub action: Action,
    /// The condition under which the transform applies. `None` means always.
    pub condition: Option<Condition>,
}

/// The operation that a transform performs.
#[derive(Debug, Clone)]
pub enum Action {
    /// `org.apache.kafka.connect.transforms.InsertHeader`: appends a header.
    InsertHeader {
        /// The header name (`header`).
        name: Arc<str>,
        /// The header value as configured (`value.literal`).
        literal: Arc<str>,
    },
    /// `org.apache.kafka.connect.transforms.DropHeaders`: removes all headers with these names.
    DropHeaders(Arc<[String]>),
    /// `org.apache.kafka.connect.transforms.RegexRouter`: renames the topic.
    Reroute(Box<TopicRoute>),
    /// Maps the topic according to `outboxd.topic.map`. This is not a Kafka Connect transform.
    Map(Arc<TopicMap>),
    /// `io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent`: turns a
    /// logical decoding message into an event. Rows are unchanged.
    DecodeMessage,
    /// `org.apache.kafka.connect.transforms.Filter`: drops the record.
    Drop,
    /// `io.debezium.transforms.ExtractNewRecordState` after the router. There is no change event
    /// left to unwrap, so it only drops records with a null value.
    DropNull,
    /// `ExtractNewRecordState` before the router, which causes the router to skip the record.
    Unwrap,
    /// An unsupported transform, identified by its alias. It must never apply to an event.
    Unknown(Arc<str>),
}

/// The result of applying the transforms that precede the router.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PreRouteOutcome {
    /// The router processes the record.
    Router,
    /// The record bypasses the router unchanged.
    PassedOver,
    /// The record is dropped.
    Dropped,
}

/// An error applying the transforms to a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// Matching the pattern of a transform or predicate failed.
    #[error(transparent)]
    Match(#[from] MatchError),
    /// An unsupported transform applies to the record.
    #[error(
        "transform {0} is not supported, but its predicate matches outbox events; fix the predicate \
         or remove {0}"
    )]
    Unknown(Arc<str>),
}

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

/// The parts of a record that transforms can read and modify.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransformRecord<'n> {
    pub topic: String,
    /// The headers, in order.
    pub headers: Vec<TransformHeader<'n>>,
    /// Whether the value is null.
    pub is_tombstone: bool,
    /// Whether the router treats the record as an event. True for rows and decoded messages.
    pub is_event: bool,
}

/// A record header as seen by the transforms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransformHeader<'n> {
    pub name: &'n str,
    /// The source of the header's value.
    pub source: HeaderSource<'n>,
}

/// The source of a header's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeaderSource<'n> {
    /// The header at this index in the original record.
    Given(usize),
    /// The literal of a transform.
    Literal(&'n str),
}

impl TransformRecord<'_> {
    /// Creates a record that is not a row, with the given topic and no headers.
    pub fn bare(topic: String) -> Self {
        Self {
            topic,
            headers: Vec::new(),
            is_tombstone: false,
            is_event: false,
        }
    }
}

impl Chain {
    /// Returns a copy of the chain with `map` as its last step.
    pub fn with_topic_map(&self, map: TopicMap) -> Self {
        let mut chain = self.clone();
        chain.after.push(Step {
            action: Action::Map(Arc::new(map)),
            condition: None,
        });
        chain
    }

    /// Returns a text that differs between chains which move or drop different records.
    pub(crate) fn signature(&self) -> String {
        let steps = self.before.iter().chain(&self.after);
        Vec::from_iter(steps.filter_map(Step::signature)).join("\n")
    }

    /// Describes the topics that records reach if the router sends them to `route`.
    pub(crate) fn describe_topics(&self, route: &str) -> String {
        let mut actions = self.after.iter().rev().map(|step| &step.action);
        let noun = self.naming.noun();
        match actions.find(|it| matches!(it, Action::Map(_) | Action::Reroute(_))) {
            None if route.is_empty() => format!("the default {noun}"),
            None => format!("{noun}s {route}"),
            Some(Action::Map(map)) => match map.only_topic() {
                Some(topic) => format!("{noun} {topic}"),
                None => format!("{noun}s mapped from {route} by outboxd.topic.map"),
            },
            Some(_) => format!("{noun}s renamed from {route} by RegexRouter"),
        }
    }

    /// Creates a chain from the preceding steps, the router's condition and the following steps.
    pub fn new(before: Vec<Step>, router: Option<Condition>, after: Vec<Step>) -> Self {
        Self {
            before,
            router,
            after,
            naming: Naming::default(),
            carried_avro: AvroConverters::default(),
            tracing: None,
            metadata: Vec::new(),
        }
    }

    pub(crate) fn set_naming(&mut self, naming: Naming) {
        self.naming = naming;
    }

    /// Validates the topic that a record has after all transforms.
    ///
    /// # Errors
    /// Returns an error if the sink would reject the name.
    pub(crate) fn destination(&self, topic: String) -> Result<TopicName, RouteError> {
        super::topic::validate(self.naming, topic)
    }

    /// Returns `true` if the chain contains only an unconditional router and message decoding.
    pub fn is_router_only(&self) -> bool {
        let mut steps = self.before.iter().chain(&self.after);
        self.router.is_none()
            && !self.has_metadata()
            && steps.all(|step| matches!(step.action, Action::DecodeMessage))
    }

    /// Returns whether logical decoding messages become events.
    pub(crate) fn decodes_messages(&self) -> bool {
        (self.before.iter()).any(|step| matches!(step.action, Action::DecodeMessage))
    }

    /// Returns the topic of logical decoding messages before routing
    /// (`LogicalDecodingMessageMonitor`).
    pub fn message_topic(topic_prefix: &str) -> String {
        format!("{topic_prefix}.message")
    }

    /// Applies the transforms that precede the router and returns the outcome.
    ///
    /// The record is either a change event with its table's source topic or a
    /// message with the topic `<topic.prefix>.message`.
    ///
    /// # Errors
    /// Returns an error if matching a pattern fails or an unsupported transform applies.
    pub fn apply_before_router<'c>(
        &'c self,
        record: &mut TransformRecord<'c>,
    ) -> Result<PreRouteOutcome, ChainError> {
        if !apply(&self.before, record)? {
            return Ok(PreRouteOutcome::Dropped);
        }
        Ok(match self.router_accepts(record)? {
            true => PreRouteOutcome::Router,
            false => PreRouteOutcome::PassedOver,
        })
    }

    /// Returns `true` if the router applies to the record.
    ///
    /// # Errors
    /// Returns an error if matching the topic against a pattern fails.
    pub fn router_accepts(&self, record: &TransformRecord<'_>) -> Result<bool, MatchError> {
        match &self.router {
            Some(condition) if record.is_event => condition.matches(record),
            _ => Ok(record.is_event),
        }
    }

    /// Applies the transforms that follow the router. Returns `false` if the event is dropped.
    ///
    /// # Errors
    /// Returns an error if matching a pattern fails or an unsupported transform applies.
    pub fn apply_after_router<'c>(
        &'c self,
        record: &mut TransformRecord<'c>,
    ) -> Result<bool, ChainError> {
        apply(&self.after, record)
    }

    /// Like [`Self::apply_after_router`], and stores the topic that the record has before the
    /// topic map applies.
    pub(crate) fn apply_and_map<'c>(
        &'c self,
        record: &mut TransformRecord<'c>,
        routed_topic: &mut String,
    ) -> Result<bool, ChainError> {
        let is_map = |step: &&Step| matches!(step.action, Action::Map(_));
        let maps = self.after.iter().rev().take_while(is_map).count();
        let (transforms, maps) = self.after.split_at(self.after.len() - maps);
        let is_sent = apply(transforms, record)?;
        routed_topic.clone_from(&record.topic);
        Ok(is_sent && apply(maps, record)?)
    }

    /// Returns the literal values of all `InsertHeader` transforms.
    pub fn literals(&self) -> impl Iterator<Item = &Arc<str>> {
        let steps = self.before.iter().chain(&self.after);
        steps.filter_map(|step| match &step.action {
            Action::InsertHeader { literal, .. } => Some(literal),
            Action::DropHeaders(_)
            | Action::Reroute(_)
            | Action::Map(_)
            | Action::DecodeMessage
            | Action::Drop
            | Action::DropNull
            | Action::Unwrap
            | Action::Unknown(_) => None,
        })
    }
}

/// Applies `steps` in order. Returns `false` if the record is dropped.
fn apply<'c>(steps: &'c [Step], record: &mut TransformRecord<'c>) -> Result<bool, ChainError> {
    for step in steps {
        if let Some(condition) = &step.condition
            && !condition.matches(record)?
        {
            continue;
        }
        match &step.action {
            Action::InsertHeader { name, literal } => record.headers.push(TransformHeader {
                name,
                source: HeaderSource::Literal(literal),
            }),
            Action::DropHeaders(names) => record
                .headers
                .retain(|header| names.iter().all(|name| name != header.name)),
            Action::Reroute(route) => record.topic = route.rename(&record.topic)?,
            Action::Map(map) => {
                if let Some(topic) = map.get(&record.topic) {
                    record.topic = topic.to_owned();
                }
            }
            Action::DecodeMessage => record.is_event = true,
            Action::Drop => return Ok(false),
            Action::DropNull if record.is_tombstone => return Ok(false),
            Action::DropNull => {}
            Action::Unwrap => record.is_event = false,
            Action::Unknown(alias) => return Err(ChainError::Unknown(Arc::clone(alias))),
        }
    }
    Ok(true)
}

impl Condition {
    fn matches(&self, record: &TransformRecord<'_>) -> Result<bool, MatchError> {
        let is_match = match &self.predicate {
            Predicate::TopicNameMatches(pattern) => pattern.matches(&record.topic)?,
            Predicate::HasHeaderKey(name) => {
                record.headers.iter().any(|header| header.name == name)
            }
            Predicate::RecordIsTombstone => record.is_tombstone,
        };
        Ok(is_match != self.negated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Case;

    fn insert(name: &str, literal: &str) -> Action {
        Action::InsertHeader {
            name: name.into(),
            literal: literal.into(),
        }
    }

    fn step(action: Action, predicate: Option<(Predicate, bool)>) -> Step {
        Step {
            action,
            condition: predicate.map(|(predicate, negated)| Condition { predicate, negated }),
        }
    }

    fn sample_record(topic: &str) -> TransformRecord<'static> {
        TransformRecord {
            topic: topic.to_owned(),
            headers: vec![
                TransformHeader {
                    name: "id",
                    source: HeaderSource::Given(0),
                },
                TransformHeader {
                    name: "type",
                    source: HeaderSource::Given(1),
                },
            ],
            is_tombstone: false,
            is_event: true,
        }
    }

    fn topic_matches(pattern: &str) -> Predicate {
        Predicate::TopicNameMatches(Box::new(
            JavaPattern::new(pattern, Case::Sensitive).unwrap(),
        ))
    }

    #[test]
    fn transforms_are_applied_in_order() {
        let rename = TopicRoute::new(r"claims\.(.*)", "prod.$1").unwrap();
        let chain = Chain::new(
            Vec::new(),
            None,
            vec![
                step(insert("source", "relay"), None),
                step(Action::DropHeaders(["type".to_owned()].into()), None),
                step(Action::Reroute(Box::new(rename)), None),
                // The predicate sees the topic that the previous step produced.
                step(insert("late", "1"), Some((topic_matches("prod.*"), false))),
            ],
        );
        let mut record = sample_record("claims.claim.events");
        chain.apply_after_router(&mut record).unwrap();
        assert_eq!(record.topic, "prod.claim.events");
        let names: Vec<_> = record.headers.iter().map(|header| header.name).collect();
        assert_eq!(names, ["id", "source", "late"]);
        assert_eq!(record.headers[2].source, HeaderSource::Literal("1"));
    }

    #[test]
    fn every_predicate_can_be_negated() {
        for (predicate, expected) in [
            (topic_matches("x.*"), true),
            (topic_matches("x"), false),
            (Predicate::HasHeaderKey("id".to_owned()), true),
            (Predicate::HasHeaderKey("ID".to_owned()), false),
            (Predicate::RecordIsTombstone, false),
        ] {
            for negated in [false, true] {
                let condition = Condition {
                    predicate: predicate.clone(),
                    negated,
                };
                let chain = Chain::new(Vec::new(), Some(condition), Vec::new());
                let outcome = chain
                    .apply_before_router(&mut sample_record("x.y"))
                    .unwrap();
                let is_routed = outcome == PreRouteOutcome::Router;
                assert_eq!(is_routed, expected != negated, "{predicate:?} {negated}");
            }
        }
    }

    #[test]
    fn transforms_with_non_matching_predicates_are_skipped() {
        let steps = || Some((topic_matches("x.orders"), false));
        let before = |action| Chain::new(vec![step(action, steps())], None, Vec::new());
        let unknown = || Action::Unknown("other".into());
        for (action, expected) in [
            (Action::Drop, Ok(PreRouteOutcome::Dropped)),
            (Action::Unwrap, Ok(PreRouteOutcome::PassedOver)),
            (unknown(), Err(ChainError::Unknown("other".into()))),
        ] {
            let chain = before(action);
            let outcome = |topic| chain.apply_before_router(&mut sample_record(topic));
            assert_eq!(outcome("x.outbox"), Ok(PreRouteOutcome::Router));
            assert_eq!(outcome("x.orders"), expected);
        }
        let after = |action| Chain::new(Vec::new(), None, vec![step(action, steps())]);
        let drop_chain = after(Action::Drop);
        assert_eq!(
            drop_chain.apply_after_router(&mut sample_record("x.orders")),
            Ok(false)
        );
        assert_eq!(
            drop_chain.apply_after_router(&mut sample_record("events")),
            Ok(true)
        );
    }
}
