//! People's files as they have them: each in `tests/config/forms/` sends what Debezium sent for it,
//! or is refused.
//!
//! What lies beside a file `x` is named after it: `x.worker` or `x.worker.yaml` is the Connect
//! worker's part, `x.env` has variables of the process, `x.refused` the reasons, where it is refused.
//! `recorded/x.json` has Debezium's records, as `tests/golden/README.md` tells; only those of the
//! outbox count, whose topics have the file's name in theirs. `x.only.env` has variables alone, and
//! no file is given.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::config::connectors::as_it_stands;
use crate::log::golden::case::{Case, WORKER};
use crate::log::golden::{compare, side_by_side};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/config/forms")
}

/// The files without what only lies beside them.
fn samples() -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(folder())
        .expect("the folder")
        .map(|entry| entry.expect("an entry"))
        .filter(|entry| entry.file_type().expect("a type").is_file())
        .map(|entry| entry.file_name().into_string().expect("a plain name"))
        .collect();
    names.sort();
    let all = names.clone();
    let lies_beside = |name: &str| {
        all.iter().any(|other| {
            let rest = name.strip_prefix(other.as_str());
            rest.is_some_and(|rest| rest.starts_with('.'))
        })
    };
    names.retain(|name| !lies_beside(name));
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn each_sends_what_debezium_sends_or_says_why_not() {
    let only = std::env::var("OUTBOXD_GOLDEN_CASE").unwrap_or_default();
    let mut names = samples();
    names.retain(|name| name.starts_with(&only));
    assert!(!names.is_empty(), "no file begins with {only:?}");
    let verdicts = side_by_side(names, async |name| wrong(&name).await).await;
    let different: BTreeMap<String, String> = verdicts
        .into_iter()
        .filter_map(|(name, wrong)| Some((name, wrong.unwrap_or_else(Some)?)))
        .collect();
    let shown: Vec<String> = different
        .iter()
        .map(|(name, how)| format!("=== {name}\n{how}"))
        .collect();
    assert!(different.is_empty(), "{}", shown.join("\n"));
}

/// What is not as it has to be with one file.
async fn wrong(name: &str) -> Option<String> {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut setup = setup(&database, name);
    if let Ok(expected) = std::fs::read_to_string(beside(name, "refused")) {
        let said = refusal(&setup, name);
        return (said != expected.trim_end()).then(|| format!("- {expected}\n+ {said}"));
    }
    let mut case = Case::of_file(&folder().join("recorded").join(format!("{name}.json")));
    case.keep_topics(|topic| topic.contains(name));
    if case.names_no_converter() {
        setup.worker = Some(WORKER.to_owned());
    }
    let found = case.run_with(&setup, &database, "").await;
    let recorded = case.recorded();
    let strays = topic::all(&database.services.kafka)
        .into_iter()
        .filter(|topic| topic.contains(name) && !recorded.topics().contains(topic));
    let strays: Vec<String> = strays.collect();
    match strays.is_empty() {
        true => compare::difference(&recorded, &found),
        false => Some(format!("Debezium sends nothing to {strays:?}")),
    }
}

fn setup(database: &TestDatabase, name: &str) -> Setup {
    let mut setup = as_it_stands(database, folder().join(name));
    setup.environment_alone = name.ends_with(".only.env");
    let variables = match setup.environment_alone {
        true => folder().join(name),
        false => beside(name, "env"),
    };
    if let Ok(variables) = std::fs::read_to_string(variables) {
        let variables = variables.lines().filter_map(|line| line.split_once('='));
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        setup.environment.extend(variables);
    }
    let worker = beside(name, "worker");
    for worker in [worker.clone(), worker.with_extension("worker.yaml")] {
        if worker.exists() {
            let worker = worker.to_str().expect("a plain path").to_owned();
            setup.arguments.extend(["--worker".to_owned(), worker]);
        }
    }
    setup
}

fn beside(name: &str, what: &str) -> PathBuf {
    folder().join(format!("{name}.{what}"))
}

/// Why it is refused: what `explain` has against it, with `FILE` where it says the path.
fn refusal(setup: &Setup, name: &str) -> String {
    let said = setup.tell("explain", &[]);
    let text = match said.output.split_once("## What keeps it from being used\n") {
        Some((_, rest)) => rest.split_once("\n## ").map_or(rest, |(these, _)| these),
        None => said.error.as_str(),
    };
    let path = folder().join(name);
    let lines = text.lines().filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines.map(|line| line.trim_start_matches("- ")).collect();
    let text = lines.join("\n");
    text.replace(path.to_str().expect("a plain path"), "FILE")
}
