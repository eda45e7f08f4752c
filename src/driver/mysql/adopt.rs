//! Takeover from a Debezium connector that reads MySQL's binlog.
//!
//! outboxd continues from Debezium's offset by itself, and by default stores its own position in
//! the same place and format. Steps are needed only if the two have different stores.

use std::cmp::Ordering;

use serde_json::{Value, json};

use crate::config::MySqlSettings;
use crate::driver::CommandError;
use crate::driver::changes::{LogTakeover, OffsetReturn};
use crate::driver::takeover::{common_blockers, describe_duplicates, describe_offset};
use crate::model::list_names;
use crate::model::own_offset::is_own;
use crate::relay::OffsetLookup;
use crate::relay::changes::ChangeAdoption;
use crate::source::changes::LogOrder;
use crate::source::mysql::binlog::foreign_readers::find_foreign_readers;
use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::source::BinlogStart;
use crate::source::mysql::connection::{literal, quote_table};

/// Where `run` would continue, compared with the offset in Debezium's store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Continuation {
    /// There is no position, so `snapshot.mode` decides.
    FirstStart,
    /// From the offset that Debezium has stored.
    FromDebezium,
    /// From outboxd's own position, which Debezium has not passed.
    FromOwn,
    /// From outboxd's own position, which Debezium has passed since a rollback.
    FromStale,
}

pub(super) async fn adopt(config: &MySqlSettings) -> Result<LogTakeover, CommandError> {
    let adoption = Box::pin(ChangeAdoption::assess(config, is_inside_transaction)).await?;
    let readers = Box::pin(find_foreign_readers(&config.binlog_source().options)).await;
    let readers = readers.map_err(CommandError::failed)?;
    let stored = adoption
        .stored
        .as_ref()
        .map(|it| it.get::<BinlogPosition>());
    let stored = stored.transpose().map_err(CommandError::failed)?;
    let continuation = compare(&adoption.offset, stored);

    let is_in_snapshot = continuation == Continuation::FromDebezium
        && stored.is_some_and(|it| it.after_snapshot().is_some());
    let mut blockers = common_blockers(&adoption.offset, |_| is_in_snapshot, &adoption.obstacles);
    if continuation == Continuation::FirstStart {
        blockers.extend(describe_first_start(config.capture.start).err());
    }
    // A reader beside a running outboxd belongs to another connector, or one would be disconnected.
    if !readers.is_empty() && !adoption.is_claimed {
        blockers.push(format!(
            "Debezium seems to be running: this account is reading the binlog from {}. Stop it, and run this \
             command again. The server can take a minute to notice. If other connectors share the account, \
             they are listed too, and may keep running.",
            list_names(&readers)
        ));
    }

    let offset = describe_offset(config, &adoption.offset, |offset| {
        let writer = if is_own(offset) { ", from outboxd" } else { "" };
        match BinlogPosition::from_offset(offset) {
            Some(position) => format!("{position}{writer}"),
            None => "invalid".to_owned(),
        }
    });
    let position = match (&adoption.stored, &config.capture.position_table) {
        (None, _) => "none".to_owned(),
        _ if continuation == Continuation::FromDebezium => "Debezium's offset".to_owned(),
        (Some(stored), Some(table)) => format!("{stored}, in {table}"),
        (Some(stored), None) => format!("{stored}, in the offsets topic"),
    };
    Ok(LogTakeover {
        location: config.binlog_source().options.location(),
        offset,
        position,
        duplicates: predict_duplicates(config, &adoption, continuation),
        blockers,
        warning: "Never run both at the same time: events would be delivered twice, and with the same \
            database.server.id each disconnects the other.",
        preparation: describe_preparation(config, continuation),
        offset_return: plan_offset_return(config, stored),
        before_resuming: Some(
            "If an outbox was created or altered while outboxd ran, Debezium's schema history is stale. Give its \
             connector snapshot.mode=recovery and a new schema.history.internal.kafka.topic, and alter no outbox \
             between outboxd's position and Debezium's start. Restore snapshot.mode afterwards.",
        ),
        restart_risk: Some("It fails if the server has purged that binlog file."),
    })
}

/// Debezium counts the events and rows that it has passed since the transaction's start.
fn is_inside_transaction(offset: &Value) -> bool {
    ["event", "row"]
        .iter()
        .any(|name| offset.get(name).and_then(Value::as_u64) > Some(0))
}

