//! Takeover from a Debezium connector that reads a PostgreSQL replication slot.

use serde_json::json;

use crate::clock;
use crate::config::{OffsetStore, PostgresSettings};
use crate::driver::CommandError;
use crate::driver::interface::{SourceDriver, check_guarantee};
use crate::driver::takeover::{
    GUARANTEE_ENDS, Takeover, common_blockers, describe_duplicates, describe_offset,
    set_offset_command, stop_instructions,
};
use crate::model::finding::Severity;
use crate::model::{Lsn, quantity};
use crate::relay::findings::{GuaranteeReport, Outlook};
use crate::relay::recovery_command::command;
use crate::relay::wal::Adoption;
use crate::relay::{Handover, Rollback, return_offset};
use crate::source::postgres::SlotHolder;

pub(super) async fn adopt(
    config: &PostgresSettings,
    driver: &dyn SourceDriver,
) -> Result<Takeover, CommandError> {
    let handover = Box::pin(Handover::inspect(config)).await?;
    let adoption = &handover.adoption;
    if adoption.is_active() {
        return Err(CommandError::Preflight(slot_in_use_message(
            config, adoption,
        )));
    }
    // By now, any transaction that a killed instance left open has ended.
    let guarantee = check_guarantee(config, driver).await;
    Ok(Takeover {
        summary: format_summary(config, &handover, &guarantee),
        blockers: takeover_blockers(config, adoption, &guarantee),
        warning: "Never run both at the same time: a slot supports only one consumer.",
        steps: format_steps(config, adoption.confirmed(), &handover.rollback),
    })
}

fn slot_in_use_message(config: &PostgresSettings, adoption: &Adoption) -> String {
    let holder = adoption.slot.as_ref().and_then(|slot| slot.holder.as_ref());
    if holder.is_some_and(SlotHolder::is_outboxd) {
        return format!(
            "replication slot {} is in use by outboxd; to go back to Debezium, stop every outboxd replica, \
             including standbys, then rerun this command",
            config.source.slot
        );
    }

    let process = match holder {
        Some(holder) => format!("server process {}", holder.pid),
        None => "a server process".to_owned(),
    };
    let pause_note = match config.offsets {
        OffsetStore::Topic(_) => {
            "\n\nPausing is not enough: a paused connector can keep its slot, and its offsets cannot be set for a rollback."
        }
        OffsetStore::File(_) | OffsetStore::Elsewhere(_) => "",
    };
    format!(
        "replication slot {} is in use by {process}; stop the slot's consumer, then rerun this command\n\n{}{pause_note}",
        config.source.slot,
        stop_instructions(config)
    )
}

/// Summarises Debezium's offset, the slot's position and the expected duplicates.
fn format_summary(
    config: &PostgresSettings,
    handover: &Handover,
    guarantee: &GuaranteeReport,
) -> String {
    let (source, adoption) = (&config.source, &handover.adoption);
    let offset = describe_offset(config, &adoption.offset, |offset| {
        match handover.is_own_offset {
            true => format!("{}, written by outboxd", offset.processed),
            false => offset.processed.to_string(),
        }
    });
    let slot = match (&adoption.slot, adoption.confirmed()) {
        (None, _) => "does not exist".to_owned(),
        (Some(_), None) => "has no position yet".to_owned(),
        (Some(_), Some(confirmed)) => format!("confirmed up to {confirmed}, inactive"),
    };
    let duplicates = match (guarantee.outlook, handover.exactly_once_repeats) {
        _ if handover.is_confirmed => {
            "none: the slot is past Debezium's offset, so outboxd or another consumer has advanced it".to_owned()
        }
        (Outlook::ExactlyOnce, Some(count @ 1..)) => format!(
            "{}; the offset does not tell how many rows of its COPY were delivered",
            describe_duplicates(Some(count))
        ),
        (Outlook::ExactlyOnce, Some(0)) => describe_duplicates(Some(0)),
        _ => describe_duplicates(adoption.repeats),
    };
    let delivery = match guarantee.outlook {
        Outlook::ExactlyOnce => "exactly once".to_owned(),
        Outlook::NotRequested if config.sink.transactions().is_err() => GUARANTEE_ENDS.to_owned(),
        Outlook::NotRequested => format!(
            "{GUARANTEE_ENDS} To keep it, pass the worker's file with --worker or set exactly.once.support=required, and run outboxd check."
        ),
        Outlook::Refused => "none, because exactly-once delivery is unavailable".to_owned(),
        Outlook::Unknown => {
            "may be only at least once. Run outboxd check for the reason.".to_owned()
        }
    };
    format!(
        "connector {}, database {} at {}\n\nDebezium's offset  {offset}\nslot {:<13} {slot}\nduplicates         {duplicates}\ndelivery           {delivery}\n",
        config.name, source.database, adoption.server, source.slot
    )
}

