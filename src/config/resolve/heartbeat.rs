//! Resolves the heartbeat settings.

use super::naming::naming;
use crate::config::Heartbeat;
use crate::config::debezium_version::has_version_1_names;
use crate::config::reader::ConfigReader;
use crate::convert;
use crate::model::TopicName;

const INTERVAL: &str = "heartbeat.interval.ms";
const PREFIX: &str = "topic.heartbeat.prefix";
/// The name of the prefix option in Debezium 1.x.
const OLD_PREFIX: &str = "heartbeat.topics.prefix";
const NAME: &str = "topic.heartbeat.name";

/// Resolves the heartbeat options. Returns `None` on error and `Some(None)` if they are disabled.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    topic_prefix: Option<&str>,
    is_server: bool,
    converters: Option<&convert::Options>,
) -> Option<Option<Heartbeat>> {
    let interval = reader.milliseconds(INTERVAL, 0)?;
    let action = reader.text("heartbeat.action.query");
    let action = action.filter(|sql| !sql.is_empty()).map(str::to_owned);
    if interval.is_zero() {
        if action.is_some() {
            let message = "the query will never run because heartbeat.interval.ms is 0".to_owned();
            let fix = "set heartbeat.interval.ms as well".to_owned();
            reader.warning("heartbeat.action.query", message, fix);
        }
        return Some(None);
    }
    let topic = topic(reader, topic_prefix?)?;
    let converters = converters?;
    let [key, value] = [convert::heartbeat::key(), convert::heartbeat::value()];
    for (converter, schema) in [(&converters.key, key), (&converters.value, value)] {
        if let Err(error) = converter.check(&schema) {
            let fix = "choose another converter, or set this option to 0 to disable heartbeats";
            reader.report_invalid(
                INTERVAL,
                &format_args!("could not serialise heartbeats: {error}"),
                fix,
            );
            return None;
        }
    }
    Some(Some(Heartbeat {
        every: interval,
        topic,
        partition: (!is_server).then_some(0),
        action,
    }))
}

/// Returns the configured topic name, or `<prefix>.<topic.prefix>` (`AbstractTopicNamingStrategy`).
fn topic(reader: &mut ConfigReader<'_>, topic_prefix: &str) -> Option<TopicName> {
    let name = reader.text(NAME).filter(|name| !name.is_empty());
    let (key, name) = match name {
        Some(name) => (NAME, name.to_owned()),
        None => {
            let mut names = [PREFIX, OLD_PREFIX].into_iter();
            let configured = names.find(|name| reader.configured_value(name).is_some());
            let key = configured.unwrap_or(PREFIX);
            if key == OLD_PREFIX {
                warn_about_old_prefix(reader);
            }
            let parts = [reader.text(key)?, topic_prefix];
            (key, parts.join(reader.text("topic.delimiter")?))
        }
    };
    match naming(reader).topic(name) {
        Ok(topic) => Some(topic),
        Err(error) => {
            reader.report_invalid(key, &error, "specify a valid topic name");
            None
        }
    }
}

/// Warns that only Debezium 1 uses the old option, unless the file was written for that version.
fn warn_about_old_prefix(reader: &mut ConfigReader<'_>) {
    if !has_version_1_names(reader) && reader.text(OLD_PREFIX) != reader.text(PREFIX) {
        let message = "outboxd names the heartbeat topic with this prefix, but Debezium 2 and later ignore it";
        let fix = format!("rename the option to {PREFIX}, or remove it to use Debezium's topic");
        reader.warning(OLD_PREFIX, message, fix);
    }
}
