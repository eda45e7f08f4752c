//! Parses outboxd's log messages about missing events and runs the suggested replay commands.

use std::process::Command;

use super::database::TestDatabase;
use super::outboxd::Outboxd;
use super::topic;

/// Returns whether a log line reports that events are missing, may be missing or are not missing.
pub fn is_missing_events_message(line: &str) -> bool {
    [
        "Events are missing",
        "Events may be missing",
        "No event is missing",
    ]
    .iter()
    .any(|phrase| line.contains(phrase))
}

/// Returns the arguments of each replay command suggested in the log.
pub fn replay_commands(log: &str) -> impl Iterator<Item = &str> {
    let lines = log.lines().filter(|line| is_missing_events_message(line));
    lines.filter_map(|line| Some(line.split_once(": outboxd ")?.1))
}

/// The total number of missing events reported in the log.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MissingCounts {
    /// The number of events that are definitely missing.
    pub min: usize,
    /// The upper bound on the number of missing events.
    pub max: usize,
}

pub fn parse_missing_counts(log: &str) -> MissingCounts {
    let mut total = MissingCounts::default();
    for line in log.lines() {
        if line.contains("Events may be missing") {
            total.max = usize::MAX;
        }
        let Some((_, counts)) = line.split_once("not sent by this process: ") else {
            continue;
        };
        let count = counts.split(' ').find_map(|word| word.parse().ok());
        let count: usize = count.expect("message should contain an event count");
        total.max = total.max.saturating_add(count);
        if !counts.starts_with("up to ") {
            total.min += count;
        }
    }
    total
}

/// Runs a suggested replay command.
///
/// # Errors
/// Returns the command's output if it fails to send all events.
pub fn replay(command: &str) -> Result<(), String> {
    let output = Command::new(env!("CARGO_BIN_EXE_outboxd"))
        .args(command.split_whitespace())
        .output()
        .expect("run outboxd");
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{command}: {output:?}")),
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
    outboxd.wait_for_log("Paused.").await;
    outboxd.send_control("resume").await;
}

/// Returns the keys of all records in the claims topic.
pub fn delivered_keys(database: &TestDatabase) -> Vec<String> {
    let topic = format!("{}.claim.events", database.name);
    let records = topic::read_all(&database.services.kafka, &topic);
    records.iter().map(|record| record.key_text()).collect()
}
