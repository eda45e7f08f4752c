//! Findings about the slot that holds the position of an unfinished first start.

use super::slot::check_compatibility;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, SlotName, advice, format_size, sql};
use crate::relay::delivery::exactly_once::Guarantee;
use crate::source::postgres::SlotFacts;

/// Judges the holding slot, given the configured one.
pub(crate) fn check_holding_slot(
    holding: Option<&SlotFacts>,
    slot: Option<&SlotFacts>,
    config: &PostgresSettings,
) -> Option<Finding> {
    let holding = holding?;
    let name = config.source.slot.holding();
    let conflict = check_compatibility(holding, &name);

    match slot {
        None => Some(conflict.unwrap_or_else(|| unfinished_start_finding(holding, config))),
        // It belongs to a connector with the same slot.name in another database.
        Some(_) if conflict.is_some() => None,
        Some(slot) if holding.is_covered_by(slot) => None,
        Some(_) => {
            let origin = "an unfinished first start has left behind";
            let mut finding = left_behind_finding(holding, &name, origin, config);
            // Without a store, no gap covers them.
            finding.what += " `outboxd audit FILE --all` lists any rows that an unfinished snapshot has not sent.";
            Some(finding)
        }
    }
}

fn unfinished_start_finding(holding: &SlotFacts, config: &PostgresSettings) -> Finding {
    let name = config.source.slot.holding();
    if holding.is_lost() {
        return Finding::warning(
            format!(
                "The server has invalidated replication slot {name}, which held the position of an unfinished first \
                 start. `run` will start at a new position, and store a gap for the events in between."
            ),
            advice(
                "raise max_slot_wal_keep_size, so that the slot lasts until the snapshot is complete",
            ),
        );
    }
    let Some(position) = holding.confirmed_flush_lsn else {
        return Finding::wait(
            format!("Replication slot {name} is still being created."),
            advice("wait for the transactions that were open when its creation began"),
        );
    };

    let retained = format_size(holding.retained_bytes().unwrap_or_default());
    Finding::warning(
        format!(
            "Replication slot {name} holds position {position} for an unfinished first start, and retains \
             {retained} of WAL. `run` continues from there."
        ),
        advice(
            "let outboxd finish its start; to retire the connector instead, see `outboxd runbook decommission`",
        ),
    )
}

/// Reports a slot with transactions that the configured slot has never had.
pub(super) fn left_behind_finding(
    holding: &SlotFacts,
    name: &SlotName,
    origin: &str,
    config: &PostgresSettings,
) -> Finding {
    let slot = &config.source.slot;
    let problem = format!(
        "Replication slot {slot} is ahead of slot {name}, which {origin}. Events \
         that were inserted and deleted between their starts may not have been sent"
    );
    let give_up = format!("SELECT pg_drop_replication_slot('{name}');");
    if holding.is_lost() {
        let message = format!("{problem}, and the server has removed their WAL.");
        return Finding::warning(message, sql(give_up)).with_cause(Cause::HoldingSlotLeft);
    }

    let recovery = if Guarantee::for_wal(config).is_some() {
        let failover = if config.source.failover {
            "-- on PostgreSQL 17 and later, also run in a session with replication=database:\n\
             -- ALTER_REPLICATION_SLOT the_new_name (FAILOVER true);\n"
        } else {
            ""
        };
        // The position in Kafka would make the same slot skip them.
        format!(
            "-- to send them, and all later events again, stop outboxd, set slot.name to a new name, and run:\n\
             -- SELECT pg_copy_logical_replication_slot('{name}', 'the new name');\n\
             {failover}-- then drop the slots {slot} and {name}"
        )
    } else {
        format!(
            "-- to send them, and all later events again, stop outboxd and run:\n\
             SELECT pg_drop_replication_slot('{slot}');\n\
             SELECT pg_copy_logical_replication_slot('{name}', '{slot}');"
        )
    };
    Finding::warning(
        format!("{problem}. Slot {name} still has them, and retains WAL until it is dropped."),
        sql(format!("{recovery}\n-- or, to give them up:\n-- {give_up}")),
    )
    .with_cause(Cause::HoldingSlotLeft)
}

#[cfg(test)]
mod tests {
    use super::super::samples;
    use super::*;
    use crate::model::Lsn;
    use crate::model::finding::Severity;

    fn slot_at(position: u64) -> SlotFacts {
        SlotFacts {
            confirmed_flush_lsn: Some(Lsn::new(position)),
            ..samples::facts().stream.slot.unwrap()
        }
    }

    fn judge(holding: &SlotFacts, slot: Option<u64>) -> Option<(Severity, Option<Cause>)> {
        let slot = slot.map(slot_at);
        let finding = check_holding_slot(Some(holding), slot.as_ref(), &samples::config())?;
        Some((finding.severity, finding.cause))
    }

    #[test]
    fn only_a_later_configured_slot_leaves_the_holding_slot_behind() {
        let holding = slot_at(20);
        assert_eq!(judge(&holding, None), Some((Severity::Warning, None)));
        assert_eq!(judge(&holding, Some(10)), None);
        assert_eq!(judge(&holding, Some(20)), None);

        let left = Some((Severity::Warning, Some(Cause::HoldingSlotLeft)));
        assert_eq!(judge(&holding, Some(21)), left);
    }

    #[test]
    fn holding_slot_of_another_database_is_never_used() {
        let foreign = SlotFacts {
            database: Some("orders".to_owned()),
            ..slot_at(20)
        };
        assert_eq!(judge(&foreign, None), Some((Severity::Error, None)));
        assert_eq!(judge(&foreign, Some(21)), None);
        assert!(!foreign.is_covered_by(&slot_at(20)));
    }
}
