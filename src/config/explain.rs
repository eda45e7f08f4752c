//! Describes how outboxd handles each property of a configuration (`outboxd explain`).

mod differences;
mod masking;
mod reference;

use std::path::Path;

use serde::Serialize;

use super::check;
use super::entry::Entry;
use super::environment::Environment;
use super::load::resolve_raw;
use super::options::{
    self, Effect, MESSAGE_DECODER, OptionRow, PropertyStatus, Section, Status, exactly_once,
};
use super::raw::effect::effect_of;
use super::raw::tls_signs::find_aliased_option;
use super::raw::{RawConfig, load_raw};
use super::reader::ConfigReader;
use super::report::{ConfigFinding, ConfigReport};
use super::resolve::message::overridden_options;
use super::source::Connector;
use super::transforms::{NO_ROUTER, Transforms};
use crate::model::SourceKind;
use differences::{check_tables, list_differences};
use masking::{is_understood, masked_value};
pub use reference::reference;
#[cfg(test)]
pub(crate) use reference::{own_options, summary::debezium_options};

/// A report on every property of a configuration, which may be invalid.
#[derive(Debug, Serialize)]
pub struct Explanation {
    /// A short description of the connector file's format; empty if the file cannot be read.
    pub form: &'static str,
    /// All configured properties, in input order.
    pub properties: Vec<ExplainedProperty>,
    /// Errors that make the configuration invalid, one sentence each.
    pub problems: Vec<String>,
    /// Warnings about ineffective or missing settings, one sentence each.
    pub warnings: Vec<String>,
    /// Differences from Debezium's behaviour with this configuration.
    pub differences: Vec<String>,
    /// The service, container or resource that is the Connect worker, and its location.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
}

/// The explanation of a single property.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ExplainedProperty {
    /// The key as the user specified it.
    pub key: String,
    /// The configured value, masked if it may be a secret.
    pub value: String,
    /// The location of the property, such as a file and line.
    pub origin: String,
    /// The outcome for the property.
    pub status: PropertyStatus,
    /// The reason for the status; empty if the property is honoured.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    pub meaning: String,
}

/// Explains every property. Accepts the same inputs as [`load_connector`](super::load_connector).
pub(crate) fn explain(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
) -> Explanation {
    let mut report = ConfigReport::default();
    let raw = load_raw(connector, worker, overrides, environment, &mut report);
    let description = raw.as_ref().and_then(RawConfig::worker_description);
    Explanation {
        worker: description.map(str::to_owned),
        ..explain_raw(raw, connector, worker, report)
    }
}

pub(super) fn explain_raw(
    raw: Option<RawConfig>,
    connector: &Path,
    worker: Option<&Path>,
    mut report: ConfigReport,
) -> Explanation {
    let Some(raw) = raw else {
        return Explanation {
            worker: None,
            form: "",
            properties: Vec::new(),
            problems: sorted_messages(report.problems()),
            warnings: sorted_messages(report.warnings()),
            differences: Vec::new(),
        };
    };
    let (transforms, config) = resolve_raw(&raw, connector, worker, &mut report);
    if let Some(config) = &config {
        check_tables(config, &mut ConfigReader::new(&raw, &mut report));
    }
    let wal = config.as_ref().and_then(Connector::wal);
    let forms = if transforms.sends_changes() {
        RecordForms::Changes
    } else if wal.is_some_and(|config| config.source.tables.names_unrouted()) {
        RecordForms::Both
    } else {
        RecordForms::Events
    };

    let mut properties: Vec<(&Entry, ExplainedProperty)> = Vec::new();
    for (key, entry) in raw.iter() {
        let mut property = explain_entry(&raw, key, entry, &transforms, forms, &report);
        if property.status == PropertyStatus::Honoured
            && let Some(config) = &config
            && let Some(reason) = find_reason_unused(config, key, entry)
        {
            property.status = PropertyStatus::NoEffect;
            property.why = reason.to_owned();
        }
        properties.push((entry, property));
    }
    for ignored_entry in raw.ignored_entries() {
        let display_key = ignored_entry
            .entry
            .original_key()
            .unwrap_or(&ignored_entry.key);
        let row = options::find(
            &ignored_entry.key,
            ignored_entry.entry.origin().layer(),
            transforms.router_alias(),
        );
        properties.push((
            &ignored_entry.entry,
            ExplainedProperty {
                key: display_key.to_owned(),
                value: masked_value(
                    &raw,
                    &ignored_entry.key,
                    &ignored_entry.entry,
                    is_understood(&ignored_entry.key, ignored_entry.status, row),
                ),
                origin: ignored_entry.entry.origin().to_string(),
                status: ignored_entry.status,
                why: ignored_entry.reason.clone(),
                meaning: row.map_or_else(String::new, |row| row.meaning.to_owned()),
            },
        ));
    }
    properties.sort_by(|(a, _), (b, _)| a.origin().cmp(b.origin()));
    let differences = config.map_or_else(Vec::new, |config| list_differences(&config, &raw));
    Explanation {
        worker: None,
        form: raw.form(),
        properties: properties
            .into_iter()
            .map(|(_, property)| property)
            .collect(),
        problems: sorted_messages(report.problems()),
        warnings: sorted_messages(report.warnings()),
        differences,
    }
}

