//! Keeps one outbox's problem from stopping the others (rule R8).
//!
//! Stopping does not help an outbox whose events bypass the stream; a gap records those. An event that
//! is in the stream but cannot be delivered stops the stream when it is reached (rule R12).

use std::collections::HashSet;

use super::new_outboxes::NewOutboxes;
use super::{other_tables, publication, published, table};
use crate::config::PostgresSettings;
use crate::model::{Finding, Severity};
use crate::relay::log::gaps::Exclusion;
use crate::source::postgres::{OutboxFacts, StreamFacts};

fn is_error(finding: &Finding) -> bool {
    finding.severity == Severity::Error
}

/// Returns the reason that an outbox's events do not reach the stream, if there is one.
fn check_streamed(
    outbox: &OutboxFacts,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    let mut findings = table::check_wal_logging(outbox, stream, config);
    findings.retain(is_error);
    findings.extend(publication::check_membership(outbox, stream, config));
    findings
}

/// Returns the outboxes whose events do not reach the stream.
pub(in crate::relay::log) fn exclusions(
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Vec<Exclusion> {
    let new_outboxes = NewOutboxes::find(stream, config);
    let exclusions = stream.tables.iter().filter_map(|outbox| {
        Some(Exclusion {
            problem: check_streamed(outbox, stream, config).first()?.to_string(),
            table: outbox.table.name.clone(),
            is_publishable: new_outboxes.contains(outbox),
        })
    });
    exclusions.collect()
}

/// Turns the errors of single outboxes into warnings, provided that the slot exists and another
/// outbox has no error. Returns those for which no gap opens.
pub(in crate::relay::log) fn isolate(
    findings: &mut [Finding],
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Vec<String> {
    if stream.slot.is_none() || !findings.iter().any(is_error) {
        return Vec::new();
    }
    let new_outboxes = NewOutboxes::find(stream, config);
    let (mut excluding, mut blocking, mut usable) = (HashSet::new(), HashSet::new(), Vec::new());
    for outbox in &stream.tables {
        let mut errors = table::check_outbox(outbox, stream, config);
        errors.extend(published::findings(outbox, stream, config));
        errors.retain(is_error);
        let exclusion = check_streamed(outbox, stream, config);
        if errors.is_empty() && (exclusion.is_empty() || new_outboxes.contains(outbox)) {
            usable.push(outbox);
        }
        blocking.extend(errors.into_iter().map(|error| error.what));
        excluding.extend(exclusion.into_iter().map(|error| error.what));
    }
    if usable.is_empty() {
        return Vec::new();
    }
    let incomplete = other_tables::incomplete_outboxes_finding(stream, &usable, config);
    blocking.extend(incomplete.map(|error| error.what));
    let mut problems = Vec::new();
    for finding in findings.iter_mut().filter(|finding| is_error(finding)) {
        if excluding.contains(&finding.what) {
            finding.severity = Severity::Warning;
        } else if blocking.contains(&finding.what) {
            finding.severity = Severity::Warning;
            finding
                .what
                .push_str(" Delivery continues until the stream contains a row of that table.");
            problems.push(finding.to_string());
        }
    }
    problems
}
