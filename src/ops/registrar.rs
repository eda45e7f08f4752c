//! The interface between the Connect API and a worker, which stores and runs registered connectors.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use async_trait::async_trait;

use super::Freshness;
use crate::model::{Lsn, SubmittedConfig, TargetState};

#[async_trait]
pub(crate) trait Registrar: Send + Sync {
    /// Waits until this process has applied the changes that any replica has stored so far. Gives up
    /// after a few seconds, and at once while the store is known to be unavailable.
    async fn catch_up(&self);

    /// Stores a change and applies it in this process.
    async fn apply(&self, name: &str, change: ConnectorChange) -> Result<ChangeOutcome, Refusal>;

    /// Tests a configuration without storing it.
    async fn validate(&self, name: &str, config: SubmittedConfig) -> Result<(), Refusal>;

    /// Returns the options with their secrets replaced.
    fn mask(&self, config: &SubmittedConfig) -> SubmittedConfig;

    /// Returns the options that a connector can set, without those of transforms and converters.
    fn options(&self) -> Vec<OptionDefinition>;
}

/// A request about one connector.
pub(crate) enum ConnectorChange {
    Create(SubmittedConfig, Option<TargetState>),
    /// Replaces the configuration, or creates the connector.
    Replace(SubmittedConfig),
    /// Sets options, and removes those without a value.
    Patch(BTreeMap<String, Option<String>>),
    Delete,
    SetTarget(TargetState),
    Restart {
        only_failed: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeOutcome {
    Created,
    Changed,
}

/// The reason that a request has failed. Contains no secrets.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    NotFound,
    Exists,
    /// Another request has changed the connector meanwhile.
    Overtaken,
    Invalid(Vec<OptionError>),
    Unavailable(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OptionError {
    /// The option, or nothing if the error concerns the whole connector.
    pub(crate) key: String,
    pub(crate) message: String,
}

pub(crate) struct OptionDefinition {
    pub(crate) name: &'static str,
    pub(crate) default: &'static str,
    pub(crate) meaning: &'static str,
    pub(crate) is_secret: bool,
}

/// Where a connector's configuration comes from.
pub(crate) enum Registration {
    /// A file, with the options as it states them. They include secrets.
    File(SubmittedConfig),
    /// The config topic.
    Stored {
        /// The options, with secrets masked.
        config: SubmittedConfig,
        /// The offset of the configuration's record.
        version: i64,
        /// The state of a connector that does not run.
        state: Option<IdleState>,
        /// Whether this replica leaves the connector to another.
        is_left: bool,
        /// The reads through which this replica learns of changes to the connector.
        freshness: Arc<Freshness>,
        /// The position that the same configuration confirmed before it was stopped or restarted.
        last_confirmed: Option<Lsn>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IdleState {
    Stopped,
    Unassigned,
    Failed,
}

impl Refusal {
    pub(crate) fn invalid(key: &str, message: impl Display) -> Self {
        Self::Invalid(vec![OptionError {
            key: key.to_owned(),
            message: message.to_string(),
        }])
    }
}
