//! Compares the names of the existing topics with the values of a table's columns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::field::SurveyedField;
use super::message::MessageColumns;
use super::role::InferredRole;
use super::setting::{Basis, Setting};
use super::table::CandidateTable;
use super::words::{WordList, Words};
use crate::model::{TopicName, list_names};
use crate::router::MessageOptions;
use crate::source::table::survey::ColumnKind;

/// The number of distinct values above which a column does not name topics.
const MAX_VALUES: usize = 200;
/// The number of templates, and of existing topics, that are offered.
const MAX_CHOICES: usize = 6;
/// Words in the names of topics that no worker sends events to.
const AUXILIARY: WordList = "dlt dlq deadletter offsets configs statuses changelog repartition";
/// Words that do not tell one application's topics from another's.
const GENERAL: WordList = "event events message messages outbox created updated deleted public";

/// One or two columns that may be part of the topic's name.
struct Route {
    /// The references, such as `{type|lower}`.
    template: String,
    /// What the template gives for the sampled rows.
    values: BTreeSet<String>,
    /// Whether the column's name suggests a topic, so that a prefix or suffix is plausible.
    allows_affixes: bool,
    is_destination: bool,
}

/// The existing topics that consist of a prefix, a route's value and a suffix.
struct Match<'a> {
    route: &'a Route,
    affixes: (&'a str, &'a str),
    topics: BTreeSet<&'a str>,
}

