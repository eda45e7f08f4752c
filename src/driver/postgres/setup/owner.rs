//! The setup step that records which connector a slot belongs to (rule R17).

use super::step::{SetupStep, as_owner, step};
use crate::config::PostgresSettings;
use crate::source::postgres::{Facts, SlotOwner, owner_record_sql};

/// Returns the step that puts the connector on record. An existing slot without a record could be
/// anybody's, so it is left to its next reader.
pub(super) fn plan_owner_step(
    owner: &SlotOwner,
    facts: &Facts,
    config: &PostgresSettings,
) -> Option<SetupStep> {
    let (source, own) = (&config.source, config.identity());
    let is_due = match &owner.recorded {
        Some(_) => !owner.is_recorded_exactly,
        None if facts.stream.slot.is_none() || owner.reader.is_some() => true,
        None => return None,
    };
    let sql = owner_record_sql(source, &own, true);
    Some(step(
        format!("the connector's name on publication {}", source.publication),
        is_due.then(|| as_owner(&sql, Some(facts), config)),
    ))
}
