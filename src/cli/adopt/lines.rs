//! The configuration lines that would remove the differences from a worker's records.

use crate::cli::{print_data, print_line};
use crate::config::Connector;
use crate::infer::HEADER_PREFIX;
use crate::infer::dialect::Dialect;
use crate::infer::records::derive;
use crate::infer::setting::{Basis, Setting};
use crate::model::java_properties::{escape_key, escape_value};
use crate::model::{DatabaseKind, Partitioner};
use crate::relay::{Aspect, TableHistory};
use crate::router::MessageOptions;
use crate::spelling::Syntax;

const TOPIC_MAP: &str = "outboxd.topic.map";
const CONTEXT_HEADERS: &str = "extended.headers.enabled";

/// Prints the lines in the syntax of the connector's file, and notes on what no line can do.
pub(super) fn print(config: &Connector, table: &TableHistory) {
    let aspects: Vec<&Aspect> = table.differences.iter().map(|it| &it.aspect).collect();
    if aspects.is_empty() {
        return;
    }
    let dialect = match config.source().kind().database() {
        DatabaseKind::SqlServer => Dialect::SqlServer,
        DatabaseKind::MySql => Dialect::MySql,
        DatabaseKind::Postgres | DatabaseKind::Cosmos => Dialect::Postgres,
    };
    let derived = derive(&table.relation, &table.records, dialect);
    let current = |key: &str| config.settings.get(key).map(|value| value.trim());
    let (lines, notes) = select(derived, &aspects, current);
    if !lines.is_empty() {
        print_line(&"\nThese lines make outboxd's messages like the worker's:");
    }
    for (key, value) in lines {
        let option = config.spelling.option(&key);
        let line = match option.syntax {
            Syntax::Properties => format!("{}={}", escape_key(&option.name), escape_value(&value)),
            syntax => syntax.assign(&option.name, &value),
        };
        let place = option.place.map(|place| format!(" ({place})"));
        print_data(&format_args!("    {line}{}", place.unwrap_or_default()));
    }
    for note in notes {
        print_line(&format_args!("\n{note}"));
    }
}

/// Returns whether a derived option affects this part of a message.
fn affects(key: &str, aspect: &Aspect) -> bool {
    match aspect {
        Aspect::Unsent => true,
        Aspect::Fresh(_) | Aspect::Trace(_) => false,
        Aspect::Topic => [MessageOptions::TOPIC, TOPIC_MAP].contains(&key),
        Aspect::Partition => key == Partitioner::OPTION,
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
            _ => {}
        }
    }
    if is_context_sent {
        lines.push((CONTEXT_HEADERS.to_owned(), "false".to_owned()));
    }
    (lines, notes)
}
