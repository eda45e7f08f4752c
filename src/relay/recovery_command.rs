//! Builds the commands that messages suggest for recovering missed events.

use std::path::Path;

use crate::config::Common;
use crate::model::shell_word;
use crate::sink::SinkOptions;

/// Returns the command that finds and sends undelivered events written by transaction `since` or
/// later. If `since` is `None`, the audit command covers all events and only lists them.
pub(crate) fn missing_events_command(config: &Common, since: Option<u32>) -> String {
    // A Kafka topic can be compared with the table. For other sinks, everything is resent.
    let (command, range_args) = match (&config.sink, since) {
        (SinkOptions::Kafka(_), Some(xid)) => ("audit", format!("--since-xid {xid} --send")),
        (SinkOptions::Kafka(_), None) => ("audit", "--all".to_owned()),
        (_, Some(xid)) => ("replay", format!("--since-xid {xid} --apply")),
        (_, None) => ("replay", "--since TIME --apply".to_owned()),
    };
    format!("outboxd {command}{} {range_args}", file_args(config))
}

/// Returns the command that finds and sends undelivered events written between these times.
pub(crate) fn time_range_command(config: &Common, since: &str, until: &str) -> String {
    let (command, send_flag) = match config.sink {
        SinkOptions::Kafka(_) => ("audit", "--send"),
        _ => ("replay", "--apply"),
    };
    let file_args = file_args(config);
    format!("outboxd {command}{file_args} --since '{since}' --until '{until}' {send_flag}")
}

/// Returns the connector's file arguments, each preceded by a space. The result is empty if the
/// connector is configured only by environment variables.
fn file_args(config: &Common) -> String {
    let to_arg = |path: &Path| match path.to_string_lossy() {
        path if path.is_empty() => String::new(),
        // The command may appear in a single-line SQL comment.
        path if path.contains(char::is_control) => " FILE".to_owned(),
        path => format!(" {}", shell_word(&path)),
    };
    let worker = config
        .worker
        .as_deref()
        .map(|worker| format!(" --worker{}", to_arg(worker)));
    to_arg(&config.file) + &worker.unwrap_or_default()
}
