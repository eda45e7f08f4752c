//! Chooses the source topic that a chain's predicates were written for.

use super::{Condition, Predicate, TransformChain};
use crate::model::{Disposition, SourceTopics};
use crate::router::{Outline, ValueKind};

impl TransformChain {
    /// Returns the topic with which a table's changes enter the chain.
    ///
    /// This is Debezium's, unless a pattern matches only a SQL Server table's name without the
    /// database. If other patterns match only Debezium's name, the short name is kept unless it would
    /// bypass the router.
    pub(crate) fn source_topic(
        &self,
        topics: &SourceTopics,
        prefix: &str,
        table: &dyn std::fmt::Display,
    ) -> String {
        let full = topics.topic(prefix, table);
        let Some(short) = topics.short_topic(prefix, table) else {
            // The predicates of a router's connector have always seen a table's name as it is.
            let valid = SourceTopics::sanitise(&full);
            let is_unrouted =
                || !self.has_router() || self.disposition(&full) == Ok(Disposition::AsTheyAre);
            return if valid != full && is_unrouted() {
                valid
            } else {
                full
            };
        };

        let results = [&short, &full].map(|topic| self.match_patterns(topic));
        let has_result = |expected| {
            let mut pairs = results[0].iter().zip(&results[1]);
            pairs.any(|(short, full)| (*short, *full) == expected)
        };
        let bypasses_router = || self.disposition(&short) == Ok(Disposition::AsTheyAre);
        match has_result((true, false)) && !(has_result((false, true)) && bypasses_router()) {
            true => short,
            false => full,
        }
    }

    /// Returns whether each predicate up to the router's is a pattern that matches the topic at that
    /// point. Errors are reported when the chain is applied.
    fn match_patterns(&self, topic: &str) -> Vec<bool> {
        let is_match = |condition: &Option<Condition>, topic: &str| match condition {
            Some(Condition {
                predicate: Predicate::TopicNameMatches(pattern),
                ..
            }) => pattern.matches(topic).unwrap_or_default(),
            _ => false,
        };

        let (mut record, mut results) = (Outline::new(topic, ValueKind::Change), Vec::new());
        let count = self.router_index().map_or(usize::MAX, |index| index + 1);
        for step in self.steps.iter().take(count) {
            let topic = record.topic.as_deref();
            results.push(topic.is_some_and(|topic| is_match(&step.condition, topic)));
            if step.will_apply(&record) == Ok(Some(true)) {
                let _ = step.predict(&mut record);
            }
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ChainStep, Transform};
    use super::*;
    use crate::model::{Case, JavaPattern};
    use crate::router::TopicRoute;

    const FULL: &str = "srv.shop.dbo.Outbox";
    const SHORT: &str = "srv.dbo.Outbox";

    fn matching(pattern: &str, negated: bool) -> Option<Condition> {
        let pattern = JavaPattern::new(pattern, Case::Sensitive).unwrap();
        let predicate = Predicate::TopicNameMatches(Box::new(pattern));
        Some(Condition { predicate, negated })
    }

    #[test]
    fn short_name_is_used_only_by_chains_that_were_written_for_it() {
        let step = |transform, condition| vec![ChainStep::new("", transform, condition)];
        let rename = |from| {
            let route = TopicRoute::new(from, "events").unwrap();
            step(Transform::Rename(Box::new(route)), None)
        };
        let drop_headers = |topic| step(Transform::DropHeaders([].into()), matching(topic, false));
        for (before, router, expected) in [
            (vec![], None, FULL),
            (vec![], matching(".*Outbox", false), FULL),
            (vec![], matching(FULL, false), FULL),
            (vec![], matching(SHORT, false), SHORT),
            (step(Transform::Filter, matching(FULL, true)), None, FULL),
            // With the other name, this filter would drop every event.
            (step(Transform::Filter, matching(SHORT, true)), None, SHORT),
            (rename(FULL), matching("events", false), FULL),
            (rename(SHORT), matching("events", false), SHORT),
            (drop_headers(SHORT), matching(FULL, false), FULL),
            (drop_headers(FULL), matching(SHORT, false), SHORT),
        ] {
            let chain = TransformChain::new([before, step(Transform::Route, router)].concat());
            let topics = SourceTopics::with_database("shop");
            let topic = chain.source_topic(&topics, "srv", &"dbo.Outbox");
            assert_eq!(topic, expected, "{chain:?}");
        }
    }
}
