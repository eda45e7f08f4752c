//! Resolves Kafka Connect's `topic.creation.*` options.

use super::ConfigReader;
use crate::config::entry::Entry;
use crate::config::transforms::aliases::read_aliases;
use crate::model::{Case, JavaPattern};
use crate::sink::{TopicCreation, TopicGroup, TopicSettings};

const PREFIX: &str = "topic.creation.";
const GROUPS: &str = "topic.creation.groups";
/// The group options that are not topic configuration properties.
const GROUP_OPTIONS: [&str; 4] = ["include", "exclude", "partitions", "replication.factor"];

/// Resolves `topic.creation.*` (`SourceConnectorConfig`, `TopicCreationConfig`). Returns `None` on
/// error and `Some(None)` if topic creation is not enabled.
pub(super) fn creation(reader: &mut ConfigReader<'_>) -> Option<Option<TopicCreation>> {
    let is_requested = reader
        .raw()
        .iter()
        .any(|(key, _)| key.starts_with(PREFIX) && key != "topic.creation.enable");
    let is_off = |text: &str| text.eq_ignore_ascii_case("false");
    if !is_requested
        || reader
            .configured_value("topic.creation.enable")
            .is_some_and(is_off)
    {
        return Some(None);
    }
    let default = settings(reader, "default", None);
    let aliases = read_aliases(reader, GROUPS);
    let groups: Vec<_> = aliases
        .iter()
        .map(|alias| group(reader, alias, default.as_ref()))
        .collect();
    warn_unlisted_groups(reader, &aliases);
    Some(Some(TopicCreation {
        groups: groups.into_iter().collect::<Option<_>>()?,
        default: default?,
    }))
}

fn group(
    reader: &mut ConfigReader<'_>,
    alias: &str,
    default: Option<&TopicSettings>,
) -> Option<TopicGroup> {
    let include_key = format!("{PREFIX}{alias}.include");
    let include = reader.required(
        &include_key,
        "specify regular expressions for the group's topics",
    );
    let include = include.and_then(|text| pattern(reader, &include_key, text));
    let exclude_key = format!("{PREFIX}{alias}.exclude");
    let exclude = match reader
        .configured_value(&exclude_key)
        .filter(|text| !text.is_empty())
    {
        Some(text) => pattern(reader, &exclude_key, text).map(Some),
        None => Some(None),
    };
    let settings = settings(reader, alias, default);
    Some(TopicGroup {
        include: include?,
        exclude: exclude?,
        settings: settings?,
    })
}

/// Combines a list of patterns into one (`TopicCreationGroup`).
fn pattern(reader: &mut ConfigReader<'_>, key: &str, list: &str) -> Option<JavaPattern> {
    let items: Vec<&str> = list.split(',').map(str::trim).collect();
    JavaPattern::new(&items.join("|"), Case::Sensitive)
        .map_err(|error| {
            reader.report_invalid(
                key,
                &error,
                "expected a comma-separated list of Java regular expressions",
            )
        })
        .ok()
}

fn settings(
    reader: &mut ConfigReader<'_>,
    alias: &str,
    default: Option<&TopicSettings>,
) -> Option<TopicSettings> {
    let mut number = |name: &str, default: Option<i32>| {
        let key = format!("{PREFIX}{alias}.{name}");
        let fix = "specify a positive integer, or -1 for the broker default";
        let text = match (
            reader
                .configured_value(&key)
                .filter(|text| !text.is_empty()),
            default,
        ) {
            (None, Some(default)) => return Some(default),
            (None, None) => reader.required(&key, fix)?,
            (Some(text), _) => text,
        };
        match text.parse::<i32>() {
            Ok(number) if number == -1 || number > 0 => Some(number),
            _ => {
                let message = format!("{} is not a valid value", reader.display_value(&key));
                reader.problem(&key, message, fix);
                None
            }
        }
    };
    let partitions = number("partitions", default.map(|settings| settings.partitions));
    let replication_factor = number(
        "replication.factor",
        default.map(|settings| settings.replication_factor),
    );
    let prefix = format!("{PREFIX}{alias}.");
    let topic_property = |(key, entry): (&String, &Entry)| {
        let name = key.strip_prefix(&prefix)?;
        let is_setting = !GROUP_OPTIONS.contains(&name) && entry.is_usable();
        is_setting.then(|| (name.to_owned(), entry.text().trim().to_owned()))
    };
    Some(TopicSettings {
        config: reader.raw().iter().filter_map(topic_property).collect(),
        partitions: partitions?,
        replication_factor: replication_factor?,
    })
}

/// Warns about keys of groups that are not listed in `topic.creation.groups`.
fn warn_unlisted_groups(reader: &mut ConfigReader<'_>, aliases: &[String]) {
    let mut unlisted_keys = Vec::new();
    for (key, _) in reader.raw().iter() {
        let alias = key
            .strip_prefix(PREFIX)
            .and_then(|rest| rest.split_once('.'));
        if let Some((alias, _)) = alias
            && alias != "default"
            && aliases.iter().all(|listed_alias| listed_alias != alias)
        {
            unlisted_keys.push(key.to_owned());
        }
    }
    for key in unlisted_keys {
        let message =
            "this option has no effect because its group is not listed in topic.creation.groups";
        reader.warning(
            &key,
            message,
            "add the group to that list, or remove this option",
        );
    }
}
