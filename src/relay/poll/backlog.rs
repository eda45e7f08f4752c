//! The verdict on a table's undelivered rows, which `check` and `status` share.

use std::time::Duration;

use crate::config::{OnRefusal, Polling};
use crate::model::finding::Finding;
use crate::model::{Blocker, Cause, OldestEvent, Outbox, Problem, advice, quantity};
use crate::source::DatabaseError;
use crate::source::advisory::QueryError;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{
    Backlog, DeadRow, DeadSelection, StrandedRows, StrandedScan, TableMapping,
};

/// The time for which a command searches a table for stranded rows.
pub(super) const SEARCH_TIME: Duration = Duration::from_secs(5);
const MAX_NAMED_ROWS: usize = 5;

/// The undelivered rows of a table.
pub(crate) struct BacklogReport {
    pub(crate) backlog: Backlog,
    /// The pending rows that have been rejected and are not dead.
    pub(crate) rejected: u64,
    pub(crate) stranded: StrandedRows,
    /// The warnings about stranded rows, or that there may be some.
    pub(crate) stranded_findings: Vec<Finding>,
    /// The rows that an expression fails for, and a default that keeps new rows from being sent.
    unsendable: Vec<Finding>,
}

impl BacklogReport {
    pub(crate) async fn fetch(
        session: &dyn PollSession,
        table: &TableMapping,
    ) -> Result<Self, DatabaseError> {
        Self::fetch_within(session, table, SEARCH_TIME).await
    }

    /// Like [`Self::fetch`], with another limit on the search for stranded rows.
    pub(crate) async fn fetch_within(
        session: &dyn PollSession,
        table: &TableMapping,
        search_time: Duration,
    ) -> Result<Self, DatabaseError> {
        let table = &mut table.clone();
        if let Some(evaluator) = session.evaluator() {
            table.sample_failing_rows(evaluator).await?;
        }
        let mut unsendable = describe_failing_rows(table);
        if table.has_default_mark() {
            let newest = session.newest_rows(table).await?;
            let is_in_effect = newest.first().is_some_and(|row| row.was_never_pending);
            unsendable.extend(is_in_effect.then(|| table.default_mark_in_effect()));
        }

        let backlog = session.backlog(table).await?;
        let rejected = match backlog.pending {
            0 => 0,
            _ => session.rejected_rows(table).await?,
        };
        let mut scan = StrandedScan::new();
        let outcome = scan.run_for(session, table, search_time).await;
        let failure = outcome.err().map(|error| failed_search(table, &error));
        let found = scan
            .rows
            .to_finding(table)
            .filter(|_| scan.rows.count > 0 || failure.is_none());
        Ok(Self {
            backlog,
            rejected,
            stranded: scan.rows,
            stranded_findings: found.into_iter().chain(failure).collect(),
            unsendable,
        })
    }

    /// Returns whether rows are pending whose age is unknown or in doubt.
    pub(crate) fn has_unknown_age(&self, table: &TableMapping) -> bool {
        self.backlog.pending > 0 && (!table.has_creation_time() || table.age_doubt().is_some())
    }

    fn is_late(&self) -> bool {
        self.backlog.pending > 0 && OldestEvent::with_age_seconds(self.backlog.oldest).is_late()
    }

    /// Returns the causes under which `run` reports these rows.
    pub(crate) fn causes(&self) -> impl Iterator<Item = Cause> {
        let causes = [
            self.is_late().then_some(Cause::RowsLate),
            (self.backlog.dead > 0).then_some(Cause::RowsDead),
            (self.rejected > 0).then_some(Cause::RowsRejected),
            (self.stranded.count > 0).then_some(Cause::RowsStranded),
        ];
        let unsendable = self.unsendable.iter().map(|finding| finding.cause);
        causes.into_iter().chain(unsendable).flatten()
    }

