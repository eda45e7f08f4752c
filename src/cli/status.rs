//! `outboxd status`: shows the delivery status of any source.

mod overview;
mod progress;

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};

use super::config_args::ConfigArgs;
use super::terminal::{Diagnostic, Screen, TerminalReport, Tone, escape_controls};
use super::verdict::{InstanceArgs, describe};
use super::{Exit, Terminal, print_data, print_line, print_verbatim, run_command};
use crate::config::Connector;
use crate::driver::{self, CommandError, Output as _, PendingEvents, Remark};
use crate::model::{Cause, Fix};
use crate::ops::BlockerView;
use crate::spelling::spell;
use progress::Progress;

/// `outboxd status`
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Connector configuration files. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
    #[command(flatten)]
    instance: InstanceArgs,
    /// Print one JSON object with stable keys for each connector.
    #[arg(long)]
    json: bool,
    /// Check that pg_upgrade will not lose events, i.e. that outboxd is stopped and all events have
    /// been delivered.
    #[arg(long)]
    for_upgrade: bool,
}

/// The JSON form. Scripts depend on it: keys may be added but never renamed. Unknown values are null.
#[derive(Serialize)]
struct StatusJson<'s> {
    #[serde(flatten)]
    source: Value,
    #[serde(flatten)]
    pending: PendingEvents,
    connector: &'s str,
    blockers: &'s [BlockerView],
    progress: Value,
    verdict: Value,
}

impl StatusArgs {
    pub(super) fn execute(self) -> Exit {
        self.sources
            .for_each_connector(self.connectors.clone(), |config, is_alone| {
                if !is_alone && !self.json {
                    print_line(&format_args!("\nconnector       {}", config.name));
                }
                run_command(self.print_status(config))
            })
    }

    async fn print_status(&self, config: &Connector) -> Result<Exit, CommandError> {
        let mut verdict = self.instance.ask(config, &self.sources);
        let driver = driver::select(config);
        let mut summary = match driver.status(self.for_upgrade, &Terminal).await {
            Ok(summary) => summary,
            Err(error) => {
                // The instance may know why the database does not answer.
                verdict
                    .reported()
                    .for_each(|it| Terminal.notice(&describe(it)));
                return Err(error);
            }
        };

        // A running instance reports these itself, and knows more.
        if verdict.is_unknown() {
            let unlisted = driver::check_unlisted_tables(config).await;
            for finding in unlisted.findings {
                if let Some(cause) = finding.cause {
                    summary.causes.push(cause);
                    summary.details.remarks.push(Remark::Finding(finding));
                }
            }
        }

        let snapshot = verdict.activity.as_ref().and_then(|it| it.snapshot);
        let unsent_rows = snapshot.map(|progress| progress.pending().into());
        if let Some(rows) = unsent_rows.or(summary.backlog.unsent_rows) {
            summary.add_unsent_rows(rows);
        }

        verdict.update_lateness(summary.backlog.oldest);
        let progress = Progress::new(summary.backlog, verdict.activity.take());
        let unread_events = progress.describe_unread_events();
        verdict.is_stopped = progress.is_stopped();

        // Polled tables have their own name for the cause.
        let is_named = summary.causes.contains(&Cause::RowsLate)
            || verdict
                .reported()
                .any(|problem| problem.cause == Cause::RowsLate.name());
        if progress.is_late() && !is_named {
            summary.causes.push(Cause::EventsLate);
        }
        verdict.add_found(summary.causes);
        if verdict.blockers.is_empty() {
            verdict.blockers = summary.blockers;
        }

        let remarks = &mut summary.details.remarks;
        remarks.retain(
            |it| !matches!(it, Remark::Finding(finding) if verdict.has_blocker_for(finding)),
        );

        let upgrade = summary.upgrade.filter(|_| self.for_upgrade);
        let is_healthy = summary.is_healthy
            && unread_events.is_none()
            && verdict.blockers.is_empty()
            && verdict.exit() == Exit::Clean;
        // Any other problem has its own fix, which must come first.
        let unread_events = unread_events.filter(|_| summary.is_healthy && upgrade.is_none());

        if self.json {
            let status = StatusJson {
                source: summary.json,
                pending: summary.pending,
                connector: &config.name,
                blockers: &verdict.blockers,
                progress: progress.to_json(),
                verdict: verdict.to_json(),
            };
            print_verbatim(&format_args!("{:#}", json!(status)));
        } else if let Some(screen) = Screen::stdout() {
            let tone = match is_healthy {
                true => verdict.tone(),
                false => Tone::Bad,
            };
            let mut report = TerminalReport::new(tone, verdict.headline());
            report.problems.extend(verdict.diagnostics());
            overview::add_details(&mut report, &progress.to_details());
            overview::add_details(&mut report, &summary.details);
            let unread_events = unread_events.map(|text| Diagnostic::new(Tone::Bad, "error", text));
            report.problems.extend(unread_events);
            if !is_healthy && upgrade.is_none() {
                add_missing_fix(&mut report, &progress);
            }

            if let Some(upgrade) = &upgrade {
                (report.tone, report.verdict) = if upgrade.is_safe {
                    (Tone::Good, "safe to upgrade".to_owned())
                } else {
                    (Tone::Bad, "not safe to upgrade".to_owned())
                };
            }

            report.print(screen);
            upgrade.iter().for_each(|upgrade| print_line(&upgrade.text));
        } else {
            print_line(&format_args!("verdict         {}", verdict.headline()));
            print_line(&format_args!("{}\n", progress.to_details()));
            print_line(&escape_controls(&summary.details.to_string()));
            if let Some(text) = unread_events {
                print_line(&format_args!("\n{text}"));
            }
            for paragraph in verdict.paragraphs() {
                print_data(&format_args!("\n{paragraph}"));
            }
            upgrade.iter().for_each(|upgrade| print_line(&upgrade.text));
        }

        match upgrade.map_or(is_healthy, |upgrade| upgrade.is_safe) {
            true => Ok(Exit::Clean),
            false => Ok(Exit::Failed),
        }
    }
}

/// Names the next step after a failure that nothing explains, such as a slot that was never created.
fn add_missing_fix(report: &mut TerminalReport, progress: &Progress) {
    let has_error = report.problems.iter().any(|it| it.tone == Tone::Bad);
    let (text, action) = if progress.is_late() && !has_error {
        ("Events are late.", "see `outboxd runbook behind`")
    } else if !report.problems.is_empty() {
        return;
    } else if progress.is_stopped() {
        (
            "No instance is delivering events.",
            "run `outboxd check FILE` for the reason. A connector that has never run starts with `outboxd run FILE`.",
        )
    } else {
        (
            "Events are not known to be delivered in time.",
            "run `outboxd check FILE` for the reason",
        )
    };

    report.problems.push(Diagnostic {
        fix: Some(Fix::Do(spell(action.to_owned()))),
        ..Diagnostic::new(Tone::Bad, "error", text.to_owned())
    });
}
