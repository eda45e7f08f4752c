//! Judges a polled SQL table by the facts that its database has reported. It performs no I/O.

use crate::model::finding::{Finding, FindingSubject, Severity};
use crate::model::{advice, quantity, sql};
use crate::source::poll::findings::mapping_findings;
use crate::source::poll::{Keep, OnRefusal, Polling, QueueProblem, TableMapping};

/// What a database has found out about a mapped table.
pub(in crate::source) struct TableReport {
    /// The server's objections to the configured SQL.
    pub(in crate::source) invalid_sql: Vec<Finding>,
    /// The time zones of the columns that store none.
    pub(in crate::source) zones: Vec<Finding>,
    pub(in crate::source) missing_indexes: Vec<Finding>,
    /// The privileges that the role lacks, and the policies that restrict it.
    pub(in crate::source) access: Vec<Finding>,
    /// Whether the database generates no value for the first order column.
    pub(in crate::source) is_ordered_by_application: bool,
    pub(in crate::source) wakeup: Wakeup,
    /// The findings that only this kind of database can have.
    pub(in crate::source) others: Vec<Finding>,
}

/// The way in which outboxd learns of new rows.
pub(in crate::source) enum Wakeup {
    Notification,
    /// Only by polling. The text continues a sentence with the reason or a remedy, if there is any.
    Polling(&'static str),
}

/// A conventional column that a fix adds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::source) enum NewColumn {
    Attempts,
    LastError,
    Created,
}

/// A database's SQL for the fixes.
pub(in crate::source) struct FixSyntax {
    /// The attribute that makes the database number a column.
    pub(in crate::source) identity: &'static str,
    pub(in crate::source) add_columns: fn(&TableMapping, &[NewColumn]) -> String,
    /// Returns `None` if a setting must be corrected instead.
    pub(in crate::source) for_problem: fn(&QueueProblem) -> Option<String>,
}

pub(super) fn judge(
    table: &TableMapping,
    report: TableReport,
    polling: &Polling,
    fixes: &FixSyntax,
) -> Vec<Finding> {
    let mut findings = mapping_findings(table, polling);
    // A wrong zone selects or deletes the wrong rows, so one that could not be checked is a hazard too.
    findings.extend(report.zones.into_iter().map(|finding| Finding {
        is_hazard: finding.is_hazard || finding.severity == Severity::Unknown,
        ..finding
    }));
    findings.extend(report.invalid_sql);

    // Nothing reliable can be said about the defaults and the indexes of an invalid mapping.
    let is_valid = |finding: &Finding| finding.severity < Severity::Error;
    if findings.iter().all(is_valid) {
        findings.insert(0, describe(table));
        findings.extend(table.default_mark_warning());
        findings.extend(report.missing_indexes);
    }

    findings.extend(report.access);
    findings.extend(report.others);
    if report.is_ordered_by_application && table.is_ordered_by_integer() {
        findings.push(numbered_by_application(table, fixes));
    }
    findings.extend(check_rejection_columns(table, polling, fixes));
    findings.extend(check_time_columns(table, fixes));
    findings.push(describe_latency(table, polling, &report.wakeup));
    findings
}

fn describe(table: &TableMapping) -> Finding {
    let retention = match table.keep() {
        Keep::NotAtAll => "deleted after delivery".to_owned(),
        Keep::Forever => "kept after delivery".to_owned(),
        Keep::Days(days) => format!("deleted {} after delivery", quantity(days, "day", "days")),
    };
    Finding::ok(format!(
        "Table {} can be polled: its rows are read in order of {} and {retention}.",
        table.name(),
        table.sending_order("insertion").join(", ")
    ))
}

fn numbered_by_application(table: &TableMapping, fixes: &FixSyntax) -> Finding {
    Finding::warning(
        format!(
            "The order column of table {} ({}) is populated by the application, so events with the same \
             key may be delivered out of order if they are written by different processes.",
            table.name(),
            table.order_column()
        ),
        advice(format!(
            "specify a column that the database numbers ({}) in outboxd.poll.column.order",
            fixes.identity
        )),
    )
}

