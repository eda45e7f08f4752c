//! Turns a sample of documents into findings. They name documents only by their id.

use super::{NSERVICEBUS_REFUSAL, Observation, STATELESS_ADVICE, State, Survey};
use crate::model::finding::{Finding, Severity};
use crate::model::{Fix, PropertyPath, advice};
use crate::source::cosmos::{Database, NameMismatch};

const DESCRIBE_STATES: &str = "describe the states with outboxd.poll.pending and outboxd.poll.on.delivered, which `outboxd init` drafts";

fn container_name(database: &Database) -> String {
    let options = database.options();
    format!("{}/{}", options.database, options.container)
}

impl Survey {
    pub(super) fn report(&self, database: &Database) -> Vec<Finding> {
        let name = container_name(database);
        let Some(newest) = self.observations.last() else {
            return vec![self.report_no_events(database)];
        };
        if self
            .observations
            .iter()
            .any(|it| it.is_event && it.is_nservicebus)
        {
            return vec![Finding::error(
                format!(
                    "Events in container {name} are outbox records of NServiceBus: {NSERVICEBUS_REFUSAL}."
                ),
                advice("select other documents with outboxd.cosmos.events"),
            )];
        }
        let mismatches = self.mismatches();
        let report = |mismatch| report_mismatch(database, mismatch, &mismatches);
        let mut findings: Vec<Finding> = mismatches.iter().map(report).collect();
        findings.extend(self.report_state(database, newest, Severity::Error));
        if findings.is_empty() {
            findings.push(Finding::ok(format!(
                "Container {name} can be polled: a sampled event has all configured properties, and the partition key is {}.",
                database.settings().key
            )));
            findings.extend(self.report_older(database));
        }
        let order = database.outbox().mapping().order.as_ref();
        if let Some(order) =
            order.filter(|_| self.observations.iter().any(|it| it.has_invalid_order))
        {
            findings.push(Finding::hazard(
                format!("Events in container {name} may be sent out of order, because {order} is not always an ISO 8601 time or a number."),
                advice("set outboxd.poll.order.by to another property, or to _ts for the order of insertion"),
            ));
        }
        if self.is_inconclusive {
            findings.push(Finding::hazard(
                format!("It is unknown whether all events in container {name} match the configuration, because the search for others was too long."),
                advice("add the properties that identify events and their state to the container's indexing policy"),
            ));
        }
        findings
    }

    fn report_no_events(&self, database: &Database) -> Finding {
        let (name, options) = (container_name(database), database.source());
        let names = &options.outbox.names;
        let reason = match options.mapping.documents.events {
            None => format!("no document has {}={}", names.kind, names.events),
            Some(_) => "no document matches outboxd.cosmos.events".to_owned(),
        };
        let note = match self.has_nservicebus_records {
            true => format!(
                " It has outbox records of NServiceBus, which are not supported: {NSERVICEBUS_REFUSAL}."
            ),
            false => String::new(),
        };
        Finding::warning(
            format!(
                "Container {name} has no events, so the property names could not be checked: {reason}.{note}"
            ),
            advice(
                "write one event and run `outboxd check` again, or let `outboxd init` infer the names; `run` repeats this check until it has seen an event",
            ),
        )
    }

    /// Reports the newest of the events that are not sent because of their form.
    fn report_older(&self, database: &Database) -> Option<Finding> {
        self.observations.iter().rev().find_map(|event| {
            let Some(NameMismatch { wanted, found }) = event.misspellings.first() else {
                return self.report_state(database, event, Severity::Warning);
            };
            Some(Finding::hazard(
                format!(
                    "Document {} in container {} is not sent, because it uses '{}' instead of '{wanted}'. There may be others.",
                    event.id,
                    container_name(database),
                    found.as_deref().unwrap_or_default()
                ),
                advice("correct these documents, or delete them if they need not be sent"),
            ))
        })
    }

    /// Reports an event whose state is missing, or of another type than the configured one.
    fn report_state(
        &self,
        database: &Database,
        event: &Observation,
        severity: Severity,
    ) -> Option<Finding> {
        let (State::Undefined(properties), []) = (&event.state, &event.misspellings[..]) else {
            return None;
        };
        let describe = |(property, kind): &(PropertyPath, Option<&str>)| {
            format!("{property} is {}", kind.unwrap_or("missing"))
        };
        let values: Vec<String> = properties.iter().map(describe).collect();
        let expected = match database.outbox().mapping().has_configured_states {
            true => "outboxd.poll.pending has no result for that",
            false => "only the boolean false means pending",
        };
        let message = format!(
            "Events in container {} are not sent if they are like {}: {}, and {expected}.",
            container_name(database),
            event.id,
            values.join(", ")
        );
        let fix = self.suggest_states(database, properties);
        Some(Finding::with_fix(severity, message, fix))
    }

    fn suggest_states(
        &self,
        database: &Database,
        properties: &[(PropertyPath, Option<&str>)],
    ) -> Fix {
        let mapping = database.outbox().mapping();
        let mut observations = self.observations.iter();
        let has_states = observations.any(|it| !matches!(it.state, State::Undefined(_)));
        advice(match properties {
            [(flag, None | Some("null"))] if has_states && !mapping.has_configured_states => {
                format!(
                    "to send them, set outboxd.poll.pending={0} IS NULL OR {0} = false and outboxd.poll.on.delivered={0} = true",
                    flag.sql()
                )
            }
            _ if !has_states && properties.iter().all(|(_, kind)| kind.is_none()) => {
                format!("{DESCRIBE_STATES}; {STATELESS_ADVICE}")
            }
            [(property, None | Some("null"))] if mapping.has_configured_states => format!(
                "to send them, append OR {} IS NULL to outboxd.poll.pending",
                property.sql()
            ),
            _ => DESCRIBE_STATES.to_owned(),
        })
    }
}

fn report_mismatch(database: &Database, mismatch: &NameMismatch, all: &[NameMismatch]) -> Finding {
    let (container, NameMismatch { wanted, found }) = (container_name(database), mismatch);
    let (message, fix) = match found {
        Some(found) => (
            format!(
                "Events in container {container} use '{found}', but the configuration specifies '{wanted}'. Cosmos DB treats these as different names."
            ),
            format!("replace {wanted} with {found} in the configuration"),
        ),
        None => (
            format!("An event in container {container} has no property '{wanted}'."),
            format!("replace {wanted} with the right property in the configuration"),
        ),
    };
    let setting = mismatch.suggest_setting(all, database.source());
    Finding::error(
        message,
        advice(setting.map_or(fix, |it| format!("set {it}"))),
    )
}
