//! The way to test advice: follow it as printed, while the application writes and deletes events.
//!
//! A test provokes the advice, takes its [`Step`]s from the printed text, passes them to
//! [`Deployment::follow`], and ends with [`Deployment::assert_unharmed`].

mod other_sources;
mod wal;

use std::process::Command;

use super::deployment::{Deployment, OUTBOX, Rows, find_between};
use crate::support::missing_events::run_as_printed;
use crate::support::outboxd::CommandOutput;

/// One thing that advice tells its reader to do.
#[derive(Debug)]
pub enum Step {
    /// One transaction, which the administrator runs.
    Sql(String),
    /// The arguments of an `outboxd` command, which must succeed.
    Command(String),
    /// A block of a runbook, and the exit code that it must have.
    Shell(Box<Command>, i32),
    /// A `key=value` line for the connector's file.
    Set(String),
    Stop,
    Start,
    /// Waits until every event so far has arrived.
    CatchUp,
}

impl Step {
    /// Splits a script into the transactions that a console would commit one by one.
    pub fn script(sql: &str) -> Vec<Self> {
        let lines = sql
            .lines()
            .filter(|line| !line.trim_start().starts_with("--"));
        let lines = lines.map(|line| line.split_once("  -- ").map_or(line, |(code, _)| code));
        let sql = Vec::from_iter(lines).join("\n");

        let mut steps = Vec::new();
        let mut pending = String::new();
        for part in sql.split_inclusive(';') {
            pending += part;
            let text = pending.trim();

            let is_open = |quote: &&str| text.matches(*quote).count() % 2 == 1;
            let is_quoted = ["'", "$$", "$_$"].iter().any(is_open);
            let is_in_transaction = text.starts_with("BEGIN;") && !text.ends_with("COMMIT;");
            if !text.is_empty() && !is_quoted && !is_in_transaction {
                steps.push(Self::Sql(std::mem::take(&mut pending)));
            }
        }

        assert!(
            !steps.is_empty() && pending.trim().is_empty(),
            "not a complete script: {sql}"
        );
        steps
    }

    /// Returns the command that a message gives as `` `outboxd NAME ...` ``.
    pub fn command(message: &str, name: &str) -> Self {
        let arguments = find_between(message, &format!("`outboxd {name} "), "`").expect(message);
        Self::Command(format!("{name} {arguments}"))
    }

    /// Returns the first value that a message gives for this key, which it spells for a JSON file.
    pub fn setting(message: &str, key: &str) -> Self {
        let value = find_between(message, &format!("\"{key}\": \""), "\"").expect(message);
        Self::Set(format!("{key}={value}"))
    }

    /// Compares the application's rights from before the advice with those after this step.
    pub fn assert_rights_kept(&self, before: &[String], after: &[String]) {
        assert!(!before.is_empty(), "the application has no rights to lose");

        let lost = Vec::from_iter(before.iter().filter(|right| !after.contains(right)));
        assert!(lost.is_empty(), "{self:?} has taken away {lost:?}");
    }
}

/// Returns the lines that a report has below a finding.
pub fn fix_below(report: &str, finding: &str) -> String {
    let lines = report.lines().skip_while(|line| !line.contains(finding));
    let fix = Vec::from_iter(lines.skip(1).map_while(|line| line.strip_prefix("    ")));
    assert!(!fix.is_empty(), "nothing is below '{finding}' in {report}");
    fix.join("\n")
}

impl Deployment {
    /// Performs the steps. Before, between and after them, the application writes one event whose row
    /// it keeps and one whose row it deletes at once. No step may take a right from it.
    pub async fn follow(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.follow_while_writing(&[Rows::Kept, Rows::Deleted], steps)
            .await;
    }

    /// Like [`Self::follow`], for a state that already rules out some events. For example, nothing can
    /// deliver a deleted row while the log lacks the outbox.
    pub async fn follow_while_writing(
        &mut self,
        events: &[Rows],
        steps: impl IntoIterator<Item = Step>,
    ) {
        let rights = self.source.application_rights().await;
        self.write_each(events).await;

        for mut step in steps {
            println!("following {step:?}");
            self.perform(&mut step).await;

            let remaining = self.source.application_rights().await;
            step.assert_rights_kept(&rights, &remaining);
            self.write_each(events).await;
        }
    }

    /// Checks that the application can still write, update, delete and migrate, that the running
    /// connector delivers every event, and that nothing pages.
    pub async fn assert_unharmed(&mut self) {
        let id = self.write(OUTBOX, 1, Rows::Kept).await[0];
        self.wait_for_last_event().await;

        let update = format!("UPDATE {OUTBOX} SET aggregateid = aggregateid WHERE id = {id}");
        self.source.execute_as_application(&update).await;
        self.source.add_column(OUTBOX, &format!("added_{id}")).await;

        self.write(OUTBOX, 1, Rows::Deleted).await;
        self.assert_delivered_without_page().await;
    }

    async fn write_each(&mut self, events: &[Rows]) {
        for rows in events {
            self.write(OUTBOX, 1, *rows).await;
        }
    }

    async fn perform(&mut self, step: &mut Step) {
        match step {
            Step::Sql(sql) => self.source.execute(sql).await,
            Step::Command(arguments) => run_as_printed(arguments).assert_exit(0, &[]),
            Step::Shell(command, code) => {
                let output = command.output().expect("run the shell");
                CommandOutput::from_output(output).assert_exit(*code, &[]);
            }
            Step::Set(line) => {
                let (key, value) = line.split_once('=').expect(line);
                self.set(key, value);
            }
            Step::Stop => self.stop().await,
            Step::Start => self.start().await,
            Step::CatchUp => self.wait_for_last_event().await,
        }
    }
}
