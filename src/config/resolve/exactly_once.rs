//! Resolves the options that request exactly-once delivery, and decides whether it is possible.
//!
//! A request is met or refused. Only the worker's, which is addressed to all connectors, leaves out
//! those that have no transactions.

use std::time::Duration;

use super::{ConfigReader, kafka};
use crate::config::options::exactly_once::{
    BOUNDARY, CONNECTOR_SWITCH, GROUP_ID, OFFSETS_TOPICS, TIMEOUT, WORKER_SWITCH,
};
use crate::config::{Connector, Instances};
use crate::model::TopicName;
use crate::sink::TransactionOptions;

const COMMIT_INTERVAL: &str = TransactionOptions::COMMIT_INTERVAL;
/// The first part of the transactional ID if no worker specifies `group.id`.
const DEFAULT_GROUP: &str = "outboxd";
/// The limit on polled rows in flight, each of which takes space in the position record.
const MAX_POLLED_ROWS: usize = 8192;
/// The client library's range for `transaction.timeout.ms`.
const TIMEOUT_MILLIS: std::ops::RangeInclusive<u64> = 1000..=2_147_483_647;

/// A reason why exactly-once delivery cannot be provided.
struct Obstacle {
    reason: String,
    fix: String,
}

impl Obstacle {
    fn new(reason: impl Into<String>, fix: impl Into<String>) -> Self {
        let (reason, fix) = (reason.into(), fix.into());
        Self { reason, fix }
    }
}

/// Enables transactions in `config` if they are requested and possible, and reports it if they are
/// requested but impossible.
pub(super) fn apply(reader: &mut ConfigReader<'_>, config: &mut Connector) {
    let Some(interval) = reader.milliseconds(COMMIT_INTERVAL, 0) else {
        return;
    };
    let Some((switch, unusable)) = find_request(reader) else {
        if !interval.is_zero() {
            let message = "has no effect because exactly-once delivery is not requested";
            let fix = format!("set {CONNECTOR_SWITCH}=required, or remove this option");
            reader.warning(COMMIT_INTERVAL, message, fix);
        }
        return;
    };

    let timeout = timeout(reader);
    let id = transactional_id(reader, config);
    let id = match unusable.or_else(|| find_obstacle(config)) {
        Some(Obstacle { reason, fix }) if switch == WORKER_SWITCH => {
            let message =
                format!("events are delivered at least once, not exactly once, because {reason}");
            return reader.warning(switch, message, fix);
        }
        Some(obstacle) => Err(obstacle),
        None => id,
    };
    let id = match id {
        Ok(id) => id,
        Err(Obstacle { reason, fix }) => {
            let message = format!("events can only be delivered at least once, because {reason}");
            let fix = format!("{fix}; to accept duplicates, remove this option");
            return reader.problem(switch, message, fix);
        }
    };

    warn_about_name(reader, &id);
    warn_about_boundary(reader);
    limit_polled_rows(reader, config);
    let commit_interval = limit_commit_interval(reader, config, interval);
    let is_event_hubs = kafka::sends_to_event_hubs(reader, &*config.sink);
    config.common_mut().transactions = Some(TransactionOptions {
        id,
        timeout,
        commit_interval,
        is_event_hubs,
    });
}

/// Keeps an event that waits for the interval from being reported as overdue.
fn limit_commit_interval(
    reader: &mut ConfigReader<'_>,
    config: &Connector,
    interval: Duration,
) -> Duration {
    const READY: &str = "outboxd.ready.max.unacknowledged.ms";
    let limit = config.delivery.ready_max_unacknowledged / 2;
    if interval > limit {
        let message = format!(
            "{} will be used, because an event that waits for longer could make the connector unready",
            limit.as_millis()
        );
        let ready = reader.raw().display_key(READY);
        let fix = format!("set {ready}={}", 2 * interval.as_millis());
        reader.warning(COMMIT_INTERVAL, message, fix);
    }
    interval.min(limit)
}

/// Returns the option that requests exactly-once delivery, if any. An option whose value is unusable
/// may have been meant to request it, so it is returned with an obstacle.
fn find_request(reader: &ConfigReader<'_>) -> Option<(&'static str, Option<Obstacle>)> {
    let switches: [(&str, &str, &[&str]); 2] = [
        (CONNECTOR_SWITCH, "required", &["requested"]),
        // `preparing` is the first step of a worker's rolling upgrade, and uses no transactions.
        (WORKER_SWITCH, "enabled", &["disabled", "preparing"]),
    ];
    let requests = switches.map(|(key, on, off)| match known_value(reader, key) {
        Ok(None) => None,
        Ok(Some(text)) if text.eq_ignore_ascii_case(on) => Some((key, None)),
        Ok(Some(text)) if off.iter().any(|off| text.eq_ignore_ascii_case(off)) => None,
        Ok(Some(_)) => {
            let reason = format!("{} is not a valid value", reader.display_value(key));
            let fix = format!("use one of: {on}, {}", off.join(", "));
            Some((key, Some(Obstacle::new(reason, fix))))
        }
        Err(obstacle) => Some((key, Some(obstacle))),
    });
    let mut requests = requests.into_iter().flatten();
    // The connector's own request comes first, because it is binding.
    requests.next()
}

