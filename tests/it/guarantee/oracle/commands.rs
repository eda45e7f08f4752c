//! Checks that `status`, `check` and `gaps list` agree with a relay that has delivered its events.
//!
//! The commands are not given the relay's address, so that they answer from the database and the store.

use serde_json::Value;

use crate::guarantee::relay::{Relay, Verdict};
use crate::support::outboxd::CommandOutput;

const WITHOUT_INSTANCE: &[&str] = &["--json", "--set", "outboxd.http.port=0"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Question {
    Status,
    Check,
    Gaps,
}

impl Question {
    const fn command(self) -> (&'static [&'static str], &'static [&'static str]) {
        match self {
            Self::Status => (&["status"], WITHOUT_INSTANCE),
            Self::Check => (&["check"], WITHOUT_INSTANCE),
            Self::Gaps => (&["gaps", "list"], &[]),
        }
    }

    fn agrees(self, output: &CommandOutput, verdict: &Verdict) -> bool {
        let has_gap = verdict.has_cause(&["gap_open"]);
        let json: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        match self {
            Self::Status => {
                // A log may be unable to count its events, but must then know that none is waiting.
                let is_empty = match json["pending_events"].as_u64() {
                    Some(count) => count == 0,
                    None => json["progress"]["delay_seconds"] == 0.0,
                };
                let has_reader = json["progress"]["delivering"] != false;
                output.code == i32::from(has_gap) && is_empty && has_reader
            }
            Self::Check => {
                let mut findings = json["findings"].as_array().into_iter().flatten();
                output.code == 0 && findings.any(|it| it["cause"] == "gap_open") == has_gap
            }
            // Without a store, the command cannot rule a gap out.
            Self::Gaps => output.code == i32::from(has_gap || verdict.gaps_stored == Some(false)),
        }
    }
}

/// Asks the commands at the same time. Since a position or a closed gap is stored a moment after the
/// relay knows it, one that disagrees is asked again.
pub async fn assert_commands_agree(relay: &Relay) {
    let mut questions = vec![Question::Status, Question::Check, Question::Gaps];
    let mut shown = Vec::new();

    let all_agree = |verdict: &Verdict| {
        // Polled tables have no gaps.
        questions.retain(|question| *question != Question::Gaps || verdict.gaps_stored.is_some());
        let commands = Vec::from_iter(questions.iter().map(|question| question.command()));
        let mut outputs = relay.setup.run_concurrently(&commands).into_iter();

        questions.retain(|question| {
            let output = outputs.next().expect("an output for each command");
            let agrees = question.agrees(&output, verdict);
            if !agrees && !shown.contains(&(*question, output.code)) {
                shown.push((*question, output.code));
                println!("{question:?} disagrees with {verdict:?}: {output}");
            }
            !agrees
        });
        questions.is_empty().then_some(())
    };
    relay
        .wait_until("the commands agree with the relay", all_agree)
        .await;
}
