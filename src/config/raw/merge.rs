//! Merges the worker's settings, the connector's and the overrides, by precedence.

use std::collections::BTreeMap;
use std::path::Path;

use super::{IgnoredEntry, RawConfig};
use crate::config::entry::{Entries, Entry};
use crate::config::environment::Environment;
use crate::config::forms::{ConnectorInput, FACT_PREFIX};
use crate::config::options::names::{SINK_TYPE, uses_worker_brokers};
use crate::config::options::{self, PropertyStatus, Section, Status};
use crate::config::origin::{Layer, Origin};
use crate::config::report::ConfigReport;

impl RawConfig {
    /// Merges the inputs. As in Kafka Connect (`Worker.startTask`), converters are overridden as a
    /// unit: a connector that specifies a converter inherits none of the worker's settings for it.
    pub(super) fn merge(
        connector_file: &Path,
        input: ConnectorInput,
        overrides: Entries,
        environment: &Environment,
        report: &mut ConfigReport,
    ) -> Self {
        let ConnectorInput {
            form,
            dialect,
            notation,
            mut connector,
            worker,
            worker_description,
        } = input;
        let has_worker = worker.is_some();
        let mut ignored_entries = Vec::new();
        let mut ignore = |(key, entry), status, reason: String| {
            ignored_entries.push(IgnoredEntry {
                key,
                entry,
                status,
                reason,
            });
        };
        let mut worker = worker.unwrap_or_default();
        let container = take_facts(&mut worker).chain(take_facts(&mut connector));
        let container = container.collect();
        for misplaced_entry in
            worker.extract_if(.., |(key, entry)| is_misplaced(key, entry, report))
        {
            let reason = "this option belongs in the connector file, not the worker file";
            ignore(misplaced_entry, PropertyStatus::NoEffect, reason.to_owned());
        }
        for worker_entry in worker.extract_if(.., |(key, _)| is_worker_specific(key)) {
            let reason = "in a worker file, this option configures the worker itself";
            ignore(worker_entry, PropertyStatus::NoEffect, reason.to_owned());
        }
        let is_replaced = |(key, entry): &mut (String, Entry)| {
            entry.is_uncertain()
                && is_client_option_replaced(key, connector.iter().chain(&overrides))
        };
        for unknown_entry in worker.extract_if(.., is_replaced) {
            let reason = "the connector does not use the worker's value".to_owned();
            ignore(unknown_entry, PropertyStatus::Overridden, reason);
        }
        for role in options::ROLES {
            let class = format!("{role}.converter");
            let has_class = |entries: &Entries| entries.iter().any(|(key, _)| *key == class);
            if has_class(&connector) || has_class(&overrides) {
                for unused_entry in worker.extract_if(.., |(key, _)| has_key_prefix(key, &class)) {
                    let reason = "the connector specifies its own converter".to_owned();
                    ignore(unused_entry, PropertyStatus::NoEffect, reason);
                }
                continue;
            }
            for unused_entry in connector.extract_if(.., |(key, _)| has_key_prefix(key, &class)) {
                let (key, entry) = &unused_entry;
                if options::find(key, Layer::Connector, None).is_some() {
                    report.warning(
                        entry.origin(),
                        key,
                        "has no effect because the connector does not specify the converter",
                        format!("set {class} as well, or remove this option"),
                    );
                }
                let reason = "the connector does not specify the converter".to_owned();
                ignore(unused_entry, PropertyStatus::NoEffect, reason);
            }
        }
        let mut entries: BTreeMap<String, Entry> = BTreeMap::new();
        for (key, entry) in worker.into_iter().chain(connector).chain(overrides) {
            let origin = entry.origin().clone();
            if let Some(previous) = entries.insert(key.clone(), entry) {
                let reason = format!("also set by {origin}");
                ignore((key, previous), PropertyStatus::Overridden, reason);
            }
        }
        let connector = match connector_file.to_string_lossy() {
            name if name.is_empty() => "the environment".into(),
            name => name.into(),
        };
        let connector = Origin::file(Layer::Connector, &connector);
        Self {
            entries,
            connector,
            has_worker,
            worker_description,
            form,
            dialect,
            notation,
            ignored_entries,
            environment: environment.clone(),
            container,
            written: BTreeMap::new(),
        }
    }
}

/// Removes the entries that describe Debezium's container, and returns their names and values.
fn take_facts(entries: &mut Entries) -> impl Iterator<Item = (String, String)> {
    let facts = entries.extract_if(.., |(key, _)| key.starts_with(FACT_PREFIX));
    // They can name files and credentials, so a registration cannot supply them.
    let facts = facts.filter(|(_, entry)| !entry.is_submitted);
    facts.map(|(key, entry)| (key.replacen(FACT_PREFIX, "", 1), entry.text().to_owned()))
}

/// Returns whether the connector replaces a worker's Kafka client option, or does not use Kafka.
fn is_client_option_replaced<'a>(
    key: &str,
    mut connector: impl Iterator<Item = &'a (String, Entry)>,
) -> bool {
    let Some(name) = options::client_name(key, Layer::Worker) else {
        return false;
    };
    connector.any(|(key, entry)| match key.as_str() {
        SINK_TYPE => !uses_worker_brokers(entry.text()),
        key => options::client_name(key, entry.origin().layer()) == Some(name),
    })
}

fn has_key_prefix(key: &str, class: &str) -> bool {
    key.strip_prefix(class)
        .is_some_and(|rest| rest.starts_with('.'))
}

/// Returns whether a key in the worker's file belongs in the connector's file, and warns if so.
fn is_misplaced(key: &str, entry: &Entry, report: &mut ConfigReport) -> bool {
    let section = options::find(key, Layer::Worker, None).map(|option| option.section);
    let is_connector_option = matches!(section, Some(Section::Connector | Section::Router));
    if is_connector_option {
        report.warning(
            entry.origin(),
            key,
            "this option has no effect in a worker file",
            "move it to the connector file",
        );
    }
    is_connector_option
}

/// Returns whether the key has different meanings in a worker's file and a connector's file.
fn is_worker_specific(key: &str) -> bool {
    let find_in = |layer| options::find(key, layer, None);
    let is_worker_option = find_in(Layer::Worker).is_some_and(|option| {
        option.section == Section::Worker && matches!(option.status, Status::NoEffect(_))
    });
    is_worker_option
        && find_in(Layer::Connector).is_some_and(|option| option.section == Section::Connector)
}
