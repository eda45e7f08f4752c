//! Compares outboxd's reports and repairs with the events that were written and delivered.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::case::{Case, Incident, Topic};
use super::comment;
use super::limits::{self, Limit};
use super::outbox::{self, Event, Events};
use super::records::Records;
use super::replicas::{self, Replicas};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::CommandOutput;

/// The way in which a case that passed has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// Nothing was lost, and no gap is open.
    Complete,
    /// The printed command sent the lost events and closed the gap.
    Repaired,
    LeftOpen(Limit),
    /// See [`limits::may_go_unnoticed`].
    WarnedAfterKill,
    /// The same, but the lost events left no row, or a standby took over at once.
    UnverifiedAfterKill,
}

pub(super) struct Oracle<'c> {
    pub(super) case: Case,
    pub(super) database: &'c TestDatabase,
    pub(super) replicas: &'c Replicas,
    pub(super) events: &'c Events,
    pub(super) records: Records,
}

impl Oracle<'_> {
    /// Checks every invariant. outboxd must have noticed the incident and caught up.
    pub(super) async fn judge(mut self) -> Outcome {
        let case = self.case;
        let gaps = self.wait_for_results().await;
        let lost = self.read_undelivered();
        let is_harmless = case.incident == Incident::None;
        let expected = self.events.during.iter().filter(|_| !is_harmless);
        assert_eq!(ids(&lost), ids(expected), "the undelivered events");
        assert!(!is_harmless || gaps.is_empty(), "false alarm: {gaps:#?}");
        // A period that warns of a row without a record pauses cleanup, like an open gap.
        let period = &comment::read(self.database).await.unwrap_or_default()["unverified"];
        let runs_cleanup = gaps.is_empty() && period["holds_cleanup"] != true;
        self.assert_rows_remain(&lost, runs_cleanup).await;
        if gaps.is_empty() && !lost.is_empty() {
            let is_exempt = limits::may_go_unnoticed(case, &lost);
            assert!(is_exempt, "no gap is open, but these are lost: {lost:?}");
            return self.judge_unverified(&lost).await;
        }
        if gaps.is_empty() {
            // A row whose record the broker has removed looks like a lost one.
            if is_harmless && !matches!(case.topic, Topic::Expired | Topic::Overwritten) {
                assert_eq!(self.find_warning().await, None);
            }
            return Outcome::Complete;
        }
        self.assert_not_clean(&lost);

        let limit = limits::of_gap(case, &lost);
        for gap in &gaps {
            let is_definite = gap["state"] == "missing";
            assert!(is_definite || limit.is_some(), "not definite: {gap:#}");
            self.repair(gap, limit);
        }
        let remaining = self.read_undelivered();
        for event in &lost {
            let is_sent = !ids(&remaining).contains(&event.id.as_str());
            match limits::of_event(case, event) {
                None => assert!(is_sent, "{event:?} was not sent for {gaps:#?}"),
                Some(Limit::LaterRecordOfKey) => {
                    assert!(!is_sent, "{event:?} replaced a newer state")
                }
                Some(_) => {}
            }
        }
        let open = self.wait_for_results().await;
        assert!(
            !open.is_empty() || remaining.is_empty(),
            "the gap was closed, but these are lost: {remaining:?}"
        );
        self.assert_not_clean(&remaining);
        match limit {
            Some(limit) if !open.is_empty() => {
                self.close(&open);
                self.assert_rows_remain(&remaining, true).await;
                return Outcome::LeftOpen(limit);
            }
            _ => assert!(open.is_empty(), "still open: {open:#?}"),
        }
        if limit.is_none() && case.topic != Topic::Expired {
            let audit = self.audit_all();
            // Once the gap is closed, cleanup may leave no row to audit.
            if !case.has_cleanup || !outbox::read_ids(self.database).await.is_empty() {
                audit.assert_exit(0, &[]);
            }
        }
        Outcome::Repaired
    }

    /// Checks a loss that has opened no gap. It must be listed, and must warn if it has left a row.
    async fn judge_unverified(&self, lost: &[Event]) -> Outcome {
        let period = comment::wait_until_none_is_open(self.database).await;
        // A standby that takes over at once starts no audit.
        assert!(self.case.has_standby || period.is_object(), "not listed");
        if period.is_null() || lost.iter().all(|event| !event.is_kept) {
            return Outcome::UnverifiedAfterKill;
        }

        eventually("the period warns", async || self.find_warning().await).await;
        Outcome::WarnedAfterKill
    }

    async fn find_warning(&self) -> Option<String> {
        self.replicas.active.find_problem("gap_unverified").await
    }

    /// Waits until each stored gap has been audited and every process shows it, and returns them.
    async fn wait_for_results(&self) -> Vec<Value> {
        eventually("every replica shows the audited gaps", async || {
            let stored = comment::read(self.database).await?;
            let stored = stored["open"].as_array()?;
            let is_shown = |shown: &Vec<Value>| {
                shown.len() == stored.len()
                    && shown.iter().zip(stored).all(|(shown, stored)| {
                        shown["id"] == stored["id"] && shown["state"] != "checking"
                    })
            };
            let mut lists = self.replicas.read_gaps().await;
            lists.iter().all(is_shown).then(|| lists.swap_remove(0))
        })
        .await
    }

    fn read_undelivered(&mut self) -> Vec<Event> {
        let delivered = self.records.read_ids();
        let events = self.events.all();
        let undelivered = events.filter(|event| !delivered.contains(&event.id));
        undelivered.cloned().collect()
    }

    fn close(&self, gaps: &[Value]) {
        for gap in gaps {
            let arguments = ["--gap", &gap["id"].to_string(), "--reason", "accepted"];
            let setup = replicas::configure(self.database, self.case);
            let output = setup.run_subcommand(&["gaps", "close"], &arguments);
            output.assert_exit(0, &[]);
        }
    }

    /// Asserts that cleanup has deleted none of the lost rows. It runs only while no gap is open.
    async fn assert_rows_remain(&self, lost: &[Event], can_clean: bool) {
        let kept: Vec<&Event> = lost.iter().filter(|event| event.is_kept).collect();
        if self.case.has_cleanup && can_clean && !kept.is_empty() {
            self.replicas.wait_for_cleanup().await;
        }
        let rows = outbox::read_ids(self.database).await;
        for event in kept {
            assert!(rows.contains(&event.id), "deleted undelivered: {event:?}");
        }
    }

    fn audit_all(&self) -> CommandOutput {
        replicas::configure(self.database, self.case).run_command("audit", &["--all"])
    }

    /// Asserts that `audit` fails if any event is lost.
    fn assert_not_clean(&self, lost: &[Event]) {
        if !lost.is_empty() {
            let output = self.audit_all();
            assert_eq!(output.code, 1, "these are lost: {lost:?}\n{output}");
        }
    }

    /// Runs the gap's printed command, which must send what was reported and nothing else.
    fn repair(&mut self, gap: &Value, limit: Option<Limit>) {
        let before = self.records.read_ids();
        let description = gap["description"].as_str().expect("a description");
        let (_, command) = description.rsplit_once("run: ").expect("a command");
        let output = run_in_shell(command);
        let after = self.records.read_ids();
        let sent = &after[before.len()..];
        let context = format!("sent {sent:?} for {gap:#}\n{output}");
        for (index, id) in after.iter().enumerate().skip(before.len()) {
            assert!(
                !after[..index].contains(id),
                "{id} was sent again; {context}"
            );
        }
        assert_eq!(gap["missing"], sent.len(), "{context}");
        let is_complete = self.read_undelivered().is_empty();
        assert!(output.code != 0 || is_complete, "falsely clean; {context}");
        assert!(output.code == 0 || limit.is_some(), "not closed; {context}");
    }
}

fn ids<'e>(events: impl IntoIterator<Item = &'e Event>) -> Vec<&'e str> {
    events.into_iter().map(|event| event.id.as_str()).collect()
}

/// Runs a command as an operator would paste it.
fn run_in_shell(command: &str) -> CommandOutput {
    let directory = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().unwrap();
    let path = std::env::var("PATH").unwrap_or_default();
    let output = Command::new("sh")
        .args(["-c", command])
        .env("PATH", format!("{}:{path}", directory.display()))
        .env("OUTBOXD_TEST_HURRY", "10")
        .stdin(Stdio::null())
        .output();
    CommandOutput::from_output(output.expect("run sh"))
}