/// Returns the reasons why taking over is unsafe.
fn takeover_blockers(
    config: &PostgresSettings,
    adoption: &Adoption,
    guarantee: &GuaranteeReport,
) -> Vec<String> {
    let mut blockers = Vec::new();
    if adoption.slot.is_none() {
        blockers.push(format!(
            "Slot {} does not exist, so outboxd cannot determine which events Debezium has not delivered. A new \
             slot would start at the current WAL position (see snapshot.mode).",
            config.source.slot
        ));
    }
    let errors = guarantee
        .findings
        .iter()
        .filter(|finding| finding.severity == Severity::Error);
    let obstacles: Vec<_> = adoption.obstacles.iter().chain(errors).cloned().collect();
    blockers.extend(common_blockers(
        &adoption.offset,
        |offset| offset.in_snapshot,
        &obstacles,
    ));
    blockers
}

/// Returns the takeover and rollback instructions.
fn format_steps(config: &PostgresSettings, confirmed: Option<Lsn>, plan: &Rollback) -> String {
    let [check, run, adopt] = ["check", "run", "adopt"].map(|name| command(config, name, ""));
    let takeover = format!("To take over\n  1. Keep Debezium stopped.\n  2. {check}\n  3. {run}\n");
    let name = &config.name;
    let rollback = match (&config.offsets, confirmed) {
        (OffsetStore::Topic(_), Some(confirmed)) => {
            let offset = return_offset(confirmed, clock::wall_time().into());
            let step = match plan.offset {
                Some(_) => "Set Debezium's offset to outboxd's last committed position. A worker without \
                            exactly-once support\n     would read an aborted position, and skip events."
                    .to_owned(),
                None => format!(
                    "Set Debezium's offset to the slot's position (now {confirmed}). The old offset precedes the \
                     oldest\n     WAL on the server, so Debezium would fail to start."
                ),
            };
            let partition = json!({"server": config.topic_prefix});
            format!(
                "  3. {step}\n\n{}\n\n  4. curl -X PUT http://CONNECT:8083/connectors/{name}/resume\n",
                set_offset_command(name, &partition, plan.offset.as_ref().unwrap_or(&offset))
            )
        }
        (OffsetStore::Topic(_), None) => {
            "  3. Set Debezium's offset to the slot's final position.\n".to_owned()
        }
        (store, _) => {
            let location = match store {
                OffsetStore::File(path) => path.display().to_string(),
                _ => "Debezium's offset store".to_owned(),
            };
            format!(
                "  3. Move {location} aside: the stored offset precedes the oldest WAL on the server.\n  \
                 4. Start Debezium with snapshot.mode=no_data: without an offset, it resumes from the slot's \
                 position. Any\n     other mode would resend the rows in the table.\n"
            )
        }
    };
    let duplicates = match plan.repeats {
        None => String::new(),
        Some(0) => "\nDebezium will then send no event again.\n".to_owned(),
        Some(count) => format!(
            "\nDebezium will then send at most {} again. To avoid that, run outboxd until it has caught \
             up, and stop it\nwith SIGTERM.\n",
            quantity(count, "event", "events")
        ),
    };
    format!(
        "{takeover}\nTo roll back\n  Debezium's connector must have plugin.name=pgoutput, which is not its default.\n  \
         1. Stop outboxd with SIGTERM so that it confirms the delivered events.\n  \
         2. Run {adopt} again to get the final position.\n{rollback}{duplicates}"
    )
}
