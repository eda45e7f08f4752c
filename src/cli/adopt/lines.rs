//! The configuration lines that would remove the differences from a worker's records.

use crate::cli::events::records::escape_line;
use crate::cli::{print_data, print_line};
use crate::config::Connector;
use crate::driver::{Aspect, Difference, TableHistory};
use crate::infer::HEADER_PREFIX;
use crate::infer::dialect::SqlFlavour;
use crate::infer::records::derive;
use crate::infer::setting::{Basis, Setting};
use crate::model::java_properties::{escape_key, escape_value};
use crate::model::{DatabaseKind, Partitioner, list_names};
use crate::router::MessageOptions;
use crate::spelling::Syntax;

const TOPIC_MAP: &str = "outboxd.topic.map";
const PLACEMENT: &str = "table.fields.additional.placement";
const EVENT_ROUTER: &str = "io.debezium.transforms.outbox.EventRouter";
const CONTEXT_HEADERS: &str = "extended.headers.enabled";

/// Prints the lines in the syntax of the connector's file, and notes on what no line can do.
pub(super) fn print(config: &Connector, table: &TableHistory) {
    let aspects: Vec<&Aspect> = table.differences.iter().map(|it| &it.aspect).collect();
    let partition_column = table.partition_column();
    if aspects.is_empty() && partition_column.is_none() {
        return;
    }
    let dialect = match config.source().kind().database() {
        DatabaseKind::SqlServer => SqlFlavour::SqlServer,
        DatabaseKind::MySql => SqlFlavour::MySql,
        DatabaseKind::Postgres | DatabaseKind::Cosmos => SqlFlavour::Postgres,
    };
    let derived = derive(&table.relation, &table.records, dialect);
    let current = |key: &str| config.settings.get(key).map(|value| value.trim());
    let (mut lines, mut notes) = select(derived, &aspects, current);
    if let Some(column) = partition_column {
        lines.extend(place_by_column(column, current));
    }
    notes.extend(describe_remaining(&table.differences, &lines));

    if !lines.is_empty() {
        print_line(&"\nThese lines make outboxd's messages like the worker's:");
    }
    for (key, value) in lines {
        print_option(config, &key, &value);
    }
    for note in notes {
        print_line(&format_args!("\n{note}"));
    }
}

pub(super) fn print_option(config: &Connector, key: &str, value: &str) {
    let option = config.spelling.option(key);
    let line = match option.syntax {
        Syntax::Properties => format!("{}={}", escape_key(&option.name), escape_value(value)),
        syntax => syntax.assign(&option.name, value),
    };
    let place = option.place.map(|place| format!(" ({place})"));
    print_data(&format_args!("    {line}{}", place.unwrap_or_default()));
}

/// Returns whether consumers would notice a difference, whatever the worker's code is.
pub(super) fn is_certain(difference: &Difference) -> bool {
    difference.aspect.is_blocker() && difference.question().is_none()
}

/// Returns the lines that take the partition from a column. Only the event router can do that.
fn place_by_column<'c>(
    column: &str,
    current: impl Fn(&str) -> Option<&'c str>,
) -> Vec<(String, String)> {
    let extend = |key: String, first: &str| {
        let value = match current(&key) {
            None | Some("") => first.to_owned(),
            Some(others) => format!("{first},{others}"),
        };
        (key, value)
    };
    let mut aliases = current("transforms")
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    let router = aliases.find(|alias| {
        let class = current(&format!("transforms.{alias}.type"));
        matches!(class, Some(EVENT_ROUTER | "EventRouter"))
    });
    let alias = router.unwrap_or("outbox");

    let mut lines = Vec::new();
    if router.is_none() {
        lines.push(extend("transforms".to_owned(), alias));
        lines.push((format!("transforms.{alias}.type"), EVENT_ROUTER.to_owned()));
    }
    lines.push(extend(
        format!("transforms.{alias}.{PLACEMENT}"),
        &format!("{column}:partition"),
    ));
    lines
}

