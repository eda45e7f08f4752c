//! The released transform chain, whose records have no key or value and whose router is not a step.

use std::sync::Arc;

use crate::model::{AvroConverters, ChangeOptions, MatchError};
use crate::router::{
    ChainError, ChainStep, Condition, Outline, TopicMap, TopicRoute, Transform, TransformChain,
    ValueKind,
};

/// The transforms around the event router, in the order they are applied (`transforms`). See
/// "Transformations" in the Kafka Connect documentation.
#[derive(Debug, Clone, Default)]
pub struct Chain {
    pub(super) core: Arc<TransformChain>,
    /// The settings for which a released configuration has no field.
    pub(super) carried_avro: AvroConverters,
    pub(super) carried_changes: Arc<ChangeOptions>,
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
    /// Creates a chain from the preceding steps, the router's condition and the following steps.
    pub fn new(before: Vec<Step>, router: Option<Condition>, after: Vec<Step>) -> Self {
        // No change has a null value before the router.
        let before = before.into_iter();
        let before = before.filter(|step| !matches!(step.action, Action::DropNull));

        let mut steps = Vec::from_iter(before.map(to_core));
        steps.push(ChainStep::new("EventRouter", Transform::Route, router));
        steps.extend(after.into_iter().map(to_core));
        Self {
            core: Arc::new(TransformChain::new(steps)),
            ..Self::default()
        }
    }

    /// Returns a copy of the chain with `map` as its last step.
    pub fn with_topic_map(&self, map: TopicMap) -> Self {
        Self {
            core: Arc::new(self.core.with_topic_map(map)),
            ..self.clone()
        }
    }

    /// Returns `true` if the chain contains only an unconditional router and message decoding.
    pub fn is_router_only(&self) -> bool {
        self.core.is_router_only()
    }

    /// Returns the topic of logical decoding messages before routing
    /// (`LogicalDecodingMessageMonitor`).
    pub fn message_topic(topic_prefix: &str) -> String {
        TransformChain::message_topic(topic_prefix)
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
        let (before, _) = self.split();
        if !apply(before, record)? {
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
        match self.split() {
            (_, [router, ..]) if record.is_event => applies(router, record),
            _ => Ok(false),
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
        let (_, rest) = self.split();
        apply(rest.get(1..).unwrap_or_default(), record)
    }

    /// Returns the literal values of all `InsertHeader` transforms.
    pub fn literals(&self) -> impl Iterator<Item = &Arc<str>> {
        let steps = self.core.steps.iter();
        steps.filter_map(|step| match &step.transform {
            Transform::InsertHeader { literal, .. } => Some(literal),
            _ => None,
        })
    }

    /// Returns the steps before the router, and those from the router on.
    fn split(&self) -> (&[ChainStep], &[ChainStep]) {
        let steps = &self.core.steps;
        steps.split_at(self.core.router_index().unwrap_or(steps.len()))
    }
}

fn to_core(Step { action, condition }: Step) -> ChainStep {
    let unwrap = |drops_nulls| {
        (
            "ExtractNewRecordState",
            Transform::UnsupportedUnwrap { drops_nulls },
        )
    };
    let (alias, transform) = match &action {
        Action::InsertHeader { name, literal } => ("", Transform::insert_header(name, literal)),
        Action::DropHeaders(names) => ("", Transform::DropHeaders(Arc::clone(names))),
        Action::Reroute(route) => ("", Transform::Rename(route.clone())),
        Action::Map(map) => ("", Transform::Map(Arc::clone(map))),
        Action::DecodeMessage => ("", Transform::DecodeMessage),
        Action::Drop => ("", Transform::Filter),
        Action::DropNull => unwrap(true),
        Action::Unwrap => unwrap(false),
        Action::Unknown(alias) => (&**alias, Transform::Unsupported),
    };
    ChainStep::new(alias, transform, condition)
}

fn applies(step: &ChainStep, record: &TransformRecord<'_>) -> Result<bool, MatchError> {
    let names = record.headers.iter().map(|header| header.name);
    match &step.condition {
        Some(condition) => condition.matches(&record.topic, names, record.is_tombstone),
        None => Ok(true),
    }
}

/// Applies `steps` in order. Returns `false` if the record is dropped.
fn apply<'c>(steps: &'c [ChainStep], record: &mut TransformRecord<'c>) -> Result<bool, ChainError> {
    for step in steps {
        if !applies(step, record)? {
            continue;
        }
        if record.is_tombstone && step.drops_nulls() {
            return Ok(false);
        }

        match &step.transform {
            Transform::InsertHeader { header, literal } => record.headers.push(TransformHeader {
                name: &header.name,
                source: HeaderSource::Literal(literal),
            }),
            Transform::DropHeaders(names) => record
                .headers
                .retain(|header| names.iter().all(|name| name != header.name)),
            Transform::Rename(_) | Transform::Map(_) => {
                let mut outline = Outline::new(&record.topic, ValueKind::Other);
                step.predict(&mut outline)?;
                record.topic = outline.topic.unwrap_or_default().to_string();
            }
            Transform::DecodeMessage => record.is_event = true,
            Transform::Filter => return Ok(false),
            Transform::Route
            | Transform::SetMetadata(_)
            | Transform::UnsupportedUnwrap { drops_nulls: true } => {}
            Transform::UnsupportedUnwrap { .. } => record.is_event = false,
            Transform::Reshape(reshape) if reshape.is_unwrap() => record.is_event = false,
            Transform::Reshape(_) | Transform::Unsupported => {
                return Err(ChainError::Unknown(Arc::clone(&step.alias)));
            }
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Case, JavaPattern};
    use crate::router::Predicate;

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
