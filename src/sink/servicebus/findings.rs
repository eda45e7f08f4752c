//! Findings about a Service Bus namespace and its queues and topics.

use std::time::Duration;

use super::settings::TopicOrder;
use crate::model::advice;
use crate::model::finding::{Finding, FindingSubject};
use crate::sink::{EntitySettings, EntityState};

/// The time that a database takes, by default, to detect that an instance's host is down.
const TAKEOVER_DELAY: Duration = Duration::from_secs(60);

/// Checks a Service Bus namespace and the known destination queues and topics.
pub(crate) fn check_service_bus(
    host: &str,
    max_retry_delay: Duration,
    result: &Result<Vec<(String, EntityState)>, String>,
) -> Vec<Finding> {
    let entities = match result {
        Ok(entities) => entities,
        Err(reason) => {
            return vec![Finding::wait(
                format!("Service Bus is unreachable: {reason}."),
                advice(
                    "check the namespace name and that port 5671 is reachable without a proxy; `run` will keep retrying",
                ),
            ).about(FindingSubject::UnreachableBroker)];
        }
    };
    let mut findings = vec![Finding::ok(format!("Service Bus is reachable: {host}."))];
    for (entity, state) in entities {
        match state {
            EntityState::Open {
                most_bytes,
                settings,
            } => {
                findings.push(Finding::ok(format!(
                    "Events can be sent to {entity}, which accepts messages of up to {} KB.",
                    most_bytes / 1024
                )));
                match settings {
                    Ok(settings) => {
                        findings.push(check_duplicate_detection(
                            entity,
                            settings,
                            max_retry_delay + TAKEOVER_DELAY,
                        ));
                        findings.extend(check_receivers(entity, settings));
                    }
                    Err(reason) => findings.push(Finding::unknown(format!("Could not check the session, ordering and duplicate detection settings of {entity}: {reason}."),
 advice("look them up in the Azure portal, where a topic needs \"Support ordering\" to keep events in order, or check with credentials that have the Manage permission"))),
                }
            }
            EntityState::Refused(reason) => findings.push(Finding::wait(
                format!("{reason}."),
                advice("`run` will wait until the problem is fixed, then send all pending events"),
            )),
        }
    }
    if entities.is_empty() {
        findings.push(Finding::warning(
            "The destination queues and topics are unknown until the outbox has rows; Service Bus does not \
             create them automatically.",
            advice("create each queue or topic in advance, or set outboxd.servicebus.entity to send all events to a single one"),
        ).omit_after_failure());
    }
    findings
}

/// Checks the duplicate detection window against the resend delay that can occur without an outage.
fn check_duplicate_detection(
    entity: &str,
    settings: &EntitySettings,
    resend_delay: Duration,
) -> Finding {
    let resend_delay = resend_delay.as_secs();
    match settings.duplicate_window.map(|window| window.as_secs()) {
        None => Finding::ok(format!(
            "Duplicate detection is disabled for {entity}; consumers can identify duplicates by message id."
        )),
        Some(window) if window < resend_delay => Finding::warning(
            format!(
                "{entity} detects duplicates for {window} s, but an event can be resent after {resend_delay} s if a \
                 response is lost and another instance takes over."
            ),
            advice(
                "increase the duplicate detection window so that it exceeds both this delay and the longest expected outage",
            ),
        ),
        Some(window) => Finding::ok(format!(
            "{entity} drops duplicate events that arrive within {window} s."
        )),
    }
}

/// Checks that a topic's subscriptions receive events in the order in which they were sent.
pub(super) fn check_order(topic: &str, order: TopicOrder) -> Finding {
    match order {
        TopicOrder::Kept => Finding::ok(format!(
            "Topic {topic} passes events to its subscriptions in order."
        )),
        TopicOrder::Disabled => Finding::warning(
            format!(
                "Topic {topic} can pass events to its subscriptions out of order, even those with the same key, because SupportOrdering is off."
            ),
            advice(format!(
                "run `az servicebus topic update -g GROUP --namespace-name NAMESPACE --name {topic} --enable-ordering true`"
            )),
        ),
        TopicOrder::Unsupported => Finding::warning(
            format!(
                "Topic {topic} is not guaranteed to pass events to its subscriptions in order, because SupportOrdering does not apply to a partitioned topic."
            ),
            advice(
                "if consumers depend on the order, use a queue, or a topic with ordering and without partitions",
            ),
        ),
    }
}

fn check_receivers(entity: &str, settings: &EntitySettings) -> Vec<Finding> {
    let session_finding = |receiver: String, outcome: &str| {
        Finding::ok(format!(
            "{receiver} requires sessions: the event key is used as the session id, and an event without a key {outcome}."
        ))
    };
    match settings.subscriptions.as_deref() {
        None if settings.requires_sessions => {
            vec![session_finding(format!("Queue {entity}"), "is rejected")]
        }
        None => Vec::new(),
        Some([]) => vec![Finding::warning(
            format!(
                "Topic {entity} has no subscriptions, so Service Bus will accept events and then discard them."
            ),
            advice("create the subscriptions before starting outboxd"),
        )],
        Some(subscriptions) => {
            let session_subscriptions = subscriptions
                .iter()
                .filter(|(_, requires_sessions)| *requires_sessions);
            let names =
                session_subscriptions.map(|(name, _)| format!("Subscription {entity}/{name}"));
            names
                .map(|receiver| session_finding(receiver, "is moved to the dead-letter queue"))
                .collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::finding::Severity;

    #[test]
    fn unavailable_namespace_or_entity_is_not_an_error() {
        let result = Ok(vec![
            (
                "claims".to_owned(),
                EntityState::Open {
                    most_bytes: 262_144,
                    settings: Ok(EntitySettings::default()),
                },
            ),
            (
                "gone".to_owned(),
                EntityState::Refused("It is not there".to_owned()),
            ),
        ]);
        let findings = check_service_bus("claims.servicebus.windows.net", Duration::ZERO, &result);
        let messages: Vec<&str> = findings
            .iter()
            .filter(|finding| finding.severity != Severity::Ok)
            .map(|finding| finding.what.as_str())
            .collect();
        assert_eq!(messages, ["It is not there."]);
        let unreachable = check_service_bus("x", Duration::ZERO, &Err("no route".to_owned()));
        assert_eq!(
            unreachable.first().map(|finding| finding.severity),
            Some(Severity::Wait)
        );
    }
}