/// Names the differences that none of the lines concerns.
fn describe_remaining(differences: &[Difference], lines: &[(String, String)]) -> Option<String> {
    let has_line = |aspect: &Aspect| {
        let mut keys = lines.iter().map(|(key, _)| key.as_str());
        keys.any(|key| {
            affects(key, aspect) && (*aspect != Aspect::Key || key == MessageOptions::KEY)
        })
    };
    let remaining = differences
        .iter()
        .filter(|difference| is_certain(difference) && !has_line(&difference.aspect));

    let parts = list_names(remaining.map(|difference| match &difference.aspect {
        Aspect::Topic => "the topic".to_owned(),
        Aspect::Partition => "the partition".to_owned(),
        Aspect::Key => "the key".to_owned(),
        Aspect::Value => "the value".to_owned(),
        Aspect::MissingHeader(name) | Aspect::Header(name) => {
            format!("header {}", escape_line(name))
        }
        _ => "the rows that are not sent".to_owned(),
    }));
    (!parts.is_empty()).then(|| format!("No line can be derived for {parts}."))
}

/// Returns whether a derived option affects this part of a message.
fn affects(key: &str, aspect: &Aspect) -> bool {
    match aspect {
        Aspect::Unsent => true,
        Aspect::Fresh(_) | Aspect::Trace(_) => false,
        Aspect::Topic => [MessageOptions::TOPIC, TOPIC_MAP].contains(&key),
        Aspect::Partition => key == Partitioner::OPTION || key.ends_with(PLACEMENT),
        // The partitions of differing keys are not compared.
        Aspect::Key => [MessageOptions::KEY, Partitioner::OPTION].contains(&key),
        Aspect::Value | Aspect::Formatting => key == MessageOptions::VALUE,
        Aspect::MissingHeader(name) | Aspect::Header(name) | Aspect::HeaderFormatting(name) => {
            key == MessageOptions::HEADERS || key.strip_prefix(HEADER_PREFIX) == Some(name.as_str())
        }
        Aspect::ExtraHeader(name) => key.strip_prefix(HEADER_PREFIX) == Some(name.as_str()),
    }
}

/// Returns the options that concern the differences and are not `current` already, and the notes.
fn select<'c>(
    mut derived: Vec<Setting>,
    aspects: &[&Aspect],
    current: impl Fn(&str) -> Option<&'c str>,
) -> (Vec<(String, String)>, Vec<String>) {
    let mut defaults = Vec::new();
    let mut is_context_sent = false;
    for aspect in aspects {
        match aspect {
            Aspect::ExtraHeader(name) if name.starts_with("__debezium.context.") => {
                is_context_sent = true;
            }
            Aspect::ExtraHeader(name) => defaults.push((format!("{HEADER_PREFIX}{name}"), "none")),
            _ => {}
        }
    }
    // The derived options assume that these have their defaults.
    for (key, value) in [(TOPIC_MAP, ""), (Partitioner::OPTION, "java")] {
        let is_set = current(key).is_some_and(|it| !it.is_empty());
        defaults.extend(is_set.then(|| (key.to_owned(), value)));
    }
    for (key, value) in defaults {
        if Setting::find(&derived, &key).is_none() {
            derived.push(Setting::new(&key, value));
        }
    }
    let has_blocker = aspects.iter().any(|aspect| aspect.is_blocker());
    let (mut lines, mut notes) = (Vec::new(), Vec::new());
    for setting in derived {
        let is_relevant = aspects.iter().any(|it| affects(&setting.key, it));
        // An exact expression leaves no difference, unless its result is changed afterwards.
        let is_own_part = |it: &&Aspect| **it != Aspect::Unsent && affects(&setting.key, it);
        let is_altered = setting.basis == Basis::Evidence
            && ![Partitioner::OPTION, MessageOptions::HEADERS].contains(&setting.key.as_str())
            && aspects.iter().any(|it| it.is_blocker() && is_own_part(it));
        match setting.value {
            _ if setting.key.is_empty() => {
                // A header that only outboxd sends has its line instead.
                let is_needed = has_blocker && !setting.comment.contains(HEADER_PREFIX);
                notes.extend(is_needed.then_some(setting.comment));
            }
            Some(value) if is_relevant && current(&setting.key) != Some(value.as_str()) => {
                lines.push((setting.key, value));
            }
            Some(_) if is_altered => notes.push(format!(
                "{} fits the worker's records already, so a converter, a transform or outboxd.topic.map changes the result. \
                 `outboxd explain FILE` lists them.",
                setting.key
            )),
            None if is_relevant && has_blocker => notes.push(setting.comment),
            _ => {}
        }
    }
    if is_context_sent {
        lines.push((CONTEXT_HEADERS.to_owned(), "false".to_owned()));
    }
    (lines, notes)
}
