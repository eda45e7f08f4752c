//! Reads registered connectors from a worker's config topic, for the commands.

use std::path::PathBuf;
use std::sync::Arc;

use super::LoadError;
use crate::cli::block_on;
use crate::config::WorkerConfig;
use crate::model::{SubmittedConfig, registered_argument};
use crate::worker::ConfigStore;

/// Returns the `FILE` argument of each registered connector. Fails if there is none.
pub(super) fn list(worker: &WorkerConfig) -> Result<Vec<PathBuf>, LoadError> {
    let store = read(worker)?;
    if store.connectors().is_empty() {
        return Err(LoadError::Registered(format!(
            "config topic {} has no connector; register one, or pass a FILE",
            worker.settings.topic.name()
        )));
    }
    Ok(store
        .connectors()
        .keys()
        .map(|name| registered_argument(name))
        .collect())
}

pub(super) fn find(worker: &WorkerConfig, name: &str) -> Result<SubmittedConfig, LoadError> {
    let store = read(worker)?;
    let config = store.connectors().get(name).map(|it| it.config.clone());
    config.ok_or_else(|| {
        LoadError::Registered(format!(
            "config topic {} has no connector {name}; GET /connectors lists the names",
            worker.settings.topic.name()
        ))
    })
}

pub(super) fn needs_worker(name: &str) -> LoadError {
    LoadError::Registered(format!(
        "connector {name} cannot be read without the worker's config.storage.topic; run the command in \
         the worker's container, or pass its settings with --worker FILE or --env-file FILE"
    ))
}

fn read(worker: &WorkerConfig) -> Result<ConfigStore, LoadError> {
    let mut store = ConfigStore::new(Arc::clone(&worker.settings.topic));
    let read = block_on(store.read()).map_err(|it| LoadError::Registered(format!("{it:#}")))?;
    read.map_err(|problem| LoadError::Registered(problem.detail))?;
    Ok(store)
}
