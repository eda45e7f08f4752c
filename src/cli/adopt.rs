//! `outboxd adopt`: checks whether outboxd can take over from Debezium.
//!
//! `slot` handles PostgreSQL replication slots, and `change_tables` handles SQL Server CDC.

mod change_tables;
mod slot;

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};

use super::config_args::ConfigArgs;
use super::{Exit, print_error, print_line};
use crate::config::{OffsetStore, RelayMode, Settings, Source};
use crate::relay::OffsetLookup;
use crate::relay::findings::Finding;

/// The description of a connector that does not deliver exactly once. Only the worker's settings,
/// which may not be known, tell whether Debezium did.
const GUARANTEE_ENDS: &str =
    "at least once. If Debezium delivered exactly once, that guarantee ends.";

/// `outboxd adopt`
#[derive(Debug, Args)]
pub(super) struct AdoptArgs {
    /// Debezium connector configuration files. Defaults to the same locations as `outboxd run`.
    #[arg(value_name = "FILE")]
    connectors: Vec<PathBuf>,
    #[command(flatten)]
    sources: ConfigArgs,
}

impl AdoptArgs {
    /// Checks each connector and returns the highest exit code.
    pub(super) fn execute(self) -> Exit {
        let connectors = match self.sources.connectors(self.connectors) {
            Ok(connectors) => connectors,
            Err(error) => return print_error(&error, Exit::Usage),
        };
        let check = |connector| check_takeover(&self.sources, connector);
        let exit_codes = connectors.into_iter().map(check);
        exit_codes
            .max_by_key(|exit| *exit as u8)
            .unwrap_or(Exit::Usage)
    }
}

fn check_takeover(sources: &ConfigArgs, connector: PathBuf) -> Exit {
    // A wrong assumption would change the records that consumers receive.
    let config = match sources.load_verified(connector) {
        Ok(loaded) => loaded.config,
        Err(errors) => return print_error(&errors, Exit::Usage),
    };
    match config.mode() {
        RelayMode::Log(config) => slot::adopt(config),
        RelayMode::Cdc(config) => change_tables::adopt(config),
        RelayMode::Poll(_) if matches!(config.source(), Source::PostgresPoll(..)) => {
            let message = "the outbox table is polled (outboxd.source.mode=poll), so there is no slot or Debezium \
                offset to take over; run `outboxd setup` for instructions on switching from the WAL to polling";
            print_error(&message, Exit::Usage)
        }
        RelayMode::Poll(_) => {
            let message = "the outbox is polled, so there is no Debezium offset to take over";
            print_error(&message, Exit::Usage)
        }
    }
}

/// Prints whether the takeover is safe, and lists any blockers.
fn print_verdict(blockers: &[String], warning: &str) -> Exit {
    if blockers.is_empty() {
        print_line(&format_args!("Taking over is safe. {warning}\n"));
        return Exit::Clean;
    }
    print_line(&"Taking over is NOT safe:");
    blockers
        .iter()
        .for_each(|reason| print_line(&format_args!("- {reason}")));
    print_line(&"");
    Exit::Failed
}

/// Returns the takeover blockers that apply to every source.
fn common_blockers<O>(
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
fn describe_offset<O>(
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
fn describe_duplicates(count: Option<u64>) -> String {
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
fn set_offset_command(name: &str, partition: &Value, offset: &Value) -> String {
    let offsets = json!({"offsets": [{"partition": partition, "offset": offset}]});
    format!(
        "    curl -X PATCH http://CONNECT:8083/connectors/{name}/offsets -H 'Content-Type: application/json' -d '{offsets}'"
    )
}

fn stop_instructions(config: &Settings) -> String {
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
