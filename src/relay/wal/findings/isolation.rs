//! Keeps one outbox's problem from stopping the others (rule R8).
//!
//! Stopping does not help an outbox whose events bypass the stream; a gap records those. An event that
//! is in the stream but cannot be delivered stops the stream when it is reached (rule R12).

use super::new_outboxes::NewOutboxes;
use super::operations::check_omitted_operations;
use super::{other_tables, publication, published, table};
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, Problem};
use crate::relay::gaps::wal::{Exclusion, Stored};
use crate::source::postgres::StreamFacts;
use crate::source::table::OutboxFacts;

/// What an error affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ErrorScope {
    Connector,
    /// One outbox, whose events do not reach the stream.
    ExcludedOutbox,
    /// One outbox, whose events cannot be delivered.
    BlockedOutbox,
    /// The captured tables that lack outbox columns.
    UnreadableTables,
}

/// Findings, each with its scope.
#[derive(Default)]
pub(super) struct ScopedFindings(pub(super) Vec<(ErrorScope, Finding)>);

impl ScopedFindings {
    pub(super) fn add(&mut self, scope: ErrorScope, findings: impl IntoIterator<Item = Finding>) {
        self.0.extend(findings.into_iter().map(|it| (scope, it)));
    }

    pub(super) fn into_findings(self) -> Vec<Finding> {
        self.0.into_iter().map(|(_, finding)| finding).collect()
    }
}

/// Findings in which the errors of single outboxes have become warnings.
pub(in crate::relay::wal) struct Isolated {
    pub(in crate::relay::wal) findings: Vec<Finding>,
    /// The former errors for which no gap opens, and the operations that the publication omits.
    pub(in crate::relay::wal) problems: Vec<Problem>,
}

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
pub(in crate::relay) fn exclusions(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> Vec<Exclusion> {
    let new_outboxes = NewOutboxes::find(stream, stored, config);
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
/// outbox has no error.
pub(super) fn isolate(
    mut findings: ScopedFindings,
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> Isolated {
    let has_error = findings.0.iter().any(|(_, finding)| is_error(finding));
    let usable = match has_error && stream.slot.is_some() {
        true => usable_outboxes(stream, stored, config),
        false => Vec::new(),
    };
    let omitted = check_omitted_operations(stream, &config.source);
    let omitted = omitted.map(|finding| Problem::new(Cause::TableAtRisk, finding.to_string()));
    let mut problems = Vec::from_iter(omitted);
    let errors = findings.0.iter_mut().filter(|(_, it)| is_error(it));
    for (scope, finding) in errors.filter(|_| !usable.is_empty()) {
        match scope {
            ErrorScope::Connector => {}
            ErrorScope::UnreadableTables
                if !other_tables::are_incomplete_outboxes(stream, &usable) => {}
            ErrorScope::ExcludedOutbox => finding.severity = Severity::Warning,
            ErrorScope::BlockedOutbox | ErrorScope::UnreadableTables => {
                finding.severity = Severity::Warning;
                finding
                    .what
                    .push_str(" Delivery continues until the stream contains a row of that table.");
                problems.push(Problem::new(Cause::TableAtRisk, finding.to_string()));
            }
        }
    }
    Isolated {
        findings: findings.into_findings(),
        problems,
    }
}

fn usable_outboxes<'s>(
    stream: &'s StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> Vec<&'s OutboxFacts> {
    let new_outboxes = NewOutboxes::find(stream, stored, config);
    let is_usable = |outbox: &&OutboxFacts| {
        let mut findings = table::check_outbox(outbox, stream, config);
        findings.extend(published::findings(outbox, stream, config));
        !findings.iter().any(is_error)
            && (new_outboxes.contains(outbox) || check_streamed(outbox, stream, config).is_empty())
    };
    stream.tables.iter().filter(is_usable).collect()
}
