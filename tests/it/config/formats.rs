//! Tests real-world configuration files in every supported format.
//!
//! Each sample in `tests/config/forms/` must either produce the same records as Debezium or be
//! rejected. A sample `x` can have these companion files:
//!
//! - `x.worker` or `x.worker.yaml`: the Kafka Connect worker configuration.
//! - `x.env`: environment variables for the process.
//! - `x.refused`: the expected errors, if the sample must be rejected.
//! - `recorded/x.json`: Debezium's records, as described in `tests/golden/README.md`. Only the
//!   outbox topics, whose names contain the sample's name, are compared.
//!
//! A sample named `x.only.env` consists of environment variables only and runs without a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::config::connectors::setup_from_file;
use crate::log::golden::case::Case;
use crate::log::golden::compare::WORKER;
use crate::log::golden::{compare, run_concurrently};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;
use crate::support::topic;

fn samples_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/config/forms")
}

/// Returns the names of the sample files, excluding their companion files.
fn sample_names() -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(samples_dir())
        .expect("read the samples directory")
        .map(|entry| entry.expect("read a directory entry"))
        .filter(|entry| entry.file_type().expect("read the file type").is_file())
        .map(|entry| {
            entry
                .file_name()
                .into_string()
                .expect("file name should be valid UTF-8")
        })
        .collect();
    names.sort();
    let all = names.clone();
    let is_companion = |name: &str| {
        all.iter().any(|other| {
            let rest = name.strip_prefix(other.as_str());
            rest.is_some_and(|rest| rest.starts_with('.'))
        })
    };
    names.retain(|name| !is_companion(name));
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn samples_match_debezium_or_are_rejected_with_expected_errors() {
    let prefix = std::env::var("OUTBOXD_GOLDEN_CASE").unwrap_or_default();
    let mut names = sample_names();
    names.retain(|name| name.starts_with(&prefix));
    assert!(!names.is_empty(), "no sample name starts with {prefix:?}");
    let results = run_concurrently(names, async |name| check_sample(&name).await).await;
    let failures: BTreeMap<String, String> = results
        .into_iter()
        .filter_map(|(name, result)| Some((name, result.unwrap_or_else(Some)?)))
        .collect();
    let messages: Vec<String> = failures
        .iter()
        .map(|(name, difference)| format!("=== {name}\n{difference}"))
        .collect();
    assert!(failures.is_empty(), "{}", messages.join("\n"));
}

/// Runs one sample and describes how the result differs from the expected one, if at all.
async fn check_sample(name: &str) -> Option<String> {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut setup = sample_setup(&database, name);
    if let Ok(expected) = std::fs::read_to_string(companion_path(name, "refused")) {
        let errors = rejection_errors(&setup, name);
        return (errors != expected.trim_end()).then(|| format!("- {expected}\n+ {errors}"));
    }
    let mut case = Case::from_file(&samples_dir().join("recorded").join(format!("{name}.json")));
    case.retain_topics(|topic| topic.contains(name));
    if case.uses_worker_converters() {
        setup.worker = Some(WORKER.to_owned());
    }
    let actual = case.run_with(&setup, &database, "").await;
    let recorded = case.recorded();
    let extra_topics = topic::list(&database.services.kafka)
        .into_iter()
        .filter(|topic| topic.contains(name) && !recorded.topics().contains(topic));
    let extra_topics: Vec<String> = extra_topics.collect();
    match extra_topics.is_empty() {
        true => compare::difference(&recorded, &actual),
        false => Some(format!(
            "unexpected topics that Debezium does not write to: {extra_topics:?}"
        )),
    }
}

fn sample_setup(database: &TestDatabase, name: &str) -> Setup {
    let mut setup = setup_from_file(database, samples_dir().join(name));
    setup.uses_environment_only = name.ends_with(".only.env");
    let variables = match setup.uses_environment_only {
        true => samples_dir().join(name),
        false => companion_path(name, "env"),
    };
    if let Ok(variables) = std::fs::read_to_string(variables) {
        let variables = variables.lines().filter_map(|line| line.split_once('='));
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        setup.environment.extend(variables);
    }
    let worker = companion_path(name, "worker");
    for worker in [worker.clone(), worker.with_extension("worker.yaml")] {
        if worker.exists() {
            let worker = worker
                .to_str()
                .expect("path should be valid UTF-8")
                .to_owned();
            setup.arguments.extend(["--worker".to_owned(), worker]);
        }
    }
    setup
}

fn companion_path(name: &str, extension: &str) -> PathBuf {
    samples_dir().join(format!("{name}.{extension}"))
}

/// Returns the errors that `explain` reports for a sample, with its path replaced by `FILE`.
fn rejection_errors(setup: &Setup, name: &str) -> String {
    let output = setup.run_command("explain", &[]);
    let text = match output.stdout.split_once("## Errors\n") {
        Some((_, rest)) => rest
            .split_once("\n## ")
            .map_or(rest, |(section, _)| section),
        None => output.stderr.as_str(),
    };
    let path = samples_dir().join(name);
    let lines = text.lines().filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines.map(|line| line.trim_start_matches("- ")).collect();
    let text = lines.join("\n");
    text.replace(path.to_str().expect("path should be valid UTF-8"), "FILE")
}