fn compare(offset: &OffsetLookup<Value>, stored: Option<&BinlogPosition>) -> Continuation {
    let Some(stored) = stored else {
        return Continuation::FirstStart;
    };
    let debezium = match offset {
        OffsetLookup::There(offset) if !is_own(offset) => BinlogPosition::from_offset(offset),
        _ => None,
    };
    // Debezium does not record the server, so only the places can be compared.
    let place = |it: &BinlogPosition| (it.file().number(), it.offset());
    match debezium.map(|it| place(stored).cmp(&place(&it))) {
        Some(Ordering::Equal) => Continuation::FromDebezium,
        Some(Ordering::Less) => Continuation::FromStale,
        Some(Ordering::Greater) | None => Continuation::FromOwn,
    }
}

/// Returns the duplicates of a start without a position, or the events that it can lose.
fn describe_first_start(start: BinlogStart) -> Result<&'static str, String> {
    let loss = match start {
        BinlogStart::Oldest => {
            return Ok("all events in the binlog will be sent again, with the same ids");
        }
        BinlogStart::End => "starts at the end of the binlog, and skips the events",
        BinlogStart::Refused => "does not start, and so cannot send the events",
        BinlogStart::Snapshot | BinlogStart::SnapshotWhenNeeded => {
            "sends the table's rows again, but not the deleted events"
        }
    };
    Err(format!(
        "Debezium's offset is unknown. With the current snapshot.mode, outboxd {loss} that Debezium has not \
         delivered. Debezium stores an offset only after its first record. If it has sent one, check name, \
         topic.prefix and offset.storage.topic. Or set snapshot.mode=never to start at the oldest binlog file."
    ))
}

fn predict_duplicates(
    config: &MySqlSettings,
    adoption: &ChangeAdoption,
    continuation: Continuation,
) -> String {
    match continuation {
        Continuation::FirstStart => {
            (describe_first_start(config.capture.start).unwrap_or("unknown")).to_owned()
        }
        Continuation::FromDebezium => describe_duplicates(adoption.repeats),
        Continuation::FromOwn if matches!(adoption.offset, OffsetLookup::Unknown(_)) => {
            "any events that Debezium has delivered after outboxd's position".to_owned()
        }
        Continuation::FromOwn => "none: outboxd has already taken over".to_owned(),
        Continuation::FromStale => {
            "all events between the two positions will be sent again, with the same ids".to_owned()
        }
    }
}

fn describe_preparation(config: &MySqlSettings, continuation: Continuation) -> Option<String> {
    if continuation != Continuation::FromStale {
        return None;
    }
    Some(format!(
        "To avoid the duplicates, delete outboxd's older position:\n\n    DELETE FROM {} WHERE connector = {} AND topic_prefix = {};\n",
        quote_table(config.capture.position_table.as_ref()?),
        literal(&config.name),
        literal(&config.topic_prefix)
    ))
}

fn plan_offset_return(config: &MySqlSettings, stored: Option<&BinlogPosition>) -> OffsetReturn {
    if config.capture.position_table.is_none() {
        return OffsetReturn::Shared;
    }
    let Some(stored) = stored else {
        return OffsetReturn::NoPosition;
    };

    let mut offset = stored.to_offset();
    if let Some(fields) = offset.as_object_mut() {
        fields.retain(|name, _| !name.starts_with("outboxd_"));
    }
    OffsetReturn::Copy {
        position: stored.to_string(),
        partition: json!({"server": config.topic_prefix}),
        offset,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuation_depends_on_who_is_ahead() {
        let at = |file: &str, pos: u64| json!({"file": file, "pos": pos});
        let stored = BinlogPosition::from_offset(&at("binlog.999999", 500)).unwrap();
        for (offset, expected) in [
            (at("binlog.999999", 500), Continuation::FromDebezium),
            (at("binlog.999999", 499), Continuation::FromOwn),
            (at("binlog.1000000", 4), Continuation::FromStale),
            (stored.to_offset(), Continuation::FromOwn),
        ] {
            assert!(compare(&OffsetLookup::There(offset), Some(&stored)) == expected);
        }
        assert!(compare(&OffsetLookup::None, None) == Continuation::FirstStart);
    }
}
