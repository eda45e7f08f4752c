//! Preflight checks for a polled container.

use std::error::Error;

use crate::model::{ErrorChain, ErrorClass, Finding, advice};
use crate::source::cosmos::{CosmosError, Database, NameMismatch, PropertyNames, SpellingCheck};
use crate::source::poll::Polling;

pub(super) fn diagnose(error: &dyn Error, class: ErrorClass) -> Finding {
    let fix = match class.is_transient() {
        true => {
            "check that azure.cosmos.account.endpoint is correct and reachable from this host; `run` keeps retrying"
        }
        false => "fix the reported problem and run this command again",
    };
    let message = format!("Cannot use the container: {}.", ErrorChain(error));
    Finding::failure(class, message, advice(fix))
}

/// Checks that the container can be polled and that its documents match the configuration.
///
/// # Errors
/// Fails if the server rejects the request or is unavailable.
pub(super) async fn check(
    database: &Database,
    polling: &Polling,
) -> Result<Vec<Finding>, CosmosError> {
    let options = database.options();
    let name = format!("{}/{}", options.database, options.container);
    let names = &options.outbox.names;
    let mut findings = match database.check_spelling().await? {
        SpellingCheck::Fits => vec![Finding::ok(format!(
            "Container {name} can be polled: a sampled event has all configured properties, and the partition key is {}.",
            database.settings().key
        ))],
        SpellingCheck::NoEvent => vec![Finding::warning(
            format!(
                "Container {name} has no events, so the property names could not be checked: no document has {}={}.",
                options.outbox.names.kind, options.outbox.names.events
            ),
            advice(
                "write one event and run `outboxd check` again: property names are case-sensitive, and a mismatch silently returns no results",
            ),
        )],
        SpellingCheck::Differs(mismatches) => mismatches
            .iter()
            .map(|mismatch| {
                report_mismatch(
                    &name,
                    mismatch,
                    suggest_setting(mismatch, &mismatches, names),
                )
            })
            .collect(),
    };
    let ttl = database.settings().ttl;
    if let Some(seconds @ 1..) = ttl {
        findings.push(Finding::warning(
            format!("Events in container {name} will be lost if they are not published within {seconds} s, because the container has a default time to live."),
            advice("set the container's defaultTtl to -1, or write events with \"ttl\": -1 to exempt them from expiry"),
        ));
    }
    if options.outbox.keep.is_some() && ttl.is_none() {
        findings.push(Finding::warning(
            format!(
                "Published events in container {name} will be kept indefinitely, because time to live is disabled for the container."
            ),
            advice(
                "enable time to live for the container with no default (defaultTtl -1), or set outboxd.poll.keep.days=forever",
            ),
        ));
    }
    match database.check_sorting().await {
        Err(CosmosError::Refused { said: message, .. }) => {
            let created_property = &options.outbox.names.created;
            findings.push(Finding::warning(
                format!("Events in container {name} cannot be sorted by {created_property}, which is required to read a large backlog: {message}."),
                advice(format!("add the path /{created_property}/? to the container's indexing policy")),
            ));
        }
        result => result?,
    }
    findings.push(report_cost(database.poll_cost().await?, polling));
    Ok(findings)
}

fn report_mismatch(
    container: &str,
    NameMismatch { wanted, found }: &NameMismatch,
    setting: Option<String>,
) -> Finding {
    match found {
        Some(found) => Finding::error(
            format!(
                "Events in container {container} use '{found}', but the configuration specifies '{wanted}'. Cosmos DB treats these as different names."
            ),
            advice(match setting {
                Some(setting) => format!("set {setting}"),
                None => format!("replace {wanted} with {found} in the configuration"),
            }),
        ),
        None => Finding::error(
            format!("An event in container {container} has no property '{wanted}'."),
            advice(match setting {
                Some(setting) => format!("specify the correct property: {setting}"),
                None => "specify the correct property in the event router's options".to_owned(),
            }),
        ),
    }
}

/// Returns the setting that would match the documents, or `None` if the property is configured in
/// the event router's options.
fn suggest_setting(
    mismatch: &NameMismatch,
    mismatches: &[NameMismatch],
    names: &PropertyNames,
) -> Option<String> {
    let NameMismatch { wanted, found } = mismatch;
    let actual_name = |name: &str| {
        let mismatch = mismatches.iter().find(|candidate| candidate.wanted == name);
        let found = mismatch.and_then(|candidate| candidate.found.clone());
        found.unwrap_or_else(|| name.to_owned())
    };
    if [&names.kind, &names.events].contains(&wanted) {
        let (kind, events) = (actual_name(&names.kind), actual_name(&names.events));
        return Some(format!("outboxd.cosmos.events={kind}={events}"));
    }
    let options = [
        (names.published.as_str(), "outboxd.poll.column.processed"),
        (names.created.as_str(), "outboxd.poll.column.created"),
        (names.published_at.as_str(), "outboxd.cosmos.published.at"),
        (names.attempts.as_str(), "outboxd.poll.column.attempts"),
        (names.error.as_str(), "outboxd.poll.column.error"),
        // The default names, used when these options are not set.
        ("EventType", "outboxd.cosmos.event.type"),
        ("Payload", "outboxd.cosmos.payload"),
    ];
    let (_, option) = options.iter().find(|(name, _)| name == wanted)?;
    Some(format!("{option}={}", found.as_deref().unwrap_or("NAME")))
}

/// Reports the hourly cost of polling an idle container.
fn report_cost(poll_cost: f64, polling: &Polling) -> Finding {
    let polls_per_hour = Polling::idle_polls_per_hour(polling.longest_pause);
    Finding::ok(format!(
        "Each poll costs {poll_cost:.1} request units: about {:.0} per hour when idle (outboxd.poll.interval.ms={}), plus 360 small writes per hour to renew the lease.",
        poll_cost * polls_per_hour,
        polling.longest_pause.as_millis()
    ))
}
