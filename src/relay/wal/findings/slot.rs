//! Findings about the state of the replication slot.

use super::conversion::unconverted_finding;
use super::copied_database::check_copy;
use super::recovery_slot::resume_fix;
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, Fix, SlotName, TableName, advice, sql};
use crate::relay::gaps::wal::Stored;
use crate::relay::recovery_command;
use crate::relay::wal::findings::SlotUse;
use crate::source::postgres::{
    APPLICATION_NAME, SlotFacts, SnapshotMode, SourceOptions, StreamFacts, slot_creation_sql,
};

/// Reports every state in which the slot is unusable, or soon will be (rule R8).
pub(super) fn findings(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Vec<Finding> {
    let source = &config.source;
    let name = &source.slot;
    let Some(slot) = &stream.slot else {
        return vec![
            missing_slot_finding(stream, stored, config, slot_use).with_cause(Cause::PositionLost),
        ];
    };
    if slot.needs_conversion() {
        return vec![unconverted_finding(slot, name)];
    }
    if let Some(finding) = check_compatibility(slot, name) {
        return vec![finding];
    }
    if let Some(finding) = check_invalidation(slot, config) {
        return vec![finding.with_cause(Cause::PositionLost)];
    }

    let mut findings = Vec::from_iter(check_readiness(slot, name));
    findings.extend(
        check_wal_status(slot, name).map(|finding| finding.with_cause(Cause::LogRetention)),
    );
    findings.push(check_holder(slot, source).with_cause(Cause::SourceInUse));
    findings
}

fn missing_slot_finding(
    stream: &StreamFacts,
    stored: &Stored,
    config: &PostgresSettings,
    slot_use: SlotUse,
) -> Finding {
    let source = &config.source;
    let (name, publication) = (&source.slot, &source.publication);
    if !slot_use.expects_slot(stored, source) {
        if !source.drop_on_stop && stored.has_checkpoint() {
            return Finding::warning(
                format!(
                    "Replication slot {name} is missing, although it has been read. `run` will create it as on a first start (snapshot.mode), and open a gap. A snapshot sends delivered rows again."
                ),
                advice(
                    "to create it without a snapshot, run `outboxd setup FILE --apply --resume` first",
                ),
            );
        }
        return Finding::ok(format!(
            "Replication slot {name} does not exist; `run` will create it on the first start."
        ));
    }
    let evidence = match stored.is_marked {
        true if stored.is_apart() => "according to the connector's stored state".to_owned(),
        true => format!("according to the comment on publication {publication}"),
        false => "as this process has seen".to_owned(),
    };
    let message = format!(
        "Replication slot {name} is missing, although it was in use ({evidence}). The slot was dropped or was \
         lost in a server upgrade or failover, or the database was built from a dump. Any events committed since its last position were not sent."
    );
    if source.snapshot == SnapshotMode::WhenNeeded {
        return Finding::warning(
            message,
            advice("`run` will recreate the slot because snapshot.mode=when_needed"),
        );
    }
    if let Some(finding) =
        check_copy(stream, stored, config).filter(|_| slot_use == SlotUse::Unknown)
    {
        return finding;
    }
    if stored.is_marked {
        return Finding::error(message, missing_slot_fix(stored, config));
    }

    // No other process knows of the loss, so `setup --resume` would take this for a first start.
    Finding::error(
        message,
        sql(format!(
            "-- create a new slot to capture events from now on:\n{}\n-- then check which events were not sent:\n-- {}",
            slot_creation_sql(source),
            recovery_command::missing_events_command(config, None)
        )),
    )
}

/// Without a stored position, the next start may open no gap, so the events have to be audited by hand.
fn missing_slot_fix(stored: &Stored, config: &PostgresSettings) -> Fix {
    if stored.has_position() {
        return resume_fix(config);
    }
    advice(format!(
        "keep the outbox's rows; to replace the slot, run `{}`, and start outboxd if it is not running; then recover \
         the missing events with `{}`",
        recovery_command::command(config, "setup", "--apply --resume"),
        recovery_command::missing_events_command(config, None)
    ))
}

/// Returns a warning that a table has existing rows, which the snapshot will send first.
pub(crate) fn existing_rows_warning(table: &TableName) -> Finding {
    Finding::warning(
        format!(
            "Table {table} contains rows and the slot does not exist yet, so `run` will send those rows first (snapshot.mode)."
        ),
        advice("only if those rows must never be sent, set snapshot.mode=no_data"),
    )
}

pub(super) fn check_compatibility(slot: &SlotFacts, name: &SlotName) -> Option<Finding> {
    let error = |message: String| {
        Some(Finding::error(
            format!("Replication slot {name} {message}."),
            advice("choose a different slot.name"),
        ))
    };
    if slot.slot_type != "logical" {
        return error("is a physical slot, but outboxd requires a logical slot".to_owned());
    }
    if slot.needs_conversion() {
        return error("was not created for outboxd's use of pgoutput".to_owned());
    }
    let database = slot
        .database
        .as_ref()
        .filter(|database| **database != slot.here);
    if let Some(database) = database {
        return error(format!(
            "belongs to database {database}, but database.dbname is {}",
            slot.here
        ));
    }
    if slot.temporary {
        return error("is a temporary slot owned by another session".to_owned());
    }
    None
}

fn check_invalidation(slot: &SlotFacts, config: &PostgresSettings) -> Option<Finding> {
    if !slot.is_lost() {
        return None;
    }
    let name = &config.source.slot;
    // PostgreSQL 17 and later report the reason. Version 16 reports every invalidation as a
    // conflict, but clears `restart_lsn` only if WAL was removed
    // (`InvalidatePossiblyObsoleteSlot`). In earlier versions, WAL removal was the only reason.
    let (reason, cause) = match slot.invalidation_reason.as_deref() {
        Some(reason) => (reason, describe_invalidation(reason)),
        None if slot.conflicting == Some(true) && slot.restart_lsn.is_some() => {
            ("conflict with recovery", "")
        }
        None => ("wal_status=lost", describe_invalidation("wal_removed")),
    };
    let gap = match (slot.confirmed_flush_lsn, slot.server_lsn) {
        (Some(confirmed), Some(end)) => format!(
            " The slot was confirmed up to {confirmed}, and the WAL now ends at {end}; events committed in \
             these {} bytes may be missing.",
            end.bytes_since(confirmed)
        ),
        _ => String::new(),
    };
    Some(Finding::error(
        format!("Replication slot {name} is lost ({reason}){cause}.{gap}"),
        resume_fix(config),
    ))
}

/// Describes an `invalidation_reason` (PostgreSQL documentation, "pg_replication_slots").
fn describe_invalidation(reason: &str) -> &'static str {
    match reason {
        "wal_removed" => {
            ": the server removed WAL that the slot still needed (max_slot_wal_keep_size)"
        }
        "rows_removed" => ": the server removed catalog rows that the slot still needed",
        "wal_level_insufficient" => ": the primary's wal_level was lowered",
        "idle_timeout" => ": the slot was inactive for longer than idle_replication_slot_timeout",
        _ => "",
    }
}

