//! Finds the properties that appear to postpone events which the mapping would send at once.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::mapping::SYSTEM_PROPERTIES;
use super::{CosmosError, Database, SampleEnd};
use crate::clock;
use crate::model::{Operand, PropertyPath};
use crate::source::table::schedule::{RowHistory, SampledTimes, StoredTime, format_like};

/// The levels of objects in which times are looked for.
const MAX_DEPTH: usize = 2;
/// The limit for documents whose names vary, such as those with a map.
const MAX_PROPERTIES: usize = 20;

/// The times of a sampled event, and whether it is delivered.
type SampledEvent = (Value, bool);

impl Database {
    /// Returns the names of the properties. See [`SampledTimes::is_schedule`].
    pub(super) async fn find_untested_schedules(&self) -> Result<Vec<String>, CosmosError> {
        let mapping = self.outbox().mapping();
        let now = clock::unix_millis() / 1000;
        let ready = mapping.due_sql();
        let delivered = format!(
            "{} AND {}",
            mapping.events.sql(),
            mapping.states.delivered.sql()
        );

        let mut events = Vec::new();
        self.sample_times(&delivered, SampleEnd::Newest, &mut events)
            .await?;
        // A postponed event stays pending while newer ones arrive, so it is often among the oldest.
        let has_backlog = self
            .sample_times(&ready, SampleEnd::Oldest, &mut events)
            .await?;
        if has_backlog {
            self.sample_times(&ready, SampleEnd::Newest, &mut events)
                .await?;
        }

        let mut names = BTreeSet::new();
        for (event, _) in &events {
            collect_names(event, &[], &mut names);
        }
        let mut paths = Vec::from_iter(names.iter().map(|name| PropertyPath::new(name)));
        paths.retain(|path| {
            let mut payloads = mapping.payload.iter();
            payloads.all(|payload| path.relative_to(payload).is_none())
        });

        let mut schedules = Vec::new();
        for path in paths.iter().take(MAX_PROPERTIES) {
            if has_backlog && let Some(present) = present_like(path, &events, now) {
                let postponed = format!("{ready} AND {} > {present}", path.sql());
                self.sample_times(&postponed, SampleEnd::Newest, &mut events)
                    .await?;
            }
            if self.is_schedule(path, &events, now) {
                schedules.push(path.as_str().to_owned());
            }
        }
        Ok(schedules)
    }

    /// Adds the events that match a query condition. Returns whether there may be more.
    async fn sample_times(
        &self,
        condition: &str,
        end: SampleEnd,
        events: &mut Vec<SampledEvent>,
    ) -> Result<bool, CosmosError> {
        let delivered = &self.outbox().mapping().states.delivered;
        let reduce = |event: Value| Some((keep_times(&event, 0)?, delivered.matches(&event)));
        let sample = self.sample_documents(condition, end, reduce).await?;
        events.extend(sample.items);
        Ok(sample.has_more)
    }

    fn is_schedule(&self, path: &PropertyPath, events: &[SampledEvent], now: i64) -> bool {
        let mapping = self.outbox().mapping();
        let mut assignments = mapping.states.on_delivered.iter();
        let sent_at =
            assignments.find(|assignment| matches!(assignment.operand, Operand::Clock(_)));
        let sent_at = sent_at.map(|assignment| &assignment.property);

        let texts = Vec::from_iter(events.iter().map(|(event, _)| text_at(path, event)));
        let histories = events.iter().map(|(event, is_delivered)| {
            let time = |path| StoredTime::parse(&text_at(path, event)?);
            RowHistory {
                created: time(&mapping.created),
                is_delivered: *is_delivered,
                sent: sent_at.filter(|_| *is_delivered).and_then(time),
                // The worker's own count is unknown, so only a time in the future is evidence.
                has_failed: true,
            }
        });
        let values = texts.iter().map(Option::as_deref).zip(histories);
        SampledTimes::new(values, now)
            .is_some_and(|times| times.is_schedule(*path == mapping.created))
    }
}

fn text_at(path: &PropertyPath, event: &Value) -> Option<String> {
    text_of(path.find(event)?)
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// Returns the current time as a constant like the property's values.
fn present_like(path: &PropertyPath, events: &[SampledEvent], now: i64) -> Option<String> {
    let example = events.iter().find_map(|(event, _)| path.find(event))?;
    let present = format_like(&text_of(example)?, now)?;
    if example.is_string() {
        return Some(json!(present).to_string());
    }
    Some(present)
}

/// Returns a value without the members that are not times, so that many documents can be kept.
fn keep_times(value: &Value, depth: usize) -> Option<Value> {
    let Value::Object(members) = value else {
        return StoredTime::parse(&text_of(value)?).map(|_| value.clone());
    };
    if depth == MAX_DEPTH {
        return None;
    }

    let mut times = Map::new();
    for (name, member) in members {
        if !SYSTEM_PROPERTIES.contains(&name.as_str())
            && !name.to_lowercase().ends_with("id")
            && let Some(kept) = keep_times(member, depth + 1)
        {
            times.insert(name.clone(), kept);
        }
    }
    Some(Value::Object(times))
}

/// Adds the path of each member that is not an object.
fn collect_names(value: &Value, parents: &[&str], names: &mut BTreeSet<String>) {
    let Value::Object(members) = value else {
        let path = PropertyPath::from_names(parents.iter().copied());
        names.insert(path.as_str().to_owned());
        return;
    };
    for (name, member) in members {
        collect_names(member, &[parents, &[name.as_str()]].concat(), names);
    }
}
