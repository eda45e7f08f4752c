//! Detects a slot that was advanced or recreated while outboxd was not running.

use crate::config::PostgresSettings;
use crate::model::advice;
use crate::model::finding::Finding;
use crate::relay::recovery_command;
use crate::source::postgres::{RecordedPosition, SlotHistory, StreamFacts};

/// Reports a slot that was advanced or recreated, which loses any undelivered events.
pub(crate) fn check_slot_history(
    history: SlotHistory,
    stream: &StreamFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let source = &config.source;
    let (name, publication) = (&source.slot, &source.publication);
    let slot = stream.slot.as_ref()?;
    let confirmed = slot.confirmed_flush_lsn?;
    match history {
        SlotHistory::Unbroken => None,
        SlotHistory::LeftAt(RecordedPosition { position, .. }) => (confirmed > position).then(|| {
            Finding::warning(
                format!(
                    "Replication slot {name} was left at {position} and is now at {confirmed}, but no client has read \
                     from it in between, so it was advanced or recreated. Events between these positions will not be \
                     streamed."
                ),
                advice("`run` will search the outbox tables for these events and print a command to send them"),
            )
        }),
        SlotHistory::Younger => Some(Finding::warning(
            format!(
                "Replication slot {name} appears to have been recreated at {confirmed} after it was in use (according \
                 to the comment on publication {publication}). Undelivered events from before that position will not \
                 be streamed, and the previous slot's position is unknown."
            ),
            advice(format!(
                "unless the slot was created by pg_upgrade, check which events are missing: {}",
                recovery_command::missing_events_command(config, None)
            )),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{self, assert_single_finding};
    use super::*;
    use crate::model::Lsn;
    use crate::model::finding::Severity;
    use crate::source::postgres::pgoutput::Xid;

    #[test]
    fn advanced_or_recreated_slot_is_reported() {
        let (facts, config) = (samples::facts(), samples::config());
        let check = |history| Vec::from_iter(check_slot_history(history, &facts.stream, &config));
        let left_at = |position| {
            SlotHistory::LeftAt(RecordedPosition {
                position: Lsn::new(position),
                oldest_running: Xid(7),
            })
        };
        let expected = [
            "left at 0/800 and is now at 0/1000",
            "`run` will search the outbox tables for these events",
        ];
        assert_single_finding(&check(left_at(0x800)), Severity::Warning, &expected);
        assert!(check(left_at(0x1000)).is_empty() && check(SlotHistory::Unbroken).is_empty());
        let expected = ["recreated at 0/1000", "claims-outbox.json --all"];
        assert_single_finding(&check(SlotHistory::Younger), Severity::Warning, &expected);
    }
}