fn check_readiness(slot: &SlotFacts, name: &SlotName) -> Option<Finding> {
    slot.confirmed_flush_lsn.is_none().then(|| {
        Finding::wait(
            format!(
                "Replication slot {name} is not ready: slot creation is waiting for transactions that were already \
                 open when it started."
            ),
            sql("SELECT pid, xact_start, query FROM pg_stat_activity WHERE backend_xid IS NOT NULL ORDER BY xact_start;  -- lists them"),
        )
    })
}

fn check_wal_status(slot: &SlotFacts, name: &SlotName) -> Option<Finding> {
    (slot.wal_status.as_deref() == Some("unreserved")).then(|| {
        Finding::warning(
            format!(
                "Replication slot {name} is about to be lost (wal_status=unreserved): it retains {} bytes of WAL, more than max_slot_wal_keep_size.",
                slot.retained_bytes().unwrap_or_default()
            ),
            advice(
                "if disk space allows, raise that limit until outboxd has caught up, as `outboxd runbook disk-filling` shows",
            ),
        )
    })
}

fn check_holder(slot: &SlotFacts, source: &SourceOptions) -> Finding {
    let name = &source.slot;
    let Some(slot_holder) = &slot.holder else {
        return Finding::ok(format!("Replication slot {name} exists and is inactive."));
    };
    let is_outboxd = slot_holder.application.as_deref() == Some(APPLICATION_NAME);
    let or_unknown = |text: &Option<String>| text.clone().unwrap_or_else(|| "unknown".to_owned());
    let client = format!(
        "server process {} (application {}, role {}, client {})",
        slot_holder.pid,
        or_unknown(&slot_holder.application),
        or_unknown(&slot_holder.role),
        slot_holder.client.as_deref().unwrap_or("local")
    );
    if is_outboxd {
        return Finding::ok(format!(
            "Replication slot {name} is in use by {client}; a second outboxd instance would wait until the slot is free."
        ));
    }

    let fix = if slot_holder
        .application
        .iter()
        .any(|name| name.starts_with("Debezium"))
    {
        advice("this is expected before a switch: outboxd takes the slot over once Debezium stops")
    } else {
        advice(
            "if the slot is this connector's, stop that client, which consumes its events; otherwise give this connector its own slot.name",
        )
    };
    Finding::wait(
        format!(
            "Replication slot {name} is in use by {client}, and a slot allows only one reader."
        ),
        fix,
    )
}

#[cfg(test)]
mod tests {
    use super::super::samples::{self, assert_single_finding};
    use super::*;
    use crate::model::finding::Severity;
    use crate::source::postgres::{Facts, SlotHolder, slot_mark};

