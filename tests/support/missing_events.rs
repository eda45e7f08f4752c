//! Observes the gaps that outboxd reports, and runs the commands that it suggests for them.

use std::collections::HashMap;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::database::TestDatabase;
use super::outboxd::{CommandOutput, Outboxd, State};
use super::{eventually, topic};

const MISSING: &str = "Events are missing in gap ";
const UNKNOWN: &str = "Events may be missing in gap ";

/// Returns whether a log line reports that events are missing, may be missing or are not missing.
pub fn is_missing_events_message(line: &str) -> bool {
    reports_loss(line)
        || line.contains(" closed: no event is missing")
        || line.contains(" is repaired (")
}

/// Returns whether the text reports that events are missing or may be missing.
pub fn reports_loss(text: &str) -> bool {
    text.contains(MISSING) || text.contains(UNKNOWN)
}

/// Returns whether the log shows that a gap was opened, even if it was closed later.
pub fn reports_gap(log: &str) -> bool {
    let is_opening = |line: &str| line.contains("Gap ") && line.contains(" opened: ");
    reports_loss(log) || log.lines().any(is_opening)
}

/// Returns the text after `outboxd` of each command suggested in the log.
pub fn replay_commands(log: &str) -> impl Iterator<Item = &str> {
    let lines = log.lines().filter(|line| reports_loss(line));
    lines.filter_map(|line| Some(line.rsplit_once(", run: outboxd ")?.1))
}

/// The total number of missing events reported in the log.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MissingCounts {
    /// The number of events that are definitely missing.
    pub min: usize,
    /// The upper bound on the number of missing events.
    pub max: usize,
}

/// Counts each gap once, because a gap is logged again after a restart or if its result changes.
pub fn parse_missing_counts(log: &str) -> MissingCounts {
    let mut by_gap = HashMap::new();
    for (_, report) in log.lines().filter_map(|line| line.split_once(MISSING)) {
        let (id, rest) = report.split_once(' ').expect("an id");
        let (_, summary) = rest.split_once("): ").expect("a summary");
        let counts = summary.split("; ");
        let counts = counts.filter_map(|part| part.split_once(" event")?.0.parse::<usize>().ok());
        let highest: &mut usize = by_gap.entry(id).or_default();
        *highest = counts.sum::<usize>().max(*highest);
    }
    let min = by_gap.values().sum();
    let has_unknown = log.contains(UNKNOWN) || log.contains("rows of unknown delivery");
    MissingCounts {
        min,
        max: if has_unknown { usize::MAX } else { min },
    }
}

/// Runs a command from [`replay_commands`] in a shell, exactly as it was printed.
pub fn run_as_printed(command: &str) -> CommandOutput {
    let binary = Path::new(env!("CARGO_BIN_EXE_outboxd"));
    let directory = binary.parent().expect("a directory").display();
    let path = std::env::var("PATH").unwrap_or_default();
    let output = Command::new("sh")
        .args(["-c", &format!("outboxd {command}")])
        .env("PATH", format!("{directory}:{path}"))
        .env(super::outboxd::TIMER_SPEEDUP_VAR, "10")
        .output();
    CommandOutput::from_output(output.expect("run sh"))
}

/// Runs a suggested replay command.
///
/// # Errors
/// Returns the command's output if it fails to send all events.
pub fn replay(command: &str) -> Result<(), String> {
    let output = run_as_printed(command);
    match output.code {
        0 => Ok(()),
        _ => Err(format!("{command}: {output}")),
    }
}

/// Runs the last replay command suggested in the log.
pub fn run_suggested_replay(log: &str) {
    let command = replay_commands(log)
        .last()
        .expect("log should suggest a replay command");
    replay(command).expect("replay the missing events");
}

/// Pauses and resumes the connector, so that it releases the slot and acquires it again.
pub async fn pause_and_resume(outboxd: &mut Outboxd) {
    outboxd.send_control("pause").await;
    outboxd.wait_for_state(State::Paused).await;
    outboxd.send_control("resume").await;
}

/// Returns the keys of all records in the claims topic.
pub fn delivered_keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(|record| record.key_text()).collect()
}

/// An open gap, as `/overview` shows it.
#[derive(Debug)]
pub struct OpenGap {
    pub id: String,
    pub state: String,
    pub missing: u64,
    pub description: String,
}

impl OpenGap {
    /// Runs the command that the description suggests.
    pub fn run_command(&self) -> CommandOutput {
        let command = replay_commands(&self.description).next();
        run_as_printed(command.expect("the description should suggest a command"))
    }

    /// Runs that command, and asserts that the gap is then closed.
    pub fn repair(&self) {
        self.run_command().assert_exit(0, &[]);
    }
}

/// Waits until outboxd has looked for gaps, and returns the open ones, whether stored or not.
pub async fn open_gaps(outboxd: &Outboxd) -> Vec<OpenGap> {
    let connector = eventually("outboxd has looked for gaps", async || {
        Some(outboxd.overview().await).filter(|it| it["gaps_stored"].is_boolean())
    })
    .await;
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let gaps = connector["gaps"].as_array().expect("a list of gaps").iter();
    gaps.map(|gap| OpenGap {
        id: gap["id"].to_string(),
        state: text(&gap["state"]),
        missing: gap["missing"].as_u64().expect("a number"),
        description: text(&gap["description"]),
    })
    .collect()
}

/// Waits until a gap is in the given state, and returns it.
pub async fn wait_for_open_gap(outboxd: &Outboxd, state: &str) -> OpenGap {
    eventually(&format!("a gap is in state {state}"), async || {
        let mut gaps = open_gaps(outboxd).await.into_iter();
        gaps.find(|gap| gap.state == state)
    })
    .await
}

/// Waits until no gap is open.
pub async fn wait_until_gaps_close(outboxd: &Outboxd) {
    eventually("no gap is open", async || {
        open_gaps(outboxd).await.is_empty().then_some(())
    })
    .await;
}
