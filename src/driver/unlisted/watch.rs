//! Watches the unlisted tables while a connector runs.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::sleep;

use super::{SUBJECT, UnlistedTable, find_tables, searchable_source, to_findings};
use crate::clock;
use crate::config::Connector;
use crate::model::finding::Finding;
use crate::model::{Cause, TableName, scale_check_interval};
use crate::ops::{ConnectorStatus, Standing};
use crate::source::advisory::unchecked;

const INTERVAL: Duration = Duration::from_secs(30);
/// The interval while a table may yet receive its first insert.
const SHORT_INTERVAL: Duration = Duration::from_secs(10);
/// The shortest pause as a multiple of a search's duration, which grows with the number of tables.
const PAUSE_FACTOR: u32 = 20;
const MAX_PAUSE: Duration = Duration::from_secs(300);
/// The number of searches in a row that must fail for a warning.
const FAILURES_TO_REPORT: u32 = 3;

/// Keeps the connector's problems about unlisted tables up to date. Never returns.
pub(in crate::driver) async fn watch_unlisted_tables<T>(
    config: &Connector,
    status: &ConnectorStatus,
) -> T {
    let Some(source) = searchable_source(config) else {
        return std::future::pending().await;
    };

    let mut history = InsertHistory::default();
    let mut logged = Vec::new();
    let mut failures = 0_u32;
    loop {
        let started_at = clock::now();
        let mut pause = scale_check_interval(INTERVAL);

        match find_tables(source).await {
            Ok(mut tables) => {
                failures = 0;
                status.set_standing_problems(Cause::CheckFailing, Vec::new());
                history.update(&mut tables);
                report(to_findings(&tables), &mut logged, status);

                if tables.iter().any(|table| !table.is_receiving) {
                    pause = scale_check_interval(SHORT_INTERVAL);
                }
                let cost = clock::elapsed(started_at) * PAUSE_FACTOR;
                pause = pause.max(scale_check_interval(cost.min(MAX_PAUSE)));
            }
            // The relay itself reports a database that is away.
            Err(_) if status.standing() != Standing::Delivering => {}
            Err(error) => {
                failures = failures.saturating_add(1);
                if failures == FAILURES_TO_REPORT {
                    let detail = unchecked(SUBJECT, &error).to_string();
                    tracing::warn!("{detail}.");
                    status.set_standing_problems(Cause::CheckFailing, vec![detail]);
                }
            }
        }
        sleep(pause).await;
    }
}

/// Shows the findings as problems, and logs those that are new.
fn report(findings: Vec<Finding>, logged: &mut Vec<Finding>, status: &ConnectorStatus) {
    for cause in [Cause::TableUnlisted, Cause::RowsUnlisted] {
        let of_cause = findings
            .iter()
            .filter(|finding| finding.cause == Some(cause));
        status.set_standing_problems(cause, of_cause.map(Finding::to_string).collect());
    }

    for finding in &findings {
        if !logged.contains(finding) {
            tracing::warn!("{finding}.");
        }
    }
    *logged = findings;
}

/// The tables of the last search, or `None` before the first.
#[derive(Default)]
struct InsertHistory(Option<HashMap<TableName, UnlistedTable>>);

impl InsertHistory {
    /// Marks the tables that have had an insert since the first search. The rows from before it may be
    /// an archive's. A table stays marked when its inserts end, because they are still unsent.
    fn update(&mut self, tables: &mut [UnlistedTable]) {
        if let Some(previous) = &self.0 {
            for table in tables.iter_mut() {
                table.is_receiving = match previous.get(&table.name) {
                    Some(before) => {
                        before.is_receiving
                            || table.activity.insert_mark > before.activity.insert_mark
                            || table.activity.has_had_rows && !before.activity.has_had_rows
                    }
                    None => table.activity.has_had_rows,
                };
            }
        }

        let by_name = tables
            .iter()
            .map(|table| (table.name.clone(), table.clone()));
        self.0 = Some(by_name.collect());
    }
}

#[cfg(test)]
mod tests {
    use super::super::search::Resemblance;
    use super::*;
    use crate::source::table::directory::TableActivity;

    const PAGE: Option<Cause> = Some(Cause::TableUnlisted);
    const WARNING: Option<Cause> = Some(Cause::RowsUnlisted);

    fn name(name: &str) -> TableName {
        TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns the cause after each search. A mark of `None` means that the table does not exist.
    fn causes(resemblance: &Resemblance, marks: &[Option<u64>]) -> Vec<Option<Cause>> {
        let mut history = InsertHistory::default();
        let search = |mark: &Option<u64>| {
            let mut tables = Vec::from_iter(mark.map(|insert_mark| UnlistedTable {
                name: name("other"),
                resemblance: resemblance.clone(),
                activity: TableActivity {
                    has_had_rows: insert_mark > 0,
                    insert_mark,
                },
                is_receiving: false,
            }));
            history.update(&mut tables);
            to_findings(&tables).first()?.cause
        };
        marks.iter().map(search).collect()
    }

    #[test]
    fn old_rows_warn_and_an_insert_pages_until_the_table_is_gone() {
        let child = Resemblance::ChildOf(name("outbox"));
        let marks = [Some(5), Some(5), Some(2), Some(3), Some(3), None];
        let expected = [WARNING, WARNING, WARNING, PAGE, PAGE, None];
        assert_eq!(causes(&child, &marks), expected);
    }

    #[test]
    fn new_table_pages_with_its_first_row() {
        let near = Resemblance::NearOutbox(name("outbox"));
        assert_eq!(causes(&near, &[None, Some(1)]), [None, PAGE]);
        assert_eq!(causes(&near, &[None, Some(0), Some(1)]), [None, None, PAGE]);
    }

    #[test]
    fn old_rows_page_if_the_listed_name_matches_nothing() {
        let meant = Resemblance::NearUnmatchedEntry("public.outbx".to_owned());
        assert_eq!(causes(&meant, &[Some(5)]), [PAGE]);
        assert_eq!(causes(&meant, &[Some(0)]), [None]);
    }
}
