//! Keeps `setup` from preparing a slot or table that belongs to another connector (rule R17).

use super::statements::{SetupStep, as_owner, step};
use crate::cli::{Exit, print_error};
use crate::config::{PollConfig, PostgresSettings};
use crate::model::{Finding, Severity};
use crate::relay::{PolledOutboxes, TableGuard};
use crate::source::postgres::{Facts, SlotOwner, owner_record_sql};

/// Prints the warnings about other instances.
///
/// # Errors
/// Fails if one of them belongs to another connector.
pub(super) fn admit(findings: impl IntoIterator<Item = Finding>) -> Result<(), String> {
    for finding in findings {
        if finding.severity == Severity::Error {
            return Err(format!("nothing was changed: {finding}"));
        }
        print_error(&format_args!("warning: {finding}"), Exit::Clean);
    }
    Ok(())
}

/// Like [`admit`], for the instances that the connector's own user can find. Before the first setup,
/// that user or its table may not exist.
pub(super) async fn admit_polling(config: PollConfig<'_>) -> Result<(), String> {
    let Ok(outboxes) = PolledOutboxes::open(config).await else {
        return Ok(());
    };
    let guard = TableGuard::new(config);
    admit(guard.check(&*outboxes.session, &outboxes.tables).await)
}

/// Returns the step that puts the connector on record. An existing slot without a record could be
/// anybody's, so it is left to its next reader.
pub(super) fn plan_owner_step(
    owner: &SlotOwner,
    facts: &Facts,
    config: &PostgresSettings,
) -> Option<SetupStep> {
    let (source, own) = (&config.source, config.identity());
    let is_due = match &owner.recorded {
        Some((recorded, _)) => !recorded.is_replica_of(&own),
        None if facts.stream.slot.is_none() || owner.reader.is_some() => true,
        None => return None,
    };
    let sql = owner_record_sql(source, source.publication.as_str(), &own, true);
    Some(step(
        format!("the connector's name on publication {}", source.publication),
        is_due.then(|| as_owner(&sql, Some(facts), config)),
    ))
}
