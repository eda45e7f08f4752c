//! Checks PostgreSQL's state against a configuration.
//!
//! The checks are pure functions, so that `check`, the preflight and the running relay (rule R8)
//! reach the same result.

mod alteration;
mod awaited_table;
pub(crate) mod conversion;
mod copied_database;
mod first_start;
pub(super) mod following;
mod holding_slot;
mod isolation;
mod new_outboxes;
mod operations;
mod other_tables;
mod publication;
mod published;
mod recovery_slot;
mod role;
mod schema_guard;
mod server;
mod slot;
mod slot_use;
mod table;
mod unrouted;
mod warning_log;
mod younger_slot;

pub(crate) use alteration::replica_identity_sql;
pub(crate) use awaited_table::AwaitedTable;
pub(super) use copied_database::is_copied_database;
pub(crate) use holding_slot::check_holding_slot;
pub(super) use isolation::Isolated;
pub(in crate::relay) use isolation::exclusions;
pub(super) use new_outboxes::NewOutboxes;
pub(crate) use operations::{check_addable, check_omitted_operations, check_publishable};
pub(super) use other_tables::describe_ignored_tables;
pub(crate) use recovery_slot::{add_recovery_slot, check_recovery_slot_left};
pub(super) use schema_guard::SchemaGuard;
pub(crate) use server::{check_standbys, check_synchronous_standby_names};
pub(crate) use slot::existing_rows_warning;
pub use slot_use::SlotUse;
pub(super) use warning_log::WarningLog;
pub(crate) use younger_slot::younger_slot_warning;

use isolation::{ErrorScope, ScopedFindings, isolate};

use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, advice};
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{Facts, FirstStartFacts, ServerFacts, StreamFacts};

/// Checks the server's settings and limits for a connector whose slot does not exist yet.
pub(crate) fn check_server(server: &ServerFacts) -> Vec<Finding> {
    server::findings(server, None)
}

/// Like [`check_start`], for a caller that has not looked for a holding slot, and may be connected
/// as another role.
pub(crate) fn check_database(
    facts: &Facts,
    stored: &Stored,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Vec<Finding> {
    let mut findings = check_start(facts, stored, &FirstStartFacts::default(), config, slot_use);
    if facts.role.is_none() {
        findings.push(Finding::error(
            format!(
                "Role {} does not exist, or cannot be inspected.",
                config.source.user
            ),
            advice("create the role; `outboxd setup` prints the SQL"),
        ));
    }
    findings
}

/// Runs all database checks.
pub(crate) fn check_start(
    facts: &Facts,
    stored: &Stored,
    first_start: &FirstStartFacts,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Vec<Finding> {
    let of_stream = check_stream(&facts.stream, stored, config, slot_use);
    complete(of_stream, facts, first_start, config)
}

/// Like [`check_start`], but one outbox's error does not stop the others.
pub(super) fn check_start_isolated(
    facts: &Facts,
    stored: &Stored,
    first_start: &FirstStartFacts,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Vec<Finding> {
    let of_stream = check_stream_isolated(&facts.stream, stored, config, slot_use).findings;
    complete(of_stream, facts, first_start, config)
}

/// Combines the findings about the stream with those that only a start depends on.
fn complete(
    mut of_stream: Vec<Finding>,
    facts: &Facts,
    first_start: &FirstStartFacts,
    config: &PostgresSettings,
) -> Vec<Finding> {
    let source = &config.source;
    let slot = facts.stream.slot.as_ref();
    let holding_slot = first_start.holding_slot.as_ref();

    let awaited = AwaitedTable::find(facts, first_start, config);
    if let Some(awaited) = &awaited {
        awaited.tolerate(&mut of_stream);
    }

    let mut findings = server::findings(&facts.server, slot);
    if holding_slot.is_none() && first_start.recovery_slot.is_none() {
        findings.extend(first_start::findings(facts, source, awaited.is_some()));
    }
    findings.extend(role::findings(facts, config));
    findings.extend(check_holding_slot(holding_slot, slot, config));
    findings.extend(of_stream);
    findings
}

/// Checks the slot, publication and tables, which can change while the relay runs (rule R8).
pub(crate) fn check_stream(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Vec<Finding> {
    check_stream_scoped(stream, stored, config, slot_use).into_findings()
}

/// Like [`check_stream`], but one outbox's error does not stop the others.
pub(super) fn check_stream_isolated(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Isolated {
    isolate(
        check_stream_scoped(stream, stored, config, slot_use),
        stream,
        stored,
        config,
    )
}

fn check_stream_scoped(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> ScopedFindings {
    let mut findings = ScopedFindings::default();
    findings.add(
        ErrorScope::Connector,
        check_slot(stream, stored, config, slot_use),
    );
    // Listed in the order in which they should be fixed.
    findings.0.extend(table::findings(stream, config).0);
    findings.0.extend(other_tables::findings(stream, config).0);

    let mut of_publication = publication::findings(stream, stored, config).0;
    if conversion::unconverted_slot(stream).is_some() {
        // The steps of the conversion create the publication, and try it instead of warning.
        of_publication.retain(|(_, finding)| {
            stream.publication.is_some() && finding.severity == Severity::Error
        });
    }
    for (scope, finding) in of_publication {
        findings.add(scope, [finding.with_cause(Cause::TableNotCaptured)]);
    }
    findings
}

/// Checks only the slot.
pub(crate) fn check_slot(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Vec<Finding> {
    slot::findings(stream, stored, config, slot_use)
}

#[cfg(test)]
pub(crate) mod samples;