    /// Returns a finding for each reason why the rows need attention. None of them keeps `run` from
    /// starting.
    pub(crate) fn problems(&self, table: &TableMapping, polling: &Polling) -> Vec<Finding> {
        let (name, backlog) = (table.name(), self.backlog);
        let blocked_note = blocked_note(polling.on_refusal);
        let mut findings = self.unsendable.clone();
        findings.extend(dead_rows_finding(table, backlog.dead, polling));
        if self.rejected > 0 {
            findings.push(
                Finding::warning(
                    format!(
                        "Rejected rows in table {name}: {}. Each is retried{blocked_note}.",
                        self.rejected
                    ),
                    advice("see the table's error column or outboxd's log for the reason"),
                )
                .with_cause(Cause::RowsRejected),
            );
        }
        if self.is_late() {
            let fix = "release any blocker that outboxd status names, and start outboxd if it is not running; \
                       otherwise see outboxd runbook behind#polling-is-lagging";
            let late = Finding::warning(format!("Table {name} is late: {backlog}."), advice(fix));
            findings.push(late.with_cause(Cause::RowsLate));
        }
        findings
    }
}

/// Names the first few rows for which an expression fails.
fn describe_failing_rows(table: &TableMapping) -> Vec<Finding> {
    let mut rows = Vec::from_iter(table.failing_rows().iter().map(|(_, row)| row));
    rows.sort_by_key(|row| (row.event.len(), &row.event));
    let rows = rows.into_iter().take(MAX_NAMED_ROWS);
    rows.map(|row| row.to_finding(table)).collect()
}

const fn blocked_note(on_refusal: OnRefusal) -> &'static str {
    match on_refusal {
        OnRefusal::Hold => ", and later rows with the same key are blocked",
        OnRefusal::Skip => "",
    }
}

/// Names the first dead rows. Their error column is not shown, because an earlier worker may have put a
/// payload there.
pub(crate) async fn name_dead_rows(
    session: &dyn PollSession,
    table: &TableMapping,
) -> Result<Vec<Problem>, DatabaseError> {
    const REASON: &str = "its row is dead, and is no longer retried; `outboxd dead list FILE` shows why; \
                          after a fix, `outboxd dead retry FILE --all` sends the dead rows";
    let outbox = Outbox::Table(table.name().clone());
    let to_problem = |row: DeadRow| {
        let detail = format!("Event {} from {outbox} was rejected, and {REASON}.", row.id);
        Problem::new(Cause::RowsDead, detail)
            .with_blocker(Blocker::new(&row.id, &outbox, None, REASON))
    };

    let rows = session
        .dead_rows(table, &DeadSelection::All, MAX_NAMED_ROWS)
        .await?;
    Ok(rows.into_iter().map(to_problem).collect())
}

pub(super) fn dead_rows_finding(
    table: &TableMapping,
    count: u64,
    polling: &Polling,
) -> Option<Finding> {
    let cause = match table.has_sql_states() {
        true => "matches outboxd.poll.dead".to_owned(),
        false => format!(
            "was rejected {} or more, including the attempts of any earlier worker,",
            quantity(polling.queue.max_attempts, "time", "times")
        ),
    };
    (count > 0).then(|| Finding::warning(
        format!("Dead rows in table {}: {count}. Each {cause} and will not be retried{}.", table.name(), blocked_note(polling.on_refusal)),
        advice("inspect them with `outboxd dead list FILE`, then send them with `outboxd dead retry FILE --all`, \
                or give up the dead rows of all tables with `outboxd dead discard FILE --all --reason 'cannot be sent'`"),
    ).with_cause(Cause::RowsDead))
}

pub(super) fn failed_search(table: &TableMapping, error: &DatabaseError) -> Finding {
    Finding::warning(
        format!(
            "The number of stranded rows in table {} is unknown: {}.",
            table.name(),
            error.to_safe_text()
        ),
        advice("check that the mapping's conditions are valid and quick to evaluate for every row"),
    )
}
