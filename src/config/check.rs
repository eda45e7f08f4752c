//! Checks each configured key against the option table.
//!
//! Reports keys that are unknown, misspelt, rejected or without effect.

mod suggest;

use super::entry::Entry;
use super::options::{self, Effect, MESSAGE_DECODER, OptionRow, Section, Status};
use super::origin::Layer;
use super::raw::RawConfig;
use super::raw::effect::effect_of;
use super::report::ConfigReport;
use super::text::{describe_invisible, is_invisible};
use super::transforms::Transforms;
use suggest::find_nearest;

/// Reports every key that would not have its expected effect.
pub(super) fn check(raw: &RawConfig, transforms: &Transforms, report: &mut ConfigReport) {
    let entries = raw
        .iter()
        .filter(|(key, entry)| entry.is_usable() && !transforms.is_known_key(key));
    for (key, entry) in entries {
        match options::find(key, entry.origin().layer(), transforms.router_alias()) {
            Some(option) => check_known_option(raw, key, entry, option, report),
            None => report_unknown_key(raw, key, entry, transforms.router_alias(), report),
        }
    }
    // Warn once for the whole transform, not once per option.
    if let Some(key) = transforms
        .decoder()
        .map(|alias| format!("transforms.{alias}.type"))
        && let Some(entry) = raw.get(&key)
    {
        check_known_option(raw, &key, entry, &MESSAGE_DECODER, report);
    }
}

fn check_known_option(
    raw: &RawConfig,
    key: &str,
    entry: &Entry,
    option: &OptionRow,
    report: &mut ConfigReport,
) {
    let effect = effect_of(raw, option, key);
    let key = &raw.display_key(key);
    let is_set = !entry.text().trim().is_empty();
    let is_non_default = is_set && !option.is_default(entry.text());
    let status = match effect {
        Effect::Status(status) => status,
        Effect::Ignored {
            reason,
            remedy,
            warns_at_default,
        } => {
            let is_rejected = report.find_problem(entry.origin(), key).is_some();
            if !is_rejected && (is_non_default || (is_set && warns_at_default)) {
                let message = format!("has no effect because {reason}");
                report.warning(entry.origin(), key, message, remedy);
            }
            return;
        }
    };
    match status {
        Status::Honoured | Status::Better(_) | Status::NoEffect(_) => {}
        Status::Overruled(reason) if is_non_default => {
            report.warning(
                entry.origin(),
                key,
                format!("has no effect because {reason}"),
                "remove this option",
            );
        }
        Status::Instead(message, remedy) if is_non_default => {
            let remedy = raw.dialect().spell_advice(remedy.to_owned());
            report.warning(entry.origin(), key, message, remedy);
        }
        Status::Renamed(name) => {
            let new_key = raw.display_key(name);
            let message =
                format!("this option was renamed to {new_key} in Debezium 2 and has no effect");
            let remedy = match raw.get(name) {
                Some(_) => "remove this option".to_owned(),
                None => format!("use {new_key}"),
            };
            report.warning(entry.origin(), key, message, remedy);
        }
        Status::OnlyDefault(reason) if is_non_default => {
            let (message, remedy) = match option.default {
                "" => (
                    format!("this option cannot be set: {reason}"),
                    "remove this option".to_owned(),
                ),
                default => (
                    format!("only {default:?} is supported: {reason}"),
                    format!("set this option to {default} or remove it"),
                ),
            };
            report.problem(entry.origin(), key, message, remedy);
        }
        Status::Overruled(_) | Status::Instead(..) | Status::OnlyDefault(_) => {}
        Status::Refused(fix) => {
            let fix = raw.dialect().spell_advice(fix.to_owned());
            report.problem(entry.origin(), key, "this option cannot be used here", fix)
        }
    }
}

fn report_unknown_key(
    raw: &RawConfig,
    key: &str,
    entry: &Entry,
    alias: Option<&str>,
    report: &mut ConfigReport,
) {
    if is_comment(key) {
        return;
    }
    let display_key = raw.display_key(key);
    let layer = entry.origin().layer();
    let unprefixed_key = key.strip_prefix("producer.").unwrap_or(key);
    let override_key = format!("producer.override.{unprefixed_key}");
    // Kafka Connect honours these names in a worker file but ignores them in a connector file.
    let is_client_option = ["producer.", "security.", "sasl.", "ssl."]
        .iter()
        .any(|prefix| key.starts_with(prefix));
    if layer == Layer::Connector
        && is_client_option
        && options::find(&override_key, layer, None).is_some()
    {
        report.warning(
            entry.origin(),
            &display_key,
            "this option has no effect in a connector file",
            format!("use {override_key}"),
        );
    } else if let Some(full_key) = find_unprefixed_router_key(key, layer, alias) {
        let remedy = match raw.get(&full_key) {
            Some(_) => "remove this option".to_owned(),
            None => format!("use {}", raw.dialect().spell_key(&full_key)),
        };
        let message =
            "has no effect because event router options must be prefixed with the transform name";
        report.warning(entry.origin(), &display_key, message, remedy);
    } else if let Some(suggestion) = find_nearest(
        key.trim_matches(is_invisible),
        options::candidates(layer, alias),
    ) {
        let remedy = match describe_invisible(key) {
            Some((cause, fix)) => format!("{cause}; {fix}"),
            None => format!("did you mean {}?", raw.dialect().spell_key(&suggestion)),
        };
        let status = options::find(&suggestion, layer, alias).map(|option| {
            match effect_of(raw, option, &suggestion) {
                Effect::Ignored { .. } if option.is_avro() => Status::NoEffect(""),
                _ => option.status,
            }
        });
        match status {
            // The correctly spelt key would have no effect either.
            Some(Status::NoEffect(_) | Status::Better(_) | Status::Renamed(_)) => {
                let message = "unknown option, which has no effect";
                report.warning(entry.origin(), &display_key, message, remedy);
            }
            // Debezium silently ignores the key, so the user does not get the intended behaviour.
            _ => report.problem(entry.origin(), &display_key, "unknown option", remedy),
        }
    } else {
        report.warning(
            entry.origin(),
            &display_key,
            "this option is unknown and has no effect",
            "check the spelling or remove the option",
        );
    }
}

/// Returns the full name of an event router option that was specified without its prefix, the way
/// Debezium's documentation lists it (`table.field.event.key`).
fn find_unprefixed_router_key(key: &str, layer: Layer, alias: Option<&str>) -> Option<String> {
    let full_key = format!("transforms.{}.{key}", alias.unwrap_or("outbox"));
    let option = options::find(&full_key, layer, alias)?;
    // A single word is too ambiguous.
    (option.section == Section::Router && key.contains('.')).then_some(full_key)
}

/// Returns whether the key serves as a comment, a common workaround in JSON files.
pub(super) fn is_comment(key: &str) -> bool {
    key.starts_with(['/', '#', '_', '$']) || key.to_ascii_lowercase().ends_with("comment")
}
