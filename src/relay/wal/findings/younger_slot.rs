//! Reports a slot that looks recreated, where no position is stored with which to compare it.

use crate::config::PostgresSettings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::relay::recovery_command;
use crate::source::postgres::StreamFacts;

pub(crate) fn younger_slot_warning(
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let confirmed = stream.slot.as_ref()?.confirmed_flush_lsn?;
    Some(Finding::warning(
        format!(
            "Replication slot {} appears to have been recreated at {confirmed} after it was in use (according \
             to the comment on publication {}). Undelivered events from before that position will not \
             be streamed, and the previous slot's position is unknown.",
            config.source.slot, config.source.publication
        ),
        advice(format!(
            "unless the slot was created by pg_upgrade, check which events are missing: {}",
            recovery_command::missing_events_command(config, None)
        )),
    ))
}
