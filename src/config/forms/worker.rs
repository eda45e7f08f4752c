//! Selects the Connect worker among the containers or resources of a file.
//!
//! A setting that cannot be determined is a value, not a failure (`DocumentValue::Unknown`). It is an error
//! only if its option has an effect and nothing overrides it. If the file offers one candidate and
//! nothing contradicts it, the value is `DocumentValue::Assumed`: a warning, and an error only for `adopt`.

use std::collections::{BTreeMap, BTreeSet};

use super::container::FACT_PREFIX;
use super::document::{Diagnostic, DocumentValue, RawProperty, Settings, WorkerCandidate};
use crate::config::options::{self, exactly_once::WORKER_SWITCH};
use crate::config::origin::Layer;

pub(super) const BROKERS: &str = "bootstrap.servers";
pub(super) const CONVERTERS: [&str; 2] = ["key.converter", "value.converter"];
pub(super) const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";

/// Returns the requested worker or, if none is requested, the only one. Several workers count as
/// one, and each setting on which they disagree is unknown.
///
/// # Errors
/// Fails if no worker has the requested name, or if the worker cannot be read.
pub(super) fn select(
    mut workers: Vec<WorkerCandidate>,
    file: &str,
    selector: Option<&str>,
) -> Result<Option<WorkerCandidate>, Diagnostic> {
    if let Some(selector) = selector {
        let message = format!(
            "the file contains no Connect worker {selector} (available workers: {})",
            list_names(&workers)
        );
        workers.retain(|worker| worker.name == selector);
        if workers.is_empty() {
            let fix = "append # and the name of a worker to the file name";
            return Err(Diagnostic::new(0, message, fix));
        }
    } else if workers.iter().any(|worker| !worker.is_doubtful) {
        workers.retain(|worker| !worker.is_doubtful);
    }
    if let Some(error) = workers.iter_mut().find_map(|worker| worker.error.take()) {
        return Err(error);
    }
    let names = list_names(&workers);
    let mut workers = workers.into_iter();
    let Some(mut first) = workers.next() else {
        return Ok(None);
    };
    let fix = format!("select one, as in --worker '{file}#{}'", first.name);
    let others: Vec<Settings> = workers.map(|worker| worker.settings).collect();
    first.settings.retain(|key, fact| {
        let is_shared = |other: &Settings| other.get(key).is_some_and(|it| it.value == fact.value);
        !key.starts_with(FACT_PREFIX) || others.iter().all(is_shared)
    });
    let cause = format!("the file has several Connect workers ({names})");
    let has_other_offsets = others
        .iter()
        .any(|other| !agree(&first.settings, other, "offset.storage.topic"));
    if mark_disagreements(&mut first.settings, &others, &cause, &fix) || has_other_offsets {
        let message = format!("{cause} with different settings");
        first
            .warnings
            .push(Diagnostic::new(first.line, message, fix));
    }
    Ok(Some(first))
}

fn list_names(workers: &[WorkerCandidate]) -> String {
    const MAX_NAMES: usize = 10;
    let names = workers.iter().map(|worker| worker.name.as_str());
    let names = names.take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    match workers.len() {
        0 => "none".to_owned(),
        1..=MAX_NAMES => names,
        _ => format!("{names}, …"),
    }
}

/// Marks each effective setting as unknown if one of `others` has a different value for it. Returns
/// whether there was such a setting.
pub(super) fn mark_disagreements(
    settings: &mut Settings,
    others: &[Settings],
    cause: &str,
    fix: &str,
) -> bool {
    let all = others.iter().flatten().chain(&*settings);
    let all: BTreeMap<&String, &RawProperty> = all.collect();
    let disputed: Vec<RawProperty> = all
        .into_iter()
        .filter(|(key, _)| options::is_essential(key, Layer::Worker) || *key == WORKER_SWITCH)
        .filter(|(key, _)| others.iter().any(|other| !agree(settings, other, key)))
        .map(|(_, property)| RawProperty {
            value: DocumentValue::unknown(format!("{cause}, which disagree on this option"), fix),
            ..property.clone()
        })
        .collect();
    let has_disagreement = !disputed.is_empty();
    for property in disputed {
        settings.insert(property.key.clone(), property);
    }
    has_disagreement
}

/// Returns whether two workers have the same value for a key. An omitted key has its default.
fn agree(first: &Settings, second: &Settings, key: &str) -> bool {
    let is_default = |property: &RawProperty| {
        let option = options::find(key, Layer::Worker, None);
        let text = property.value.text();
        option
            .zip(text)
            .is_some_and(|(it, text)| it.is_default(text))
    };
    match (first.get(key), second.get(key)) {
        (Some(first), Some(second)) => first.value.text() == second.value.text(),
        (Some(only), None) | (None, Some(only)) => is_default(only),
        (None, None) => true,
    }
}

