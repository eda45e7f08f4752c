//! Refuses what outboxd cannot send as Debezium does, once no event router hides the difference.

use super::ConfigReader;
use super::changes::{is_skipped, unwrap_aliases};
use crate::config::debezium_version;
use crate::config::options::{self, Status};
use crate::config::raw::effect::is_unused_avro_option;
use crate::config::transforms::Transforms;
use crate::model::{DebeziumVersion, SourceKind};
use crate::router::TraceOptions;

/// Reports the options with which no table can be sent as change events.
pub(super) fn check(reader: &mut ConfigReader<'_>, transforms: &Transforms) {
    let source = reader.raw().source();
    if source != SourceKind::PostgresLog {
        let message = format!(
            "no outbox event router handles the rows, and outboxd sends Debezium's change events and flat rows \
             only from PostgreSQL's WAL, not from {}",
            source.name()
        );
        let fix = "adding the router changes the topic, key and value for existing consumers, so keep this \
                   connector on Debezium or, if they can change, set transforms=outbox and \
                   transforms.outbox.type=io.debezium.transforms.outbox.EventRouter";
        return reader.problem("transforms", message, fix);
    }

    if !reader.is_set("table.include.list") {
        let message = "this option is required without the event router, because no columns identify an outbox";
        let fix =
            "list the tables to send, such as public.outbox, and remove any table.exclude.list";
        reader.problem("table.include.list", message, fix);
    }
    check_option_table(reader);

    if transforms.sends_changes() {
        check_router_features(reader, transforms);
    }
}

fn check_option_table(reader: &mut ConfigReader<'_>) {
    for (key, entry) in reader.raw().iter() {
        if let Some(row) = options::find(key, entry.origin().layer(), None)
            && let Some(Status::OnlyDefault(reason)) = row.status_without_router
            && !is_unused_avro_option(reader.raw(), key)
            && reader.is_set(key)
            && !row.is_default(entry.text())
        {
            let message =
                format!("without the event router, this value is not supported: {reason}");
            let fix = "remove this option if no consumer depends on it, or keep this connector on Debezium";
            reader.problem(key, message, fix);
        }
    }
}

/// Warns if Debezium would send truncates.
pub(super) fn check_truncates(reader: &mut ConfigReader<'_>) {
    // Debezium 1 has another option for them.
    let version = debezium_version::read(reader);
    let is_always_applied = |alias: &&str| !reader.is_set(&format!("transforms.{alias}.predicate"));
    let are_dropped = version >= DebeziumVersion::new(2, 4)
        && unwrap_aliases(reader).iter().any(is_always_applied);
    if is_skipped(reader, "t") || version.major < 2 || are_dropped {
        return;
    }

    let mut list = Vec::from(["u", "d"]);
    list.retain(|operation| is_skipped(reader, operation));
    list.push("t");

    let message =
        "without t in this list, Debezium sends a record for each TRUNCATE, which outboxd does not";
    let fix = format!(
        "if no consumer needs truncates, set skipped.operations={}",
        list.join(",")
    );
    reader.warning("skipped.operations", message, fix);
}

/// Refuses the features that work only on the router's events.
fn check_router_features(reader: &mut ConfigReader<'_>, transforms: &Transforms) {
    let class_key = |alias: &str| format!("transforms.{alias}.type");
    let mut keys = Vec::from_iter(transforms.decoder().map(class_key));
    keys.extend(transforms.tracing_alias().map(class_key));
    if reader
        .text(TraceOptions::CONTEXT)
        .is_some_and(|text| text != "none")
    {
        keys.push(TraceOptions::CONTEXT.to_owned());
    }

    for key in keys {
        let message = "trace contexts and the decoded content of messages are sent only with the event router";
        let fix = "remove it if no consumer depends on them, or keep this connector on Debezium";
        reader.problem(&key, message, fix);
    }
}
