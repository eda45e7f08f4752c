//! Checks that a container's documents fit the mapping, at startup and from time to time.
//!
//! Documents have no schema, so a wrong name or type only makes queries return nothing. A defect of
//! the newest event is an error, because the application presumably writes all events like that.
//! That of an older one is a warning.
//!
//! The sample of events protects data: with a misspelt name, events would be sent without their
//! payload, and marked. The other searches find documents that stay untouched, so they are advisory.

mod report;

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::Mutex;

use super::mapping::MODIFIED_AT;
use super::sample::{Sample, SampleEnd};
use super::spelling::{self, find_similar};
use super::timestamp::parse_timestamp;
use super::{CosmosError, Database, NameMismatch, insertion_number};
use crate::model::finding::{Finding, Severity};
use crate::model::{PropertyPath, scale_interval};
use crate::source::advisory::Advisory;
use crate::source::poll::StrandedRows;

const SAMPLE: (SampleEnd, usize) = (SampleEnd::Newest, 100);
/// The interval between checks until an event has been seen.
const UNVERIFIED_INTERVAL: Duration = Duration::from_secs(30);
const VERIFIED_INTERVAL: Duration = Duration::from_secs(300);

/// Why the documents of NServiceBus are not supported.
pub(crate) const NSERVICEBUS_REFUSAL: &str = "each holds several messages (TransportOperations), \
    and outboxd sends one message per document. Keep using NServiceBus for them";

/// How to deliver documents that do not record their delivery.
pub(crate) const STATELESS_ADVICE: &str = "documents without any state need the change feed, which \
    outboxd does not read, or a mark that outboxd adds, which sends all stored events: set \
    outboxd.poll.pending=c.sentAt IS NULL and outboxd.poll.on.delivered=c.sentAt = now()";

/// Returns whether a document with these top-level properties is an outbox record of NServiceBus.
pub(crate) fn is_nservicebus_record<'n>(names: impl Iterator<Item = &'n str>) -> bool {
    let signature = ["Dispatched", "TransportOperations"];
    let known = names.filter(|name| signature.iter().any(|it| it.eq_ignore_ascii_case(name)));
    known.count() == signature.len()
}

/// The result of the last check.
#[derive(Default)]
pub(super) struct ConformityWatch {
    last: Mutex<Option<Verdict>>,
}

struct Verdict {
    findings: Vec<Finding>,
    stranded: StrandedRows,
    /// The number of checks that have found a new problem.
    version: u64,
    has_seen_event: bool,
    next_check: Instant,
}

/// What a sampled event, or a document that resembles one, shows.
struct Observation {
    id: String,
    /// The creation time, then the order of insertion.
    position: (Option<i128>, u64),
    is_event: bool,
    state: State,
    /// See [`spelling::find_misspellings`].
    misspellings: Vec<NameMismatch>,
    /// See [`spelling::find_missing`].
    missing: Vec<NameMismatch>,
    /// Whether the property that orders events has a value that is neither a time nor a number.
    has_invalid_order: bool,
    is_nservicebus: bool,
}