/// Marks the brokers and converters as unknown unless `settings` has them. They are errors only if
/// the connector does not replace them.
pub(super) fn mark_absent(settings: &mut Settings, cause: &Diagnostic) {
    for key in CONVERTERS.into_iter().chain([BROKERS]) {
        insert_unknown(settings, key, cause);
    }
}

/// Like [`mark_absent`], but assumes this converter, if any, and that the rest is not set.
pub(super) fn assume_absent(settings: &mut Settings, converter: Option<&str>, cause: &Diagnostic) {
    for key in CONVERTERS {
        insert_assumed(settings, key, converter, cause);
    }
    insert_assumed(settings, BROKERS, None, cause);
}

/// Marks the brokers and converters in `settings` as assumed.
pub(super) fn assume_present(settings: &mut Settings, cause: &Diagnostic) {
    for key in CONVERTERS.into_iter().chain([BROKERS]) {
        if let Some(property) = settings.get_mut(key).filter(|it| !it.value.is_uncertain()) {
            property.value =
                DocumentValue::assumed(Some(property.value.clone()), &explain_unknown(cause));
        }
    }
}

/// Returns the options with which settings that cannot be read could disable the schemas of a JSON
/// converter.
pub(super) fn schema_switches(settings: &Settings) -> Vec<String> {
    let is_json = |key: &&str| {
        let class = settings.get(*key).and_then(|class| class.value.text());
        class.is_some_and(|class| class.contains("Json"))
    };
    let keys = CONVERTERS.into_iter().filter(is_json);
    keys.map(|key| format!("{key}.schemas.enable")).collect()
}

pub(super) fn insert_unknown(settings: &mut Settings, key: &str, cause: &Diagnostic) {
    let Diagnostic { message, fix, .. } = explain_unknown(cause);
    insert_absent(
        settings,
        key,
        DocumentValue::unknown(message, fix),
        cause.line,
    );
}

/// Assumes a value, or that the option is not set, unless `settings` has it.
pub(super) fn insert_assumed(
    settings: &mut Settings,
    key: &str,
    text: Option<&str>,
    cause: &Diagnostic,
) {
    let value = text.map(|text| DocumentValue::Text(text.to_owned()));
    let value = DocumentValue::assumed(value, &explain_unknown(cause));
    insert_absent(settings, key, value, cause.line);
}

fn insert_absent(settings: &mut Settings, key: &str, value: DocumentValue, line: usize) {
    let property = RawProperty {
        value,
        ..RawProperty::text(key, "", line)
    };
    settings.entry(key.to_owned()).or_insert(property);
}

fn explain_unknown(cause: &Diagnostic) -> Diagnostic {
    let message = format!("the value is unknown, because {}", cause.message);
    let fix = format!("{}, or set the option with --set", cause.fix);
    Diagnostic::new(cause.line, message, fix)
}

/// Returns properties by key. The last duplicate wins.
pub(super) fn by_key(properties: impl IntoIterator<Item = RawProperty>) -> Settings {
    let entry = |property: RawProperty| (property.key.clone(), property);
    properties.into_iter().map(entry).collect()
}

/// Adds a worker's settings to those found elsewhere in its file, such as in a `ConfigMap`.
pub(super) fn combine(mut elsewhere: Vec<RawProperty>, settings: Settings) -> Vec<RawProperty> {
    let known: BTreeSet<String> = elsewhere.iter().map(|it| it.key.clone()).collect();
    let is_relevant = |it: &RawProperty| !it.value.is_uncertain() || !known.contains(&it.key);
    elsewhere.extend(settings.into_values().filter(is_relevant));
    elsewhere
}

/// Marks the brokers and converters as unknown if a worker file has keys, but none that is an
/// option. Almost any text can be read as properties.
pub(super) fn reject_unrelated(properties: &mut Vec<RawProperty>) {
    let is_option = |it: &RawProperty| options::find(&it.key, Layer::Worker, None).is_some();
    if properties.is_empty() || properties.iter().any(is_option) {
        return;
    }
    let message = "the file contains no Kafka Connect worker settings";
    let fix = "pass the worker's properties file, Compose file or env file with --worker";
    let mut settings = Settings::new();
    mark_absent(&mut settings, &Diagnostic::new(0, message, fix));
    properties.extend(settings.into_values());
}
