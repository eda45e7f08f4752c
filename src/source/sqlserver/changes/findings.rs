//! Findings about the prerequisites of change data capture.

use super::{CaptureInstance, CaptureProgress};
use crate::model::finding::Finding;
use crate::model::{Fix, TableName, advice};

/// The script also lifts the size limit that capturing puts on the application's inserts.
const RUN_SETUP: &str = "have an administrator run the script that `outboxd setup FILE` prints";

/// The age after which the capture job is considered stalled. The job polls every 5 s (20 s on
/// Azure SQL), and records an entry every few minutes even if the database is idle.
const MAX_CAPTURE_AGE_SECS: i64 = 15 * 60;

/// Reports that change data capture is disabled in the database.
pub(super) fn cdc_disabled(name: &str) -> Finding {
    Finding::error(
        format!("Change data capture is disabled in database {name}."),
        advice(RUN_SETUP),
    )
}

/// Reports a configured table that has no change table.
pub(super) fn table_not_captured(table: &TableName) -> Finding {
    Finding::error(
        format!("Change data capture is not enabled for {table}."),
        advice(RUN_SETUP),
    )
}

pub(super) fn no_outbox_captured(database: &str) -> Finding {
    Finding::error(
        format!("No change table in database {database} belongs to an outbox."),
        advice("add the outbox table to table.include.list, for example dbo.OutboxMessages"),
    )
}

/// Reports a change table whose start position the capture job has not established yet.
pub(super) fn check_start_position(instance: &CaptureInstance) -> Option<Finding> {
    instance.start.is_none().then(|| {
        Finding::wait(
            format!(
                "SQL Server reports no start position for capture instance {} yet.",
                instance.name
            ),
            advice("wait for the capture job to run; if it does not, start SQL Server Agent"),
        )
    })
}

/// Reports that the position table is missing.
pub(super) fn position_table_missing(position_table: &TableName) -> Finding {
    Finding::error(
        format!("Position table {position_table}, which stores delivery progress, does not exist."),
        advice(RUN_SETUP),
    )
}

/// Reports a table that the position covers, but that is not among the outboxes any more.
pub(super) fn table_no_longer_read(connector: &str, table: &TableName) -> Finding {
    Finding::warning(
        format!(
            "A connector named {connector} has read table {table}, which this configuration does not select, or \
             which is no longer captured. Its undelivered events are not sent."
        ),
        advice("if another connector reads that table, give this one its own name"),
    )
}

/// Reports a capture job that has not started or appears to be stalled.
pub(super) fn check_capture_job(progress: Option<CaptureProgress>) -> Option<Finding> {
    const FIX: &str = "start SQL Server Agent, which runs the capture job; to inspect the job, run EXEC sys.sp_cdc_help_jobs";
    match progress {
        None => Some(Finding::warning(
            "The capture job has not processed any transactions yet, so no events can be delivered.",
            advice(FIX),
        )),
        Some(progress) if progress.age > MAX_CAPTURE_AGE_SECS => Some(Finding::warning(
            format!(
                "The capture job last processed a transaction {} minutes ago. If the job has stalled, no events \
                 will be delivered and the server cannot truncate its transaction log.",
                progress.age / 60
            ),
            advice(FIX),
        )),
        Some(_) => None,
    }
}

/// Reports columns for which the application's own writes fail if a value is too long.
pub(super) fn check_size_limit(
    table: &TableName,
    columns: &[(String, u64)],
    is_azure: bool,
) -> Option<Finding> {
    let (_, max_bytes) = columns.first()?;
    let names: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
    Some(Finding::warning(
        format!(
            "Because change data capture is enabled for {table}, an INSERT will fail if it writes more than \
             {max_bytes} bytes to {} (max text repl size).",
            names.join(" or ")
        ),
        match is_azure {
            true => advice(
                "Azure SQL Database does not let you change this limit; keep values below it",
            ),
            false => {
                Fix::Sql("EXEC sp_configure 'max text repl size', -1; RECONFIGURE;".to_owned())
            }
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_limit_advice_has_no_sp_configure_on_azure() {
        let (schema, name) = ("dbo".to_owned(), "Outbox".to_owned());
        let (table, columns) = (TableName { schema, name }, [("Payload".to_owned(), 65_536)]);
        let report = |is_azure| check_size_limit(&table, &columns, is_azure).unwrap();
        assert!(report(false).to_string().contains("sp_configure"));
        assert!(matches!(report(true).mend, Some(Fix::Do(_))));
    }
}
