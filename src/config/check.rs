//! Checks each configured key against the option table.
//!
//! Reports keys that are unknown, misspelt, rejected or without effect.

mod suggest;
mod unknown;

use super::dialect::{self, APPLICATION, KeyConvention};
use super::entry::Entry;
use super::options::{self, Effect, MESSAGE_DECODER, OptionRow, Section, Status};
use super::origin::Layer;
use super::raw::RawConfig;
use super::raw::effect::effect_of;
use super::raw::tls_signs::find_aliased_option;
use super::report::ConfigReport;
use super::transforms::{NO_ROUTER, Transforms};
use unknown::{SuspectKey, find_hidden_option};

/// Reports every key that would not have its expected effect.
pub(super) fn check(raw: &RawConfig, transforms: &Transforms, report: &mut ConfigReport) {
    let entries = raw
        .iter()
        .filter(|(key, entry)| entry.is_usable() && !transforms.is_known_key(key));
    for (key, entry) in entries {
        if let Some(option) = find_aliased_option(raw, key) {
            let message = "this option asks for TLS under another name, and is honoured";
            let remedy = format!("use {} instead", raw.dialect().spell_key(option));
            report.warning(entry.origin(), &raw.display_key(key), message, remedy);
            continue;
        }
        if report_wrong_prefix(raw, key, entry, transforms.router_alias(), report) {
            continue;
        }

        let suspect = SuspectKey {
            raw,
            key,
            entry,
            router_alias: transforms.router_alias(),
        };
        let option = options::find(key, entry.origin().layer(), transforms.router_alias());
        if let Some(intended) = option.and_then(|option| find_hidden_option(key, option)) {
            suspect.report_misspelling(&intended, report);
            continue;
        }

        match option {
            // The options of change events are checked while they are resolved.
            Some(option)
                if transforms.sends_changes() && option.status_without_router.is_some() => {}
            Some(option) if transforms.is_unused_router_option(option) => {
                let message = format!("has no effect because {NO_ROUTER}");
                let remedy =
                    "list its transform in transforms and give its type, or remove this option";
                report.warning(entry.origin(), &raw.display_key(key), message, remedy);
            }
            Some(option) => check_known_option(raw, key, entry, option, report),
            None if is_comment(key) => {}
            None => suspect.report_unknown(report),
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
    let is_rejected = report.find_problem(entry.origin(), key).is_some();
    let status = match effect {
        Effect::Status(status) => status,
        Effect::Ignored {
            reason,
            remedy,
            warns_at_default,
        } => {
            if !is_rejected && (is_non_default || (is_set && warns_at_default)) {
                let message = format!("has no effect because {reason}");
                report.warning(entry.origin(), key, message, remedy);
            }
            return;
        }
    };
    match status {
        Status::Honoured | Status::Better(_) | Status::NoEffect(_) => {}
        Status::Overruled(reason) if is_non_default && !is_rejected => {
            report.warning(
                entry.origin(),
                key,
                format!("has no effect because {reason}"),
                "remove this option",
            );
        }
        Status::Instead(message, remedy) if is_non_default => {
            report.warning(entry.origin(), key, message, remedy);
        }
        Status::Renamed(name) => {
            let message =
                format!("this option was renamed to {name} in Debezium 2 and has no effect");
            let remedy = match raw.get(name) {
                Some(_) => "remove this option".to_owned(),
                None => format!("use {name}"),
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
            report.problem(entry.origin(), key, "this option cannot be used here", fix)
        }
    }
}

/// Reports a key that is ignored only because its prefix is missing or wrong, as it is in the
/// documentation of Debezium's router and of the Kafka clients. Returns whether it did.
fn report_wrong_prefix(
    raw: &RawConfig,
    key: &str,
    entry: &Entry,
    alias: Option<&str>,
    report: &mut ConfigReport,
) -> bool {
    let origin = entry.origin();
    let Some((full_key, reason)) = find_intended_key(raw, key, entry, alias) else {
        return false;
    };
    let display_key = raw.display_key(key);
    let message = format!("has no effect because {reason}");
    let spelt_key = raw.dialect().spell_key(&full_key);
    let is_set = raw
        .get(&full_key)
        .is_some_and(|it| it.text() == entry.text());
    let remedy = match origin.layer() {
        _ if is_set => "remove this option".to_owned(),
        Layer::Set if origin.is_argument() => format!("use --set {spelt_key}"),
        _ => format!("use {spelt_key}"),
    };
    let is_client_option = options::client_name(&full_key, origin.layer()).is_some();
    // A file must load if Debezium accepts it, but an argument was written for outboxd.
    match origin.is_argument()
        && is_client_option
        && options::find(key, Layer::Set, alias).is_none()
    {
        true => report.problem(origin, &display_key, message, remedy),
        false => report.warning(origin, &display_key, message, remedy),
    }
    true
}

/// Returns the option that an ignored key names with another prefix, and the rule that it breaks.
fn find_intended_key(
    raw: &RawConfig,
    key: &str,
    entry: &Entry,
    alias: Option<&str>,
) -> Option<(String, &'static str)> {
    let layer = entry.origin().layer();
    let find_exact =
        |key: &str| options::find(key, layer, alias).filter(|it| !it.key.ends_with('*'));
    let prefixes = [
        APPLICATION,
        "debezium.sink.kafka.",
        "debezium.sink.",
        "debezium.",
    ];
    let is_ignored_by_server = raw.dialect() == KeyConvention::Server
        && !entry.is_referenced
        && !key.starts_with("debezium.source.")
        && find_exact(key).is_none();
    let mut names = prefixes
        .iter()
        .filter_map(|prefix| key.strip_prefix(prefix));
    let name = match (names.next(), options::find(key, layer, alias)) {
        (Some(name), _) if is_ignored_by_server => {
            let is_option = find_exact(name).is_some_and(|it| it.section != Section::Worker);
            if is_option || dialect::is_transform(name) {
                return Some((
                    name.to_owned(),
                    "Debezium Server reads it under another prefix",
                ));
            }
            name
        }
        (_, None) => key,
        // The worker has some of the producer's options for its own connections.
        (_, Some(row)) if row.section == Section::Worker && layer != Layer::Worker => {
            let row = find_exact(&format!("producer.override.{key}"));
            row.filter(|it| it.status == Status::Honoured)
                .map(|_| key)?
        }
        _ => return None,
    };
    let client_name = name.strip_prefix("producer.").unwrap_or(name);
    let client_name = client_name.strip_prefix("override.").unwrap_or(client_name);
    let client_key = match layer {
        Layer::Worker => format!("producer.{client_name}"),
        _ => format!("producer.override.{client_name}"),
    };
    if options::find(&client_key, layer, None).is_some() {
        return Some((client_key, "Kafka producer options need their prefix"));
    }
    let router_key = format!("transforms.{}.{name}", alias.unwrap_or("outbox"));
    let reason = "event router options must be prefixed with the transform name";
    // A single word is too ambiguous.
    (name.contains('.') && find_exact(&router_key).is_some()).then_some((router_key, reason))
}

/// Returns whether the key serves as a comment, a common workaround in JSON files.
pub(super) fn is_comment(key: &str) -> bool {
    key.starts_with(['/', '#', '_', '$']) || key.to_ascii_lowercase().ends_with("comment")
}