    /// Returns the findings for a healthy slot after applying `change`.
    fn findings_with(change: impl FnOnce(&mut SlotFacts)) -> Vec<Finding> {
        let mut facts = samples::facts();
        change(facts.stream.slot.as_mut().unwrap());
        findings(
            &facts.stream,
            &samples::stored(&facts.stream),
            &samples::config(),
            SlotUse::Unknown,
        )
    }

    #[test]
    fn each_slot_state_has_distinct_message() {
        use Severity::{Error, Ok, Wait};
        assert_single_finding(&findings_with(|_| {}), Ok, &["is inactive"]);
        let make_physical = |slot: &mut SlotFacts| slot.slot_type = "physical".to_owned();
        assert_single_finding(
            &findings_with(make_physical),
            Error,
            &["slot claims is a physical slot", "slot.name"],
        );
        let plugin = |slot: &mut SlotFacts| slot.plugin = Some("test_decoding".to_owned());
        assert_single_finding(
            &findings_with(plugin),
            Error,
            &["slot claims uses the plugin test_decoding"],
        );
        let database = |slot: &mut SlotFacts| slot.database = Some("other".to_owned());
        assert_single_finding(
            &findings_with(database),
            Error,
            &["belongs to database other"],
        );
        assert_single_finding(
            &findings_with(|slot| slot.two_phase = true),
            Error,
            &["PREPARE"],
        );
        let make_unready = |slot: &mut SlotFacts| slot.confirmed_flush_lsn = None;
        assert!(
            findings_with(make_unready)
                .iter()
                .any(|f| f.severity == Wait && f.what.contains("not ready"))
        );
    }

    #[test]
    fn lost_slot_reports_reason_and_gap_size() {
        let invalidate = |slot: &mut SlotFacts| {
            slot.wal_status = Some("lost".to_owned());
            slot.restart_lsn = None;
        };
        assert_single_finding(
            &findings_with(invalidate),
            Severity::Error,
            &[
                "wal_status=lost",
                "0/1000",
                "0/2000",
                "4096 bytes",
                "claims-outbox.json --apply --resume",
            ],
        );
        let invalidate_idle = |slot: &mut SlotFacts| {
            slot.invalidation_reason = Some("idle_timeout".to_owned());
        };
        assert_single_finding(
            &findings_with(invalidate_idle),
            Severity::Error,
            &["idle_replication_slot_timeout"],
        );
        let conflict = |slot: &mut SlotFacts| slot.conflicting = Some(true);
        assert_single_finding(
            &findings_with(conflict),
            Severity::Error,
            &["conflict with recovery"],
        );
        assert_single_finding(
            &findings_with(|slot| {
                invalidate(slot);
                conflict(slot);
            }),
            Severity::Error,
            &["wal_status=lost", "max_slot_wal_keep_size"],
        );
    }

    #[test]
    fn slot_holder_is_reported() {
        let findings_with_holder = |application: Option<&str>| {
            findings_with(|slot| {
                slot.active = true;
                slot.holder = Some(SlotHolder {
                    pid: 77,
                    application: application.map(str::to_owned),
                    role: Some("relay".to_owned()),
                    client: None,
                    sent_lsn: None,
                });
            })
        };
        assert_single_finding(
            &findings_with_holder(Some("outboxd")),
            Severity::Ok,
            &["process 77", "second outboxd"],
        );
        assert_single_finding(
            &findings_with_holder(None),
            Severity::Wait,
            &["process 77", "application unknown", "stop that client"],
        );
    }

    #[test]
    fn missing_slot_is_error_only_if_previously_used() {
        let mut facts = samples::facts();
        facts.stream.slot = None;
        facts.stream.publication.as_mut().unwrap().comment = None;
        let mut config = samples::config();
        let check = |facts: &Facts, config: &PostgresSettings, slot_use| {
            findings(
                &facts.stream,
                &samples::stored(&facts.stream),
                config,
                slot_use,
            )
        };
        assert_single_finding(
            &check(&facts, &config, SlotUse::Unknown),
            Severity::Ok,
            &["first start"],
        );
        assert_single_finding(
            &check(&facts, &config, SlotUse::InThisProcess),
            Severity::Error,
            &[
                "was in use (as this process has seen)",
                "pg_create_logical_replication_slot('claims'",
            ],
        );
        facts.stream.publication.as_mut().unwrap().comment = Some(slot_mark(&config.source.slot));
        assert_single_finding(
            &check(&facts, &config, SlotUse::Unknown),
            Severity::Error,
            &[
                "was in use (according to the comment",
                "claims-outbox.json --apply --resume",
                "outboxd audit",
            ],
        );
        config.source.drop_on_stop = true;
        assert_single_finding(
            &check(&facts, &config, SlotUse::Unknown),
            Severity::Ok,
            &["first start"],
        );
        config.source.drop_on_stop = false;
        config.source.snapshot = SnapshotMode::WhenNeeded;
        assert_single_finding(
            &check(&facts, &config, SlotUse::Unknown),
            Severity::Warning,
            &["snapshot.mode=when_needed"],
        );
    }
}
