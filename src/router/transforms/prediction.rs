//! Predicts what the transforms do with a table's records, without a row.

use std::sync::Arc;

use super::TransformChain;
use super::step::{ChainStep, Transform};
use crate::model::{Disposition, MatchError, TopicName};
use crate::router::{Outline, ValueKind};

/// The way of one kind of record through the chain.
#[derive(Debug)]
pub(crate) struct Prediction {
    /// The record after the last step that it reaches.
    pub(crate) outline: Outline,
    /// The topic before `outboxd.topic.map`, if that applies.
    pub(crate) unmapped_topic: Option<Arc<str>>,
    pub(crate) is_routed: bool,
    /// Whether the record is routed, after another transform has worked on its envelope or its key.
    pub(crate) needs_envelope: bool,
    /// Whether the record is dropped whatever its row.
    pub(crate) is_dropped: bool,
    /// The alias of the first transform that applies and that outboxd cannot reproduce.
    pub(crate) unsupported: Option<Arc<str>>,
}

impl TransformChain {
    /// Follows a record through the chain. `route` gives it what is known of the router's result.
    ///
    /// # Errors
    /// Fails if matching a pattern fails.
    pub(crate) fn predict(
        &self,
        outline: Outline,
        route: impl FnMut(&mut Outline),
    ) -> Result<Prediction, MatchError> {
        follow(&self.steps, outline, route)
    }

    /// Follows a table's record, or a message, of which only the kind of value is known.
    pub(crate) fn predict_any(
        &self,
        source_topic: &str,
        value: ValueKind,
    ) -> Result<Prediction, MatchError> {
        self.predict(self.outline(source_topic, value), route_anywhere)
    }

    /// Returns whether any table's changes can reach an event router.
    pub(crate) fn has_router(&self) -> bool {
        let change = Outline {
            topic: None,
            is_uncertain: true,
            ..Outline::new("", ValueKind::Change)
        };
        (self.predict(change, route_anywhere)).map_or(true, |it| it.is_routed)
    }

    /// Returns what happens to the changes that enter the chain with this topic.
    pub(crate) fn disposition(&self, source_topic: &str) -> Result<Disposition, MatchError> {
        // What passes the router by and is dropped later may be an outbox with a wrong predicate.
        let router = self.router_index().filter(|_| self.has_router());
        let steps = router.and_then(|index| self.steps.get(..=index));
        let insert = self.outline(source_topic, ValueKind::Change);
        let insert = follow(steps.unwrap_or(&self.steps), insert, route_anywhere)?;
        let sends_no_deletes = || router.is_some() || self.drops_deletes(source_topic, true);

        Ok(if insert.is_routed {
            Disposition::Routed
        } else if insert.is_dropped && sends_no_deletes() {
            Disposition::Dropped
        } else {
            Disposition::AsTheyAre
        })
    }

    /// Returns whether it is certain that neither a delete nor its tombstone is sent.
    pub(crate) fn drops_deletes(&self, source_topic: &str, has_tombstones: bool) -> bool {
        let is_dropped = |value| {
            let prediction = self.predict_any(source_topic, value);
            prediction.is_ok_and(|it| it.is_dropped && it.unsupported.is_none())
        };
        is_dropped(ValueKind::Delete) && (!has_tombstones || is_dropped(ValueKind::Null))
    }

    /// Returns the topic of a table's inserts, unless it depends on the row.
    pub(crate) fn final_topic(&self, source_topic: &str) -> Option<String> {
        let insert = self.predict_any(source_topic, ValueKind::Change).ok()?;
        insert.topic().map(str::to_owned)
    }

    /// Returns whether a table is routed after another transform has worked on its envelopes.
    pub(crate) fn needs_envelope(&self, source_topic: &str) -> bool {
        let insert = self.predict_any(source_topic, ValueKind::Change);
        insert.is_ok_and(|it| it.needs_envelope)
    }

    /// Returns an unsupported transform that applies to a table's inserts if the router, should they
    /// reach it, sends them to `routed_topic`.
    pub(crate) fn unknown_transform(
        &self,
        source_topic: &str,
        routed_topic: Option<&str>,
    ) -> Option<Arc<str>> {
        let insert = self.outline(source_topic, ValueKind::Change);
        let route = |outline: &mut Outline| outline.topic = routed_topic.map(Arc::from);
        self.predict(insert, route).ok()?.unsupported
    }

    /// Returns the destination of an event that the router sends to `topic`, if that is known.
    pub(crate) fn after_router(&self, topic: &str) -> Option<TopicName> {
        let event = Outline::new(topic, ValueKind::Other);
        let prediction = follow(self.steps_after_router(), event, route_anywhere).ok()?;
        self.destination(prediction.topic()?.to_owned()).ok()
    }

    fn outline(&self, source_topic: &str, value: ValueKind) -> Outline {
        let mut outline = Outline::new(source_topic, value);
        if value != ValueKind::Message {
            outline.headers.clone_from(&self.context_headers);
        }
        outline
    }
}

impl Prediction {
    /// Returns the topic to which the record is sent, if that is known.
    pub(crate) fn topic(&self) -> Option<&str> {
        let is_sent = !self.is_dropped && self.unsupported.is_none();
        self.outline.topic.as_deref().filter(|_| is_sent)
    }
}

fn route_anywhere(outline: &mut Outline) {
    outline.topic = None;
    outline.is_uncertain = true;
}

fn follow(
    steps: &[ChainStep],
    outline: Outline,
    mut route: impl FnMut(&mut Outline),
) -> Result<Prediction, MatchError> {
    let mut result = Prediction {
        outline,
        unmapped_topic: None,
        is_routed: false,
        needs_envelope: false,
        is_dropped: false,
        unsupported: None,
    };

    for step in steps {
        let outline = &mut result.outline;
        let is_certain = match step.will_apply(outline)? {
            Some(false) => continue,
            Some(true) => true,
            None => false,
        };

        let is_unsupported = match (&step.transform, outline.value) {
            (Transform::Unsupported, _)
            | (Transform::UnsupportedUnwrap { .. }, ValueKind::Change | ValueKind::Delete) => {
                is_certain
            }
            // Whether a table's updates are read cannot depend on its rows.
            (Transform::Route, ValueKind::Change) => {
                !is_certain || outline.is_uncertain && outline.topic.is_none()
            }
            _ => false,
        };
        if is_unsupported && result.unsupported.is_none() {
            result.unsupported = Some(Arc::clone(&step.alias));
        }
        if matches!(step.transform, Transform::Map(_)) && result.unmapped_topic.is_none() {
            result.unmapped_topic.clone_from(&outline.topic);
        }

        match (&step.transform, outline.value) {
            (Transform::Route, ValueKind::Change) => {
                result.is_routed = true;
                result.needs_envelope = outline.needs_content;
                outline.value = ValueKind::Other;
                route(outline);
            }
            (Transform::Unsupported, _) => outline.is_uncertain = true,
            _ if is_certain => {
                if !step.predict(outline)? && !outline.is_uncertain {
                    result.is_dropped = true;
                    break;
                }
            }
            _ => allow_for(step, outline)?,
        }
    }
    Ok(result)
}

/// Makes unknown whatever a step would change if it applied.
fn allow_for(step: &ChainStep, outline: &mut Outline) -> Result<(), MatchError> {
    let mut applied = outline.clone();
    step.predict(&mut applied)?;

    if applied.topic != outline.topic {
        outline.topic = None;
    }
    outline.needs_content |= applied.needs_content;
    outline.is_uncertain |= applied.is_uncertain
        || applied.value != outline.value
        || applied.headers != outline.headers;
    Ok(())
}
