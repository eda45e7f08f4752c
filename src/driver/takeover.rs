//! The parts of `outboxd adopt` that do not depend on the source.
//!
//! This file is for a takeover from Debezium, and `worker` for one from an application's own worker.

pub(super) mod worker;

use serde_json::{Value, json};

use crate::config::{OffsetStore, Settings};
use crate::model::finding::Finding;
use crate::relay::OffsetLookup;
use worker::{WorkerHistory, WorkerVerdict};

/// The description of a connector that does not deliver exactly once. Only the worker's settings,
/// which may not be known, tell whether Debezium did.
pub(super) const GUARANTEE_ENDS: &str =
    "at least once. If Debezium delivered exactly once, that guarantee ends.";

/// What a connector would take over from.
pub(crate) enum Predecessor {
    Debezium(Takeover),
    /// The application's own polling worker, and what its tables show.
    Worker(Box<WorkerHistory>, WorkerVerdict),
}

/// The judgement of whether a connector can take over from Debezium.
pub(crate) struct Takeover {
    /// Both positions, and the expected duplicates.
    pub(crate) summary: String,
    /// The reasons why taking over is unsafe.
    pub(crate) blockers: Vec<String>,
    /// What to avoid even if it is safe.
    pub(crate) warning: &'static str,
    /// The instructions for taking over and for rolling back.
    pub(crate) steps: String,
}

/// Returns the takeover blockers that apply to every source.
pub(super) fn common_blockers<O>(
    offset: &OffsetLookup<O>,
    in_snapshot: impl Fn(&O) -> bool,
    obstacles: &[Finding],
) -> Vec<String> {
    let mut blockers = Vec::new();
    if let OffsetLookup::There(offset) = offset
        && in_snapshot(offset)
    {
        blockers.push(
            "Debezium's snapshot is still in progress and cannot be resumed by outboxd. Wait for it to finish."
                .to_owned(),
        );
    }
    blockers.extend(obstacles.iter().map(|finding| finding.what.clone()));
    if !obstacles.is_empty() {
        blockers.push("Run outboxd check for suggested fixes.".to_owned());
    }
    blockers
}

/// Describes Debezium's offset and its offset store.
pub(super) fn describe_offset<O>(
    config: &Settings,
    offset: &OffsetLookup<O>,
    position: impl Fn(&O) -> String,
) -> String {
    let store = match &config.offsets {
        OffsetStore::Topic(topic) => format!("topic {topic}"),
        OffsetStore::File(path) => path.display().to_string(),
        OffsetStore::Elsewhere(store) => store.clone(),
    };
    match offset {
        OffsetLookup::There(offset) => format!("{}, in {store}", position(offset)),
        OffsetLookup::None => format!(
            "none in {store} for connector {} and topic.prefix {}",
            config.name, config.topic_prefix
        ),
        OffsetLookup::Unknown(reason) => format!("unknown: {reason}"),
    }
}

/// Describes how many duplicates a takeover can cause.
pub(super) fn describe_duplicates(count: Option<u64>) -> String {
    match count {
        Some(0) => "none".to_owned(),
        Some(1) => {
            "at most 1 event already delivered by Debezium will be sent again, with the same id"
                .to_owned()
        }
        Some(count) => {
            format!(
                "at most {count} events already delivered by Debezium will be sent again, with the same ids"
            )
        }
        None => {
            "unknown; the last events delivered by Debezium will be sent again, with the same ids"
                .to_owned()
        }
    }
}

/// Returns the `curl` command that sets the offset of a stopped connector.
pub(super) fn set_offset_command(name: &str, partition: &Value, offset: &Value) -> String {
    let offsets = json!({"offsets": [{"partition": partition, "offset": offset}]});
    format!(
        "    curl -X PATCH http://CONNECT:8083/connectors/{name}/offsets -H 'Content-Type: application/json' -d '{offsets}'"
    )
}

pub(super) fn stop_instructions(config: &Settings) -> String {
    match config.offsets {
        OffsetStore::Topic(_) => format!(
            "    curl -X PUT http://CONNECT:8083/connectors/{}/stop",
            config.name
        ),
        OffsetStore::File(_) | OffsetStore::Elsewhere(_) => {
            "Stop Debezium Server or the Connect worker with SIGTERM, so that it flushes its offset."
                .to_owned()
        }
    }
}
