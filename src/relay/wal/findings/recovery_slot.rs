//! Findings about the slot that holds a new position after the configured one was lost.

use super::holding_slot::left_behind_finding;
use crate::config::PostgresSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, Fix, advice, format_size};
use crate::relay::recovery_command::command;
use crate::source::postgres::{SlotFacts, SnapshotMode};

/// Adds the recovery slot to the findings about the configured one. `was_held` says that one is on record
/// as created, and that the connector has not resumed since.
pub(crate) fn add_recovery_slot(
    findings: &mut Vec<Finding>,
    slot: Option<&SlotFacts>,
    recovery: Option<&SlotFacts>,
    was_held: bool,
    config: &PostgresSettings,
) {
    let source = &config.source;
    if slot.is_some_and(|slot| !slot.is_lost()) {
        return findings.extend(check_recovery_slot_left(slot, recovery, config));
    }
    if recovery.is_none() && !was_held {
        return;
    }

    let state = describe(recovery, config);
    if slot.is_none() && source.snapshot == SnapshotMode::WhenNeeded {
        if recovery.is_some_and(SlotFacts::has_position) {
            let fix = advice("`run` continues from there, after a snapshot (snapshot.mode)");
            findings.push(Finding::warning(state, fix));
        }
        return;
    }

    // Without a store, the recovery slot is the only sign that this is no first start.
    let is_about_loss = |finding: &Finding| finding.cause == Some(Cause::PositionLost);
    let index = findings.iter().position(is_about_loss);
    let name = &source.slot;
    let may_be_first_start =
        source.snapshot == SnapshotMode::NoData && recovery.is_some_and(SlotFacts::has_position);
    let (loss, fix) = match index.map(|index| findings.remove(index)) {
        Some(finding) if finding.severity == Severity::Error => (finding.what, resume_fix(config)),
        _ if may_be_first_start => (
            format!("Replication slot {name} is missing, and may have been in use."),
            advice(format!(
                "{}; only at a first start, or after a change of slot.name, leave the rows out instead: \
                 SELECT pg_copy_logical_replication_slot('{}', '{name}');",
                resume_steps(config),
                name.recovery()
            )),
        ),
        _ => (
            format!("Replication slot {name} is missing, although it was in use."),
            resume_fix(config),
        ),
    };

    let finding = Finding::error(format!("{loss} {state}"), fix);
    findings.insert(index.unwrap_or(0), finding.with_cause(Cause::PositionLost));
}

/// Returns the steps of the runbook `slot-lost`.
pub(super) fn resume_fix(config: &PostgresSettings) -> Fix {
    advice(resume_steps(config))
}

fn resume_steps(config: &PostgresSettings) -> String {
    format!(
        "keep the outbox's rows; to send those that the slot may have had and replace it, run `{}`, and start \
         outboxd if it is not running; without --apply, the command only counts the rows",
        command(config, "setup", "--apply --resume")
    )
}

pub(crate) fn repair_finding(config: &PostgresSettings) -> Finding {
    let slot = &config.source.slot;
    Finding::warning(
        format!(
            "Replication slot {slot} was lost. `run` sends the rows that it may have had, and then resumes from the \
             position that slot {} holds.",
            slot.recovery()
        ),
        advice("keep the outbox's rows until then"),
    )
}

/// Reports a recovery slot with transactions that the configured slot lacks.
pub(crate) fn check_recovery_slot_left(
    slot: Option<&SlotFacts>,
    recovery: Option<&SlotFacts>,
    config: &PostgresSettings,
) -> Option<Finding> {
    let slot = slot.filter(|slot| slot.has_position())?;
    let recovery = recovery.filter(|recovery| !recovery.is_covered_by(slot))?;

    let name = config.source.slot.recovery();
    let origin =
        "has held a position since a loss (`run` returns to it, unless the new slot has been read)";
    Some(left_behind_finding(recovery, &name, origin, config))
}

fn describe(recovery: Option<&SlotFacts>, config: &PostgresSettings) -> String {
    let name = config.source.slot.recovery();
    let Some(usable) = recovery.filter(|recovery| !recovery.is_lost()) else {
        let fate = recovery.map_or("is missing", |_| "was invalidated");
        return format!(
            "Replication slot {name}, which held a new position, {fate} too. No other is created, in case the \
             server's disk is filling, so the loss is growing."
        );
    };

    match usable.confirmed_flush_lsn {
        None => format!("Replication slot {name} is being created to hold a new position."),
        Some(position) => format!(
            "Replication slot {name} holds every event since {position}, and retains {} of WAL until delivery resumes.",
            format_size(usable.retained_bytes().unwrap_or_default())
        ),
    }
}