impl Route {
    /// Returns a route for each letter case, or none if the columns cannot name a topic.
    fn in_each_case(
        table: &CandidateTable<'_>,
        fields: &[&SurveyedField<'_>],
        separator: &str,
    ) -> Vec<Self> {
        let join = |row| {
            let values = fields.iter().map(|field| field.value(row));
            Some(values.collect::<Option<Vec<_>>>()?.join(separator))
        };
        let values: Option<BTreeSet<String>> = table.rows().iter().map(join).collect();
        let is_usable = |values: &BTreeSet<String>| {
            (1..=MAX_VALUES).contains(&values.len()) && !values.contains("")
        };
        let Some(values) = values.filter(is_usable) else {
            return Vec::new();
        };
        let mut routes: Vec<Self> = Vec::new();
        for filter in ["", "|lower", "|upper"] {
            let convert = |value: &String| match filter {
                "|lower" => value.to_lowercase(),
                "|upper" => value.to_uppercase(),
                _ => value.clone(),
            };
            let values = values.iter().map(convert).collect();
            if routes.iter().all(|route| route.values != values) {
                let references = fields.iter().map(|it| format!("{{{}{filter}}}", it.name));
                routes.push(Self {
                    template: Vec::from_iter(references).join(separator),
                    values,
                    allows_affixes: false,
                    is_destination: false,
                });
            }
        }
        routes
    }

    /// Returns the matches that cover the most values, the one with the shortest affixes first.
    fn best_matches<'a>(&'a self, topics: &[&'a str]) -> Vec<Match<'a>> {
        let mut found: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
        for &topic in topics {
            let places = self.values.iter();
            for (start, value) in places.flat_map(|value| topic.match_indices(value.as_str())) {
                let (prefix, rest) = topic.split_at(start);
                let (_, suffix) = rest.split_at(value.len());
                let is_word = !prefix.ends_with(char::is_alphanumeric)
                    && !suffix.starts_with(char::is_alphanumeric);
                if is_word && (self.allows_affixes || value == topic) {
                    found.entry((prefix, suffix)).or_default().insert(topic);
                }
            }
        }
        let most = found.values().map(BTreeSet::len).max();
        found.retain(|_, topics| Some(topics.len()) == most);
        let mut matches = Vec::from_iter(found.into_iter().map(|(affixes, topics)| Match {
            route: self,
            affixes,
            topics,
        }));
        matches.sort_by_key(Match::affix_length);
        matches
    }
}

impl Match<'_> {
    fn template(&self) -> String {
        let (prefix, suffix) = self.affixes;
        format!("{prefix}{}{suffix}", self.route.template)
    }

    fn affix_length(&self) -> usize {
        self.affixes.0.len() + self.affixes.1.len()
    }

    /// Returns whether the match is more than a coincidence. A single word is part of many names.
    /// A rival that only extends the names, as a retry topic does, raises no doubt.
    fn is_evidence(&self, rivals: &[Self]) -> bool {
        let ((prefix, suffix), count) = (self.affixes, self.topics.len());
        let extends =
            |it: &Self| it.affixes.0.ends_with(prefix) && it.affixes.1.starts_with(suffix);
        count * 2 > self.route.values.len()
            && (count > 1 || self.affix_length() == 0)
            && rivals.iter().all(extends)
    }

    /// Returns a key by which the best match is the least.
    fn rank(&self) -> impl Ord + use<> {
        let count = self.topics.len();
        let is_partial = count < self.route.values.len();
        let is_other_column = !self.route.is_destination;
        (
            is_other_column,
            is_partial,
            Reverse(count),
            self.affix_length(),
        )
    }
}

impl CandidateTable<'_> {
    /// Replaces a guessed topic with the template that the names of the existing topics show, or
    /// else adds the plausible answers to it.
    pub(crate) fn compare_topics(&self, guess: &mut Setting, existing: &[String], database: &str) {
        let Some(message) = MessageColumns::infer(self) else {
            return;
        };
        if message.is_prescribed(MessageOptions::TOPIC) {
            return;
        }

        let topics = existing.iter().map(String::as_str);
        let topics = Vec::from_iter(
            topics.filter(|topic| !topic.starts_with('_') && !Words::of(topic).has(AUXILIARY)),
        );
        let routes = self.routes(&message);
        let mut matches = Vec::from_iter(routes.iter().map(|route| route.best_matches(&topics)));
        matches.retain(|rivals| !rivals.is_empty());
        matches.sort_by_key(|rivals| rivals.first().map(Match::rank));
        let has_destination = routes.iter().any(|route| route.is_destination);
        let evidence = matches.iter().find_map(|rivals| {
            let best = rivals.first().filter(|best| best.is_evidence(rivals))?;
            (best.route.is_destination || !has_destination).then_some(best)
        });
        if let Some(found) = evidence {
            *guess = Setting::new(MessageOptions::TOPIC, found.template())
                .based_on(Basis::Evidence)
                .explain(format!(
                    "Topics with these names exist for {} of {} sampled values: {}.",
                    found.topics.len(),
                    found.route.values.len(),
                    list_names(&found.topics)
                ));
            return;
        }
        let is_valid =
            |field: &&SurveyedField<'_>| field.values().all(|it| TopicName::new(it).is_ok());
        let by_type = message.event_type().filter(is_valid);
        let templates = matches.iter().flatten().map(Match::template);
        let choices = (templates.take(MAX_CHOICES))
            .chain(self.plausible_topics(&message, &topics, database))
            .chain(by_type.map(|field| format!("{{{}}}", field.name)));
        for choice in choices {
            if guess.value.as_ref() != Some(&choice) && !guess.choices.contains(&choice) {
                guess.choices.push(choice);
            }
        }
    }

    /// Returns every way in which the columns may name a topic, the most likely first.
    fn routes(&self, message: &MessageColumns<'_>) -> Vec<Route> {
        let is_text = |field: &&SurveyedField<'_>| field.kind == ColumnKind::Text;
        let (destination, event_type) = (message.destination(), message.event_type());
        let named = [destination, event_type, message.aggregate_type()];
        let named = Vec::from_iter(named.into_iter().flatten().filter(is_text));
        let is_named = |field: &SurveyedField<'_>| named.iter().any(|it| it.index == field.index);
        let others = self.all(InferredRole::Unknown).filter(is_text);
        let mut routes = Vec::new();
        for field in (named.iter().copied()).chain(others.filter(|field| !is_named(field))) {
            let cases = Route::in_each_case(self, &[field], "").into_iter();
            routes.extend(cases.map(|route| Route {
                allows_affixes: is_named(field),
                is_destination: destination.is_some_and(|it| it.index == field.index),
                ..route
            }));
        }
        if let Some((aggregate, event_type)) = message.aggregate_type().zip(event_type) {
            for separator in [".", "-", "_"] {
                let cases = Route::in_each_case(self, &[aggregate, event_type], separator);
                routes.extend(cases.into_iter().map(|route| Route {
                    allows_affixes: true,
                    ..route
                }));
            }
        }
        routes
    }

