//! The same bytes as Debezium: recordings of the real one (`tests/golden/README.md`), each done
//! again with outboxd and compared. `make golden CASE=name` runs one, and shows what differs.

pub mod case;
pub mod compare;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

use case::Case;
use compare::Expected;

/// So many cases run side by side.
const LANES: usize = 8;

pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

/// How a case went.
enum Verdict {
    /// As Debezium recorded it.
    Equal,
    /// As `differences.json` says.
    Allowed,
    /// In this way otherwise.
    Different(String),
}

#[tokio::test(flavor = "multi_thread")]
async fn every_recording_is_equal_or_a_difference_with_a_reason() {
    let only = std::env::var("OUTBOXD_GOLDEN_CASE")
        .ok()
        .filter(|only| !only.is_empty());
    let differences = compare::differences();
    let names: Vec<String> = all_cases()
        .into_iter()
        .filter(|name| {
            only.as_ref()
                .is_none_or(|only| name.starts_with(only.as_str()))
        })
        .collect();
    assert!(!names.is_empty(), "no recording begins with {only:?}");

    // Those whose topics cannot be told apart by a prefix go one after the other.
    let alone = Arc::new(Mutex::new(()));
    let verdicts = side_by_side(names, move |name| {
        let difference = differences.get(&name).cloned();
        let alone = Arc::clone(&alone);
        async move {
            let case = Case::load(&name);
            let _alone = match case.has_topics_of_its_own() {
                true => None,
                false => Some(alone.lock_owned().await),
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
            Verdict::Different(how) => {
                different.insert(name, how);
            }
        }
    }
    println!(
        "recordings: {equal} equal, {allowed} different for a reason in DIFFERENCES.md, {} different",
        different.len()
    );
    let shown: Vec<String> = different
        .iter()
        .map(|(name, how)| format!("=== {name}\n{how}"))
        .collect();
    assert!(different.is_empty(), "{}", shown.join("\n"));
}

/// Does the same for each name, [`LANES`] at a time; what came of it, or why the test itself failed.
pub async fn side_by_side<T, F>(
    names: Vec<String>,
    work: impl Fn(String) -> F + Clone + Send + 'static,
) -> Vec<(String, Result<T, String>)>
where
    T: Send + 'static,
    F: Future<Output = T>,
{
    let lanes = Arc::new(Semaphore::new(LANES));
    let mut running = JoinSet::new();
    for name in names {
        let (lanes, handle, work) = (Arc::clone(&lanes), Handle::current(), work.clone());
        running.spawn(async move {
            let _lane = lanes.acquire_owned().await.expect("the lanes stay open");
            let its_name = name.clone();
            let run = move || handle.block_on(work(its_name));
            let done = tokio::task::spawn_blocking(run).await;
            let done = done.map_err(|panic| format!("the test itself failed: {panic}"));
            (name, done)
        });
    }
    running.join_all().await
}

async fn verdict(case: Case, difference: Option<compare::Difference>) -> Verdict {
    let found = case.run().await;
    let recorded = case.recorded();
    let against_recording = compare::difference(&recorded, &found);
    match (difference, against_recording) {
        (None, None) => Verdict::Equal,
        (None, Some(how)) => Verdict::Different(format!("{}\n{how}", case.description())),
        (Some(_), None) => {
            Verdict::Different("it is equal: take it out of differences.json".to_owned())
        }
        (Some(difference), Some(_)) => {
            let expected: Expected = difference.expected();
            match compare::difference(&expected, &found) {
                None => Verdict::Allowed,
                Some(how) => Verdict::Different(format!(
                    "neither as recorded nor as differences.json says ({})\n{how}",
                    difference.reason
                )),
            }
        }
    }
}

/// Every difference is explained to people, and nothing is explained that is none.
#[test]
fn differences_are_written_down_for_people() {
    let text = std::fs::read_to_string(folder().join("DIFFERENCES.md")).expect("DIFFERENCES.md");
    let told: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once('`'))
        .map(|(name, _)| name)
        .collect();
    let differences = compare::differences();
    let known: BTreeSet<&str> = differences.keys().map(String::as_str).collect();
    assert_eq!(told, known);
    let cases = all_cases();
    for name in known {
        assert!(
            cases.iter().any(|case| case == name),
            "{name} is no recording"
        );
    }
}

fn all_cases() -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(folder().join("recordings"))
        .expect("the recordings")
        .map(|entry| entry.expect("a file").path())
        .map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}
