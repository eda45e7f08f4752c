//! Preflight checks for a polled container.

use std::error::Error;

use crate::model::finding::Finding;
use crate::model::{ErrorChain, ErrorClass, advice};
use crate::source::advisory::{Advisory, advise};
use crate::source::cosmos::{CosmosError, Database};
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
    let mapping = database.outbox().mapping();
    let mut findings = database.check_conformity().await?;
    findings.extend(advise(
        "whether pending events expire",
        database.check_expiry().await,
    )?);
    let key_paths = database.settings().key.query_expressions();
    let mut written = mapping.written_properties();
    if let Some(property) = written.find(|property| key_paths.contains(&property.sql())) {
        findings.push(Finding::error(
            format!("Events in container {name} cannot be marked, because {property} is a part of the partition key."),
            advice("record delivery in another property, with outboxd.poll.pending and outboxd.poll.on.delivered"),
        ));
    }
    let ttl = database.settings().ttl;
    if let Some(seconds @ 1..) = ttl {
        findings.push(Finding::warning(
            format!("Events in container {name} will be lost if they are not published within {seconds} s, because the container has a default time to live."),
            advice("write events with \"ttl\": -1, which exempts them from expiry even after they are published"),
        ));
    }
    if options.outbox.keep.is_some() && ttl.is_none() {
        findings.push(Finding::warning(
            format!(
                "Published events in container {name} will be kept indefinitely, because time to live is disabled for the container."
            ),
            advice(
                "set outboxd.poll.keep.days=forever; or enable time to live with no default (defaultTtl -1), but only \
                 if no pending event or business document has a ttl property, because those would expire too",
            ),
        ));
    }
    match database.check_sorting().await {
        Err(CosmosError::Refused {
            status: 400,
            said: message,
            ..
        }) => {
            let order = mapping.order.as_ref().unwrap_or(&mapping.created);
            let path = Vec::from_iter(order.names()).join("/");
            findings.push(Finding::warning(
                format!("Events in container {name} cannot be sorted by {order}, so a large backlog is read several times: {message}."),
                advice(format!("add the path /{path}/? to the container's indexing policy")),
            ));
        }
        result => {
            result.or_unknown("whether events can be sorted", &mut findings)?;
        }
    }

    let cost = database.poll_cost().await;
    let cost = cost.map(|cost| [report_cost(cost, polling)]);
    findings.extend(advise("the cost of a poll", cost)?);
    Ok(findings)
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
