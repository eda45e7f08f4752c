//! `outboxd check` for the database of a polling connector.

use std::time::Duration;

use super::backlog::{BacklogReport, SEARCH_TIME};
use super::first_order::check_first_order;
use super::outboxes::PollPlanner;
use super::retention;
use super::table_guard::TableGuard;
use crate::config::{PollConfig, Polling};
use crate::model::finding::{Finding, Severity};
use crate::model::{RelationId, advice};
use crate::relay::error::Failure;
use crate::source::advisory::unchecked;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{OpenTransaction, TableMapping};
use crate::source::report_during;

/// Returns the findings and a sample of the route column's values. Lock waits are passed to
/// `report`.
pub(crate) async fn check_polled_tables(
    config: PollConfig<'_>,
    report: impl Fn(&str),
) -> (Vec<Finding>, Vec<String>) {
    let (mut findings, routes) =
        check_with_backlogs(config, SEARCH_TIME, &mut Vec::new(), report).await;
    findings.extend(retention::check_is_chosen(config.common));
    (findings, routes)
}

/// Like [`check_polled_tables`], and adds the report on each table's undelivered rows to `backlogs`.
pub(crate) async fn check_with_backlogs(
    config: PollConfig<'_>,
    search_time: Duration,
    backlogs: &mut Vec<(RelationId, BacklogReport)>,
    report: impl Fn(&str),
) -> (Vec<Finding>, Vec<String>) {
    let check = async {
        let session = config.source.connect().await?;
        let report = |blocker: &str| {
            report(&format!(
                "The query on the outbox tables is blocked by {blocker}"
            ))
        };
        report_during(
            session.lock_waits().await?,
            report,
            check_session(&*session, config, search_time, backlogs),
        )
        .await
    };
    check
        .await
        .unwrap_or_else(|error| (vec![diagnose_polled_tables(&error, config)], Vec::new()))
}

/// Returns a finding that explains why the tables cannot be inspected, with a fix.
pub(crate) fn diagnose_polled_tables(error: &Failure, config: PollConfig<'_>) -> Finding {
    match error.database_error() {
        Some(cause) => config.source.diagnose(cause, error.class()),
        None => Finding::error(format!("{error}."), advice("correct the configuration")),
    }
}

async fn check_session(
    session: &dyn PollSession,
    config: PollConfig<'_>,
    search_time: Duration,
    backlogs: &mut Vec<(RelationId, BacklogReport)>,
) -> Result<(Vec<Finding>, Vec<String>), Failure> {
    let mut findings = session.check_server().await?;
    let mut planner = PollPlanner::new(config, "")?;
    let mut inspection = session.inspect(config.polling, &mut planner).await?;
    check_first_order(session, config, &mut inspection).await?;
    findings.extend(inspection.findings);
    let has_errors = findings.iter().any(|it| it.severity == Severity::Error);
    if !has_errors {
        let guard = TableGuard::new(config);
        let peers = guard.check(session, &inspection.tables).await;
        findings.extend(peers.unwrap_or_else(|unknown| vec![unknown]));
    }

    let mut routes = Vec::new();
    let mut unknown = Vec::new();
    for table in &inspection.tables {
        let name = table.name();
        match BacklogReport::fetch_within(session, table, search_time).await {
            Ok(report) => {
                findings.extend(describe_backlog(table, &report, config.polling));
                backlogs.push((table.relation().id, report));
            }
            Err(error) => unknown.push(unchecked(
                format!("for late or dead rows in table {name}"),
                &error,
            )),
        }

        findings.extend(retention::preview(session, table).await);
        findings.extend(session.check_table(table).await?);
        if !config.common.router.has_fixed_topic() {
            match session.sample_routes(table).await {
                Ok(sample) => routes.extend(sample),
                Err(error) => unknown.push(unchecked(
                    format!("the destinations of table {name}"),
                    &error,
                )),
            }
        }
    }

    match session.open_transactions(&inspection.tables).await {
        Ok(transactions) => findings.extend(transactions.iter().map(OpenTransaction::to_finding)),
        Err(error) => findings.push(unchecked(
            "whether an open transaction slows polling",
            &error,
        )),
    }

    // An error already reports why the tables cannot be read.
    if !has_errors {
        findings.extend(unknown);
    }
    Ok((findings, routes))
}

fn describe_backlog(
    table: &TableMapping,
    report: &BacklogReport,
    polling: &Polling,
) -> Vec<Finding> {
    let (name, backlog) = (table.name(), report.backlog);
    let mut findings = report.problems(table, polling);
    if findings.is_empty() {
        findings.push(match report.has_unknown_age(table) {
            true => Finding::warning(
                format!(
                    "Pending rows in table {name}: {}. Their age is unknown.",
                    backlog.pending
                ),
                advice("see the warning about the table's creation time"),
            ),
            false => Finding::ok(format!("Table {name}: {backlog}.")),
        });
    }
    findings.extend(report.stranded_findings.iter().cloned());
    findings
}
