//! Checks PostgreSQL's state against a configuration.
//!
//! The checks are pure functions, so that `check`, the preflight and the running relay (rule R8)
//! reach the same result.

mod all_tables;
mod alteration;
mod awaited_table;
mod changed_deletes;
pub(crate) mod conversion;
mod copied_database;
mod first_start;
pub(super) mod following;
mod holding_slot;
mod isolation;
mod narrowing;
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
mod slot_failover;
mod slot_use;
mod table;
mod unrouted;
mod warning_log;
mod younger_slot;

pub(crate) use all_tables::creation_options;
pub(crate) use alteration::replica_identity_sql;
pub(crate) use awaited_table::AwaitedTable;
pub(crate) use changed_deletes::check_changed_deletes;
pub(super) use copied_database::is_copied_database;
pub(crate) use holding_slot::check_holding_slot;
pub(super) use isolation::Isolated;
pub(in crate::relay) use isolation::exclusions;
pub(super) use narrowing::{check_narrowing, may_narrow_snapshot};
pub(super) use new_outboxes::NewOutboxes;
pub(crate) use operations::{check_addable, check_omitted_operations, check_publishable};
pub(super) use other_tables::describe_ignored_tables;
pub(crate) use recovery_slot::check_recovery_slot_left;
pub(super) use recovery_slot::{add_recovery_slot, repair_finding};
pub(super) use schema_guard::SchemaGuard;
pub(crate) use server::{check_standbys, check_synchronous_standby_names};
pub(crate) use slot::existing_rows_warning;
pub use slot_use::SlotUse;
pub(super) use warning_log::WarningLog;
pub(crate) use younger_slot::younger_slot_warning;

use std::fmt::Display;

use isolation::{ScopedFindings, isolate};

use super::situation::Fitness;
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, FindingSubject, Severity};
use crate::model::{Cause, advice};
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{Facts, FirstStartFacts, ServerFacts, StreamFacts};

/// Checks the server's settings and limits for a connector whose slot does not exist yet.
pub(crate) fn check_server(server: &ServerFacts) -> Vec<Finding> {
    server::findings(server, None)
}

/// The findings about everything but the slots.
#[derive(Clone)]
pub(crate) struct Checklist {
    /// Those about the server and the role, on which only a start depends.
    pub(crate) of_server: Vec<Finding>,
    /// Those about the tables and the publication.
    pub(crate) of_outboxes: Vec<Finding>,
}

impl Checklist {
    pub(crate) fn strict(
        facts: &Facts,
        stored: &Stored,
        related: &FirstStartFacts,
        config: &PostgresSettings,
    ) -> Self {
        let of_outboxes = check_outboxes(&facts.stream, stored, config);
        Self::new(of_outboxes, facts, related, config)
    }

    /// Like [`Self::strict`], but one outbox's error does not stop the others.
    pub(super) fn isolated(
        facts: &Facts,
        stored: &Stored,
        related: &FirstStartFacts,
        config: &PostgresSettings,
    ) -> Self {
        let of_outboxes = check_outboxes_isolated(&facts.stream, stored, config).findings;
        Self::new(of_outboxes, facts, related, config)
    }

    fn new(
        mut of_outboxes: Vec<Finding>,
        facts: &Facts,
        related: &FirstStartFacts,
        config: &PostgresSettings,
    ) -> Self {
        let awaited = AwaitedTable::find(facts, related, config);
        if let Some(awaited) = &awaited {
            awaited.tolerate(&mut of_outboxes);
        }
        if role::check_publishing(facts, config).is_some() {
            of_outboxes
                .retain(|finding| !finding.is_about(FindingSubject::PublicationAtFirstStart));
        }

        let mut of_server = server::findings(&facts.server, facts.stream.slot.as_ref());
        if related.holding_slot.is_none() && related.recovery_slot.is_none() {
            of_server.extend(first_start::findings(
                facts,
                &config.source,
                awaited.is_some(),
            ));
        }
        of_server.extend(role::findings(facts, config));
        of_server.extend(slot_failover::check(&facts.stream, &config.source));
        Self {
            of_server,
            of_outboxes,
        }
    }

    pub(super) fn fitness(&self) -> Fitness {
        let all = self.of_server.iter().chain(&self.of_outboxes);
        let failures = Vec::from_iter(all.filter(|finding| finding.is_failure()));
        if failures.is_empty() {
            Fitness::Met
        } else if failures.iter().all(|finding| finding.at_its_place) {
            Fitness::MetUntilSchemaChange
        } else {
            Fitness::Unmet
        }
    }

    /// Returns all findings with those about the slots, in the order in which they should be fixed.
    pub(crate) fn around(self, of_slots: impl IntoIterator<Item = Finding>) -> Vec<Finding> {
        let findings = self.of_server.into_iter().chain(of_slots);
        findings.chain(self.of_outboxes).collect()
    }
}

/// Reports a role that a session of another one has not found.
pub(crate) fn check_role_exists(facts: &Facts, config: &PostgresSettings) -> Option<Finding> {
    facts.role.is_none().then(|| {
        Finding::error(
            format!(
                "Role {} does not exist, or cannot be inspected.",
                config.source.user
            ),
            advice("create the role; `outboxd setup` prints the SQL"),
        )
    })
}

/// Returns the finding for a question that an error has left open.
pub(crate) fn cannot_tell(question: &str, error: impl Display) -> Finding {
    Finding::unknown(
        format!("Cannot tell whether {question}: {error}."),
        advice("fix the cause, and run outboxd check again"),
    )
}

/// Checks the publication and the tables, which can change while the relay runs (rule R8).
pub(crate) fn check_outboxes(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> Vec<Finding> {
    check_outboxes_scoped(stream, stored, config).into_findings()
}

/// Like [`check_outboxes`], but one outbox's error does not stop the others.
pub(super) fn check_outboxes_isolated(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> Isolated {
    isolate(
        check_outboxes_scoped(stream, stored, config),
        stream,
        stored,
        config,
    )
}

fn check_outboxes_scoped(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
) -> ScopedFindings {
    // Listed in the order in which they should be fixed.
    let mut findings = table::findings(stream, config);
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