    /// Returns the topics that share words with the database, the table or its events, or all
    /// topics if there are few.
    fn plausible_topics(
        &self,
        message: &MessageColumns<'_>,
        topics: &[&str],
        database: &str,
    ) -> Vec<String> {
        let fields = [message.event_type(), message.aggregate_type()];
        let values = fields.into_iter().flatten().flat_map(SurveyedField::values);
        let names = BTreeSet::from_iter(values.chain([database, &self.survey.table.name]));
        let stems = |name: &str| {
            let words = Words::of(name).without(GENERAL).into_iter();
            let stems = words.map(|word| word.trim_end_matches('s').to_owned());
            BTreeSet::from_iter(stems.filter(|stem| stem.len() > 2))
        };
        let own = BTreeSet::from_iter(names.into_iter().flat_map(stems));
        let score = |topic: &str| {
            stems(topic).intersection(&own).count() * 2 + usize::from(topic.contains("outbox"))
        };
        let mut scored = Vec::from_iter(topics.iter().map(|topic| (score(topic), *topic)));
        scored.retain(|(score, _)| *score > 0 || topics.len() <= MAX_CHOICES);
        scored.sort_by_key(|(score, _)| Reverse(*score));
        let best = scored.into_iter().take(MAX_CHOICES);
        best.map(|(_, topic)| topic.to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::infer::dialect::SqlFlavour;
    use crate::infer::tests::survey;

    /// Returns the topic, followed by `!` for evidence or else by the choices.
    fn compare(columns: &str, rows: &str, topics: &str) -> String {
        let survey = survey(columns, rows);
        let table = CandidateTable::new(&survey, SqlFlavour::Postgres);
        let mut topic = MessageColumns::infer(&table).unwrap().topic("shop");
        let topics = Vec::from_iter(topics.split_whitespace().map(str::to_owned));
        table.compare_topics(&mut topic, &topics, "shop");
        let value = topic.value.unwrap_or("?".to_owned());
        match topic.basis {
            Basis::Evidence => format!("{value}!"),
            _ => format!("{value} or {}", topic.choices.join(" ")),
        }
    }

    #[track_caller]
    fn assert_topics(cases: &str) {
        for case in cases.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let parts = Vec::from_iter(case.split('/').map(str::trim));
            let topic = compare(parts[0], parts[1], parts[2]);
            assert_eq!(topic.trim_end(), parts[3], "{case}");
        }
    }

    #[test]
    fn existing_topics_reveal_column_affixes_and_case() {
        assert_topics("
            type text, aggregate_type text / paid order; sent parcel / paid sent other / {type}!
            type text / a; b; new / a b / {type}!
            topic text / orders / orders prod.orders / {topic}!
            topic text / a; b / prod.a prod.b prod.a.retry prod.b.retry / prod.{topic}!
            aggregate_type text / Order; Parcel / order-events parcel-events / {aggregate_type|lower}-events!
            aggregate_type text, type text / a x; a y; b x / v1.a.x v1.a.y v1.b.x / v1.{aggregate_type}.{type}!
            type text, routing_key text / A a.x; B b.y / a.x b.y / {routing_key}!
        ");
    }

    #[test]
    fn doubtful_matches_are_only_offered() {
        assert_topics("
            topic text / orders / prod.orders / {topic} or prod.{topic} prod.orders
            topic text / a; b / dev.a dev.b prod.a prod.b / {topic} or dev.{topic} prod.{topic} dev.a dev.b prod.a prod.b
            topic text, type text / a x / x / {topic} or {type} x
            type text / a; b; c / a / shop.events or {type} a
            type text / order / reorders _schemas order.dlq / shop.events or reorders {type}
            type text / OrderPaid / a b c d e f orders shop-outbox / shop.events or shop-outbox orders {type}
            type text / App\\Paid / / shop.events or
            type text / / / shop.events or {type}
        ");
    }
}
