//! The setup step that records which connector a slot belongs to (rule R17).

use super::step::{SetupStep, StepKind, as_owner, step};
use crate::relay::{StorePlace, WalStore};
use crate::source::postgres::{Facts, SlotOwner, as_publication_owner_sql, owner_record_sql};

/// Returns the step that puts the connector on record. An existing slot without a record could be
/// anybody's, so it is left to its next reader, unless an operator has said that it `is_own`.
pub(super) fn plan_owner_step(
    owner: &SlotOwner,
    facts: &Facts,
    store: &WalStore,
    is_own: bool,
) -> Option<SetupStep> {
    let config = store.config();
    let (source, own) = (&config.source, config.identity());
    let is_due = match &owner.recorded {
        Some(_) => !owner.is_recorded_exactly,
        None if is_own || facts.stream.slot.is_none() || owner.reader.is_some() => true,
        None => return None,
    };

    let (publication, sql) = match store.place() {
        StorePlace::Topic(topic) if (is_own || owner.recorded.is_some()) && store.can_store() => {
            let hint = "-- Only `outboxd setup --apply` can write to the topic.";
            return Some(SetupStep {
                kind: StepKind::OwnerInTopic,
                ..step(
                    format!("the connector's name in topic {topic}"),
                    is_due.then(|| hint.to_owned()),
                )
            });
        }
        StorePlace::StatePublication(name) => {
            let target = source.with_publication(&name);
            (
                name,
                as_publication_owner_sql(&target, &owner_record_sql(&target, &own)),
            )
        }
        _ => (
            source.publication.clone(),
            as_owner(&owner_record_sql(source, &own), Some(facts), config),
        ),
    };
    Some(SetupStep {
        kind: StepKind::OwnerInComment,
        ..step(
            format!("the connector's name on publication {publication}"),
            is_due.then_some(sql),
        )
    })
}
