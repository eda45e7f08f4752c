//! The points of the production checklist that PostgreSQL shows to a connector that reads the WAL.

use crate::config::PostgresSettings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::source::postgres::{Database, Facts, SourceError};
use crate::source::table::OutboxFacts;

/// Returns no findings for a database on this machine, which is taken for a developer's.
pub(super) async fn check_production(
    database: &Database,
    facts: &Facts,
    config: &PostgresSettings,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    if config.source.is_local() {
        return Ok(findings);
    }

    if let Some(role) = facts.role.as_ref().filter(|role| role.superuser) {
        findings.push(Finding::warning(
            format!(
                "Role {} is a superuser, which outboxd does not need.",
                role.name
            ),
            advice(
                "name a new role in database.user and database.password, as init does with --role, and create it \
                 with `outboxd setup FILE --apply --as postgres://ADMIN@HOST:PORT`",
            ),
        ));
    }
    if config.source.failover && facts.server.major_version() < 17 {
        findings.push(Finding::warning(
            "slot.failover has no effect before PostgreSQL 17.",
            advice("see `outboxd runbook high-availability`"),
        ));
    }

    if config.capture.cleanup_after.is_some() {
        return Ok(findings);
    }
    let mut without_deletions = Vec::new();
    for outbox in &facts.stream.tables {
        // A table that is sent without the event router holds the application's own data.
        let is_outbox = !config.source.tables.is_unrouted(&outbox.table.name);
        if is_outbox && !database.has_deletions(outbox).await? {
            without_deletions.push(outbox);
        }
    }
    findings.extend(missing_cleanup(&without_deletions, config));
    Ok(findings)
}

/// Reports the outboxes from which the statistics show no deletion.
fn missing_cleanup(outboxes: &[&OutboxFacts], config: &PostgresSettings) -> Option<Finding> {
    let first = &outboxes.first()?.table.name;
    let tables = match outboxes.len() {
        1 => first.to_string(),
        count => format!("{count} outboxes, such as {first}"),
    };
    let remedy = if config.sink.capabilities().stores_records {
        "set outboxd.cleanup.after=2 days, for example, and run `outboxd setup FILE` again"
    } else {
        "schedule a job such as sql/cleanup.sql"
    };
    let fix = advice(format!(
        "unless the application or a job removes the rows, {remedy}"
    ));

    // The statistics do not show dropped partitions.
    if outboxes.iter().all(|outbox| outbox.table.partitioned) {
        let message = format!(
            "outboxd deletes no rows from {tables}, and cannot tell whether anything else does."
        );
        return Some(Finding::unknown(message, fix));
    }
    let message = format!(
        "outboxd deletes no rows from {tables}, and the server has counted no other deletion, so the outbox may \
         grow without limit."
    );
    Some(Finding::warning(message, fix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::finding::Severity;
    use crate::relay::wal::findings::samples;

    #[test]
    fn outbox_without_deletions_warns_unless_it_is_partitioned() {
        let config = samples::config();
        let mut outbox = samples::facts().stream.tables.remove(0);
        assert_eq!(missing_cleanup(&[], &config), None);

        let finding = missing_cleanup(&[&outbox], &config).unwrap();
        assert_eq!(finding.severity, Severity::Warning);
        assert!(finding.what.contains("public.outbox"), "{finding}");

        outbox.table.partitioned = true;
        assert!(missing_cleanup(&[&outbox], &config).unwrap().is_unknown());
    }
}