/// Returns an option's value unless it is blank, or an obstacle if the value cannot be determined.
fn known_value<'a>(reader: &ConfigReader<'a>, key: &str) -> Result<Option<&'a str>, Obstacle> {
    let value = reader.configured_value(key);
    if reader.has_no_error(key) && !value.is_some_and(|text| text.contains("${")) {
        return Ok(value.filter(|text| !text.is_empty()));
    }
    let key = reader.raw().display_key(key);
    let reason = format!("the value of {key} cannot be determined");
    Err(Obstacle::new(reason, "set that option with --set"))
}

/// Returns what prevents this combination of source and sink from delivering exactly once.
fn find_obstacle(config: &Connector) -> Option<Obstacle> {
    const DEDUPLICATE: &str = "have consumers discard duplicates by event ID";
    let source = config.source();
    if !source.kind().supports_exactly_once() {
        return Some(Obstacle::new(
            "only PostgreSQL sources use transactions",
            DEDUPLICATE,
        ));
    }
    if let Err(lack) = config.sink.transactions() {
        return Some(Obstacle::new(lack.reason, lack.fix));
    }
    (source.polled()?.polling.instances != Instances::Single).then(|| {
        Obstacle::new(
            "several instances publish at the same time",
            "set outboxd.poll.instances=single",
        )
    })
}

/// Returns the transactional ID that Kafka Connect gives the connector's only task
/// (`Worker.taskTransactionalId`), provided that the offsets topic is known too.
fn transactional_id(reader: &ConfigReader<'_>, config: &Connector) -> Result<String, Obstacle> {
    let group = known_value(reader, GROUP_ID)?.unwrap_or(DEFAULT_GROUP);
    for key in OFFSETS_TOPICS {
        match known_value(reader, key)?.map(TopicName::new) {
            None => {}
            Some(Ok(_)) => break,
            Some(Err(_)) => {
                let reason = format!("{} is not a topic name", reader.raw().display_key(key));
                return Err(Obstacle::new(reason, "correct that option"));
            }
        }
    }
    Ok(format!("{group}-{}-0", config.name))
}

fn timeout(reader: &mut ConfigReader<'_>) -> Duration {
    let default = TransactionOptions::DEFAULT_TIMEOUT;
    let setting = kafka::find_setting(reader, TIMEOUT);
    let Some((key, text)) = setting.filter(|(_, text)| !text.is_empty()) else {
        return default;
    };
    if let Some(millis) = text.parse().ok().filter(|it| TIMEOUT_MILLIS.contains(it)) {
        return Duration::from_millis(millis);
    }
    let message = format!(
        "{} is not a valid timeout, so {} will be used",
        reader.display_value(key),
        default.as_millis()
    );
    let fix = format!("specify at least {} milliseconds", TIMEOUT_MILLIS.start());
    reader.warning(key, message, fix);
    default
}

/// Warns if the connector is named after its file, since unrelated files often have the same name.
fn warn_about_name(reader: &mut ConfigReader<'_>, id: &str) {
    if reader.text("name").is_none() {
        let message = format!(
            "the transactional ID {id} is derived from the file name, and connectors that share an ID interrupt each other"
        );
        let fix = "give the connector a name that is unique in the Kafka cluster";
        reader.warning("name", message, fix);
    }
}

fn warn_about_boundary(reader: &mut ConfigReader<'_>) {
    let boundary = reader.text(BOUNDARY);
    if boundary.is_some_and(|text| !text.eq_ignore_ascii_case("poll")) {
        let message = "has no effect because each Kafka transaction holds the events that were read while the previous one was being committed";
        reader.warning(BOUNDARY, message, "remove this option");
    }
}

fn limit_polled_rows(reader: &mut ConfigReader<'_>, config: &mut Connector) {
    let is_polled = config.source().polled().is_some();
    let limit = &mut config.common_mut().delivery.max_queue_size;
    if is_polled && *limit > MAX_POLLED_ROWS {
        *limit = MAX_POLLED_ROWS;
        let message = format!(
            "{MAX_POLLED_ROWS} will be used, because exactly-once delivery stores a digest of every row in flight in one record"
        );
        reader.warning("max.queue.size", message, "remove this option");
    }
}