fn check_rejection_columns(
    table: &TableMapping,
    polling: &Polling,
    fixes: &FixSyntax,
) -> Option<Finding> {
    let name = table.name();
    let missing: &[NewColumn] = match (table.attempts(), table.error()) {
        _ if table.has_sql_states() => return None,
        (Some(_), Some(_)) => return None,
        (Some(_), None) => &[NewColumn::LastError],
        (None, Some(_)) => &[NewColumn::Attempts],
        (None, None) => &[NewColumn::Attempts, NewColumn::LastError],
    };
    let fix = sql((fixes.add_columns)(table, missing));

    if table.attempts().is_some() {
        let message = format!(
            "Table {name} has no column for the rejection reason, so the reason is only logged."
        );
        return Some(
            Finding::with_fix(Severity::Ok, message, fix).about(FindingSubject::TableDefinition),
        );
    }
    let blocked_note = match polling.on_refusal {
        OnRefusal::Hold => ", and later rows with the same key will be blocked",
        OnRefusal::Skip => "",
    };
    let message = format!(
        "Table {name} has no column for counting delivery attempts, so a row that the broker always rejects \
         will be retried indefinitely{blocked_note}."
    );
    Some(Finding::warning(message, fix).about(FindingSubject::TableDefinition))
}

/// Reports the features that are unavailable without a timestamp column.
fn check_time_columns(table: &TableMapping, fixes: &FixSyntax) -> Vec<Finding> {
    let name = table.name();
    let mut findings = Vec::new();
    if !table.has_creation_time() {
        findings.push(Finding::warning(
            format!(
                "Table {name} has no creation time column, so the age of pending rows is unknown \
                 (outbox_lag_seconds is 0)."
            ),
            sql((fixes.add_columns)(table, &[NewColumn::Created])),
        ).about(FindingSubject::TableDefinition));
    }
    if matches!(table.keep(), Keep::Days(_)) && !table.has_retention_time() {
        findings.push(Finding::warning(
            format!(
                "Delivered rows in table {name} will never be deleted, because no column records when they \
                 were delivered or created."
            ),
            advice(
                "add a column as above, specify one in outboxd.poll.column.created, or set \
                 outboxd.poll.keep.days=forever and delete the delivered rows yourself",
            ),
        ));
    }
    findings
}

fn describe_latency(table: &TableMapping, polling: &Polling, wakeup: &Wakeup) -> Finding {
    let name = table.name();
    Finding::ok(match wakeup {
        Wakeup::Notification => {
            format!("A trigger on table {name} notifies outboxd of new rows immediately.")
        }
        Wakeup::Polling(remark) => format!(
            "New rows in table {name} are detected within {} ms (outboxd.poll.interval.ms){remark}.",
            polling.longest_pause.as_millis()
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{DatabaseKind, Fix};
    use crate::source::poll::tests::{map_table, parse_settings};

    #[test]
    fn fix_adds_only_the_rejection_columns_that_are_missing() {
        let fixes = FixSyntax {
            identity: "",
            add_columns: |_, columns| format!("{columns:?}"),
            for_problem: |_| None,
        };
        let (polling, _) = parse_settings(&[], DatabaseKind::Postgres);

        for (columns, expected) in [
            ("payload text", Some("[Attempts, LastError]")),
            ("last_error text null", Some("[Attempts]")),
            ("attempts int", Some("[LastError]")),
            ("attempts int, last_error text null", None),
        ] {
            let definition = format!("id int key, processed_at time null, {columns}");
            let table = map_table(&definition, &[]).unwrap();
            let fix =
                check_rejection_columns(&table, &polling, &fixes).and_then(|found| found.mend);
            assert_eq!(fix, expected.map(|columns| Fix::Sql(columns.to_owned())));
        }
    }
}
