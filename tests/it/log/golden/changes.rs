//! Compares change envelopes, flat rows and field transforms with recordings of Debezium.

use super::case::Case;
use super::compare::{self, Expected};
use super::{avro, golden_dir, run_concurrently, selected_cases, varying};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn output_matches_recorded_changes() {
    let names = selected_cases("changes");
    let results = run_concurrently(names, async |name| Box::pin(replay(&name)).await).await;

    let count = results.len();
    let mut diffs: Vec<String> = (results.into_iter())
        .filter_map(|(name, result)| Some(format!("=== {name}\n{}", result.unwrap_or_else(Some)?)))
        .collect();
    diffs.sort();
    println!("recorded changes: {} of {count} equal", count - diffs.len());
    assert!(diffs.is_empty(), "{}", diffs.join("\n"));
}

/// Runs a case, and returns its differences from the recording.
async fn replay(name: &str) -> Option<String> {
    let case = Case::from_file(&golden_dir().join(format!("changes/{name}.json")));
    let database = TestDatabase::empty(Services::shared()).await;
    let prefix = format!("{}.", database.name);
    let is_avro = case.recording["subjects"].is_object();

    let mut setup = case.recorded_setup(&database);
    if is_avro {
        avro::use_shared_registry(&mut setup);
    }
    if is_avro || !has_default_topics(&case) {
        append_prefixing_transform(&mut setup, &prefix);
    } else {
        setup.set("topic.prefix", &format!("{prefix}{}", topic_prefix(&case)));
    }

    let mut actual = case.run_with(&setup, &database, &prefix).await;
    let mut recording = case.recording;
    varying::mask_records(&mut actual.records, &database.name);
    varying::mask_recording(&mut recording);

    if is_avro {
        return avro::find_difference(&recording, actual, &prefix).await;
    }
    compare::difference(&Expected::from_recording(&recording), &actual)
}

fn topic_prefix(case: &Case) -> &str {
    let prefix = case.recording["connector"]["topic.prefix"].as_str();
    prefix.expect("missing topic.prefix")
}

/// Returns whether another `topic.prefix` isolates the case's topics, so that its chain can stay.
fn has_default_topics(case: &Case) -> bool {
    let start = format!("{}.public.", topic_prefix(case));
    let mut options = case.recording["connector"].as_object().unwrap().keys();
    let matches_topics = options.any(|key| key.ends_with("regex") || key.ends_with("pattern"));

    let topics = case.recorded().topics();
    !matches_topics && !topics.is_empty() && topics.iter().all(|topic| topic.starts_with(&start))
}

fn append_prefixing_transform(setup: &mut Setup, prefix: &str) {
    let chain = match setup.connector.get("transforms") {
        Some(chain) => format!("{},isolate", chain.as_str().unwrap()),
        None => "isolate".to_owned(),
    };
    let class = "org.apache.kafka.connect.transforms.RegexRouter";

    setup.set("transforms", &chain);
    setup.set("transforms.isolate.type", class);
    setup.set("transforms.isolate.regex", "(.*)");
    setup.set("transforms.isolate.replacement", &format!("{prefix}$1"));
}
