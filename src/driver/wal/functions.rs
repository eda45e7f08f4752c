//! Reports the built-in functions that a connector calls, and that its role may not execute.
//!
//! Only `check` asks. `run` lets the server decide, so that this list cannot stop a connector.
//!
//! Three functions are not listed. Without `pg_backend_pid` no command can connect, and the server's
//! error names it. Without `pg_postmaster_start_time`, a gap's start is less precise, and no audit
//! can prove that a kill or a change of the publication has lost nothing. Without
//! `pg_last_wal_replay_lsn`, which Aurora may refuse, a crash cannot be ruled out.

use postgres_protocol::escape::escape_identifier;

use crate::model::finding::{Finding, Severity};
use crate::model::sql;
use crate::source::advisory::unchecked;
use crate::source::postgres::{Database, DeniedFunction, SnapshotMode, SourceOptions};

/// The starts that fail without a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Need {
    EveryStart,
    FirstStart,
    FirstStartWithSnapshot,
    FirstStartWithoutSnapshot,
    /// None that is certain to come. A standby, a recovery, the stored state or a command needs it.
    Occasional,
}

/// Each function, with its number of arguments if outboxd calls only one of several forms.
const FUNCTIONS: &[(&str, Option<i16>, Need)] = &[
    ("pg_control_system", None, Need::EveryStart),
    ("pg_current_snapshot", None, Need::EveryStart),
    ("pg_current_wal_flush_lsn", None, Need::EveryStart),
    ("pg_current_wal_insert_lsn", None, Need::EveryStart),
    ("pg_get_expr", Some(2), Need::EveryStart),
    ("pg_has_role", None, Need::EveryStart),
    ("pg_is_in_recovery", None, Need::EveryStart),
    ("pg_size_bytes", None, Need::EveryStart),
    ("pg_snapshot_xmax", None, Need::EveryStart),
    ("pg_snapshot_xmin", None, Need::EveryStart),
    ("pg_stat_get_tuples_deleted", None, Need::EveryStart),
    ("pg_stat_get_tuples_inserted", None, Need::EveryStart),
    ("pg_stat_get_tuples_updated", None, Need::EveryStart),
    ("pg_try_advisory_lock_shared", Some(1), Need::EveryStart),
    // The system views call these with the privileges of their reader.
    ("pg_get_replication_slots", None, Need::EveryStart),
    ("pg_lock_status", None, Need::EveryStart),
    ("pg_show_all_settings", None, Need::EveryStart),
    ("pg_stat_get_activity", None, Need::EveryStart),
    ("pg_stat_get_archiver", None, Need::EveryStart),
    ("pg_stat_get_replication_slot", None, Need::EveryStart),
    ("pg_stat_get_wal_senders", None, Need::EveryStart),
    // A first start
    ("pg_try_advisory_lock", Some(1), Need::FirstStart),
    (
        "pg_copy_logical_replication_slot",
        Some(3),
        Need::FirstStartWithSnapshot,
    ),
    (
        "pg_drop_replication_slot",
        None,
        Need::FirstStartWithSnapshot,
    ),
    ("pg_partition_tree", None, Need::FirstStartWithSnapshot),
    ("pg_relation_filenode", None, Need::FirstStartWithSnapshot),
    ("pg_relation_size", None, Need::FirstStartWithSnapshot),
    (
        "pg_create_logical_replication_slot",
        None,
        Need::FirstStartWithoutSnapshot,
    ),
    // Later
    ("pg_advisory_lock_shared", Some(1), Need::Occasional),
    ("pg_advisory_unlock_all", None, Need::Occasional),
    ("pg_advisory_unlock_shared", Some(1), Need::Occasional),
    ("pg_advisory_xact_lock", Some(1), Need::Occasional),
    (
        "pg_copy_logical_replication_slot",
        Some(4),
        Need::Occasional,
    ),
    ("pg_logical_slot_get_binary_changes", None, Need::Occasional),
    ("pg_replication_slot_advance", None, Need::Occasional),
    ("pg_terminate_backend", None, Need::Occasional),
    ("pg_xact_commit_timestamp", None, Need::Occasional),
];

/// Needs no other inspection, because a missing privilege can make that fail too.
pub(super) async fn check_functions(
    database: &Database,
    source: &SourceOptions,
) -> Option<Finding> {
    let names = Vec::from_iter(FUNCTIONS.iter().map(|(name, ..)| *name));
    let denied = match database.denied_functions(&names).await {
        Ok(denied) if denied.is_empty() => return None,
        Ok(denied) => denied,
        Err(error) => {
            return Some(unchecked("the privileges on functions", &error).omit_after_failure());
        }
    };

    let is_first_start = matches!(database.slot_facts(&source.slot).await, Ok(None));
    judge(&denied, is_first_start, source.snapshot, &source.user)
}

fn judge(
    denied: &[DeniedFunction],
    is_first_start: bool,
    snapshot: SnapshotMode,
    role: &str,
) -> Option<Finding> {
    let has_snapshot = snapshot != SnapshotMode::NoData;
    let mut is_refused = false;
    let mut names = Vec::new();
    let mut statements = Vec::new();

    for function in denied {
        let Some(need) = find_need(function) else {
            continue;
        };
        is_refused |= match need {
            Need::EveryStart => true,
            Need::FirstStart => is_first_start,
            Need::FirstStartWithSnapshot => is_first_start && has_snapshot,
            Need::FirstStartWithoutSnapshot => is_first_start && !has_snapshot,
            Need::Occasional => false,
        };
        names.push(function.name.as_str());
        statements.push(format!(
            "GRANT EXECUTE ON FUNCTION {} TO {};",
            function.signature,
            escape_identifier(role)
        ));
    }
    if names.is_empty() {
        return None;
    }

    let (severity, effect) = match is_refused {
        true => (Severity::Error, "so the connector cannot start"),
        false => (
            Severity::Warning,
            "so a standby, the storage of gaps, the recovery of a lost slot or connection, or a command can fail",
        ),
    };
    names.dedup();
    let message = format!(
        "Role {role} lacks EXECUTE on {}, {effect}.",
        names.join(", ")
    );
    Some(Finding::with_fix(
        severity,
        message,
        sql(statements.join("\n")),
    ))
}

fn find_need(function: &DeniedFunction) -> Option<Need> {
    let (.., need) = FUNCTIONS.iter().find(|(name, count, _)| {
        *name == function.name && count.is_none_or(|count| count == function.argument_count)
    })?;
    Some(*need)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_function_that_the_next_start_calls_is_an_error() {
        use Severity::{Error, Warning};
        use SnapshotMode::{Initial, NoData};
        const COPY: &str = "pg_copy_logical_replication_slot";
        const CREATE: &str = "pg_create_logical_replication_slot";

        for (name, argument_count, is_first_start, snapshot, expected) in [
            (COPY, 3, true, Initial, Some(Error)),
            (COPY, 3, true, NoData, Some(Warning)),
            (COPY, 3, false, Initial, Some(Warning)),
            (COPY, 4, true, Initial, Some(Warning)),
            (COPY, 2, true, Initial, None),
            (CREATE, 5, true, NoData, Some(Error)),
            (CREATE, 5, true, Initial, Some(Warning)),
            ("pg_control_system", 0, false, NoData, Some(Error)),
        ] {
            let denied = DeniedFunction {
                name: name.to_owned(),
                argument_count,
                signature: String::new(),
            };
            let finding = judge(&[denied], is_first_start, snapshot, "relay");
            let severity = finding.map(|finding| finding.severity);
            assert_eq!(severity, expected, "{name}/{argument_count}");
        }
    }
}