/// Whether a connector sends the router's events or Debezium's change events.
#[derive(Clone, Copy)]
enum RecordForms {
    Events,
    Changes,
    Both,
}

fn find_effect(raw: &RawConfig, row: &OptionRow, key: &str, forms: RecordForms) -> Effect {
    match (forms, row.status_without_router) {
        (RecordForms::Changes, _) if row.section == Section::Router => Effect::Status(
            Status::NoEffect("this transform is not listed, or receives no change events"),
        ),
        (RecordForms::Changes | RecordForms::Both, Some(status)) => Effect::Status(status),
        _ => effect_of(raw, row, key),
    }
}

fn explain_entry(
    raw: &RawConfig,
    key: &str,
    entry: &Entry,
    transforms: &Transforms,
    forms: RecordForms,
    report: &ConfigReport,
) -> ExplainedProperty {
    let display_key = raw.display_key(key);
    let is_decoder_key = |alias| key.starts_with(&format!("transforms.{alias}."));
    let row = match transforms.is_known_key(key) {
        true => transforms
            .decoder()
            .is_some_and(is_decoder_key)
            .then_some(&MESSAGE_DECODER),
        false => options::find(key, entry.origin().layer(), transforms.router_alias()),
    };
    let mut overridden = overridden_options(raw, transforms.router_alias()).into_iter();
    let overriding = overridden.find_map(|(it, option)| (it == key).then_some(option));
    let (status, reason) = match (report.find_problem(entry.origin(), &display_key), row) {
        (Some(problem), _) => (
            PropertyStatus::Refused,
            format!("{}; {}", problem.what, problem.remedy),
        ),
        (None, _) if find_aliased_option(raw, key).is_some() => {
            (PropertyStatus::Honoured, String::new())
        }
        (None, None) if transforms.is_known_key(key) => (PropertyStatus::Honoured, String::new()),
        (None, None) if check::is_comment(key) => {
            (PropertyStatus::NoEffect, "this key is a comment".to_owned())
        }
        (None, None) => (PropertyStatus::Unknown, "this option is ignored".to_owned()),
        (None, Some(row)) if transforms.is_unused_router_option(row) => {
            (PropertyStatus::NoEffect, NO_ROUTER.to_owned())
        }
        (None, Some(row)) => match (find_effect(raw, row, key, forms), overriding) {
            (_, Some(option)) => (PropertyStatus::NoEffect, format!("{option} is set")),
            (effect, None) if is_supported_default(row, &effect, entry) => {
                (PropertyStatus::Honoured, String::new())
            }
            (effect, None) => effect.classify(),
        },
    };
    let meaning = match row {
        Some(row) => row.meaning.to_owned(),
        None if transforms.is_known_key(key) => {
            "Option for a predicate, or for a transform other than the event router.".to_owned()
        }
        None => String::new(),
    };
    let is_understood = is_understood(key, status, row) && !transforms.is_unchecked_key(key);
    ExplainedProperty {
        key: display_key,
        value: masked_value(raw, key, entry, is_understood),
        origin: entry.origin().to_string(),
        status,
        why: reason,
        meaning,
    }
}

/// Returns why an option that outboxd honours elsewhere has no effect on this connector.
fn find_reason_unused(config: &Connector, key: &str, entry: &Entry) -> Option<&'static str> {
    let reads_log = matches!(
        config.source().kind(),
        SourceKind::PostgresLog | SourceKind::MySqlBinlog | SourceKind::SqlServerCdc
    );
    if reads_log && exactly_once::OFFSETS_TOPICS.contains(&key) {
        // Even with a position in the database, the topic can have gaps or Debezium's offset.
        let has_topic = config.sink.capabilities().stores_records;
        return (!has_topic).then_some("this sink has no offsets topic");
    }

    (config.transactions.is_none() && needs_transactions(key, entry))
        .then_some("events are delivered at least once, without transactions")
}

/// Returns whether the property requests exactly-once delivery, or has no effect without it.
fn needs_transactions(key: &str, entry: &Entry) -> bool {
    let is_request = exactly_once::is_switch(key)
        && !exactly_once::OFF_VALUES
            .iter()
            .any(|off| entry.text().trim().eq_ignore_ascii_case(off));
    is_request || exactly_once::is_dependent(key, entry.origin().layer())
}

/// Returns whether an option with status `Instead` has its default value, which outboxd honours.
fn is_supported_default(row: &OptionRow, effect: &Effect, entry: &Entry) -> bool {
    matches!(effect, Effect::Status(Status::Instead(..))) && row.is_default(entry.text())
}

fn sorted_messages(findings: &[ConfigFinding]) -> Vec<String> {
    let mut sorted_messages: Vec<String> = findings.iter().map(ToString::to_string).collect();
    sorted_messages.sort();
    sorted_messages
}
