//! Compares outboxd's records byte for byte with recordings of a real Debezium.
//!
//! See `tests/data/golden/README.md`. `make golden CASE=name` runs one case and shows the
//! differences.

pub mod avro;
pub mod case;
mod changes;
#[path = "../../data/golden/compare.rs"]
pub mod compare;
mod defaults;
mod varying;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

use crate::support::topic::Record;
use case::Case;
use compare::Expected;
pub use compare::golden_dir;

/// The maximum number of cases that run concurrently.
const MAX_CONCURRENT_CASES: usize = 4;

/// The result of a case.
enum Verdict {
    /// The output matches the Debezium recording.
    Equal,
    /// The output matches the entry in `differences.json`.
    Allowed,
    /// The output differs unexpectedly, as described.
    Different(String),
}

/// Returns the cases that need no server, because a unit test replays them from `file`.
/// The first case of each family and outcome is left out, so that it also runs on the servers.
fn list_stored_cases(file: &str, dir: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(golden_dir().join(file)).expect(file);
    let (mut families, mut names) = (BTreeSet::new(), BTreeSet::new());
    for line in text.lines() {
        let stored: serde_json::Value = serde_json::from_str(line).expect("a line of JSON");
        let name = stored["name"].as_str().expect("missing name");
        let case = Case::from_file(&golden_dir().join(format!("{dir}/{name}.json")));
        let family = name.split('-').next().map(str::to_owned);
        let is_first = families.insert((family, case.recording["outcome"] == "ok"));
        // Cases that share topics must all be in the same test, which runs them in turn.
        if !is_first && case.has_isolated_topics() {
            names.insert(name.to_owned());
        }
    }
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn output_matches_recordings_on_servers() {
    let stored = list_stored_cases("pgoutput.jsonl", "recordings");
    assert_matches_recordings(|name| !stored.contains(name)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_recordings_match_on_servers_too() {
    let stored = list_stored_cases("pgoutput.jsonl", "recordings");
    assert_matches_recordings(|name| stored.contains(name)).await;
}

/// Asserts that each included case gives its recording, or its documented difference.
async fn assert_matches_recordings(is_included: impl Fn(&str) -> bool) {
    let differences = compare::differences();
    let mut names = selected_cases("recordings");
    names.retain(|name| Case::load(name).is_supported_by_server());
    assert!(
        !names.is_empty()
            || ["avro", "changes", "mysql"]
                .iter()
                .any(|dir| !selected_cases(dir).is_empty()),
        "no recording has the requested name"
    );
    names.retain(|name| is_included(name));

    // Cases whose topics cannot be isolated by a prefix run sequentially.
    let serial_lock = Arc::new(Mutex::new(()));
    let verdicts = run_concurrently(names, move |name| {
        let difference = differences.get(&name).cloned();
        let serial_lock = Arc::clone(&serial_lock);
        async move {
            let case = Case::load(&name);
            let _guard = match case.has_isolated_topics() {
                true => None,
                false => Some(serial_lock.lock_owned().await),
            };
            verdict(case, difference).await
        }
    })
    .await;

    let (mut equal, mut allowed) = (0, 0);
    let mut different = BTreeMap::new();
    for (name, verdict) in verdicts {
        match verdict.unwrap_or_else(Verdict::Different) {
            Verdict::Equal => equal += 1,
            Verdict::Allowed => allowed += 1,
            Verdict::Different(diff) => {
                different.insert(name, diff);
            }
        }
    }
    println!(
        "recordings: {equal} equal, {allowed} with differences documented in DIFFERENCES.md, {} different",
        different.len()
    );
    let diffs: Vec<String> = different
        .iter()
        .map(|(name, diff)| format!("=== {name}\n{diff}"))
        .collect();
    assert!(different.is_empty(), "{}", diffs.join("\n"));
}

/// Runs `work` for each name, [`MAX_CONCURRENT_CASES`] at a time. Returns each result or panic message.
pub async fn run_concurrently<T, F>(
    names: Vec<String>,
    work: impl Fn(String) -> F + Clone + Send + 'static,
) -> Vec<(String, Result<T, String>)>
where
    T: Send + 'static,
    F: Future<Output = T>,
{
    let semaphore = Arc::new(Semaphore::new(MAX_CONCURRENT_CASES));
    let mut tasks = JoinSet::new();
    for name in names {
        let (semaphore, handle, work) = (Arc::clone(&semaphore), Handle::current(), work.clone());
        tasks.spawn(async move {
            let _permit = semaphore
                .acquire_owned()
                .await
                .expect("the semaphore is never closed");
            let task_name = name.clone();
            let run = move || handle.block_on(work(task_name));
            let result = tokio::task::spawn_blocking(run).await;
            let result = result.map_err(|panic| format!("the test panicked: {panic}"));
            (name, result)
        });
    }
    tasks.join_all().await
}

async fn verdict(case: Case, difference: Option<compare::Difference>) -> Verdict {
    let actual = case.run().await;
    let recorded = case.recorded();
    let against_recording = compare::difference(&recorded, &actual);
    match (difference, against_recording) {
        (None, None) => Verdict::Equal,
        (None, Some(diff)) => Verdict::Different(format!("{}\n{diff}", case.description())),
        (Some(_), None) => {
            Verdict::Different("matches the recording; remove it from differences.json".to_owned())
        }
        (Some(difference), Some(_)) => {
            let expected: Expected = difference.expected();
            match compare::difference(&expected, &actual) {
                None => Verdict::Allowed,
                Some(diff) => Verdict::Different(format!(
                    "matches neither the recording nor differences.json ({})\n{diff}",
                    difference.reason
                )),
            }
        }
    }
}

/// `DIFFERENCES.md` and `differences.json` list the same cases, and each case has a recording.
#[test]
fn every_allowed_difference_is_documented() {
    let text =
        std::fs::read_to_string(golden_dir().join("DIFFERENCES.md")).expect("DIFFERENCES.md");
    let documented: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once('`'))
        .map(|(name, _)| name)
        .collect();
    let differences = compare::differences();
    let known: BTreeSet<&str> = differences.keys().map(String::as_str).collect();
    assert_eq!(documented, known);
    let cases = all_cases("recordings");
    for name in known {
        assert!(
            cases.iter().any(|case| case == name),
            "{name} is not a recording"
        );
    }
}

/// Returns the cases in a directory whose names start with `OUTBOXD_GOLDEN_CASE`, if it is set.
pub fn selected_cases(dir: &str) -> Vec<String> {
    let prefix = std::env::var("OUTBOXD_GOLDEN_CASE").unwrap_or_default();
    let mut names = all_cases(dir);
    names.retain(|name| name.starts_with(&prefix));
    names
}

fn all_cases(dir: &str) -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(golden_dir().join(dir))
        .expect("failed to list the recordings")
        .map(|entry| entry.expect("failed to read a directory entry").path())
        .map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}