enum State {
    Pending,
    /// Delivered, ignored, or scheduled for later.
    Settled,
    /// Neither of the two, as an event that the application has abandoned.
    Other,
    /// The pending condition is undefined. Has each of its properties, with the kind of its value.
    Undefined(Vec<(PropertyPath, Option<&'static str>)>),
}

/// The sampled documents, oldest first.
struct Survey {
    observations: Vec<Observation>,
    stranded: StrandedRows,
    /// Whether a search was given up.
    is_inconclusive: bool,
    /// Whether the container has no events, but records of NServiceBus.
    has_nservicebus_records: bool,
    /// The searches that the server has refused.
    refusals: Vec<Finding>,
}

impl Database {
    /// Returns the findings of the last check.
    pub(super) async fn check_conformity(&self) -> Result<Vec<Finding>, CosmosError> {
        self.conformity_version().await?;
        let last = self.conformity.last.lock().await;
        Ok(Vec::from_iter(
            last.iter().flat_map(|it| it.findings.clone()),
        ))
    }

    /// Repeats the check if that is due. Returns a number that changes with each new problem.
    pub(super) async fn conformity_version(&self) -> Result<u64, CosmosError> {
        let mut last = self.conformity.last.lock().await;
        let (known, version) = match &mut *last {
            None => (Vec::new(), 0),
            Some(last) if Instant::now() < last.next_check => return Ok(last.version),
            Some(last) => {
                last.next_check = Instant::now() + scale_interval(UNVERIFIED_INTERVAL);
                (last.findings.clone(), last.version)
            }
        };
        let survey = match self.survey().await {
            // Delivery reports the error if it is affected too.
            Err(error) if last.is_some() && error.class().is_transient() => {
                tracing::debug!("The documents could not be sampled: {error}.");
                return Ok(version);
            }
            result => result?,
        };

        let mut findings = survey.report(self);
        let is_new = |it: &Finding| it.severity > Severity::Ok && !known.contains(it);
        // The text of a refusal differs each time, by its activity ID.
        let known_refusals = known
            .iter()
            .filter(|finding| finding.severity == Severity::Unknown);
        let has_news =
            findings.iter().any(is_new) || survey.refusals.len() > known_refusals.count();
        let version = version + u64::from(has_news);
        // Each search can find events that a worker sends and outboxd would not.
        findings.extend(survey.refusals.into_iter().map(|refusal| Finding {
            is_hazard: true,
            ..refusal
        }));

        let has_seen_event =
            !survey.observations.is_empty() || last.as_ref().is_some_and(|it| it.has_seen_event);
        let interval = match has_seen_event {
            true => VERIFIED_INTERVAL,
            false => UNVERIFIED_INTERVAL,
        };
        *last = Some(Verdict {
            findings,
            stranded: survey.stranded,
            version,
            has_seen_event,
            next_check: Instant::now() + scale_interval(interval),
        });
        Ok(version)
    }

    /// Returns the stranded events that the last check found.
    pub(super) async fn stranded_events(&self) -> StrandedRows {
        let last = self.conformity.last.lock().await;
        last.as_ref()
            .map_or_else(StrandedRows::unknown, |it| it.stranded.clone())
    }

    async fn survey(&self) -> Result<Survey, CosmosError> {
        let mapping = self.outbox().mapping();
        let observe = |document: Value| self.observe(&document);
        let events = self
            .container()
            .sample(&mapping.events.sql(), SAMPLE, observe)
            .await?;
        let mut survey = Survey {
            observations: events.items,
            stranded: StrandedRows::unknown(),
            is_inconclusive: events.is_inconclusive,
            has_nservicebus_records: false,
            refusals: Vec::new(),
        };

        // Delivered events can outnumber the stranded ones by any factor.
        let stranded = self.sample_stranded(&mut survey.stranded).await;
        survey.add(
            "for events that are neither pending nor delivered",
            stranded,
        )?;

        if let Some(condition) = spelling::resemblance_sql(mapping) {
            let similar = self.container().sample(&condition, SAMPLE, observe).await;
            survey.add("for events with misspelt properties", similar)?;
        }

        if survey.observations.is_empty() {
            let has_records = &mut survey.has_nservicebus_records;
            let others = self
                .container()
                .sample("true", SAMPLE, |document| {
                    *has_records |= is_nservicebus(&document);
                    self.observe(&document)
                })
                .await;
            survey.add("the documents that are not events", others)?;
        }

        survey.observations.sort_by_key(|it| it.position);
        Ok(survey)
    }

    /// Samples the stranded events. If that succeeds, `result` has their counts by state.
    async fn sample_stranded(
        &self,
        result: &mut StrandedRows,
    ) -> Result<Sample<Observation>, CosmosError> {
        let mapping = self.outbox().mapping();
        let status = mapping.status_property();
        let mut stranded = StrandedRows::by_column(status.map(PropertyPath::as_str));

        let count = |document: Value| {
            if !mapping.is_set_aside(&document) {
                let state = status
                    .and_then(|it| it.find(&document))
                    .filter(|it| !it.is_null());
                let state =
                    state.map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
                stranded.add(state.as_deref(), 1);
            }
            self.observe(&document)
        };
        let sample = self
            .container()
            .sample(&mapping.stranded_sql(), SAMPLE, count)
            .await?;

        stranded.is_partial |= sample.has_more;
        *result = stranded;
        Ok(sample)
    }

    fn observe(&self, document: &Value) -> Option<Observation> {
        let mapping = self.outbox().mapping();
        let is_event = mapping.events.matches(document);
        if !is_event && !spelling::resembles_event(document, mapping) {
            return None;
        }
        let pending = &mapping.states.pending;
        let state = match pending.evaluate(document) {
            Some(true) => State::Pending,
            _ if mapping.states.delivered.matches(document) => State::Settled,
            _ if mapping.is_set_aside(document) => State::Settled,
            Some(false) => State::Other,
            None => {
                let properties = pending.properties().into_iter();
                let kinds = properties.map(|it| (it.clone(), it.find(document).map(kind_of)));
                State::Undefined(kinds.collect())
            }
        };
        let created = find_similar(document, &mapping.created);
        let created = created.and_then(|(_, value)| parse_timestamp(value));
        let created = created.or_else(|| parse_timestamp(document.get(MODIFIED_AT)?));
        let order = mapping
            .order
            .as_ref()
            .and_then(|order| order.find(document));
        Some(Observation {
            id: document.get("id")?.as_str()?.to_owned(),
            position: (created, insertion_number(document)),
            is_event,
            state,
            misspellings: spelling::find_misspellings(document, mapping),
            missing: spelling::find_missing(document, mapping, &self.options().columns),
            has_invalid_order: order.is_some_and(|value| parse_timestamp(value).is_none()),
            is_nservicebus: is_nservicebus(document),
        })
    }
}

impl Survey {
    /// Adds the result of an advisory search.
    fn add(
        &mut self,
        subject: &str,
        sample: Result<Sample<Observation>, CosmosError>,
    ) -> Result<(), CosmosError> {
        if let Some(sample) = sample.or_unknown(subject, &mut self.refusals)? {
            self.observations.extend(sample.items);
            self.is_inconclusive |= sample.is_inconclusive;
        }
        Ok(())
    }

    /// Returns the mismatches that keep the connector from starting.
    fn mismatches(&self) -> Vec<NameMismatch> {
        let all = &self.observations;
        // A delivered event looks pending if the time of its delivery is spelled differently.
        let pending = all
            .iter()
            .filter(|it| it.is_event && matches!(it.state, State::Pending));
        let misspelled = all
            .last()
            .into_iter()
            .chain(pending)
            .flat_map(|it| &it.misspellings);
        // An individual event can lack a property, such as a type that is null.
        let missing = all.iter().map(|it| &it.missing).min_by_key(|it| it.len());
        let mut mismatches = Vec::new();
        for mismatch in misspelled.chain(missing.into_iter().flatten()) {
            if !mismatches.contains(mismatch) {
                mismatches.push(mismatch.clone());
            }
        }
        mismatches
    }
}

fn is_nservicebus(document: &Value) -> bool {
    let members = document.as_object().into_iter().flatten();
    is_nservicebus_record(members.map(|(name, _)| name.as_str()))
}

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}
