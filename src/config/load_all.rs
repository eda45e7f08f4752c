//! Loads several connectors for one process and detects conflicts between them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Connector;
use super::environment::Environment;
use super::load::load_with_memory;
use super::memory::{Budget, MemorySettings, QUEUE_BYTES};
use super::options::names::BUDGET;
use super::origin::{Layer, Origin};
use super::report::{ConfigErrors, ConfigFinding, ConfigReport};
use crate::model::{SlotName, format_size};

/// Loads one connector per file, as `load_connector` does. Returns the configurations and
/// their warnings. Each connector's limits are lowered to its share of the memory budget.
///
/// # Errors
/// Returns the problems of all connectors, including conflicts between them.
pub(crate) fn load_connectors(
    connectors: &[PathBuf],
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
) -> Result<(Vec<Connector>, Vec<ConfigFinding>), ConfigErrors> {
    let mut report = ConfigReport::default();
    let mut loaded_configs: Vec<(&Path, Connector)> = Vec::new();
    let mut memory_settings = Vec::new();
    for connector in connectors {
        let config = load_with_memory(connector, worker, overrides, environment, &mut report);
        let Some((config, memory)) = config else {
            continue;
        };
        memory_settings.push(memory);
        for (other_file, other) in &loaded_configs {
            report_conflicts(connector, &config, other_file, other, &mut report);
        }
        if let Some((first_file, first)) = loaded_configs.first()
            && first.http != config.http
        {
            let message = format!(
                "metrics and health checks for all connectors are served at the address configured in {}",
                first_file.display()
            );
            let origin = file_origin(connector);
            report.warning(
                &origin,
                "outboxd.http.port",
                message,
                "set this option only in that file",
            );
        }
        loaded_configs.push((connector, config));
    }
    share_budget(&mut loaded_configs, &memory_settings, &mut report);
    let configs = loaded_configs
        .into_iter()
        .map(|(_, config)| config)
        .collect();
    report.finish(Some(configs))
}

/// Divides the memory budget, and warns about each `max.queue.size.in.bytes` that exceeds a share.
fn share_budget(
    configs: &mut [(&Path, Connector)],
    settings: &[MemorySettings],
    report: &mut ConfigReport,
) {
    let Some(budget) = Budget::of_process(settings.iter().map(|memory| memory.budget)) else {
        return;
    };
    let connectors = configs.len();
    let share = budget.queue_bytes(connectors);
    for ((file, config), memory) in configs.iter_mut().zip(settings) {
        memory.apply(budget, connectors, &mut config.common_mut().delivery);
        let consequence = match budget.is_explicit {
            _ if memory.queue_bytes.is_none_or(|bytes| bytes <= share) => continue,
            true => "the share applies instead",
            false if connectors > 1 => "the process can exceed the default budget",
            false => continue,
        };
        let message = format!(
            "the value is more than this connector's share of the memory budget ({} in flight), so {consequence}",
            format_size(share as u64)
        );
        let remedy = format!("remove this option, or set a larger {BUDGET}");
        report.start_connector();
        report.set_spelling(&config.spelling);
        report.warning(&file_origin(file), QUEUE_BYTES, message, remedy);
    }
}

/// Checks a connector for conflicts with the other connectors of its process.
///
/// # Errors
/// Returns the conflicts.
pub(crate) fn check_conflicts<'c>(
    config: &Connector,
    others: impl Iterator<Item = &'c Connector>,
) -> Result<(), ConfigErrors> {
    let mut report = ConfigReport::default();
    report.set_spelling(&config.spelling);
    for other in others {
        report_conflicts(&config.file, config, &other.file, other, &mut report);
    }
    report.finish(Some(())).map(drop)
}

/// Reports settings that must differ between two connectors but do not.
fn report_conflicts(
    file: &Path,
    config: &Connector,
    other_file: &Path,
    other: &Connector,
    report: &mut ConfigReport,
) {
    let mut report_conflict = |key: &str, value: &str, remedy: &str| {
        let message = format!("{value} is also used by {}", other_file.display());
        report.problem(&file_origin(file), key, message, remedy);
    };
    if config.name == other.name {
        let remedy = "give each connector a unique name to identify it in logs and metrics";
        report_conflict("name", &config.name, remedy);
    }
    if let Some(slot) = shared_slot(config, other) {
        let remedy = "give each connector its own slot; connectors that share a slot would consume each other's events";
        report_conflict("slot.name", &slot.to_string(), remedy);
    }
    if let Some(id) = shared_server_id(config, other) {
        let remedy = "give each connector its own ID, or remove this option; the server disconnects a reader when another uses its ID";
        report_conflict("database.server.id", &id.to_string(), remedy);
    }
}

/// Returns the ID with which both connectors read the same server's binlog, if there is one.
fn shared_server_id(config: &Connector, other: &Connector) -> Option<u32> {
    let [config, other] = [config.binlog()?, other.binlog()?];
    let [server, other_server] = [config, other].map(|it| (&it.source.host, it.source.port));
    let id = config.capture.server_id?;
    (server == other_server && other.capture.server_id == Some(id)).then_some(id)
}

/// Returns the replication slot that both connectors read, if there is one.
pub(crate) fn shared_slot<'c>(config: &'c Connector, other: &Connector) -> Option<&'c SlotName> {
    let (source, other) = (&config.wal()?.source, &other.wal()?.source);
    (source.slot == other.slot && source.servers == other.servers).then_some(&source.slot)
}

fn file_origin(path: &Path) -> Origin {
    let name: Arc<str> = path.to_string_lossy().into();
    Origin::file(Layer::Connector, &name)
}
