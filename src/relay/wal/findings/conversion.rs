//! Findings about a slot that has to be converted to pgoutput, as far as the catalog shows.

use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, SlotName, advice, sql};
use crate::relay::recovery_command::missing_events_command;
use crate::source::postgres::{FirstStartFacts, SlotFacts, StreamFacts, slot_creation_statement};

pub(crate) const CONVERT_COMMAND: &str = "`outboxd setup FILE --apply --convert-slot`";

/// Returns the configured slot if it has to be converted.
pub(crate) fn unconverted_slot(stream: &StreamFacts) -> Option<&SlotFacts> {
    stream.slot.as_ref().filter(|slot| slot.needs_conversion())
}

/// Says why outboxd cannot read a slot that has to be converted.
pub(crate) fn unconverted_finding(slot: &SlotFacts, name: &SlotName) -> Finding {
    let problem = match slot.plugin.as_deref() {
        Some("pgoutput") | None => "decodes prepared transactions (two_phase is on): the server would send \
                                    rows at PREPARE TRANSACTION, while they can still be rolled back"
            .to_owned(),
        Some(plugin) => format!("uses the plugin {plugin}, but outboxd requires pgoutput"),
    };
    Finding::error(
        format!("Replication slot {name} {problem}."),
        advice(
            "keep the slot, which has the undelivered events; `outboxd check FILE` prints the next step to convert it",
        ),
    )
}

/// Reports a conversion that has begun. Its copy may be the only slot that has some events.
pub(crate) fn check_unfinished_conversion(
    first_start: &FirstStartFacts,
    config: &PostgresSettings,
) -> Option<Finding> {
    let copy = first_start.conversion_copy.as_ref()?;
    if copy.is_lost() {
        return Some(unusable_copy_finding(
            "the server has invalidated it",
            config,
        ));
    }

    let name = &config.source.slot;
    Some(Finding::error(
        format!(
            "The conversion of replication slot {name} is unfinished. Slot {} keeps its events, and retains WAL.",
            name.conversion_copy()
        ),
        advice(format!(
            "stop Debezium if it is running, and run {CONVERT_COMMAND}"
        )),
    ))
}

/// Reports the copy of an unfinished conversion that can no longer yield its events.
pub(crate) fn unusable_copy_finding(reason: &str, config: &PostgresSettings) -> Finding {
    let name = &config.source.slot;
    let copy = name.conversion_copy();
    let create_slot = slot_creation_statement(&config.source);

    let finding = Finding::error(
        format!(
            "Slot {copy} kept the events of replication slot {name} during its conversion, but {reason}. Events \
             may be missing."
        ),
        sql(format!(
            "-- to continue without that copy:\n\
             DO $$ BEGIN IF NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '{name}') THEN \
             {create_slot} END IF; END $$;\n\
             SELECT pg_drop_replication_slot('{copy}');\n\
             -- then check which events were not sent:\n-- {}",
            missing_events_command(config, None)
        )),
    );
    finding.with_cause(Cause::PositionLost)
}
